//! Lays out a chain, its steps and the list of what happened, for the command and the UI alike.

use skep_base::text::{clean, name_list, truncate_end, wrap_options};
use skep_cluster::{Timestamp, logs::shorten};
use unicode_width::UnicodeWidthStr;

use super::Chain;
use crate::{
    explain::{differences::Difference, next_steps::NextStep},
    problem::Severity,
};

const MAX_LABEL_WIDTH: usize = 24;
const MAX_CHANGE_CHARS: usize = 200;

/// What a line shows. A number is the index of a link, a step or a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineStyle {
    /// A result, with its severity unless all is well.
    Headline(Option<Severity>),
    Text,
    Link(usize),
    Step(usize),
    Difference(usize),
    Footnote,
}

/// Sanitized lines. Only a command can be wider than the page.
pub struct Page<'a> {
    pub lines: Vec<(LineStyle, String)>,
    pub width: usize,
    /// The number of lines that a quote may take.
    /// With fewer than three, blank lines are left out too.
    pub quote_lines: usize,
    /// The text in front of the word `why` in a hint: `skep ` in a shell, and a key in the UI.
    pub prompt: String,
    /// Shortens the names in a headline or a label. Quotes and commands always stay whole.
    pub shorten_names: &'a dyn Fn(&str) -> String,
    now: Timestamp,
}

