//! Masks the credentials in a log line that skep quotes outside the log view.

use std::{fmt, ops::Deref, sync::LazyLock};

use regex::{Captures, Regex};
use serde::Serialize;

/// Log text without the credentials that skep recognizes. Only [`mask_credentials`] creates a
/// quote. The text is still untrusted.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Quote(String);

impl Quote {
    /// Returns an edited quote. Shorten text here and not before masking, because a credential that
    /// has been cut can't be recognized.
    #[must_use]
    pub fn map(&self, edit: impl FnOnce(&str) -> String) -> Self {
        let edited = edit(&self.0);
        if edited == self.0 { Self(edited) } else { mask_credentials(&edited) }
    }
}

impl Deref for Quote {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Quote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self)
    }
}

/// The forms of a credential. The two groups match the text to keep before and after it.
static FORMS: LazyLock<Vec<Regex>> = LazyLock::new(|| {
    const NAME: &str = "(?i-u:pass(?:word|wd|phrase)?|pwd|secret|token|(?:api|access|account|private|secret)[_-]?key)";
    const PARAMETER: &str = "(?i-u:key|sig|signature|auth|credential|jwt|session(?:_?id)?|appid)";
    const AUTHORIZATION: &str = r#"(?i-u:authorization)\\?["']? ?(?::|=>?) ?\[?\\?["']?"#;
    const TOKEN: &str = "[A-Za-z0-9._~+/=-]";
    const VALUE: &str = r#"(?:\\?"[^"]*"|'[^']*'|[^ &;,"']+)"#;
    [
        // A password in a URL or in a Go data source name can contain any character.
        r"(://[^ :/@]*:)[^ ]+(@)".to_owned(),
        r"([A-Za-z0-9_]:)[^ ]+(@(?:tcp|unix)\()".to_owned(),
        format!(r#"({NAME}[A-Z_]*(?:\\?["'] ?(?::|=>) ?| ?= ?)){VALUE}()"#),
        // A sentence can follow a colon, as in `DB_PASSWORD: must be set`.
        format!(r#"({NAME}: ?)(?:"[^"]*"|'[^']*'|[^ ,]*[0-9][^ ,]*|[^ ,()]+$)()"#),
        // Python and Node.js print a command as a list of its arguments.
        format!(r#"(--[a-z-]*{NAME}(?: |["'], ?)){VALUE}()"#),
        format!(
            "((?:mysql|mariadb)[a-z]* (?:.* )?-p|redis-cli (?:.* )?-a |curl (?:.* )?-u ){VALUE}()"
        ),
        "((?i-u:bearer) )[A-Za-z0-9._~+/=-]{6,}()".to_owned(),
        format!("({AUTHORIZATION}(?i-u:basic|token|api-?key|key|bot|negotiate) ){TOKEN}{{6,}}()"),
        // With an unknown scheme or none, only the length distinguishes a token from a sentence.
        format!("({AUTHORIZATION}(?:[A-Za-z0-9-]{{1,16}} )?){TOKEN}{{17,}}()"),
        format!(r#"([?&](?:[A-Za-z_-]*{PARAMETER}|code|sid)=)[^ &"'\\)]+()"#),
        r"((?i-u:password|identified (?:with [a-z0-9_]+ )?(?:by|as))(?: E?| ?\())'(?:[^']|'')*'()"
            .to_owned(),
        r#"((?i-u:identified by) )"[^"]*"()"#.to_owned(),
        "(://)[A-Za-z0-9_-]{16,}(@)".to_owned(),
        r#"((?i-u:cookie)["']?: ?\[?["']?[^ =;"']+=)[^ ;"']+(?:; ?[^ =;"']+=[^ ;"']*)*()"#
            .to_owned(),
        // Traefik quotes an entry of a user list that it can't parse.
        r#"(parsing (?:Basic|Digest)User: )[^"]+()"#.to_owned(),
        "()(?:eyJ|[sr]k_live_|gh[po]_|glpat-|xox[bp]-|AKIA)[A-Za-z0-9._-]{8,}()".to_owned(),
    ]
    .iter()
    .filter_map(|form| Regex::new(form).ok())
    .collect()
});

/// Matches the start of a URL or of a request, and then its path and query.
static TARGETS: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r#"(://[^ /?"']+|url: |GET |POST |PUT )([/?][^ "']{20,})"#).ok());

/// Replaces the passwords, tokens and keys in `line` with `<hidden>`. Outside a URL, a credential
/// that has neither a name nor a known prefix can't be recognized.
pub fn mask_credentials(line: &str) -> Quote {
    let mut line = line.to_owned();
    for form in FORMS.iter() {
        if form.is_match(&line) {
            line = form.replace_all(&line, hide_value).into_owned();
        }
    }
    if let Some(targets) = TARGETS.as_ref().filter(|targets| targets.is_match(&line)) {
        let hide = |found: &Captures<'_>| found[1].to_owned() + &hide_random_words(&found[2]);
        line = targets.replace_all(&line, hide).into_owned();
    }
    Quote(line)
}

/// Hides the parts of a URL that look random. The path of a webhook is its credential.
fn hide_random_words(target: &str) -> String {
    const MIN_TOKEN_BYTES: usize = 20;
    replace_words(target, "<hidden>", |word| {
        let has_mixed_case = word.contains(char::is_uppercase) && word.contains(char::is_lowercase);
        let has_digit = word.contains(|c: char| c.is_ascii_digit());
        // The slug of a page has hyphens or underscores, but rarely capitals and digits as well.
        let looks_random = if word.contains(['-', '_']) {
            has_mixed_case && has_digit
        } else {
            has_mixed_case || has_digit
        };
        word.len() >= MIN_TOKEN_BYTES && looks_random
    })
}

fn replace_words(text: &str, replacement: &str, is_replaced: impl Fn(&str) -> bool) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"_-+".contains(c);
    let parts = text.split_inclusive(is_separator).flat_map(|part| {
        let (word, separator) = part.split_at(part.trim_end_matches(is_separator).len());
        [if is_replaced(word) { replacement } else { word }, separator]
    });
    parts.collect()
}

/// Hides quoted values, query strings, email addresses and long words with digits. Ordinary lines
/// have tokens and personal data in them.
pub(super) fn hide_values(text: &str) -> String {
    static VALUES: LazyLock<Option<Regex>> = LazyLock::new(|| {
        Regex::new(
            r#""(?:[^"\\]|\\.)*"?|(^|[^A-Za-z]|(?-u:\b)[bE])'[^']*'?|(\?)[^ ]+|[^ =<]+@[^ >]+"#,
        )
        .ok()
    });
    let text = VALUES.as_ref().map(|values| values.replace_all(text, "$1$2…")).unwrap_or_default();
    replace_words(&text, "…", |word| {
        word.len() >= 12 && word.contains(|c: char| c.is_ascii_digit())
    })
}

/// Replaces the text between the two groups. Its quotation marks stay, so that JSON stays valid.
fn hide_value(found: &Captures<'_>) -> String {
    let value = &found[0][found[1].len()..];
    let mark =
        ["'", "\"", "\\\""].into_iter().find(|mark| value.starts_with(mark)).unwrap_or_default();
    format!("{}{mark}<hidden>{mark}{}", &found[1], &found[2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_masked() {
        for line in [
            "can't open postgres://app:hunter2/x@y@db/shop",
            "redis://:hunter2@cache",
            "error parsing BasicUser: admin hunter2",
            "dsn app:hunter2@tcp(db:3306)/shop",
            "host=db password=hunter2 user=app",
            "SECRET_KEY_BASE='a hunter2'",
            r#"{"api_key": "hunter2"}"#,
            r#"{"msg":"bad {\"password\":\"hunter2\"}"}"#,
            "login with password: hunter2 failed",
            "+ mysql -h db -phunter2 shop",
            "app --db-password hunter2",
            "Command '['dump', '--password', 'hunter2']' returned 1",
            "Authorization: Bearer hunter2",
            "rejected ghp_hunter2hunter2",
            "slow https://maps.test/find?q=x&key=hunter2",
            "PUT /a?X-Amz-Signature=hunter2 failed",
            "retrying https://chat.test/bot1234567:AAhunter2-Value5For6This/send",
            "Max retries exceeded with url: /services/T0/B0/hunter2hunter2hunter2",
            "can't reach https://hunter2hunter2hunter2@errors.test/4",
            "rejected Authorization: Token hunter2",
            r#"{"headers":{"Authorization":["SSWS hunter2hunter2hunter2"]}}"#,
            "STATEMENT: ALTER ROLE shop WITH PASSWORD 'it''s hunter2'",
            "CREATE USER shop IDENTIFIED WITH ed25519 BY 'hunter2'",
        ] {
            let masked = mask_credentials(line);
            assert!(!masked.contains("hunter2") && masked.contains("<hidden>"), "{masked}");
            assert_eq!(mask_credentials(&masked), masked);
            let is_json = |text: &str| serde_json::from_str::<serde_json::Value>(text).is_ok();
            assert_eq!(is_json(&masked), is_json(line), "{masked}");
        }
    }

    #[test]
    fn messages_about_credentials_stay_readable() {
        for line in [
            "password authentication failed for user \"shop\"",
            "DB_PASSWORD: must be set",
            "Access denied for user 'app'@'10.0.1.4' (using password: YES)",
            "GET http://api:8080/users failed",
            "GET https://blog.test/the-ten-best-posts-of-2026?page=2 failed",
            "authorization: permission denied",
            "can't open '/var/lib/app/0123456789abcdef0123456789/index'",
        ] {
            assert_eq!(&*mask_credentials(line), line);
        }
    }
}
