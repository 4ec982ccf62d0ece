//! The fuzz targets, with their seeds, dictionaries and invariants.

use std::{fs, path::PathBuf};

use skep::{
    action::spec::{from_yaml, to_yaml},
    cluster::{Task, logs::ansi},
    config::ConfigFile,
    engine::{
        EventReader, LogReader, ServiceReader, TaskReader, connect::Endpoint, decode_configs,
        decode_containers, decode_networks, decode_nodes, decode_secrets,
    },
    ui::{
        KeyOverride, Keymap,
        actions::{ActionKind, KeyContext},
        widget::text,
    },
};

pub struct Target {
    pub name: &'static str,
    pub seeds: fn() -> Vec<Vec<u8>>,
    pub dictionary: &'static [&'static [u8]],
    pub check: fn(&[u8]),
}

pub const TARGETS: &[Target] = &[
    Target { name: "lists", seeds: lists, dictionary: JSON, check: check_lists },
    Target { name: "large", seeds: sizes, dictionary: &[], check: check_large },
    Target { name: "events", seeds: events, dictionary: JSON, check: check_events },
    Target { name: "logs", seeds: frames, dictionary: FRAMES, check: check_logs },
    Target { name: "text", seeds: lines, dictionary: ESCAPES, check: check_text },
    Target { name: "config", seeds: configs, dictionary: TOML, check: check_config },
    Target { name: "endpoints", seeds: endpoints, dictionary: URLS, check: check_endpoint },
    Target { name: "yaml", seeds: specs, dictionary: YAML, check: check_yaml },
    Target { name: "keys", seeds: keys, dictionary: KEYS, check: check_key },
];

const JSON: &[&[u8]] = &[
    b"null",
    b"{}",
    b"[]",
    b"[",
    b"]",
    b"{",
    b"}",
    b"\"",
    b"\\",
    b",",
    b"\\u0000",
    b"\\ud800",
    b"-1",
    b"18446744073709551616",
    b"1e999",
    b"true",
    b"\"State\":",
    b"\"Status\":",
    b"\"Spec\":",
    b"\"ID\":\"\"",
    b"\"Version\":{\"Index\":-1}",
    b"\xff\xfe",
    b"\n",
    b"\"0001-01-01T00:00:00Z\"",
    b"\"9999999-99-99T\"",
];
const FRAMES: &[&[u8]] = &[
    &[1, 0, 0, 0],
    &[2, 0, 0, 0, 0, 0, 0, 5],
    &[3, 0, 0, 0, 0, 0, 0, 3],
    &[0, 0, 0, 0],
    &[255, 255, 255, 255],
    &[1, 0, 0, 0, 4, 0, 0, 1],
    b"\n",
    b"\r\n",
    b"2026-11-21T10:00:00.123456789Z ",
    b"2026-",
];
const ESCAPES: &[&[u8]] = &[
    b"\x1b[31m",
    b"\x1b[38;2;1;2;3m",
    b"\x1b[38;5;",
    b"\x1b]0;title\x07",
    b"\x1b]8;;http://x\x1b\\",
    b"\x1bP",
    b"\x1b[2J",
    b"\x9b31m",
    b"\xc2\x9b",
    b"\0",
    b"\r",
    b"\t",
    b"\x7f",
    "\u{200d}".as_bytes(),
    "\u{fe0f}".as_bytes(),
    "\u{202e}".as_bytes(),
    "é".as_bytes(),
    "日本".as_bytes(),
    "👨‍👩‍👧".as_bytes(),
    b"\xff",
    b"\xf0\x9f",
    b"\x1b[999999999999m",
];
const TOML: &[&[u8]] = &[
    b"[[cluster]]\n",
    b"[triage]\n",
    b"name = ",
    b"\"\"\"",
    b"= [",
    b"]",
    b"\\u",
    b"1979-05-27",
    b"nan",
    b"-0",
    b"\n",
    b"#",
    b"color = \"#12\"",
    b"budget = 1e400",
    b"hosts = 3",
];
const URLS: &[&[u8]] = &[
    b"unix://",
    b"tcp://",
    b"ssh://",
    b"tls://",
    b"@",
    b":",
    b"//",
    b"/",
    b"[::1]",
    b"65536",
    b"%00",
    b"?",
    b"#",
    b" ",
    b"-oProxyCommand=x",
];

