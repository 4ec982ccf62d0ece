//! Judges the name of a variable, a label or a flag by its words.

/// Words that name a credential, also inside a longer word such as `DBPASSWORD2`.
const CREDENTIAL_PARTS: [&str; 7] =
    ["PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "APIKEY", "CREDENTIAL"];
/// Words that name a credential at the end of a word, as in `DBPASS`.
const CREDENTIAL_ENDINGS: [&str; 4] = ["PASS", "PWD", "PW", "KEY"];
/// Words that name a credential only by themselves. `PAT` is also the start of `PATH`.
const CREDENTIAL_WORDS: [&str; 12] = [
    "PAT", "PIN", "OTP", "TOTP", "PSK", "SALT", "PEPPER", "CREDS", "PASSCODE", "COOKIE",
    "MNEMONIC", "JWT",
];
/// Words that end like the name of a credential, but mean something else.
const LOOKALIKES: [&str; 6] = ["BYPASS", "COMPASS", "HOTKEY", "MONKEY", "TURKEY", "VALKEY"];
/// Words that often accompany a credential, but also name counts, features and addresses.
const RELATED_WORDS: [&str; 7] =
    ["KEYS", "PRIVATE", "SIGNING", "SEED", "HOOK", "WEBHOOK", "BEARER"];

/// Last words that name a property of something. The value of `PASSWORD_POLICY` is no password.
#[rustfmt::skip]
const PROPERTIES: &[&str] = &[
    "ADDR", "ADDRESS", "ALG", "ALGORITHM", "ARN", "ATTRIBUTE", "AUDIENCE", "BACKEND", "BACKENDS",
    "BUCKET", "CERTRESOLVER", "CLAIM", "CLASS", "COMPLEXITY", "DATABASE", "DB", "DIR", "DIRECTORY",
    "DN", "DOMAIN", "DOMAINS", "DRIVER", "EMAIL", "ENDPOINT", "ENGINE", "ENTRYPOINTS", "FIELD",
    "FILE", "FILENAME", "FILTER", "FORMAT", "GROUP", "GROUPS", "HOST", "HOSTNAME", "HOSTS", "ISSUER",
    "LABEL", "LEVEL", "MECHANISM", "METHOD", "METHODS", "MIDDLEWARES", "MODE", "MODEL", "NAME",
    "NAMESPACE", "PATH", "PLUGIN", "POLICY", "PREFIX", "PROTOCOL", "PROVIDER", "PROVIDERS", "REALM",
    "REGION", "ROLE", "RULE", "SAMESITE", "SCHEME", "SCOPE", "SCOPES", "SERVER", "SERVICE", "SOURCE",
    "STORAGE", "STRATEGY", "TABLE", "TITLE", "TYPE", "URI", "URL", "USER", "USERNAME",
];
/// Words that name a value which looks random but is public.
#[rustfmt::skip]
const IDENTIFIERS: &[&str] = &[
    "BUILD", "CHECKSUM", "CLIENTID", "COMMIT", "DIGEST", "FINGERPRINT", "GUID", "ID", "IDS", "IMAGE",
    "REF", "RELEASE", "REVISION", "SHA", "TAG", "UID", "UUID", "VERSION",
];
/// Last words whose value may be a user name together with its password.
const LOGINS: [&str; 6] = ["LOGIN", "USER", "USERS", "ACCOUNT", "ACCOUNTS", "ADMIN"];

/// The kind of value that a name implies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Meaning {
    /// The name ends in a word such as `PASSWORD`.
    Credential,
    /// The name mentions a credential, and its value may be one, as with `SECRET_KEY_BASE`.
    NearCredential,
    /// The name mentions a credential, and ends in a property, as `TOKEN_TYPE` does.
    SettingOfCredential,
    Ordinary,
}

pub(super) struct Name {
    /// The words in capitals, without numbers at their end.
    words: Vec<String>,
    /// True if the name is written like a variable, and not like a label or a flag.
    is_variable: bool,
}

impl Name {
    pub fn parse(name: &str) -> Self {
        let mut spaced = String::with_capacity(name.len());
        let mut follows_lowercase = false;
        for c in name.chars() {
            if follows_lowercase && c.is_ascii_uppercase() {
                spaced.push(' ');
            }
            follows_lowercase = c.is_ascii_lowercase();
            spaced.push(if c.is_ascii_alphanumeric() { c.to_ascii_uppercase() } else { ' ' });
        }
        let words =
            spaced.split(' ').map(|word| word.trim_end_matches(|c: char| c.is_ascii_digit()));
        Self {
            words: words.filter(|word| !word.is_empty()).map(str::to_owned).collect(),
            is_variable: !name.contains('.') && name.contains(|c: char| c.is_ascii_uppercase()),
        }
    }

    pub fn words(&self) -> impl Iterator<Item = &str> {
        self.words.iter().map(String::as_str)
    }

    pub fn last_word(&self) -> &str {
        self.words.last().map_or("", String::as_str)
    }

    pub fn meaning(&self) -> Meaning {
        let last = self.last_word();
        // The ID of a secret or a token can be a credential itself, but that of a client is not.
        let is_related = |word: &str| {
            let is_auth = word.ends_with("AUTH") && word != "OAUTH" || word == "AUTHORIZATION";
            (is_auth || RELATED_WORDS.contains(&word)) && last != "ID"
        };
        let mentions_credential = self.words.iter().any(|word| {
            is_credential(word)
                || is_related(word)
                || CREDENTIAL_PARTS.iter().any(|part| word.contains(part))
        });
        if is_credential(last) {
            Meaning::Credential
        } else if !mentions_credential {
            Meaning::Ordinary
        } else if PROPERTIES.contains(&last) {
            Meaning::SettingOfCredential
        } else {
            Meaning::NearCredential
        }
    }

    pub fn may_hold_login(&self) -> bool {
        LOGINS.contains(&self.last_word())
    }

    /// Returns true if nothing in the name explains a value that looks random. Labels and flags
    /// often hold Docker's own IDs, so only variables count.
    pub fn may_hold_unnamed_token(&self) -> bool {
        self.is_variable
            && !PROPERTIES.contains(&self.last_word())
            && !self.words.iter().any(|word| IDENTIFIERS.contains(&word.as_str()))
    }
}

fn is_credential(word: &str) -> bool {
    let mut endings = CREDENTIAL_PARTS.iter().chain(&CREDENTIAL_ENDINGS);
    CREDENTIAL_WORDS.contains(&word)
        || endings.any(|ending| word.ends_with(ending)) && !LOOKALIKES.contains(&word)
}
