//! Tests the choice of the line that explains a crash, on the outputs of real programs.

use std::{fs, path::Path};

use regex::Regex;
use skep::cluster::logs::{ErrorKind, StatedError, ansi::plain_text, crash_reason};

#[test]
fn reason_kind_and_host_are_found_in_real_outputs() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/crash-logs");
    let index = fs::read_to_string(dir.join("index.tsv")).unwrap();
    let mut misses = Vec::new();
    for row in index.lines().filter(|row| !row.starts_with('#')) {
        let [file, pattern, kind, host] = Vec::from_iter(row.split('\t'))[..] else {
            panic!("{row}")
        };
        let log = fs::read_to_string(dir.join(file)).unwrap();
        let lines = Vec::from_iter(log.lines().map(|line| plain_text(line.as_bytes())));
        let reason = crash_reason(&Vec::from_iter(lines.iter().map(String::as_str)));
        let is_right = reason.as_ref().map_or(pattern == "-", |(_, error)| {
            pattern != "-"
                && Regex::new(pattern).unwrap().is_match(&error.line)
                && error.kind.map_or("-", ErrorKind::id) == kind
                && error.host.as_deref().unwrap_or("-") == host
        });
        misses.extend((!is_right).then(|| format!("{row}: {reason:?}")));
    }
    assert!(misses.is_empty(), "{}", misses.join("\n"));
}

#[test]
fn host_is_not_confused_with_a_time_a_resolver_or_a_source_file() {
    for (line, host, port) in [
        ("Can't create a connection to host db and port 5432", Some("db"), Some(5432)),
        ("10:15:02 client.rb:1214: Connection refused", None, None),
        ("dial tcp: lookup db on 127.0.0.11:53: no such host", Some("db"), None),
        (
            r#"server at "db" (10.0.1.2), port 5433 failed: Connection refused"#,
            Some("db"),
            Some(5433),
        ),
        ("can't reach redis://:s3cret@Cache:6379/0: Connection refused", Some("cache"), Some(6379)),
    ] {
        let error = StatedError::parse(line);
        assert_eq!((error.host.as_deref(), error.port), (host, port), "{line}");
    }
}

#[test]
fn quoted_line_is_short_and_has_no_credentials() {
    let error = StatedError::parse(&format!(
        "fatal: bad URL postgres://app:s3cret@db/{}",
        "é".repeat(2_000)
    ));
    assert!(error.line.chars().count() <= 240 && !error.line.contains("s3cret"), "{}", error.line);
}

#[test]
fn quote_starts_after_the_level_and_prefers_the_detail_to_a_summary() {
    assert_eq!(&*StatedError::parse("[7] ERROR:  no table carts").line, "no table carts");
    let log = ["LOG:  unrecognized configuration parameter", "FATAL:  the file contains errors"];
    assert_eq!(crash_reason(&log).unwrap().0, 0);
}
