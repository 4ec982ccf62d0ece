//! Compares two configs: the name, size, age and users of each, and a line diff of their contents.

use std::{cmp::Ordering, time::Duration};

use base64::Engine as _;
use ratatui::text::Line;
use serde_json::Value;

use crate::{
    action::plan::{DiffLine, Mark, text_diff},
    cluster::{Config, ConfigId, Store, family},
    config::Slot,
    session::Token,
    text::{bytes, clean, count},
    ui::{
        app::cluster::Cluster,
        popup::page::DocumentResult,
        table::order::natural,
        widget::{diff, text},
    },
};

/// Time limit for finding a minimal diff. After that, a larger diff is accepted.
const PATIENCE: Duration = Duration::from_millis(100);
/// Maximum number of diff lines to show.
const LINES: usize = 2_000;
/// Maximum consecutive added or removed lines to show, so that one side cannot hide the other.
const RUN: usize = 200;
/// Maximum line width. Lines are scanned on every frame, so longer ones are truncated.
const LONG: usize = 4_000;

/// One of the two configs being compared.
#[derive(Debug)]
struct Side {
    id: ConfigId,
    /// Identifies the request for the config's content.
    token: Token,
    read: Option<DocumentResult>,
}

/// The result of comparing the contents of two configs.
#[derive(Debug, PartialEq, Eq)]
enum Difference {
    None,
    /// The contents differ, and at least one of them is not text.
    Binary,
    /// The numbers of removed and added lines, and the abbreviated diff.
    Lines {
        gone: usize,
        come: usize,
        lines: Vec<DiffLine>,
    },
}

/// A comparison of two configs, with the older one first.
#[derive(Debug)]
pub struct Comparison {
    sides: [Side; 2],
    /// Computed once, when both configs have been fetched.
    difference: Option<Difference>,
}

impl Comparison {
    /// Creates a comparison that waits for the responses to the given requests.
    pub fn new(sides: [(ConfigId, Token); 2]) -> Self {
        let sides = sides.map(|(id, token)| Side { id, token, read: None });
        Self { sides, difference: None }
    }

    /// Stores a fetched config. Returns it to the caller if `token` belongs to another request.
    pub fn take(&mut self, token: Token, read: DocumentResult) -> Option<DocumentResult> {
        let Some(side) = self.sides.iter_mut().find(|side| side.token == token) else {
            return Some(read);
        };
        side.read = Some(read);
        if let [Some(Ok(old)), Some(Ok(new))] = self.sides.each_ref().map(|side| &side.read) {
            self.difference = Some(difference(old, new));
        }
        None
    }
}

fn difference(old: &Value, new: &Value) -> Difference {
    let [old, new] = [old, new].map(|document| {
        let data = document["Spec"]["Data"].as_str().unwrap_or_default();
        base64::engine::general_purpose::STANDARD.decode(data)
    });
    if old == new {
        return Difference::None;
    }
    match [old, new].map(|data| String::from_utf8(data.ok()?).ok()) {
        [Some(old), Some(new)] => {
            let all = text_diff(&old, &new, PATIENCE);
            let number = |mark| all.iter().filter(|line| line.mark == mark).count();
            Difference::Lines {
                gone: number(Mark::Old),
                come: number(Mark::New),
                lines: shortened(&all),
            }
        }
        _ => Difference::Binary,
    }
}

/// Orders configs by creation time, then by name.
fn order(a: &Config, b: &Config) -> Ordering {
    a.created.cmp(&b.created).then_with(|| natural(&a.name, &b.name))
}

/// Abbreviates a diff by truncating long runs of lines and long lines.
fn shortened(all: &[DiffLine]) -> Vec<DiffLine> {
    let mut lines = Vec::new();
    for run in all.chunk_by(|a, b| a.mark == b.mark) {
        lines.extend(run.iter().take(RUN).map(|line| DiffLine {
            mark: line.mark,
            text: text::cut(&line.text, LONG).into_owned(),
        }));
        if let Some(more) = run.len().checked_sub(RUN).filter(|more| *more > 0) {
            let said = match run[0].mark {
                Mark::Old => "removed",
                Mark::New => "added",
                Mark::Same | Mark::Gap => "not shown",
            };
            let text = format!("{} {said}", count(more, "more line", "more lines"));
            lines.push(DiffLine { mark: Mark::Gap, text });
        }
    }
    lines
}

/// Sorts two configs oldest first, so that added lines come from the newer one.
pub(in crate::ui) fn by_age(store: &Store, mut both: [ConfigId; 2]) -> [ConfigId; 2] {
    if let [Some(first), Some(second)] = both.each_ref().map(|id| store.config(id.as_str()))
        && order(first, second).is_gt()
    {
        both.reverse();
    }
    both
}

/// Returns the previous version of a rotated config.
pub(in crate::ui) fn predecessor<'s>(store: &'s Store, of: &Config) -> Option<&'s Config> {
    let earlier = store.configs().filter(|one| {
        one.id != of.id && family(&one.name) == family(&of.name) && order(one, of).is_lt()
    });
    earlier.max_by(|a, b| order(a, b))
}

