//! Quotes and validates shell arguments. Users copy and run the commands that skep shows.

/// Quotes `word` as a single shell argument, if it needs quoting.
pub fn shell_quote(word: &str) -> String {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-._/:@=,+%".contains(c);
    if !word.is_empty() && word.chars().all(is_safe) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Returns true if `text` is a hostname or address with no characters that are special to a shell
/// or in an SSH config file.
pub fn is_valid_host(text: &str) -> bool {
    is_safe_ssh_arg(text, "._-:%")
}

/// Returns true if `text` is a username with no characters that are special to a shell.
pub fn is_valid_user(text: &str) -> bool {
    is_safe_ssh_arg(text, "._-+@")
}

fn is_safe_ssh_arg(text: &str, extra_chars: &str) -> bool {
    let is_safe = |c: char| c.is_alphanumeric() || extra_chars.contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_safe)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_word_is_split_into_the_same_word() {
        for word in ["it's", "a b", "", r"\", "$HOME", "#1"] {
            assert_eq!(shlex::split(&shell_quote(word)), Some(vec![word.to_owned()]));
        }
    }

    #[test]
    fn special_characters_are_quoted_and_rejected_in_hosts_and_users() {
        assert_eq!(shell_quote("shop_api"), "shop_api");
        assert_eq!(shell_quote("a b"), "'a b'");
        assert_eq!(shell_quote("it's"), r"'it'\''s'");
        assert_eq!(shell_quote(""), "''");
        for c in "\n\t $`\"\\;&|<>(){}[]*?!#~^".chars() {
            let word = format!("a{c}b");
            assert_eq!(shell_quote(&word), format!("'{word}'"));
            assert!(!is_valid_host(&word) && !is_valid_user(&word), "{word:?}");
        }
        assert!(
            is_valid_host("fe80::1%eth0")
                && is_valid_host("m-1.example")
                && is_valid_user("ops@corp")
        );
        assert!(!is_valid_host("") && !is_valid_host("-oProxyCommand=x") && !is_valid_user("-l"));
    }
}
