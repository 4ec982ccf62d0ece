//! Renders a diff at a fixed width, shortening long lines to the part that changed.

use ratatui::{style::Style, text::Line};
use skep_action::spec::{DiffLine, Mark};
use skep_base::text::clean;
use skep_config::Slot;

use crate::widget::text;

/// Maximum number of screen rows for one diff line.
const MAX_ROWS: usize = 3;
/// Columns of unchanged context to show on each side of a change.
const CONTEXT_COLUMNS: usize = 12;

/// Renders `diff` as styled lines with `+` and `-` prefixes.
pub fn lines(style: impl Fn(Slot) -> Style, diff: &[DiffLine], width: usize) -> Vec<Line<'static>> {
    let max_width = width.saturating_sub(2).max(10);
    let mut lines = Vec::new();
    for (index, line) in diff.iter().enumerate() {
        let (sign, slot) = match line.mark {
            Mark::Same => ("  ", Slot::Dim),
            Mark::Old => ("- ", Slot::Removed),
            Mark::New => ("+ ", Slot::Added),
            Mark::Gap => ("· ", Slot::Info),
        };
        let other = counterpart(diff, index).map(|line| clean(&line.text));
        let mut sign = sign;
        for content in fit(&clean(&line.text), other.as_deref(), max_width) {
            lines.push(Line::styled(format!("{sign}{content}"), style(slot)));
            sign = "  ";
        }
    }
    lines
}

/// Returns the added line that corresponds to a removed line, or vice versa. Lines are paired by
/// their position in adjacent blocks.
fn counterpart(diff: &[DiffLine], index: usize) -> Option<&DiffLine> {
    let mark = diff[index].mark;
    let run_length =
        |from: usize, mark: Mark| diff[from..].iter().take_while(|l| l.mark == mark).count();
    let run_start = |index: usize, mark: Mark| {
        index - diff[..index].iter().rev().take_while(|l| l.mark == mark).count()
    };
    match mark {
        Mark::Old => {
            let first = run_start(index, Mark::Old);
            let new = index + run_length(index, Mark::Old);
            diff.get(new + index - first).filter(|_| index - first < run_length(new, Mark::New))
        }
        Mark::New => {
            let first = run_start(index, Mark::New);
            let old = run_start(first, Mark::Old);
            diff[old..first].get(index - first)
        }
        Mark::Same | Mark::Gap => None,
    }
}

/// Fits a line into rows of `max_width` columns.
/// If it is too long, text shared with `other` is elided.
fn fit(content: &str, other: Option<&str>, max_width: usize) -> Vec<String> {
    if text::width(content) <= max_width {
        return vec![content.to_owned()];
    }
    let Some(other) = other else { return vec![text::truncate(content, max_width).into_owned()] };
    let (head, from, to) = changed_range(content, other);
    let mut short = String::new();
    if text::width(&content[..from]) > text::width(head) + CONTEXT_COLUMNS {
        let skipped = text::width(&content[..from]) - CONTEXT_COLUMNS;
        short = format!("{head}…{}", text::skip(&content[..from], skipped));
    } else {
        short.push_str(&content[..from]);
    }
    short.push_str(&content[from..to]);
    short.push_str(&text::truncate(&content[to..], CONTEXT_COLUMNS));
    let mut lines = Vec::new();
    let mut rest = short.as_str();
    while lines.len() + 1 < MAX_ROWS && text::width(rest) > max_width {
        let end = rest.len() - text::skip(rest, max_width).len();
        lines.push(rest[..end].to_owned());
        rest = &rest[end..];
    }
    lines.push(text::truncate(rest, max_width).into_owned());
    lines
}

/// Returns the line's key prefix and the start and end of the range that differs from `other`.
fn changed_range<'s>(content: &'s str, other: &str) -> (&'s str, usize, usize) {
    let same = |(a, b): &(char, char)| a == b;
    let pairs = content.chars().zip(other.chars()).take_while(same);
    let from: usize = pairs.map(|(c, _)| c.len_utf8()).sum();
    let tails = content[from..].chars().rev().zip(other[from..].chars().rev()).take_while(same);
    let to = content.len() - tails.map(|(c, _)| c.len_utf8()).sum::<usize>();
    let key = content[..from].find(": ").map_or(0, |index| index + 2);
    let key =
        if key == 0 { content.len() - content.trim_start_matches([' ', '-']).len() } else { key };
    (&content[..key.min(from)], from, to)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(old: &str, new: &str) -> Vec<DiffLine> {
        let line = |mark, text: &str| DiffLine { mark, text: text.to_owned() };
        vec![line(Mark::Same, "x"), line(Mark::Old, old), line(Mark::New, new)]
    }

    fn render(old: &str, new: &str, max_width: usize) -> [Vec<String>; 2] {
        let diff = pair(old, new);
        [1, 2].map(|index| {
            fit(&diff[index].text, counterpart(&diff, index).map(|l| &*l.text), max_width)
        })
    }

    #[test]
    fn long_line_is_shortened_to_the_changed_part() {
        let long = "registry.example.org:5000/team/of/the/shop/some/service/api";
        let [old, new] =
            render(&format!("  Image: {long}:1.8"), &format!("  Image: {long}:1.9"), 40);
        assert_eq!(old, ["  Image: …rvice/api:1.8"]);
        assert_eq!(new, ["  Image: …rvice/api:1.9"]);
        // Test a change in the middle of a long value, then a value that lost its suffix.
        let a = "a".repeat(9_000);
        let b = "b".repeat(9_000);
        let [old, new] = render(&format!("- K={a}x{b}"), &format!("- K={a}y{b}"), 40);
        assert!(old.len() == 1 && old[0].contains("aaaxbbb"), "{old:?}");
        assert!(new.len() == 1 && new[0].contains("aaaybbb"), "{new:?}");
        let [old, new] = render(&format!("Image: {long}:1@{a}"), &format!("Image: {long}:1"), 40);
        assert!(old[0].contains("/api:1@aaa") && old.len() == MAX_ROWS, "{old:?}");
        assert!(new[0].ends_with("/api:1"), "{new:?}");
        for line in old.iter().chain(&new) {
            assert!(text::width(line) <= 40, "{line}");
        }
    }

    #[test]
    fn lines_are_paired_in_order() {
        let line = |mark, text: &str| DiffLine { mark, text: text.to_owned() };
        let diff = [
            line(Mark::Old, "a"),
            line(Mark::Old, "b"),
            line(Mark::New, "c"),
            line(Mark::Same, "d"),
            line(Mark::New, "e"),
        ];
        let paired_text = |index| counterpart(&diff, index).map(|l| &*l.text);
        assert_eq!(
            [paired_text(0), paired_text(1), paired_text(2), paired_text(3), paired_text(4)],
            [Some("c"), None, Some("a"), None, None]
        );
    }
}
