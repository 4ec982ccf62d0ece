//! Masks the secrets in a configuration file of any format.

use skep_cluster::{SECRET_PLACEHOLDER, logs::mask_credentials, looks_secret};

use super::mask_text;

/// The characters between a setting's name and its value, in the common formats.
const ASSIGNMENT: [char; 6] = [' ', '\t', '=', ':', '"', '\''];

/// A secret that continues on the following lines.
#[derive(Clone, Copy)]
enum OpenSecret {
    /// A key or a certificate in PEM format.
    Pem,
    /// A YAML block below a name with this indentation.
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
            Some(OpenSecret::Block(outer)) if indent > outer || line.trim().is_empty() => continue,
            _ => open = None,
        }

        let pem_start = line.find("-----BEGIN");
        let Some(start) = pem_start.or_else(|| secret_start(line)) else {
            lines.push(mask_within(line));
            continue;
        };
        let (visible, secret) = line.split_at(start);
        if pem_start.is_some() && !secret.contains("-----END") {
            open = Some(OpenSecret::Pem);
        } else if matches!(secret.trim_end(), "|" | "|-" | "|+" | ">" | ">-" | ">+") {
            open = Some(OpenSecret::Block(indent));
        }
        lines.push(mask_within(visible) + SECRET_PLACEHOLDER);
    }
    lines
}

/// Masks the secrets that can be recognized by their form, such as the password in a URL.
fn mask_within(line: &str) -> String {
    mask_credentials(&mask_text(line)).to_string()
}

/// Returns the offset of the first value in `line` that follows the name of a secret.
fn secret_start(line: &str) -> Option<usize> {
    let is_in_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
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
    fn ordinary_settings_stay_readable() {
        let content = "server {\n  listen 80;\n  proxy_pass http://api:8080;\n}\nmaxmemory 2gb";
        assert_eq!(mask_file(content).join("\n"), content);
        assert_eq!(mask_file("token: |\n  a\nport: 80"), ["token: <hidden>", "port: 80"]);
    }
}