const YAML: &[&[u8]] = &[
    b": ",
    b"- ",
    b"  ",
    b"\n",
    b"\t",
    b"|\n",
    b">-\n",
    b"&a ",
    b"*a",
    b"<<: *a",
    b"!!str ",
    b"!tag ",
    b"---\n",
    b"# ",
    b"'",
    b"\"\\x85\\u2028\"",
    b"{",
    b"[",
    b"~",
    b"yes",
    b"0x1f",
    b"1_000",
    b".inf",
    b"1e400",
    b"-0",
    b"18446744073709551616",
    b"<hidden>",
    b"<hidden 1>",
    b"Labels:",
    b"Env:",
    b"\r",
    b"\xc2\x85",
    b"\0",
];
const KEYS: &[&[u8]] = &[
    b"Ctrl-",
    b"Alt-",
    b"Shift-",
    b"F",
    b"12",
    b"13",
    b"Space",
    b"PgUp",
    b"Esc",
    b"-",
    b" ",
    b"\x1b",
    b"\0",
    b"\x7f",
    "é".as_bytes(),
    "日".as_bytes(),
    "\u{301}".as_bytes(),
    b"ctrl-",
    b"F00000000001",
];

fn fixture(engine: &str, name: &str) -> String {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(root.join("tests/fixtures").join(engine).join(name)).unwrap()
}

/// Returns short lists taken from the recorded responses of three engine versions.
fn lists() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    for engine in ["20.10", "26.1", "28.5"] {
        for name in [
            "tasks.json",
            "services.json",
            "nodes.json",
            "networks.json",
            "secrets.json",
            "configs.json",
        ] {
            let all: Vec<serde_json::Value> = serde_json::from_str(&fixture(engine, name)).unwrap();
            for chunk in all.chunks(2).take(6) {
                seeds.push(serde_json::to_vec(chunk).unwrap());
                // Add a variant with elements that are not objects.
                let mut mixed = vec!["]},{".into(), serde_json::json!([[{}], "]"]), (-1.5).into()];
                mixed.splice(1..1, chunk.iter().cloned());
                seeds.push(serde_json::to_vec(&mixed).unwrap());
            }
        }
    }
    let containers = serde_json::json!([{
        "Id": "c1", "Names": ["/web.2.t1", "/a/b"], "Image": "web:1@sha256:01", "Created": 1_700_000_000,
        "Command": "sleep 1", "State": "exited", "Status": "Exited (137) 2 hours ago",
        "Labels": { "com.docker.swarm.task.id": "t1", "com.docker.swarm.task.name": "web.2.t1" },
        "Ports": [{ "IP": "::", "PrivatePort": 80, "PublicPort": 8080, "Type": "tcp" }],
    }, { "Id": "c2", "State": "running", "Status": "Up 3 minutes (unhealthy)", "Ports": null }]);
    seeds.push(containers.to_string().into_bytes());
    seeds
}

/// Returns seeds for `check_large`. Each byte is the base-2 logarithm of a task size or chunk size.
fn sizes() -> Vec<Vec<u8>> {
    vec![vec![17, 3, 22, 0, 16, 16, 12], vec![0; 12], vec![20, 14, 14, 20], (0..23).collect()]
}

fn events() -> Vec<Vec<u8>> {
    let all = fixture("28.5", "events.ndjson");
    let lines: Vec<&str> = all.lines().collect();
    lines.chunks(3).take(20).map(|chunk| (chunk.join("\n") + "\n").into_bytes()).collect()
}

