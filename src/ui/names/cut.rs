//! Cuts a name with one ellipsis, at a position that distinguishes it from similar names.

use crate::widget::text;

/// A name without its middle. Either end may be empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cut<'n> {
    pub head: &'n str,
    pub tail: &'n str,
}

impl<'n> Cut<'n> {
    /// Cuts `name` to `width` columns, of which at most `head_width` come before the ellipsis.
    pub fn new(name: &'n str, width: usize, head_width: usize) -> Self {
        let available = width.saturating_sub(1);
        let head = text::fitting_prefix(name, head_width.min(available));
        let tail = text::fitting_suffix(&name[head.len()..], available - text::width(head));
        Self { head, tail }
    }

    /// Returns every cut of `name` to `width` columns, starting with the one at `head_width`.
    /// The others follow with the shortest head first, because names usually differ at the end.
    pub fn all(name: &'n str, width: usize, head_width: usize) -> impl Iterator<Item = Self> {
        let head_widths = std::iter::once(head_width).chain(0..width);
        head_widths.map(move |head_width| Self::new(name, width, head_width))
    }

    /// Returns true if a reader could take this cut of `name` for one of `others`.
    pub fn is_ambiguous(self, name: &str, others: &[impl AsRef<str>]) -> bool {
        let matches = |other: &str| {
            other.strip_prefix(self.head).is_some_and(|rest| rest.ends_with(self.tail))
        };
        others.iter().map(AsRef::as_ref).any(|other| matches(other) && other != name)
    }

    pub fn text(self) -> String {
        format!("{}…{}", self.head, self.tail)
    }
}

/// Cuts a name that no position distinguishes from `others`, and appends its number among them.
pub(super) fn numbered(name: &str, others: &[&str], width: usize) -> String {
    let earlier_names = others.iter().filter(|other| **other < name).count();
    let number = format!("#{}", earlier_names + 1);
    match width.checked_sub(number.len()) {
        Some(rest @ 1..) => Cut::new(name, rest, rest / 2).text() + &number,
        _ => text::truncate(name, width).into_owned(),
    }
}
