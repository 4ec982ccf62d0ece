//! Project conventions: the allowed imports between modules, the allowed dependency licenses, and
//! documentation that matches the code.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod help;
mod imports;
mod json_indexing;
mod licenses;
mod manual;
#[path = "../support/sweep.rs"]
#[allow(dead_code, reason = "this suite has only one kind of sweep")]
mod sweep;

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    sync::LazyLock,
};

use imports::Paths;
use json_indexing::KeyedWrites;
use syn::visit::Visit;

use skep::ui::{Keymap, actions::KeyContext};

fn source_files(dir: &Path) -> Vec<PathBuf> {
    let mut out = Vec::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let path = entry.path();
        if path.is_dir() {
            out.extend(source_files(&path));
        } else if path.extension().is_some_and(|e| e == "rs") {
            out.push(path);
        }
    }
    out
}

/// The facts that these tests extract from a source file.
struct Source {
    paths: Paths,
    keyed_writes: Vec<String>,
}

/// Every file of the crates under `src`, parsed once and shared between the tests.
static SOURCES: LazyLock<BTreeMap<PathBuf, Source>> = LazyLock::new(|| {
    let read = |file: PathBuf| {
        let parsed = syn::parse_file(&fs::read_to_string(&file).unwrap()).unwrap();
        let mut keyed = KeyedWrites::default();
        keyed.visit_file(&parsed);
        let paths = Paths::collect(module_of(&file), &parsed);
        (file, Source { paths, keyed_writes: keyed.0 })
    };
    let read_all = move |files: Vec<PathBuf>| files.into_iter().map(read).collect::<Vec<_>>();
    let mut first = source_files(&root().join("src"));
    // The root package only gathers the crates.
    first.retain(|file| !module_of(file).is_empty());
    let second = first.split_off(first.len() / 2);
    let second = std::thread::spawn(move || read_all(second));
    read_all(first).into_iter().chain(second.join().unwrap()).collect()
});

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Returns the module path of a file under `src`.
/// Both `src/a/b.rs` and `src/a/b/mod.rs` are `a::b`.
fn module_of(file: &Path) -> Vec<String> {
    let path = file.strip_prefix(root().join("src")).unwrap().with_extension("");
    let mut parts: Vec<String> =
        path.iter().map(|part| part.to_string_lossy().into_owned()).collect();
    if parts.last().is_some_and(|last| matches!(last.as_str(), "mod" | "lib" | "main")) {
        parts.pop();
    }
    parts
}

#[test]
fn default_key_bindings_are_stable() {
    const EVERYWHERE: &[KeyContext] = &[KeyContext::Table, KeyContext::Log];
    const TABLE: &[KeyContext] = &[KeyContext::Table];
    const LOG: &[KeyContext] = &[KeyContext::Log];
    let views = "1 overview, 2 services, 3 nodes, 4 tasks, 5 events, 6 logs, 7 problems, 8 \
        clusters";
    let all = "Tab next-pane, Shift-Tab previous-pane, j down, k up, g top, G bottom, Ctrl-d \
        half-down, Ctrl-u half-up, PgDn page-down, PgUp page-up, Enter open, Esc back, / filter, : \
        palette, ? help, l logs-of, y yaml, Space mark, c copy, p pause, z zoom, w wall, R report, \
        Ctrl-x failed-log, Ctrl-l redraw, q quit, Ctrl-c quit";
    let table = "s scale, u update, r rollback, f restart, d describe, o sort, O reverse, e edit, \
                 t labels, b blast";
    let log = "f page-down, b page-up, d half-down, u half-up, F bottom, e next-error, t times";
    let keymap = Keymap::default();
    for (contexts, pairs) in [
        (EVERYWHERE, views),
        (EVERYWHERE, all),
        (TABLE, table),
        (LOG, log),
        (&[KeyContext::Events], "< longer, > shorter"),
    ] {
        for (pair, context) in pairs.split(", ").flat_map(|p| contexts.iter().map(move |c| (p, c)))
        {
            let (key, id) = pair.split_once(' ').unwrap();
            let actual = keymap.lookup(*context, &Keymap::parse_key(key).unwrap()).map(|a| a.id);
            assert_eq!(actual, Some(id), "{key} {}", context.location_phrase());
        }
    }
}

#[test]
fn source_has_no_todo_or_debug_macros() {
    for file in source_files(&root().join("src")) {
        let text = fs::read_to_string(&file).unwrap();
        for (n, line) in text.lines().enumerate() {
            let bad = ["todo!(", "unimplemented!(", "dbg!("].iter().any(|b| line.contains(b));
            assert!(!bad, "{}:{}: {line}", file.display(), n + 1);
        }
    }
}

/// Rules must explain a task's failure from the task's own spec, because the service has a
/// different spec after a rollback.
#[test]
fn failure_rules_read_the_task_spec_not_the_service_spec() {
    let triage = root().join("src/triage");
    let fields = [
        "image",
        "limits",
        "reserved",
        "mounts",
        "constraints",
        "restart",
        "platforms",
        "max_per_node",
        "log_driver",
        "health_check",
        "networks",
    ];
    for file in [
        "rules/exits",
        "rules/image",
        "rules/jobs",
        "rules/dependencies",
        "rules/placement",
        "rules/stuck",
        "facts/placement_diagnosis",
    ] {
        let source = fs::read_to_string(triage.join(file).with_extension("rs")).unwrap();
        for field in fields {
            assert!(!source.contains(&format!("service.{field}")), "{file} reads service.{field}");
        }
    }
}