fn frames() -> Vec<Vec<u8>> {
    let frame = |stream: u8, text: &str| {
        let mut out = vec![stream, 0, 0, 0];
        out.extend((text.len() as u32).to_be_bytes());
        out.extend(text.as_bytes());
        out
    };
    let line = "2026-11-21T10:00:00.123456789Z listening on 8080\n";
    vec![
        frame(1, line),
        [frame(1, line), frame(2, "2026-11-21T10:00:01Z oops\r\n")].concat(),
        [frame(1, "2026-11-21T10:00:00Z half "), frame(1, "2026-11-21T10:00:00Z of it\n")].concat(),
        frame(3, "node x is not available"),
        line.as_bytes().to_vec(),
        Vec::new(),
    ]
}

fn lines() -> Vec<Vec<u8>> {
    let lines = [
        "plain text",
        "\x1b[31mred\x1b[0m and \x1b[1;4mbold\x1b[m",
        "tab\there",
        "naïve café 日本語 👍🏽",
        "\x1b]0;title\x07after",
        "{\"level\":\"info\",\"msg\":\"x\"}",
    ];
    lines.iter().map(|l| l.as_bytes().to_vec()).collect()
}

fn configs() -> Vec<Vec<u8>> {
    vec![
        skep::config::EXAMPLE_CONFIG.as_bytes().to_vec(),
        b"hosts = [\"ssh://a\", \"tcp://b:2376\"]\nread_only = true\n".to_vec(),
        b"[[cluster]]\nname = \"prod\"\nendpoints = [\"unix:///x\"]\ncolor = \"#ff0000\"\n"
            .to_vec(),
    ]
}

fn endpoints() -> Vec<Vec<u8>> {
    let all = [
        "unix:///var/run/docker.sock",
        "tcp://10.0.0.1:2375",
        "tcp://[fe80::1]:2376",
        "ssh://user@host:22",
        "ssh://host/run/docker.sock",
        "host",
        "/var/run/docker.sock",
    ];
    all.iter().map(|e| e.as_bytes().to_vec()).collect()
}

/// Returns service specs as the editor shows them.
fn specs() -> Vec<Vec<u8>> {
    let all: Vec<serde_json::Value> =
        serde_json::from_str(&fixture("28.5", "services.json")).unwrap();
    all.iter().map(|service| to_yaml(&service["Spec"]).into_bytes()).collect()
}

fn keys() -> Vec<Vec<u8>> {
    let all = ["s", "G", "Ctrl-x", "Alt-l", "F5", "Space", "Shift-Tab", "pgdn", "Ctrl-Alt-Delete"];
    all.iter().map(|key| key.as_bytes().to_vec()).collect()
}

/// Splits `input` into chunks whose sizes are derived from the input itself.
fn chunks(input: &[u8]) -> Vec<&[u8]> {
    let mut out = Vec::new();
    let mut rest = input;
    let mut step = input.iter().fold(1_usize, |a, b| (a * 31 + usize::from(*b)) % 61) + 1;
    while !rest.is_empty() {
        let (chunk, next) = rest.split_at(step.min(rest.len()));
        out.push(chunk);
        rest = next;
        step = step * 7 % 61 + 1;
    }
    out
}

/// Decodes a task list. Returns the tasks and the number of unreadable elements.
fn tasks<'a>(
    pieces: impl Iterator<Item = &'a [u8]>,
) -> Result<(Vec<Task>, u64), skep::engine::DecodeError> {
    let mut reader = TaskReader::default();
    let mut out = Vec::new();
    for chunk in pieces {
        out.extend(reader.feed(chunk)?);
    }
    reader.finish()?;
    Ok((out, reader.gaps().count))
}

