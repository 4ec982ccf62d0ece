//! Masks the secrets in a configuration file of any format.

use skep_cluster::{
    SECRET_PLACEHOLDER, is_harmless_variable, logs::mask_credentials, looks_secret,
};

use super::mask_text;

/// The characters between a setting's name and its value, in the common formats.
const ASSIGNMENT: [char; 6] = [' ', '\t', '=', ':', '"', '\''];

/// The characters that can end a line whose value follows below it.
const BLOCK_START: [char; 7] = [' ', '|', '>', '+', '-', '[', '{'];

/// A secret that continues on the following lines.
#[derive(Clone, Copy)]
enum OpenSecret {
    /// A key or a certificate in PEM format.
    Pem,
    /// A block, a list or a value below a name with this indentation.
    Block(usize),
}

/// Returns the lines of a file, with everything masked that looks like a secret. The file's syntax
/// is unknown, so a line is hidden from the first secret to its end.
pub fn mask_file(content: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut open = None;
    for line in content.lines() {
        let indent = line.len() - line.trim_start().len();
        match open {
            Some(OpenSecret::Pem) => {
                open = open.filter(|_| !line.contains("-----END"));
                continue;
            }
            Some(OpenSecret::Block(outer)) if continues_block(line, indent, outer) => continue,
            _ => open = None,
        }

        if announces_secret(line) {
            open = Some(OpenSecret::Block(indent));
            let name = mask_within(line.trim_end_matches(BLOCK_START));
            lines.push(format!("{name} {SECRET_PLACEHOLDER}"));
            continue;
        }

        let pem_start = line.find("-----BEGIN");
        let starts = [pem_start, secret_start(line), unnamed_secret_start(line)];
        let Some(start) = starts.into_iter().flatten().min() else {
            lines.push(mask_within(line));
            continue;
        };
        let (visible, secret) = line.split_at(start);
        if pem_start.is_some() && !secret.contains("-----END") {
            open = Some(OpenSecret::Pem);
        }
        lines.push(mask_within(visible) + SECRET_PLACEHOLDER);
    }
    lines
}

/// Applies the rule for variables to one line of a file. The name of a setting remains, and its
/// value only if that is known to be harmless.
pub fn hide_file_values(line: &str) -> String {
    let is_syntax = |c: char| c.is_whitespace() || "{}[]<>()/,;|-#\"'".contains(c);
    let text = line.trim_start_matches(is_syntax);
    let (name, after_name) = text.split_at(text.find(|c| !is_in_name(c)).unwrap_or(text.len()));
    let rest = after_name.trim_start_matches(ASSIGNMENT);
    let value = rest.trim_end_matches(is_syntax);

    // A word by itself can be a password, and so can Base64 with its padding.
    let opens_block = after_name.trim_end().ends_with([':', '{', '[']);
    let has_value = rest.len() < after_name.len() && !value.is_empty();
    let is_name = is_setting_name(name) && (has_value || opens_block);
    if text.is_empty() || is_name && is_harmless_variable(name, value) {
        return line.to_owned();
    }
    let hidden = if is_name { rest } else { text };
    let start = line[..line.len() - hidden.len()].trim_end_matches(['"', '\'']);
    format!("{start}{SECRET_PLACEHOLDER}")
}

/// Returns false for a word that can be a token, as in a file that maps tokens to users.
fn is_setting_name(word: &str) -> bool {
    const MAX_DIGITS: usize = 2;
    let digits = word.bytes().filter(u8::is_ascii_digit).count();
    word.starts_with(char::is_alphabetic) && digits <= MAX_DIGITS && !looks_secret("", word)
}

/// Returns true if `line` ends after the name of a secret, whose value follows on other lines.
fn announces_secret(line: &str) -> bool {
    /// A value that only its name can mark as a secret.
    const ANY_VALUE: &str = "value";

    let start = line.trim_end_matches(BLOCK_START);
    let Some(start) = start.strip_suffix([':', '=']) else { return false };
    let name = start.trim_end_matches(ASSIGNMENT).rsplit(|c| !is_in_name(c)).next();
    name.is_some_and(|name| !name.is_empty() && looks_secret(name, ANY_VALUE))
}

/// Returns true if `line` belongs to the value of a name that has the indentation `outer`.
fn continues_block(line: &str, indent: usize, outer: usize) -> bool {
    let text = line.trim();
    // The items of a YAML list and a value in JSON don't have to be indented.
    let is_bare_value = text.starts_with("- ") || text.starts_with('"') && !text.contains("\":");
    text.is_empty() || indent > outer || indent == outer && is_bare_value
}

