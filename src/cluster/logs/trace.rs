//! Groups the lines of a stack trace with the line that starts the trace.

use super::{LogLevel, ParsedLine};

const CAUSE_PREFIXES: [&str; 4] = ["Caused by: ", "caused by: ", "[cause]: ", "---> "];

/// The role of a line within its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineRole {
    /// The level of the line, or of the line that it continues if that level is higher.
    pub level: LogLevel,
    /// Whether the line continues the previous line, as a stack frame does.
    pub is_continuation: bool,
}

/// The position within a trace whose lines are not all indented.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trace {
    #[default]
    None,
    Go,
    /// A Python traceback, which ends with the unindented exception.
    Python,
    /// The line after `panicked at`, which is the panic message.
    RustMessage,
    Rust,
}

/// Classifies the lines of one output stream, which must be passed in order.
#[derive(Clone, Debug, Default)]
pub struct TraceTracker {
    /// The level of the last line that was not a continuation.
    head: Option<LogLevel>,
    trace: Trace,
}

impl TraceTracker {
    pub fn classify(&mut self, &ParsedLine { text: line, level, .. }: &ParsedLine<'_>) -> LineRole {
        let (is_in_trace, trace) = match self.trace {
            Trace::Go if is_go_trace_line(line) => (true, Trace::Go),
            Trace::Python if line.starts_with(' ') => (true, Trace::Python),
            Trace::Python => (true, Trace::None),
            Trace::RustMessage => (true, Trace::Rust),
            Trace::Rust if is_rust_trace_line(line) => (true, Trace::Rust),
            _ => (false, trace_started_by(line)),
        };
        self.trace = trace;
        let continues = |head: &LogLevel| {
            is_in_trace || is_frame(line) || *head == LogLevel::Error && follows_error(line)
        };
        match self.head.filter(continues) {
            Some(head) => LineRole { level: level.max(head), is_continuation: true },
            None => {
                self.head = Some(level);
                LineRole { level, is_continuation: false }
            }
        }
    }
}

fn trace_started_by(line: &str) -> Trace {
    if line.starts_with("panic: ") || line.starts_with("fatal error: ") || is_goroutine(line) {
        Trace::Go
    } else if line.starts_with("Traceback (most recent call last)") {
        Trace::Python
    } else if line.starts_with("thread '") && line.contains(" panicked at ") {
        // Before Rust 1.73, the message was on the first line.
        if line.ends_with(':') { Trace::RustMessage } else { Trace::Rust }
    } else {
        Trace::None
    }
}

fn is_goroutine(line: &str) -> bool {
    line.starts_with("goroutine ") && line.ends_with("]:")
}

fn is_go_trace_line(line: &str) -> bool {
    let is_call = line.ends_with(')')
        && line.split_once('(').is_some_and(|(name, _)| !name.is_empty() && !name.contains(' '));
    let prefixes = ["\t", "[signal ", "created by ", "exit status ", "runtime stack:"];
    line.is_empty() || is_call || is_goroutine(line) || prefixes.iter().any(|p| line.starts_with(p))
}

fn is_rust_trace_line(line: &str) -> bool {
    line.starts_with(' ') || line.starts_with("note: ") || line == "stack backtrace:"
}

/// Returns true if `line` continues the previous line in any language.
fn is_frame(line: &str) -> bool {
    let trimmed = line.trim_start();
    let is_indented = line.starts_with('\t') || line.starts_with("  ");
    is_indented && !trimmed.is_empty()
        || trimmed.starts_with("Caused by:")
        || trimmed.starts_with("... ") && trimmed.ends_with(" more")
        || trimmed.starts_with("at ") && trimmed.ends_with(')')
        || line == "}"
        || line == ")"
}

/// Returns true if `line` starts a trace that a logger may have printed below its message.
pub(super) fn is_stack_trace_start(line: &str) -> bool {
    let is_java_exception = || {
        let name = line.split(':').next().unwrap_or(line);
        name.contains('.') && stated_exception(name) == Some(name)
    };
    trace_started_by(line) == Trace::Python || is_java_exception()
}

/// Returns true for the way in which Rails states an exception: `NoMethodError (undefined …):`.
pub(super) fn is_ruby_exception(line: &str) -> bool {
    let name = line.split(' ').next().unwrap_or_default();
    name.starts_with(|c: char| c.is_ascii_uppercase())
        && line[name.len()..].starts_with(" (")
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b':')
        && (name.contains("::") || name.ends_with("Error"))
}

/// Returns true for the line that Python prints between the tracebacks of chained exceptions.
pub(super) fn announces_chained_trace(line: &str) -> bool {
    line.starts_with("During handling of the above exception")
        || line.starts_with("The above exception was the")
}

/// Returns true for an unindented line that states another exception of the same chain.
pub(super) fn is_chained_cause(line: &str) -> bool {
    let has_prefix = CAUSE_PREFIXES.iter().chain(&["Next "]).any(|prefix| line.starts_with(prefix));
    has_prefix && stated_exception(line).is_some() || line.starts_with("[previous exception] ")
}

