//! Formats the sentences of a message.

/// Splits `text` after its first sentence. The rest starts with a space, or is empty.
pub fn split_first_sentence(text: &str) -> (&str, &str) {
    text.split_at(text.find(". ").map_or(text.len(), |period| period + 1))
}

/// Replaces each word of `text` for which `short_form` returns another. A command keeps its full
/// names up to the end of its sentence, because it must work as it is printed.
pub fn shorten_names(text: &str, short_form: impl Fn(&str) -> Option<String>) -> String {
    let mut words = Vec::new();
    let mut is_in_command = false;
    for word in text.split(' ') {
        is_in_command |= starts_command(word);

        let name = word.trim_start_matches('(').trim_end_matches([',', ';', ':', '.', ')']);
        words.push(match short_form(name) {
            Some(short) if !is_in_command => word.replacen(name, &short, 1),
            _ => word.to_owned(),
        });

        if word.ends_with('.') {
            is_in_command = false;
        }
    }
    words.join(" ")
}

/// Returns true for the first word of a command for a shell or for the palette.
fn starts_command(word: &str) -> bool {
    let word = word.trim_start_matches(['(', '\'', '`', '"']);
    matches!(word, "skep" | "docker") || word.starts_with(':') || word.starts_with("--")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_shortened_except_in_commands_and_inside_other_words() {
        let shorten = |text| shorten_names(text, |name| (name == "shop_db").then(|| "db".into()));
        assert_eq!(shorten("shop_db: shop_db:2 fails (shop_db)."), "db: shop_db:2 fails (db).");
        assert_eq!(
            shorten("Use 'skep service move shop_db node2'. Then shop_db starts."),
            "Use 'skep service move shop_db node2'. Then db starts."
        );
        assert_eq!(shorten("Enter :rollback shop_db."), "Enter :rollback shop_db.");
    }

    #[test]
    fn first_sentence_does_not_end_inside_a_name() {
        assert_eq!(split_first_sentence("web.1 fails. Stop it."), ("web.1 fails.", " Stop it."));
        assert_eq!(split_first_sentence("web.1 fails."), ("web.1 fails.", ""));
    }
}
