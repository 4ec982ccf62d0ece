//! Detects the terminal's character set.

/// Returns true if the terminal can be assumed to display UTF-8.
pub fn is_utf8(env: impl Fn(&str) -> Option<String>) -> bool {
    let env = |name: &str| env(name).filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(env).unwrap_or_default();
    let charset = locale.split_once('.').map_or("", |(_, charset)| charset).to_ascii_lowercase();
    let charset = charset.split('@').next().unwrap_or_default().replace('-', "");
    // ssh and containers default to "C" or its alias "POSIX", which says nothing about the
    // terminal. GNU screen, however, takes its own encoding from the locale.
    let is_gnu_screen = env("STY").is_some();
    charset == "utf8" || charset.is_empty() && !is_gnu_screen
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn utf8_is_assumed_unless_locale_names_another_charset() {
        let is_utf8_with = |pairs: &'static [(&str, &str)]| {
            is_utf8(|name| pairs.iter().find(|(n, _)| *n == name).map(|(_, v)| (*v).to_owned()))
        };
        assert!(is_utf8_with(&[("LANG", "en_GB.UTF-8")]));
        assert!(is_utf8_with(&[("LC_ALL", "C.utf8"), ("LANG", "de_DE.ISO-8859-1")]));
        assert!(
            is_utf8_with(&[])
                && is_utf8_with(&[("LANG", "C")])
                && is_utf8_with(&[("LC_ALL", ""), ("LANG", "en_US")])
        );
        assert!(!is_utf8_with(&[("LANG", "de_DE.ISO-8859-15@euro")]));
        assert!(
            is_utf8_with(&[("LC_ALL", "C")]) && is_utf8_with(&[("LC_ALL", "POSIX")]),
            "C and POSIX are the same locale"
        );
        assert!(!is_utf8_with(&[("LC_ALL", "C.ISO-8859-1"), ("LANG", "en_GB.UTF-8")]));
    }
}