/// Returns the exception that a line of a trace states, such as `KeyError: 'id'`. A frame has none.
pub fn stated_exception(line: &str) -> Option<&str> {
    let text = line.trim_start();
    let cause = CAUSE_PREFIXES.iter().find_map(|prefix| text.strip_prefix(prefix));
    // PHP introduces the outer exceptions of a chain with `Next`.
    let text = cause.or(text.strip_prefix("Next ")).unwrap_or(text);
    let name = text.split(": ").next()?;
    let class = name.rsplit(['.', '\\']).next()?;
    let is_class = name.chars().all(|c| c.is_ascii_alphanumeric() || "._$\\".contains(c))
        && class.starts_with(|c: char| c.is_ascii_uppercase())
        && class.contains(|c: char| c.is_ascii_lowercase());
    // Any indented detail can start with a capital and a colon.
    let is_indented = cause.is_none() && text.len() < line.len();
    let has_suffix = class.ends_with("Error") || class.ends_with("Exception");
    (is_class && (has_suffix || !is_indented)).then_some(text)
}

/// Returns true if `line` belongs to a trace, provided that an error precedes it.
fn follows_error(line: &str) -> bool {
    let prefixes = ["Node.js v", "Require stack:", "- /", "Stack trace:", "[stacktrace]"];
    let is_php_frame =
        line.strip_prefix('#').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
    line.is_empty()
        || is_goroutine(line)
        || is_php_frame
        || announces_chained_trace(line)
        || is_chained_cause(line)
        || prefixes.iter().any(|p| line.starts_with(p))
}

/// Returns true for a line that surrounds an error without stating it, such as a stack frame.
pub(super) fn is_trace_detail(line: &str) -> bool {
    let is_numbered_frame =
        line.split_once(": 0x").is_some_and(|(n, _)| n.trim().parse::<u32>().is_ok());
    let is_detail = is_frame(line)
        || is_numbered_frame
        || is_go_trace_line(line)
        || follows_error(line)
        || trace_started_by(line) == Trace::Python;
    line.trim().is_empty() || is_detail && stated_exception(line).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACES: [&str; 8] = [
        "PHP Fatal error:  Uncaught PDOException: refused\nStack trace:\n#0 /a.php(1): f()\n#1 \
         {main}",
        "panic: runtime error: invalid memory address\n[signal SIGSEGV: code=0x1]\n\n\
         goroutine 1 [running]:\nmain.(*Shop).Pay(0x0, {0x4b, 0x2})\n\t/app/main.go:12 +0x1d\n\
         created by main.main in goroutine 1\n\t/app/main.go:5 +0x25\nexit status 2",
        "Traceback (most recent call last):\n  File \"a.py\", line 2, in <module>\n    \
         pay()\nKeyError: 'id'\n\nDuring handling of the above exception, another exception \
         occurred:\n\nTraceback (most recent call last):\n  File \"a.py\", line 4, in \
         <module>\nshop.Declined: 51",
        "12:00:01 ERROR [main] payment failed\njava.lang.NullPointerException\n\
         \tat shop.Pay.run(Pay.java:12)\nCaused by: java.io.IOException: closed\n\t... 12 more",
        "TypeError [ERR_INVALID_ARG_TYPE]: path must be a string\n    at open (node:fs:1:2) {\n\
         \x20 code: 'ERR_INVALID_ARG_TYPE'\n}\n\nNode.js v20.11.0",
        "thread 'main' panicked at src/main.rs:2:5:\nno payment provider\nstack backtrace:\n\
         \x20  0: shop::main\n             at ./src/main.rs:2:5\nnote: Some details are omitted",
        "thread 'main' (41) panicked at src/main.rs:2:5:\nassertion failed\n  left: 1\n right: 2",
        "thread 'main' panicked at 'boom', src/main.rs:2:5\nnote: run with `RUST_BACKTRACE=1`",
    ];

    #[test]
    fn every_line_of_a_trace_is_an_error_and_its_neighbors_are_not() {
        for trace in TRACES {
            let mut tracker = TraceTracker::default();
            assert_eq!(
                tracker.classify(&ParsedLine::parse("listening on :80")),
                LineRole::default()
            );
            for line in trace.lines() {
                assert_eq!(
                    tracker.classify(&ParsedLine::parse(line)).level,
                    LogLevel::Error,
                    "{line:?} in {trace}"
                );
            }
            assert_eq!(
                tracker.classify(&ParsedLine::parse("GET / (cached)")),
                LineRole::default(),
                "after {trace}"
            );
        }
    }

    #[test]
    fn ordinary_lines_are_not_continuations() {
        let mut tracker = TraceTracker::default();
        for line in ["  first", "at last", " one space", "", "main.main()", "2026 INFO x"] {
            assert!(!tracker.classify(&ParsedLine::parse(line)).is_continuation, "{line}");
        }
        let role = tracker.classify(&ParsedLine::parse("  indented"));
        assert_eq!(role, LineRole { level: LogLevel::Info, is_continuation: true });
    }
}
