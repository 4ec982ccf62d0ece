//! Detects the terminal's character set.

/// Returns true unless the locale environment variables name a character set other than UTF-8.
pub fn is_utf8(env: impl Fn(&str) -> Option<String>) -> bool {
    let values = ["LC_ALL", "LC_CTYPE", "LANG"].iter().filter_map(|name| env(name));
    // The first nonempty variable wins. ssh and containers default to "C" or its alias "POSIX",
    // which says nothing about the terminal, so only an explicit character set disables UTF-8.
    values.into_iter().find(|value| !value.is_empty()).is_none_or(|value| {
        let charset = value.split_once('.').map_or("", |(_, charset)| charset).to_ascii_lowercase();
        let charset = charset.split('@').next().unwrap_or_default().replace('-', "");
        charset == "utf8" || charset.is_empty()
    })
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
