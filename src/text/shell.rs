//! Quotes, splits and validates shell arguments. Users copy and run the commands that skep shows.

/// Quotes `word` as a single shell argument, if it needs quoting.
pub fn quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-._/:@=,+%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Splits `line` into arguments like a shell, interpreting only quotes and backslashes. Returns
/// `None` for an unterminated quote or a trailing backslash.
pub fn words(line: &str) -> Option<Vec<String>> {
    let mut all = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => all.extend(word.take()),
            '\'' | '"' => {
                let word = word.get_or_insert_default();
                loop {
                    match chars.next()? {
                        end if end == c => break,
                        '\\' if c == '"' => word.push(chars.next()?),
                        inside => word.push(inside),
                    }
                }
            }
            '\\' => word.get_or_insert_default().push(chars.next()?),
            c => word.get_or_insert_default().push(c),
        }
    }
    all.extend(word);
    Some(all)
}

/// Returns true if `text` is a hostname or address with no characters that are special to a shell
/// or in an SSH config file.
pub fn is_host(text: &str) -> bool {
    is_login(text, "._-:%")
}

/// Returns true if `text` is a username with no characters that are special to a shell.
pub fn is_user(text: &str) -> bool {
    is_login(text, "._-+@")
}

fn is_login(text: &str, more: &str) -> bool {
    let plain = |c: char| c.is_alphanumeric() || more.contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_handles_quotes_and_backslashes() {
        let of = |line: &str| words(line).map(|all| all.join("|"));
        assert_eq!(
            of("  a.yml  'b c.yml' d\\ e \"f\\\"g\"'h'  ").as_deref(),
            Some("a.yml|b c.yml|d e|f\"gh")
        );
        assert_eq!(of("''").as_deref(), Some(""));
        assert_eq!((of("a 'b"), of("a\\")), (None, None));
        for word in ["it's", "a b", "", r"\", "$HOME"] {
            assert_eq!(words(&quote(word)), Some(vec![word.to_owned()]));
        }
    }

    #[test]
    fn special_characters_are_quoted_and_rejected_in_hosts_and_users() {
        assert_eq!(quote("shop_api"), "shop_api");
        assert_eq!(quote("a b"), "'a b'");
        assert_eq!(quote("it's"), r"'it'\''s'");
        assert_eq!(quote(""), "''");
        for c in "\n\t $`\"\\;&|<>(){}[]*?!#~^".chars() {
            let word = format!("a{c}b");
            assert_eq!(quote(&word), format!("'{word}'"));
            assert!(!is_host(&word) && !is_user(&word), "{word:?}");
        }
        assert!(is_host("fe80::1%eth0") && is_host("m-1.example") && is_user("ops@corp"));
        assert!(!is_host("") && !is_host("-oProxyCommand=x") && !is_user("-l"));
    }
}
