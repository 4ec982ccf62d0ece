//! Searches a container's json-file log on its node, so that only candidate lines are transferred.
//!
//! The node may send too many lines, but never too few. The caller applies the real pattern.

use serde::Deserialize;
use skep_base::text::{filter::Filter, truncate_message};
use skep_cluster::{ContainerId, Timestamp};

use super::command::{HostCommand, HostOutput, host_error};
use crate::{
    Engine, LogFrame, LogReader, LogStream, Output, Result, connect::Connector,
    probe::PROBE_TIMEOUT,
};

/// Prints the rotated files, oldest first, then the current file and [`END`].
///
/// The recursion opens every file before it reads any, so a later rotation can't hide one. A
/// rotation during the opening leaves a gap in the numbers or a new inode, and fails the script.
const SCRIPT: &str = r#"older() { if [ -e "$LOG.$1" ]; then { older $(($1+1)) && cat; } <"$LOG.$1";
    elif [ -e "$LOG.$1.gz" ]; then { older $(($1+1)) && gzip -dc; } <"$LOG.$1.gz";
    else [ ! -e "$LOG.$(($1+1))" ] && [ ! -e "$LOG.$(($1+1)).gz" ] && [ "$inode" = "$(ls -i "$LOG")" ]; fi; };
    inode=$(ls -i "$LOG") || exit; { older 1 && cat && echo && echo @end; } <"$LOG" | awk "$PROGRAM""#;
const END: &[u8] = b"@end";

/// Prints the candidates, which are:
///
/// - Every entry that may be a piece of a split line, because a match can span two pieces.
/// - A sample of all entries, which shows where the log starts and how far the search has come.
/// - Entries that contain the text, with or without their colors.
/// - Entries with other escape sequences, or with a non-ASCII letter that folds to an ASCII one.
const PROGRAM: &str = r#"function has(s) { return text == "" || index(fold ? tolower(s) : s, text) }
    function emit(  t) { t = substr($0, length($0) - 45);
        if (substr(t, index(t, "\"time\":\"") + 8, 19) >= since) { print; prints_rest = text == "" } }
    BEGIN { text = ENVIRON["TEXT"]; fold = ENVIRON["FOLD"] != ""; since = ENVIRON["SINCE"] "";
        folds_to_ascii = fold && text ~ /[iks]/ }
    prints_rest { print; next }
    pending || length($0) >= 16384 { k = index($0, "\",\"stream\":\"stderr\"") > 0; long = length($0) >= 16384;
        if (long || split_line[k]) { split_line[k] = long; pending = split_line[0] + split_line[1]; print; next } }
    NR % 20000 == 1 || $0 == "@end" { print; fflush(); next }
    has($0) || index($0, "\302") { emit(); next }
    folds_to_ascii && (index($0, "\304\260") || index($0, "\305\277") || index($0, "\342\204\252")) { emit(); next }
    index($0, "\\u001b") { s = $0; gsub(/\\u001b\[[0-9;]*m/, "", s); if (has(s) || index(s, "\\u001b")) emit() }"#;

/// The number of characters of a pattern that the node compares.
const MAX_TEXT_CHARS: usize = 200;

/// Text that occurs unescaped in the json-file entry of every line that a filter matches. The
/// default is empty, and selects every line.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RequiredText {
    text: String,
    ignores_case: bool,
}

impl RequiredText {
    /// Returns the longest usable part of `filter`, or `None` if the filter is not a literal.
    ///
    /// Unless `is_raw`, the filter may match formatted JSON, which shares only words
    /// with its entry.
    pub fn of(filter: &Filter, is_raw: bool) -> Option<Self> {
        let (literals, ignores_case) = filter.required_literals()?;
        let ignores_case = ignores_case || !is_raw;
        // The driver escapes some characters, and awk folds the case of ASCII letters only.
        let is_unusable = |c: char| {
            let has_case = !c.to_uppercase().eq([c]) || !c.to_lowercase().eq([c]);
            !(is_raw || c.is_ascii_alphanumeric() || "-_.".contains(c))
                || c.is_control()
                || "\"\\<>&\u{2028}\u{2029}\u{fffd}".contains(c)
                || ignores_case && !c.is_ascii() && has_case
        };
        let parts = literals.iter().flat_map(|literal| literal.split(is_unusable));
        let longest = parts.max_by_key(|part| part.len()).filter(|part| !part.is_empty())?;
        let mut text: String = longest.chars().take(MAX_TEXT_CHARS).collect();
        if ignores_case {
            text.make_ascii_lowercase();
        }
        let ignores_case = ignores_case && text.contains(|c: char| c.is_ascii_alphabetic());
        Some(Self { text, ignores_case })
    }
}

