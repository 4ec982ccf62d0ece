//! Judges a value by its shape.

use std::sync::LazyLock;

use regex::Regex;

use super::{
    is_secret_by_name,
    name::{Meaning, Name},
};

type Pattern = LazyLock<Option<Regex>>;

/// The length from which a part of a URL or a path can be recognized as random.
const MIN_RANDOM_LEN: usize = 10;
/// The length from which a random word counts as a token without any other evidence.
const MIN_TOKEN_LEN: usize = 16;
/// A value with a longer word is not examined, and counts as secret.
const MAX_WORD_BYTES: usize = 8 << 10;

/// Matches a small number, a size or a duration.
static QUANTITY: Pattern = LazyLock::new(|| {
    let time = "(?:ns|us|ms|s|secs?|seconds?|m|mins?|minutes?|h|hrs?|hours?|d|days?|w|weeks?|months?|y|years?)";
    let number = r"-?[0-9]{1,8}(?:\.[0-9]+)?";
    Regex::new(&format!("(?i-u)^(?:{number}(?:[kmg]i?b?)?|(?:{number} ?{time})+)$")).ok()
});
/// Matches the forms that are credentials wherever they occur.
static CREDENTIAL: Pattern = LazyLock::new(|| {
    let forms = [
        // A JSON Web Token, and the prefixes of well-known API keys.
        r#"(?:^|[\s"'=:,])(?:eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+\.|[sr]k_live_|gh[po]_|glpat-|xox[bp]-|AKIA)"#,
        "^-----BEGIN|PRIVATE KEY-----",
        r"(?i-u:bearer +|authorization: *)\S",
        // A password hash. Compose files double its dollar signs.
        r"\$(?:2[aby]|apr1|argon2[a-z]*|pbkdf2[a-z0-9-]*|scrypt)\$|:\$[156]\$|\{S?SHA\}",
        // Go's data source names.
        r":[^\s]+@(?:tcp|unix)?\(",
    ];
    Regex::new(&forms.join("|")).ok()
});
static URL: Pattern = LazyLock::new(|| Regex::new(r#"[A-Za-z][A-Za-z0-9+.-]*://[^\s"'<>`]*"#).ok());
static UUID: Pattern =
    LazyLock::new(|| Regex::new("(?i-u)[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}").ok());
/// Matches a name and its value in JSON, YAML, XML, Ruby, a connection string or a query.
static ASSIGNMENT: Pattern = LazyLock::new(|| {
    let name = r#"(?<name>[A-Za-z][A-Za-z0-9_.-]*)\\?["']?\]?"#;
    Regex::new(&format!(r#"{name}(?:>|[ \t]*(?:=>|[=:]))[ \t]*\\?["']?(?<value>[^\s"'\\,;&<}}]+)"#))
        .ok()
});
/// Matches a flag and its argument, or a line with a directive and its argument.
static DIRECTIVE: Pattern = LazyLock::new(|| {
    let flag = r"(?:^|\s)--?(?<flag>[A-Za-z][A-Za-z0-9_.-]*) +(?<argument>[^\s-]\S*)";
    let line = r"(?m:^[ \t]*(?<directive>[A-Za-z][A-Za-z0-9_.-]*)[ \t]+(?<operand>\S+)$)";
    Regex::new(&format!("{flag}|{line}")).ok()
});
/// Matches the words of an identifier, such as `Use`, `local` and `XML`.
static WORD: Pattern = LazyLock::new(|| Regex::new("[A-Z]?[a-z]+|[A-Z]+").ok());

fn is_match(pattern: &Pattern, text: &str) -> bool {
    pattern.as_ref().is_some_and(|pattern| pattern.is_match(text))
}

pub(super) fn is_boolean(value: &str) -> bool {
    const BOOLEANS: [&str; 10] =
        ["true", "false", "yes", "no", "on", "off", "enabled", "disabled", "0", "1"];
    BOOLEANS.iter().any(|boolean| value.eq_ignore_ascii_case(boolean))
}

pub(super) fn is_quantity(value: &str) -> bool {
    is_match(&QUANTITY, value)
}

/// Returns true for a path or a URL without a random-looking part.
pub(super) fn is_plain_location(value: &str) -> bool {
    let is_path = ["/", "./", "../", "~/"].iter().any(|start| value.starts_with(start));
    let is_path_char = |c: char| c.is_ascii_alphanumeric() || "/._-~".contains(c);
    match value.split_once("://") {
        Some(_) => !value.contains(char::is_whitespace) && !url_has_credential(value),
        None => is_path && value.chars().all(is_path_char) && !has_random_part(value),
    }
}

/// Returns true for a user name with its password, but not for a user with its group.
pub(super) fn is_login(value: &str) -> bool {
    let Some((user, password)) = value.split_once([':', ';']) else { return false };
    let is_group = password == user || password.parse::<u32>().is_ok();
    // An API key can take the place of the user, with an empty password.
    !is_group && !password.starts_with("//")
}

/// Returns true for a long random value. In a URL, [`contains_credential`] decides.
pub(super) fn is_token(value: &str) -> bool {
    let text = URL.as_ref().map_or(value.into(), |url| url.replace_all(value, " "));
    // Base64 has slashes, but a path is made of words.
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"+/_-".contains(c);
    let mut words = text.split(is_separator);
    is_match(&UUID, &text)
        || words.any(|word| word.len() >= MIN_TOKEN_LEN && runs(word).any(is_random))
}

pub(super) fn has_random_part(value: &str) -> bool {
    match value.split_once("://") {
        Some(_) => url_has_credential(value),
        None => is_match(&UUID, value) || runs(value).any(is_random),
    }
}

/// Returns true if a value contains a credential, whatever its name is.
pub(super) fn contains_credential(value: &str) -> bool {
    // A comma can be a part of a password, or separate two URLs.
    let texts = std::iter::once(value).chain(value.split([',', ';']));
    let mut urls = texts.flat_map(|text| URL.iter().flat_map(move |url| url.find_iter(text)));
    is_match(&CREDENTIAL, value)
        || urls.any(|url| url_has_credential(url.as_str()))
        || has_secret_assignment(value)
        || has_secret_directive(value)
}

fn has_secret_assignment(text: &str) -> bool {
    let Some(assignment) = ASSIGNMENT.as_ref() else { return true };
    // Each search starts inside the previous match, so the time grows with the square of a word.
    if text.split_whitespace().any(|word| word.len() > MAX_WORD_BYTES) {
        return true;
    }
    let mut rest = text;
    while let Some(found) = assignment.captures(rest) {
        let Some(value) = found.name("value") else { break };
        let name = &found["name"];
        // Without a space or a quote, a colon usually introduces a port or an image's tag.
        let is_address = rest[..value.start()].ends_with(&format!("{name}:"))
            && !name.to_ascii_lowercase().ends_with("password");
        if !is_address && is_secret_by_name(&Name::parse(name), value.as_str()) {
            return true;
        }
        // The value may contain the next name, as in `jdbc:db?password=x`.
        rest = &rest[value.start()..];
    }
    false
}

fn has_secret_directive(text: &str) -> bool {
    DIRECTIVE.iter().flat_map(|directive| directive.captures_iter(text)).any(|found| {
        let flag = found.name("flag").zip(found.name("argument"));
        // Two words by themselves are more likely a phrase, such as `password reset`.
        let line =
            found.name("directive").zip(found.name("operand")).filter(|_| text.contains('\n'));
        flag.or(line).is_some_and(|(name, value)| {
            let name = Name::parse(name.as_str());
            name.meaning() == Meaning::Credential && is_secret_by_name(&name, value.as_str())
        })
    })
}

/// Returns true if a URL has a password, or a token in its user part, path or query.
fn url_has_credential(url: &str) -> bool {
    let Some((scheme, rest)) = url.split_once("://") else { return false };
    let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
    let (user, host) = authority.rsplit_once('@').unwrap_or(("", authority));
    // Providers generate host names. In a URL for a notification, a token can take
    // the host's place.
    let is_web = scheme.ends_with("http") || scheme.ends_with("https");
    let host = if is_web || host.contains('.') { "" } else { host };
    has_url_password(rest, is_web)
        || [user, host, path].iter().any(|part| is_match(&UUID, part) || runs(part).any(is_random))
}

/// Returns true if the text after `://` has a password. People often don't escape a `/` or an `@`.
fn has_url_password(rest: &str, is_web: bool) -> bool {
    let login = rest.rsplit_once('@').and_then(|(login, _)| login.split_once(':'));
    let Some((user, password)) = login else { return false };
    // In `https://host:8443/@scope`, the colon starts a port.
    let starts_with_port =
        password.split_once('/').is_some_and(|(port, _)| port.parse::<u16>().is_ok());
    let is_path = user.contains('/') || is_web && starts_with_port;
    !is_path
}

/// Returns the runs of letters and digits in `text`.
fn runs(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric())
}

/// Returns true if a run of letters and digits is a long hexadecimal number, or if too little of it
/// can be pronounced. In a simulation, this recognizes 98% of random strings of 16 such characters.
fn is_random(run: &str) -> bool {
    if run.len() < MIN_RANDOM_LEN {
        return false;
    }
    let letters = run.bytes().filter(u8::is_ascii_alphabetic).count();
    if run.len() >= MIN_TOKEN_LEN && letters > 0 && run.bytes().all(|b| b.is_ascii_hexdigit()) {
        return true;
    }
    let numbers = run.split(|c: char| !c.is_ascii_digit()).filter(|n| !n.is_empty()).count();
    let words = WORD.iter().flat_map(|word| word.find_iter(run)).map(|word| word.as_str());
    let pronounceable: usize = words.filter(|word| is_pronounceable(word)).map(str::len).sum();
    let min_percent = if run.len() >= MIN_TOKEN_LEN { 75 } else { 55 };
    // A date or a version has few letters.
    letters >= 6 && (numbers >= 3 || pronounceable * 100 < letters * min_percent)
}

fn is_pronounceable(word: &str) -> bool {
    let is_vowel = |c: char| "aeiouyAEIOUY".contains(c);
    word.len() >= 3 && word.contains(is_vowel) && word.split(is_vowel).all(|rest| rest.len() < 6)
}