impl Page<'_> {
    /// The values of `quote_lines` to try until a page fits.
    pub const QUOTE_LINES: [usize; 3] = [6, 2, 1];

    pub fn new(width: usize, now: Timestamp) -> Self {
        Self {
            lines: Vec::new(),
            width,
            quote_lines: Self::QUOTE_LINES[0],
            prompt: "skep ".into(),
            shorten_names: &str::to_owned,
            now,
        }
    }

    /// Adds untrusted `text` after `prefix`, with a hanging indent.
    pub(super) fn add(&mut self, style: LineStyle, prefix: &str, text: &str) {
        let indent = " ".repeat(prefix.width());
        let options = wrap_options(self.width).initial_indent(prefix).subsequent_indent(&indent);
        self.lines.extend(
            textwrap::wrap(&clean(text), options).into_iter().map(|line| (style, line.into())),
        );
    }

    pub(super) fn add_footnote(&mut self, text: &str) {
        self.add(LineStyle::Footnote, "", text);
    }

    /// Adds a quote at `column`, or further left if it needs the room.
    fn add_quote(
        &mut self,
        style: LineStyle,
        column: usize,
        (intro, quote): (&str, &str),
        max_lines: usize,
    ) {
        const WORD_WRAP_LOSS: usize = 10;
        let fits = column + intro.len() + quote.width() + 2 <= self.width;
        let column = if fits { column } else { column.min(4) };
        let room = self.width.saturating_sub(column + WORD_WRAP_LOSS) * max_lines + WORD_WRAP_LOSS;
        let quote = shorten(quote, room.saturating_sub(intro.len() + 2).max(20));
        self.add(style, &" ".repeat(column), &format!("{intro}\"{quote}\""));
    }

    /// Adds a table whose rows have a label, a text and possibly a quote.
    pub(super) fn add_rows<'r>(
        &mut self,
        rows: impl Iterator<Item = (LineStyle, &'r str, String, Option<&'r str>)>,
    ) {
        let shorten = self.shorten_names;
        let rows = Vec::from_iter(
            rows.map(|(style, label, text, quote)| (style, shorten(label), text, quote)),
        );
        let width = label_width(rows.iter().map(|row| &*row.1));
        for (style, label, text, quote) in rows {
            if label.width() > width {
                self.add(style, "  ", &format!("{label}  {text}"));
            } else if !text.is_empty() {
                self.add(style, &format!("  {:width$}  ", clean(&label)), &text);
            }
            if let Some(quote) = quote {
                self.add_quote(
                    style,
                    if text.is_empty() { 2 } else { width + 4 },
                    ("", quote),
                    self.quote_lines,
                );
            }
        }
        self.end_paragraph();
    }

    /// Adds a problem in the order of all screens: the object, the cause, the fix and the evidence.
    pub fn add_incident(&mut self, chain: &Chain, steps: &[NextStep]) {
        let root = &chain.root;
        let headline = (self.shorten_names)(&chain.headline);
        self.add(LineStyle::Headline(Some(root.severity)), "", &headline);
        self.end_paragraph();

        let mut rows = Vec::from_iter(chain.rows().enumerate().map(|(index, (link, text))| {
            let quote = link.logged_error.as_ref().map(|error| &*error.line);
            (LineStyle::Link(index), &*link.object, text.to_owned(), quote)
        }));
        // The last link is the cause. The headline has already named it if there are others.
        let is_alone = rows.len() == 1;
        if let Some((style, _, text, quote)) = rows.last_mut() {
            let style = if is_alone { *style } else { LineStyle::Text };
            let text = if is_alone { std::mem::take(text) } else { String::new() };
            self.add_cause(style, &text, quote.take());
        }
        if !root.leads.is_empty() {
            self.add(LineStyle::Text, "", "The cause is not proven. It may be:");
            self.add_rows(root.leads.iter().map(|lead| {
                let quote = lead.logged_error.as_ref().map(|error| &*error.line);
                (LineStyle::Text, &*lead.name, truncate_end(&lead.text, MAX_CHANGE_CHARS), quote)
            }));
        }
        self.add_steps(steps);

        if let Some(change) = &root.preceding_change {
            let at = change.at.format_moment(self.now);
            let text = truncate_end(&change.text, MAX_CHANGE_CHARS);
            self.add(LineStyle::Text, "", &format!("Changed at {at}: {text}"));
            self.end_paragraph();
        }
        if !is_alone {
            self.add_rows(rows.into_iter());
        }
    }

    /// Adds what the headline leaves out about the cause, and the error that the cause has logged.
    fn add_cause(&mut self, style: LineStyle, text: &str, quote: Option<&str>) {
        if !text.is_empty() {
            self.add(style, "  ", text);
        }
        if let Some(quote) = quote {
            self.add_quote(style, 2, ("", quote), self.quote_lines);
        }
    }

    /// Adds the rule's explanation, and the other objects with the same cause.
    pub fn add_remarks(&mut self, chain: &Chain) {
        chain.explanation().into_iter().for_each(|text| self.add(LineStyle::Text, "", text));
        if !chain.also_affected.is_empty() {
            let names = name_list(chain.also_affected.iter().map(String::as_str));
            self.add(LineStyle::Text, "Also affected: ", &names);
        }
    }

    pub fn add_steps(&mut self, steps: &[NextStep]) {
        const INDENT: &str = "      ";
        self.end_paragraph();
        for (index, step) in steps.iter().enumerate() {
            let label = match (index, &step.fix) {
                (0, Some(_)) => "Fix:  ",
                (0, None) => "Next: ",
                _ => "  or: ",
            };
            let style = LineStyle::Step(index);
            self.add(style, label, &step.description);
            // A command stays on one line, because a part of it would run when it is pasted.
            self.lines.extend(
                step.command.iter().map(|line| (style, format!("{INDENT}{}", clean(line)))),
            );
            let is_new =
                |caution: &&_| steps[..index].iter().all(|s| !s.cautions.contains(caution));
            for caution in step.cautions.iter().filter(is_new) {
                self.add(style, INDENT, &caution.to_string());
            }
        }
        self.end_paragraph();
    }

    /// Adds the `count` most relevant of `rows`, in their order.
    pub(super) fn add_differences(&mut self, rows: &[Difference], count: usize) {
        let shown = || rows.iter().enumerate().filter(|(_, row)| row.rank < count);
        let names = Vec::from_iter(shown().map(|(_, row)| (self.shorten_names)(&row.name)));
        let width = label_width(names.iter().map(String::as_str));
        for ((index, row), name) in shown().zip(&names) {
            let time =
                row.observation.began_at.map_or("now".into(), |at| at.format_moment(self.now));
            let style = LineStyle::Difference(index);
            let prefix = format!("  {time:8}  {:width$}  ", clean(name));
            if 2 * prefix.width() > self.width {
                self.add(style, "  ", &format!("{}{}", prefix.trim_start(), row.text))
            } else {
                self.add(style, &prefix, &row.text)
            }
            if let Some(quote) = row.quote() {
                let intro = if row.observation.fact.is_change() { "then logged " } else { "" };
                self.add_quote(
                    style,
                    prefix.width(),
                    (intro, quote),
                    if row.rank < 2 { 2 } else { 1 },
                );
            }
        }
    }

    pub(super) fn end_paragraph(&mut self) {
        if self.quote_lines > 2 && self.lines.last().is_some_and(|(_, line)| !line.is_empty()) {
            self.lines.push((LineStyle::Text, String::new()));
        }
    }
}

fn label_width<'l>(labels: impl Iterator<Item = &'l str>) -> usize {
    labels.map(UnicodeWidthStr::width).max().unwrap_or(0).min(MAX_LABEL_WIDTH)
}