#[derive(Deserialize)]
struct WireEntry<'e> {
    log: String,
    stream: &'e str,
    time: &'e str,
}

/// A running search of the log files.
pub(crate) struct FileSearch {
    command: HostCommand,
    reader: LogReader,
    entries: usize,
    /// The number of entries before the first unreadable one, not counting a login banner.
    first_damage: Option<usize>,
    has_ended: bool,
}

impl Engine {
    /// Opens the lines of a container's log that may contain `text`.
    ///
    /// # Errors
    /// Fails if the container doesn't use the json-file driver, or if the host has no shell. If the
    /// files are unreadable, the stream fails before its first line.
    pub async fn search_log_files(
        &self,
        container: &ContainerId,
        text: &RequiredText,
        since: Option<Timestamp>,
    ) -> Result<LogStream> {
        let details = self.container_details(container.as_str(), PROBE_TIMEOUT).await?;
        // The ID in the name also proves that the file belongs to this engine.
        let name = format!("/{container}-json.log");
        let path = details.log_path.filter(|path| path.starts_with('/') && path.ends_with(&name));
        let path = path.ok_or_else(|| host_error("the container has no json-file log"))?;
        Ok(FileSearch::start(self.connector(), &path, text, since).await?.into())
    }
}

impl FileSearch {
    async fn start(
        connector: &Connector,
        path: &str,
        text: &RequiredText,
        since: Option<Timestamp>,
    ) -> Result<Self> {
        let since: String =
            since.map(|at| at.to_string().chars().take(19).collect()).unwrap_or_default();
        let inputs = [
            ("PROGRAM", &*PROGRAM.replace('\n', " ")),
            ("LOG", path),
            ("TEXT", &text.text),
            ("FOLD", if text.ignores_case { "yes" } else { "" }),
            ("SINCE", &since),
        ];
        let command = HostCommand::start(connector, &SCRIPT.replace('\n', " "), &inputs).await?;
        let reader = LogReader::for_entries();
        Ok(Self { command, reader, entries: 0, first_damage: None, has_ended: false })
    }

    pub async fn next(&mut self) -> Result<Option<Vec<LogFrame>>> {
        if self.has_ended {
            // The engine may have been writing the last entry, so only earlier damage counts.
            return match self.first_damage.filter(|position| *position < self.entries) {
                Some(_) => Err(host_error("the log file has a damaged entry")),
                None => Ok(None),
            };
        }
        let lines = match self.command.next().await? {
            HostOutput::Lines(lines) => lines,
            HostOutput::Exited { stderr, .. } => {
                let reason = stderr.lines().next().unwrap_or("the search was interrupted");
                let reason = truncate_message(reason);
                return Err(host_error(format!("cannot search the log files: {reason}")));
            }
        };
        Ok(Some(self.decode(&lines)))
    }

    /// Decodes whole lines of a log file. This loop is hot, and the body of an `async fn` would be
    /// compiled in the crate that awaits it, which may be optimized for size.
    fn decode(&mut self, lines: &[u8]) -> Vec<LogFrame> {
        let mut frames = Vec::new();
        for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
            if line == END {
                self.has_ended = true;
                frames.extend(self.reader.finish());
            } else if let Ok(WireEntry { log, stream, time }) = serde_json::from_slice(line) {
                self.entries += 1;
                let output = if stream == "stderr" { Output::Stderr } else { Output::Stdout };
                self.reader.feed_entry(output, [time, " ", &log].concat().as_bytes(), &mut frames);
            } else if self.entries > 0 {
                self.first_damage.get_or_insert(self.entries);
            }
        }
        frames
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::Endpoint;