/// Builds the comparison page. Contents may include passwords, so they require `reveal`.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    comparison: &Comparison,
    reveal: bool,
    width: usize,
) -> Vec<Line<'static>> {
    let store = &cluster.model.store;
    let mut lines = Vec::new();
    let mut say = |said: &str, slot: Slot| {
        for line in text::wrapped(&clean(said), width.max(20)) {
            lines.push(Line::styled(line.to_owned(), cluster.style(slot)));
        }
    };
    for (side, sign, slot) in
        [(&comparison.sides[0], "-", Slot::Removed), (&comparison.sides[1], "+", Slot::Added)]
    {
        match store.config(side.id.as_str()) {
            Some(config) => say(&format!("{sign} {}", facts(cluster, config)), slot),
            None => say(&format!("{sign} {}: this config no longer exists", side.id), slot),
        }
        match &side.read {
            None => say("  loading…", Slot::Dim),
            Some(Err(why)) => say(&format!("  cannot load config: {why}"), Slot::Critical),
            Some(Ok(_)) => {}
        }
    }
    lines.push(Line::default());
    let mut say = |said: &str| {
        lines.push(Line::styled(text::cut(said, width).into_owned(), cluster.style(Slot::Dim)));
    };
    match &comparison.difference {
        None => {}
        Some(Difference::None) => say("The contents are identical."),
        Some(Difference::Binary) => say("Binary contents differ."),
        Some(Difference::Lines { gone, come, lines: all }) => {
            say(&format!("{} removed, {come} added", count(*gone, "line", "lines")));
            if reveal {
                let shown = &all[..all.len().min(LINES)];
                lines.extend(diff::lines(|slot| cluster.style(slot), shown, width));
                if all.len() > LINES {
                    let more = format!("and {} more lines", all.len() - LINES);
                    lines.push(Line::styled(more, cluster.style(Slot::Dim)));
                }
            } else {
                say("The diff is hidden because it may contain passwords.");
            }
        }
    }
    lines
}

/// Summarizes a config's name, size, age and users in one line.
fn facts(cluster: &Cluster, config: &Config) -> String {
    let store = &cluster.model.store;
    let age = cluster.model.age(config.created);
    let users = store.relations().with_config(&config.id);
    let users: Vec<String> = users.iter().map(|id| cluster.service_name(id)).collect();
    let used = match users.as_slice() {
        [] if store.services_known() => "unused".into(),
        [] => "usage unknown".into(),
        users => format!("used by {}", users.join(", ")),
    };
    format!("{}  {}, created {age} ago, {used}", config.name, bytes(config.size))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn document(data: &[u8]) -> Value {
        json!({ "Spec": { "Data": base64::engine::general_purpose::STANDARD.encode(data) } })
    }

    #[test]
    fn compares_text_binary_and_large_contents() {
        let of = |a: &[u8], b: &[u8]| difference(&document(a), &document(b));
        assert_eq!(of(b"a\nb\n", b"a\nb\n"), Difference::None);
        assert_eq!(of(b"\xff\xfe", b"a"), Difference::Binary);
        assert_eq!(
            of(b"\xff\xfe", b"\xff\xfe"),
            Difference::None,
            "identical binary data has no diff"
        );
        let Difference::Lines { lines, .. } = of(b"a\nb\nc\n", b"a\nB\nc\n") else {
            panic!("expected a line diff")
        };
        let marks: Vec<(Mark, &str)> = lines.iter().map(|l| (l.mark, &*l.text)).collect();
        assert_eq!(
            marks,
            [(Mark::Same, "a"), (Mark::Old, "b"), (Mark::New, "B"), (Mark::Same, "c")]
        );
        // A change far from the start gets a line number, and an unterminated last line counts.
        let long = |last: &str| format!("{}{last}", "x\n".repeat(9));
        let Difference::Lines { lines, .. } = of(long("y").as_bytes(), long("z").as_bytes()) else {
            panic!("expected a line diff")
        };
        assert_eq!((lines[0].mark, &*lines[0].text), (Mark::Gap, "line 8"));
        assert_eq!(
            lines.last().map(|l| (l.mark, &*l.text)),
            Some((Mark::New, "z (no newline at the end)"))
        );
        // Line ending changes are visible, and a long diff shows both sides.
        let Difference::Lines { lines, .. } = of(b"a\nb", b"a\nb\n") else {
            panic!("expected a line diff")
        };
        assert_eq!(&*lines[1].text, "b (no newline at the end)");
        let Difference::Lines { lines, .. } = of(b"a\r\n", b"a\n") else {
            panic!("expected a line diff")
        };
        assert_eq!([&*lines[0].text, &*lines[1].text], ["a\r", "a"]);
        let many = |word: &str| (0..5_000).map(|n| format!("{word}{n}\n")).collect::<String>();
        let Difference::Lines { gone, come, lines } =
            of(many("x").as_bytes(), many("y").as_bytes())
        else {
            panic!("expected a line diff")
        };
        assert_eq!((gone, come), (5_000, 5_000));
        assert_eq!(lines.len(), 2 * RUN + 2);
        assert_eq!(lines.last().map(|l| &*l.text), Some("4800 more lines added"));
    }

    #[test]
    fn response_with_unknown_token_is_returned() {
        let id = |name: &str| ConfigId::from(name);
        let mut both = Comparison::new([(id("a"), Token(1)), (id("b"), Token(2))]);
        assert!(both.take(Token(3), Err("x".into())).is_some());
        assert!(both.take(Token(2), Ok(Box::new(document(b"b")))).is_none());
        assert_eq!(both.difference, None, "one config is still loading");
        assert!(both.take(Token(1), Ok(Box::new(document(b"a")))).is_none());
        assert!(matches!(both.difference, Some(Difference::Lines { .. })));
    }
}