fn check_lists(input: &[u8]) {
    let whole = tasks(std::iter::once(input));
    let chunked = tasks(chunks(input).into_iter());
    match (whole, chunked) {
        (Ok(whole), Ok(chunked)) => assert_eq!(whole, chunked, "chunked input decoded differently"),
        (whole, chunked) => assert_eq!(whole.is_ok(), chunked.is_ok(), "{whole:?}\n{chunked:?}"),
    }
    let mut reader = ServiceReader::default();
    if let Ok(first) = reader.read(input) {
        // A second read may return more services but never fewer, because the reader skips the
        // parts that have not changed, even unreadable ones.
        let reparsed = reader.read(input).unwrap();
        assert!(first.len() <= reparsed.len());
        for service in first.iter() {
            let _ = service.changes_since_previous();
        }
    }
    let _ = decode_nodes(input);
    if let Ok(networks) = decode_networks(input) {
        assert!(networks.iter().all(|n| n.address_capacity().is_none_or(|n| n < u64::MAX)));
    }
    let _ = (decode_secrets(input), decode_configs(input));
    for container in decode_containers(input).iter().flat_map(|listed| listed.iter()) {
        assert!(container.name.len() < 500 && container.status.len() < 500);
        let _ = container.format_ports();
    }
}

/// Decodes a list with tasks of 1 byte to 4 MiB, fed in chunks of 1 byte to 256 KiB.
fn check_large(input: &[u8]) {
    let input = &input[..input.len().min(12)];
    let task = |(i, size): (usize, &u8)| {
        let text = "{\\\"]".repeat((1 << (size % 23)) / 5 + 1);
        format!(r#"{{"ID":"t{i}","Slot":{i},"Spec":{{"ContainerSpec":{{"Env":["{text}"]}}}}}}"#)
    };
    let tasks: Vec<String> = input.iter().enumerate().map(task).collect();
    let json = format!("[{}]", tasks.join(","));
    let min_chunk_len = json.len() / 20_000 + 1;
    let mut reader = TaskReader::default();
    let mut rest = json.as_bytes();
    let mut slots = Vec::new();
    for size in input.iter().rev().cycle() {
        let (chunk, more) =
            rest.split_at((1_usize << (size % 19)).max(min_chunk_len).min(rest.len()));
        slots.extend(reader.feed(chunk).unwrap().iter().map(|t| t.slot));
        rest = more;
        if rest.is_empty() {
            break;
        }
    }
    if !input.is_empty() {
        reader.finish().unwrap();
    }
    assert_eq!(slots, (0..input.len() as u64).collect::<Vec<_>>());
}

fn check_events(input: &[u8]) {
    let read = |pieces: Vec<&[u8]>| {
        let mut reader = EventReader::default();
        pieces
            .into_iter()
            .map(|p| reader.feed(p))
            .collect::<Result<Vec<_>, _>>()
            .map(|v| v.concat())
    };
    assert_eq!(read(vec![input]), read(chunks(input)));
}

fn check_logs(input: &[u8]) {
    let read = |pieces: Vec<&[u8]>| {
        let mut reader = LogReader::default();
        let mut lines = Vec::new();
        for chunk in pieces {
            let (found, error) = reader.feed(chunk);
            lines.extend(found);
            if error.is_some() {
                return (lines, error);
            }
        }
        lines.extend(reader.finish());
        (lines, None)
    };
    let (whole, error) = read(vec![input]);
    assert_eq!((whole.clone(), error), read(chunks(input)));
    assert!(whole.iter().all(|l| !l.text.contains(&b'\n')), "lines should not contain newlines");
}

/// Returns true if `c` is safe to print, meaning that it can't move the cursor or hide text.
fn is_printable(c: char) -> bool {
    !c.is_control()
        && !matches!(c, '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

fn check_text(input: &[u8]) {
    let line = String::from_utf8_lossy(input);
    let clean = text::clean(&line);
    assert!(clean.chars().all(is_printable), "{clean:?}");
    assert_eq!(text::clean(&clean), clean, "sanitizing should be idempotent");
    for width in [0, 1, 2, 7, 40] {
        assert!(text::width(&text::truncate(&clean, width)) <= width, "{clean:?} cut to {width}");
        let _ = text::skip(&clean, width);
    }
    let parts = ansi::styled_spans(&line);
    let joined: String = parts.iter().map(|(_, part)| *part).collect();
    assert!(line.len() >= joined.len(), "parsing colors should not add text");
    let plain = ansi::strip_escapes(&line);
    assert!(text::clean(&plain).chars().all(is_printable));
    let _ = (skep::cluster::logs::compact(&plain, &[]), skep::cluster::logs::expand(&plain));
    let parsed = skep::cluster::logs::ParsedLine::parse(&plain);
    let _ = skep::cluster::logs::StatedError::parse(&plain);
    let mut grouper = skep::cluster::logs::ErrorGrouper::new(0..=1);
    for text in plain.lines() {
        grouper.push(&skep::cluster::logs::RawLine {
            at: 1,
            kind: skep::cluster::logs::LineKind::Stdout,
            text: text.into(),
        });
    }
    assert!(grouper.finish().errors.by_pattern.len() <= skep::cluster::logs::MAX_GROUPS);
    let _ = parsed.request.map(|request| (request.path(), request.details()));
}

fn check_config(input: &[u8]) {
    let file = String::from_utf8_lossy(input);
    if let Err((line, message)) = ConfigFile::parse(&file) {
        assert!(
            line >= 1 && line <= file.lines().count() + 1,
            "line {line} of {file:?}: {message}"
        );
        assert!(
            !message.is_empty() && !message.contains('\n'),
            "the error should be a single line: {message:?}"
        );
    }
}

fn check_endpoint(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    match Endpoint::parse(&text, None) {
        Ok(endpoint) => {
            let formatted = endpoint.to_string();
            let reparsed = Endpoint::parse(&formatted, None);
            assert_eq!(reparsed.map(|e| e.to_string()).ok(), Some(formatted), "from {text:?}");
        }
        Err(error) => assert!(!error.to_string().is_empty()),
    }
}

/// Checks that an edited spec is either rejected with a valid line number, or accepted and
/// unchanged by a round trip through YAML.
fn check_yaml(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let original = serde_json::json!({
        "Name": "web",
        "Labels": { "a": "1", "token": "s3cret" },
        "TaskTemplate": { "ContainerSpec": { "Image": "api:1", "Env": ["A=1", "DB_PASSWORD=s3cret"] } },
        "Mode": { "Replicated": { "Replicas": 2 } },
    });
    // Each seed has its own service name, which the original spec must match.
    let name = text.lines().find_map(|line| line.strip_prefix("Name: ")).unwrap_or("web");
    let mut original = original;
    original["Name"] = name.into();
    match from_yaml(&text, &original) {
        Ok(spec) => {
            let formatted = to_yaml(&spec);
            assert_eq!(from_yaml(&formatted, &spec), Ok(spec), "{formatted}");
        }
        Err(error) => {
            let lines = text.lines().count() + 2;
            assert!((1..=lines).contains(&error.line), "{error} of {lines}: {text:?}");
            assert!(!error.message.is_empty());
        }
    }
}

/// Checks that an accepted key binding is displayed in a form that parses back to the same key.
fn check_key(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    let keys = [text.to_string()];
    let change = KeyOverride { context: None, action: "scale", keys: &keys };
    let Ok(keymap) = Keymap::new(None, &[change]) else { return };
    let event = Keymap::parse_key(&text).unwrap();
    let formatted = keymap.first_key(ActionKind::Scale, KeyContext::Table).unwrap();
    assert_eq!(Keymap::parse_key(&formatted), Some(event), "{text:?} is shown as {formatted:?}");
    assert_eq!(keymap.lookup(KeyContext::Table, &event).map(|action| action.id), Some("scale"));
}