    fn entry(stream: &str, text: &str) -> String {
        let log = serde_json::to_string(text).unwrap();
        format!("{{\"log\":{log},\"stream\":\"{stream}\",\"time\":\"2026-11-21T14:03:12.5Z\"}}\n")
    }

    /// Searches files that are named `log` plus their suffix, and returns the candidates.
    async fn candidates(files: &[(&str, String)], filter: &str) -> Result<Vec<String>> {
        let dir = tempfile::tempdir().unwrap();
        for (suffix, content) in files {
            std::fs::write(dir.path().join(format!("log{suffix}")), content).unwrap();
        }
        let local = Connector::new(Endpoint::default_socket());
        let path = dir.path().join("log");
        let text = RequiredText::of(&Filter::new(filter), true).unwrap_or_default();
        let mut search = FileSearch::start(&local, path.to_str().unwrap(), &text, None).await?;
        let mut lines = Vec::new();
        while let Some(frames) = search.next().await? {
            lines.extend(frames.into_iter().map(|frame| String::from_utf8(frame.text).unwrap()));
        }
        Ok(lines)
    }

    #[tokio::test]
    async fn candidates_include_split_colored_and_folded_matches() {
        let piece = format!("{}mar", "x".repeat(16_381));
        let older =
            entry("stdout", "first\n") + &entry("stdout", "hay\n") + &entry("stdout", &piece);
        let current = [
            entry("stderr", "hay\n"),
            entry("stdout", "ker\n"),
            entry("stdout", "\x1b[31mMar\x1b[0mker\n"),
            entry("stdout", "\x1b[31mhay\x1b[0m\n"),
            entry("stdout", "mar\u{212a}er\n"),
            "{\"log\":\"marker that is being writ".into(),
        ];
        let found = candidates(&[(".1", older), ("", current.concat())], "marker").await.unwrap();
        let expected = ["first", &format!("{piece}ker"), "\x1b[31mMar\x1b[0mker", "mar\u{212a}er"];
        assert_eq!(found, expected);
    }

    #[tokio::test]
    async fn without_text_every_line_is_a_candidate() {
        let long = "x".repeat(16_384);
        let older = ["a\n", "b\n", &long].map(|text| entry("stdout", text)).concat();
        let current = entry("stderr", "@end\n") + &entry("stdout", "y\n");
        let found = candidates(&[(".1", older), ("", current)], "").await.unwrap();
        assert_eq!(found, ["a", "b", "@end", &format!("{long}y")]);
    }

    #[tokio::test]
    async fn missing_damaged_or_rotating_files_fail_the_search() {
        let line = || entry("stdout", "marker\n");
        assert!(candidates(&[], "marker").await.is_err());
        assert!(candidates(&[("", line()), (".2", line())], "marker").await.is_err());
        assert!(candidates(&[("", line()), (".1.gz", line())], "marker").await.is_err());
        assert!(candidates(&[("", line() + "{marker\n" + &line())], "marker").await.is_err());
    }

    #[test]
    fn required_text_of_formatted_json_is_one_word_in_any_case() {
        let required = RequiredText::of(&Filter::new("WARNING user=bob"), false);
        assert_eq!(required, Some(RequiredText { text: "warning".into(), ignores_case: true }));
    }

    #[test]
    fn required_text_avoids_characters_that_the_driver_escapes() {
        let text = |filter: &str| RequiredText::of(&Filter::new(filter), true).map(|t| t.text);
        assert_eq!(text("a=\"order 17\"").as_deref(), Some("order 17"));
        assert_eq!(text("café").as_deref(), Some("caf"));
        assert_eq!(text(r"/10\.0\.1.7/").as_deref(), Some("10.0.1"));
        for unusable in ["<>", "!text", "~text", "/a|b/", r"/\d1/", ""] {
            assert_eq!(text(unusable), None, "{unusable}");
        }
    }
}
