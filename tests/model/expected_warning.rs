//! Describes a plan's warning by its ID and by the facts in its text.

use skep::action::plan::{Warning, WarningId};

/// Returns the [`ExpectedWarning`] with an ID and any number of facts.
macro_rules! expected {
    ($id:ident $(, $fact:expr)* $(,)?) => {
        $crate::expected_warning::ExpectedWarning {
            id: skep::action::plan::WarningId::$id,
            facts: vec![$($fact.to_string()),*],
        }
    };
}
pub(crate) use expected;

/// Returns true if the `warnings` of a plan have one with an ID and these facts.
macro_rules! warns {
    ($plan:expr, $($expected:tt)+) => {
        $crate::expected_warning::expected!($($expected)+).is_in(&$plan.warnings)
    };
}
pub(crate) use warns;

#[derive(Clone, Debug)]
pub struct ExpectedWarning {
    pub id: WarningId,
    /// Names, figures and phrases that the text must have as whole words.
    pub facts: Vec<String>,
}

impl ExpectedWarning {
    pub fn matches(&self, warning: &Warning) -> bool {
        warning.id == self.id && self.facts.iter().all(|fact| has_words(&warning.text, fact))
    }

    pub fn is_in(&self, warnings: &[Warning]) -> bool {
        self.find(warnings).is_some()
    }

    pub fn find<'w>(&self, warnings: &'w [Warning]) -> Option<&'w Warning> {
        warnings.iter().find(|warning| self.matches(warning))
    }
}

fn has_words(text: &str, words: &str) -> bool {
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    text.match_indices(words).any(|(start, _)| {
        !text[..start].ends_with(is_in_word) && !text[start + words.len()..].starts_with(is_in_word)
    })
}

/// Asserts that `warnings` are exactly the `expected` ones, in that order.
#[track_caller]
pub fn assert_warnings(warnings: &[Warning], expected: impl IntoIterator<Item = ExpectedWarning>) {
    let expected = Vec::from_iter(expected);
    let is_match = warnings.len() == expected.len()
        && expected.iter().zip(warnings).all(|(expected, warning)| expected.matches(warning));
    assert!(is_match, "expected {expected:?}, found {warnings:?}");
}
