//! Compares two configs: the name, size, age and users of each, and a line diff of their contents.

use std::{cmp::Ordering, time::Duration};

use base64::Engine as _;
use ratatui::text::Line;
use serde_json::Value;
use skep_action::spec::{DiffLine, Mark, text_diff};
use skep_base::text::{clean, format_bytes, pluralize};
use skep_cluster::{Config, ConfigId, Store, rotation_base_name};
use skep_config::Slot;
use skep_session::Reply;

use crate::{
    names::order::natural_cmp,
    screen::describe::DocumentResult,
    state::cluster::Cluster,
    widget::{diff, text},
};

/// Time limit for finding a minimal diff. After that, a larger diff is accepted.
const DIFF_TIMEOUT: Duration = Duration::from_millis(100);
/// Maximum number of diff lines to show.
const MAX_DIFF_LINES: usize = 2_000;
/// Maximum consecutive added or removed lines to show, so that one side cannot hide the other.
const MAX_RUN_LINES: usize = 200;
/// Maximum line width. Lines are scanned on every frame, so longer ones are truncated.
const MAX_LINE_WIDTH: usize = 4_000;

/// One of the two configs being compared.
#[derive(Debug)]
struct Side {
    id: ConfigId,
    reply: Reply<DocumentResult>,
    fetched: Option<DocumentResult>,
}

/// The result of comparing the contents of two configs.
#[derive(Debug, PartialEq, Eq)]
enum Difference {
    None,
    /// The contents differ, and at least one of them is not text.
    Binary,
    /// The numbers of removed and added lines, and the abbreviated diff.
    Lines {
        removed: usize,
        added: usize,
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
    /// Creates a comparison that waits for the documents of both configs.
    pub fn new(sides: [(ConfigId, Reply<DocumentResult>); 2]) -> Self {
        let sides = sides.map(|(id, reply)| Side { id, reply, fetched: None });
        Self { sides, difference: None }
    }

    pub fn receive(&mut self) {
        for side in &mut self.sides {
            if let Some(document) = side.reply.take() {
                side.fetched = Some(document);
            }
        }
        if let [Some(Ok(old)), Some(Ok(new))] = self.sides.each_ref().map(|side| &side.fetched) {
            self.difference.get_or_insert_with(|| difference(old, new));
        }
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
            let full_diff = text_diff(&old, &new, DIFF_TIMEOUT);
            let count_marked = |mark| full_diff.iter().filter(|line| line.mark == mark).count();
            Difference::Lines {
                removed: count_marked(Mark::Old),
                added: count_marked(Mark::New),
                lines: abbreviate(&full_diff),
            }
        }
        _ => Difference::Binary,
    }
}

/// Orders configs by creation time, then by name.
fn compare_by_age(a: &Config, b: &Config) -> Ordering {
    a.created.cmp(&b.created).then_with(|| natural_cmp(&a.name, &b.name))
}

/// Abbreviates a diff by truncating long runs of lines and long lines.
fn abbreviate(full_diff: &[DiffLine]) -> Vec<DiffLine> {
    let mut lines = Vec::new();
    for run in full_diff.chunk_by(|a, b| a.mark == b.mark) {
        lines.extend(run.iter().take(MAX_RUN_LINES).map(|line| DiffLine {
            mark: line.mark,
            text: text::truncate(&line.text, MAX_LINE_WIDTH).into_owned(),
        }));
        if let Some(more) = run.len().checked_sub(MAX_RUN_LINES).filter(|more| *more > 0) {
            let message = match run[0].mark {
                Mark::Old => "removed",
                Mark::New => "added",
                Mark::Same | Mark::Gap => "not shown",
            };
            let text = format!("{} {message}", pluralize(more, "more line", "more lines"));
            lines.push(DiffLine { mark: Mark::Gap, text });
        }
    }
    lines
}

/// Sorts two configs oldest first, so that added lines come from the newer one.
pub(crate) fn sort_by_age(store: &Store, mut pair: [ConfigId; 2]) -> [ConfigId; 2] {
    if let [Some(first), Some(second)] = pair.each_ref().map(|id| store.config(id.as_str()))
        && compare_by_age(first, second).is_gt()
    {
        pair.reverse();
    }
    pair
}

/// Returns the previous version of a rotated config.
pub(crate) fn predecessor<'s>(store: &'s Store, config: &Config) -> Option<&'s Config> {
    let earlier = store.configs().filter(|candidate| {
        candidate.id != config.id
            && rotation_base_name(&candidate.name, &candidate.labels)
                == rotation_base_name(&config.name, &config.labels)
            && compare_by_age(candidate, config).is_lt()
    });
    earlier.max_by(|a, b| compare_by_age(a, b))
}