/// Returns the offset of a password that only its position marks, as in a list of accounts.
fn unnamed_secret_start(line: &str) -> Option<usize> {
    let text = line.trim_end();
    let words = Vec::from_iter(text.split_whitespace());
    let is_quoted = |word: &str| word.len() > 1 && word.starts_with('"') && word.ends_with('"');
    match words[..] {
        // `user:password`, and `host:port:database:user:password`, but not `host:port` or a URL.
        [record] if record == text && !record.starts_with(['{', '<', '#']) => {
            let (_, fields) = record.split_once(':')?;
            let is_address = fields.starts_with("//") || fields.parse::<u16>().is_ok();
            (!fields.is_empty() && !is_address).then(|| text.len() - fields.len())
        }
        // `"user" "password"`
        [user, password, ..] if is_quoted(user) && password.starts_with('"') => {
            Some(text.find(user)? + user.len() + 1).filter(|at| text.is_char_boundary(*at))
        }
        // An access control list, such as `user worker on >password`.
        ["user", ..] => text.find(" >").map(|at| at + " >".len()),
        _ => None,
    }
}

fn is_in_name(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '-' | '.')
}

/// Returns true for a word such as `www-data`. An API key that stands in for a user has digits.
fn is_account_name(word: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_lowercase() || matches!(c, '_' | '-'))
}

/// Masks the secrets that can be recognized by their form, such as the password in a URL.
fn mask_within(line: &str) -> String {
    mask_credentials(&mask_text(line)).to_string()
}

/// Returns the offset of the first value in `line` that follows the name of a secret.
fn secret_start(line: &str) -> Option<usize> {
    let mut offset = 0;
    for piece in line.split_inclusive(|c| !is_in_name(c)) {
        let name = piece.trim_end_matches(|c| !is_in_name(c));
        let after_name = &line[offset + name.len()..];
        offset += piece.len();

        // In XML, the value follows the end of the tag.
        let value = after_name.strip_prefix('>').unwrap_or(after_name);
        let value = value.trim_start_matches(ASSIGNMENT);
        let is_assigned = value.len() < after_name.len();
        let first_word = value.split_whitespace().next().unwrap_or_default();
        // nginx names its upstreams with directives such as `proxy_pass` and `fastcgi_pass`.
        let is_upstream =
            name.ends_with("_pass") && first_word.contains(':') && first_word.ends_with(';');
        // The semicolon that ends a directive doesn't separate a user from a password.
        let first_word =
            first_word.strip_suffix(';').filter(|word| is_account_name(word)).unwrap_or(first_word);
        if is_assigned && !name.is_empty() && !is_upstream && looks_secret(name, first_word) {
            return Some(line.len() - value.len());
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_in_the_common_formats() {
        for content in [
            "requirepass hunter2",
            "password = \"my hunter2\"",
            "  smtp_auth_password: 'hunter2'",
            "{\"user\": \"app\", \"api_key\": \"hunter2\"}",
            "<password>hunter2</password>",
            "db_pass hunter2;",
            "user carol:hunter2;",
            "user carol;hunter2",
            "user hunter2AbC9xQ7;",
            "user worker on >hunter2 ~* +@all",
            "{\n  \"token\":\n  \"hunter2\",\n  \"port\": 80\n}",
            "api_keys:\n- hunter2\n- hunter2",
            "\"passwords\": [\n  \"hunter2\"\n]",
            "pg:5432:shop:shop:hunter2",
            "\"shop\" \"hunter2\"",
            "carol:hunter2",
            "proxy_pass http://app:hunter2@api:8080;",
            "url: postgres://app:hunter2@db/shop",
            "proxy_set_header Authorization \"Bearer hunter2\";",
            "token: |\n  hunter2\n  hunter2\nport: 80",
            "token: >-\n  hunter2",
            "-----BEGIN PRIVATE KEY-----\nhunter2\n-----END PRIVATE KEY-----",
        ] {
            let masked = mask_file(content).join("\n");
            assert!(!masked.contains("hunter2"), "{masked}");
        }
    }

    #[test]
    fn stored_line_has_only_names_and_harmless_values() {
        for (line, shown) in [
            ("  - kennwort: plum", "  - kennwort: <hidden>"),
            ("  \"hook\": \"https://a.example/plum\",", "  \"hook\": <hidden>"),
            ("user default on >plum ~* +@all", "user <hidden>"),
            ("<pin>4839</pin>", "<<hidden>"),
            ("  - winter-harbor", "  - <hidden>"),
            ("cGx1bQ==", "<hidden>"),
        ] {
            assert_eq!(hide_file_values(line), shown);
        }
        for harmless in ["receivers:", "server {", "  }", "", "log_level: debug", "port 6379;"] {
            assert_eq!(hide_file_values(harmless), harmless);
        }
    }

    #[test]
    fn ordinary_settings_stay_readable() {
        let content = "server {\n  listen 80;\n  proxy_pass http://api:8080;\n}\nmaxmemory 2gb";
        assert_eq!(mask_file(content).join("\n"), content);
        let content = "global:\n  targets:\n  - api:8080\ndb:5432\nhttp://api/health";
        assert_eq!(mask_file(content).join("\n"), content);
        let content = "user www-data;\nuser nginx nginx;\nworker_processes 1;";
        assert_eq!(mask_file(content).join("\n"), content);
        assert_eq!(mask_file("password swordfish;"), ["password <hidden>"]);
        assert_eq!(mask_file("token: |\n  a\nport: 80"), ["token: <hidden>", "port: 80"]);
    }
}