/// Builds the comparison page. Contents may include passwords, so they require `reveal`.
pub(crate) fn lines(
    cluster: &Cluster,
    comparison: &Comparison,
    reveal: bool,
    width: usize,
) -> Vec<Line<'static>> {
    let store = cluster.model.store();
    let mut lines = Vec::new();
    let mut push_line = |message: &str, slot: Slot| {
        for line in text::wrap_words(&clean(message), width.max(20)) {
            lines.push(Line::styled(line.to_owned(), cluster.style(slot)));
        }
    };
    for (side, sign, slot) in
        [(&comparison.sides[0], "-", Slot::Removed), (&comparison.sides[1], "+", Slot::Added)]
    {
        match store.config(side.id.as_str()) {
            Some(config) => push_line(&format!("{sign} {}", summary(cluster, config)), slot),
            None => push_line(&format!("{sign} {}: this config no longer exists", side.id), slot),
        }
        match &side.fetched {
            None => push_line("  loading…", Slot::Dim),
            Some(Err(error)) => {
                push_line(&format!("  cannot load config: {error}"), Slot::Critical)
            }
            Some(Ok(_)) => {}
        }
    }
    lines.push(Line::default());
    let mut push_line = |message: &str| {
        lines.push(Line::styled(
            text::truncate(message, width).into_owned(),
            cluster.style(Slot::Dim),
        ));
    };
    match &comparison.difference {
        None => {}
        Some(Difference::None) => push_line("The contents are identical."),
        Some(Difference::Binary) => push_line("Binary contents differ."),
        Some(Difference::Lines { removed, added, lines: full_diff }) => {
            push_line(&format!("{} removed, {added} added", pluralize(*removed, "line", "lines")));
            if reveal {
                let shown = &full_diff[..full_diff.len().min(MAX_DIFF_LINES)];
                lines.extend(diff::lines(|slot| cluster.style(slot), shown, width));
                if full_diff.len() > MAX_DIFF_LINES {
                    let more = format!("and {} more lines", full_diff.len() - MAX_DIFF_LINES);
                    lines.push(Line::styled(more, cluster.style(Slot::Dim)));
                }
            } else {
                push_line("The diff is hidden because it may contain passwords.");
            }
        }
    }
    lines
}

/// Summarizes a config's name, size, age and users in one line.
fn summary(cluster: &Cluster, config: &Config) -> String {
    let store = cluster.model.store();
    let age = cluster.model.age(config.created);
    let users = store.relations().with_config(&config.id);
    let users: Vec<String> = users.iter().map(|id| cluster.service_name(id)).collect();
    let used = match users.as_slice() {
        [] if store.services_known() => "unused".into(),
        [] => "usage unknown".into(),
        users => format!("used by {}", users.join(", ")),
    };
    format!("{}  {}, created {age} ago, {used}", config.name, format_bytes(config.size))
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
        let compare = |a: &[u8], b: &[u8]| difference(&document(a), &document(b));
        assert_eq!(compare(b"a\nb\n", b"a\nb\n"), Difference::None);
        assert_eq!(compare(b"\xff\xfe", b"a"), Difference::Binary);
        assert_eq!(
            compare(b"\xff\xfe", b"\xff\xfe"),
            Difference::None,
            "identical binary data has no diff"
        );
        let Difference::Lines { lines, .. } = compare(b"a\nb\nc\n", b"a\nB\nc\n") else {
            panic!("expected a line diff")
        };
        let marks: Vec<(Mark, &str)> = lines.iter().map(|l| (l.mark, &*l.text)).collect();
        assert_eq!(
            marks,
            [(Mark::Same, "a"), (Mark::Old, "b"), (Mark::New, "B"), (Mark::Same, "c")]
        );
        // A change far from the start gets a line number, and an unterminated last line counts.
        let long = |last: &str| format!("{}{last}", "x\n".repeat(9));
        let Difference::Lines { lines, .. } = compare(long("y").as_bytes(), long("z").as_bytes())
        else {
            panic!("expected a line diff")
        };
        assert_eq!((lines[0].mark, &*lines[0].text), (Mark::Gap, "line 8"));
        assert_eq!(
            lines.last().map(|l| (l.mark, &*l.text)),
            Some((Mark::New, "z (no newline at the end)"))
        );
        // Line ending changes are visible, and a long diff shows both sides.
        let Difference::Lines { lines, .. } = compare(b"a\nb", b"a\nb\n") else {
            panic!("expected a line diff")
        };
        assert_eq!(&*lines[1].text, "b (no newline at the end)");
        let Difference::Lines { lines, .. } = compare(b"a\r\n", b"a\n") else {
            panic!("expected a line diff")
        };
        assert_eq!([&*lines[0].text, &*lines[1].text], ["a\r", "a"]);
        let many = |word: &str| (0..5_000).map(|n| format!("{word}{n}\n")).collect::<String>();
        let Difference::Lines { removed, added, lines } =
            compare(many("x").as_bytes(), many("y").as_bytes())
        else {
            panic!("expected a line diff")
        };
        assert_eq!((removed, added), (5_000, 5_000));
        assert_eq!(lines.len(), 2 * MAX_RUN_LINES + 2);
        assert_eq!(lines.last().map(|l| &*l.text), Some("4800 more lines added"));
    }

    #[test]
    fn difference_waits_for_both_configs() {
        let (old, old_reply) = Reply::channel();
        let (new, new_reply) = Reply::channel();
        let mut pair = Comparison::new([("a".into(), old_reply), ("b".into(), new_reply)]);
        let mut deliver = |event| {
            let skep_session::Event::Reply(result) = event else { panic!("{event:?}") };
            result.deliver();
            pair.receive();
            matches!(pair.difference, Some(Difference::Lines { .. }))
        };
        assert!(!deliver(new.reply(Ok(Box::new(document(b"b"))))), "one config is still loading");
        assert!(deliver(old.reply(Ok(Box::new(document(b"a"))))));
    }
}
