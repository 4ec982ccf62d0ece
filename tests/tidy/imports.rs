//! Enforces the allowed imports between modules.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use syn::visit::Visit;

use crate::{SOURCES, module_of, root, source_files};

/// Each layer and the modules that it may import. `main`, `cli` and `commands` connect the layers
/// and may import anything. Every layer may import `background` and `sort`.
const ALLOWED_IMPORTS: &[(&str, &[&str])] = &[
    ("background", &[]),
    ("sort", &[]),
    ("text", &[]),
    ("grant", &[]),
    ("https", &[]),
    ("cluster", &["logs", "text"]),
    ("logs", &["text"]),
    ("demo", &[]),
    ("config", &["triage", "text"]),
    ("connect", &["config", "text"]),
    ("triage", &["cluster", "logs", "text"]),
    ("state", &["cluster", "triage", "logs", "text"]),
    ("help", &["text"]),
    ("action/spec", &["cluster", "text"]),
    // A conversion produces parts of a recording, and a stack plan reports what it can't convert.
    ("action/compose", &["cluster", "action::spec", "action::plan", "text"]),
    ("action/plan", &["cluster", "action::spec", "action::compose", "grant", "text"]),
    // The pure logic that tracks an applied plan. The UI uses it to show progress.
    ("action/follow", &["cluster", "action::spec", "action::plan", "text"]),
    ("action", &["cluster", "engine", "action", "grant", "state", "text"]),
    ("engine", &["connect", "cluster", "grant", "logs", "text"]),
    ("recorder", &["action::spec", "action::compose", "action::plan", "connect", "engine", "text"]),
    ("access", &["engine", "connect", "cluster", "action", "grant", "state", "text"]),
    ("job", &["access", "engine", "connect", "cluster", "action", "grant", "text"]),
    ("forward", &["access", "engine", "connect", "cluster", "action", "text"]),
    ("terminal", &["access", "job", "action::plan", "engine::Output", "session", "logs", "text"]),
    (
        "session",
        &[
            "engine", "connect", "cluster", "triage", "action", "logs", "grant", "state",
            "recorder", "https", "access", "job", "forward", "text",
        ],
    ),
    ("observer", &["cluster", "triage", "session", "access", "text"]),
    ("notify", &["cluster", "triage", "config", "logs", "session", "observer", "https", "text"]),
    (
        "monitor",
        &[
            "cluster", "triage", "config", "grant", "state", "access", "session", "observer",
            "notify", "text",
        ],
    ),
    (
        "ui",
        &[
            "cluster",
            "triage",
            "action::spec",
            "action::compose",
            "action::plan",
            "action::follow",
            "access",
            "job",
            "forward",
            "terminal",
            "logs",
            "config",
            "grant",
            "session",
            "observer",
            "notify::hook",
            "text",
        ],
    ),
];

/// The only types of sessions and their I/O layers that the pure layers may import: those that
/// commands and events carry, and the pure drivers that produce commands.
const SESSION_PROTOCOL_TYPES: &[&str] = &[
    "Collected",
    "Command",
    "Event",
    "Sessions",
    "Driver",
    "start_deploy",
    "unchanged_records",
    "Record",
    "DeployOptions",
    "DeployedFiles",
    "FollowedLog",
    "ForwardEvent",
    "ForwardTraffic",
    "Generation",
    "ConnectionStatus",
    "INITIAL_TAIL",
    "JournalKind",
    "LogFrame",
    "LogSearch",
    "SearchUpdate",
    "SearchedLog",
    "LogSourceId",
    "LoginRequest",
    "ManagerStatus",
    "NodeAccessError",
    "NodeAccess",
    "NodeAccessStatus",
    "Outcome",
    "Output",
    "PluginOutcome",
    "PluginProcess",
    "PluginReport",
    "RawKind",
    "Reachability",
    "Token",
    "SessionEvent",
    "StackRequest",
    "StorageEvent",
    "StorageRequest",
    "ShellOutcome",
    "ShellWarningKind",
    "ShellError",
    "ShellInput",
    "ShellHandle",
    "ShellWarning",
    "ShellIo",
    "ShellOutput",
    "JobEvent",
    "CopyProgress",
    "Job",
    "JobOutcome",
    "OutputLine",
    "TerminalSize",
    "Usage",
    "Transport",
];

/// The paths starting with `crate`, `self` or `super` that a source file mentions in `use` items,
/// code and macro arguments.
pub struct Paths {
    /// The module that is currently being visited.
    current_module: Vec<String>,
    found: BTreeSet<Vec<String>>,
    /// The module's re-exports, as a map from exported name to target path.
    reexports: BTreeMap<String, Vec<String>>,
}

impl Paths {
    pub fn collect(module: Vec<String>, source: &syn::File) -> Self {
        let mut paths =
            Self { current_module: module, found: BTreeSet::new(), reexports: BTreeMap::new() };
        paths.visit_file(source);
        paths
    }

    /// Resolves `path` from the crate root. Returns `None` if it points to another crate.
    fn absolute(&self, path: &[String]) -> Option<Vec<String>> {
        let mut base = match path.first()?.as_str() {
            "crate" => Vec::new(),
            "self" | "super" => self.current_module.clone(),
            _ => return None,
        };
        let mut rest = &path[usize::from(path[0] != "super")..];
        while let Some(after) = rest.strip_prefix(&["super".to_owned()]) {
            base.pop();
            rest = after;
        }
        base.extend_from_slice(rest);
        Some(base)
    }

    fn add(&mut self, path: &[String]) {
        self.found.extend(self.absolute(path).filter(|p| !p.is_empty()));
    }

    fn visit_use_tree_paths(
        &mut self,
        tree: &syn::UseTree,
        path: &mut Vec<String>,
        is_reexport: bool,
    ) {
        match tree {
            syn::UseTree::Path(part) => {
                path.push(part.ident.to_string());
                self.visit_use_tree_paths(&part.tree, path, is_reexport);
                path.pop();
            }
            syn::UseTree::Group(group) => {
                group
                    .items
                    .iter()
                    .for_each(|item| self.visit_use_tree_paths(item, path, is_reexport));
            }
            syn::UseTree::Name(syn::UseName { ident })
            | syn::UseTree::Rename(syn::UseRename { ident, .. }) => {
                let is_self = ident == "self";
                let exported_name = match tree {
                    syn::UseTree::Rename(renamed) => renamed.rename.to_string(),
                    _ if is_self => path.last().cloned().unwrap_or_default(),
                    _ => ident.to_string(),
                };
                path.extend((!is_self).then(|| ident.to_string()));
                self.add(path);
                if is_reexport {
                    // A path without a prefix starts at a child of the current module.
                    let from_here = ["self".to_owned()].into_iter().chain(path.iter().cloned());
                    let from_here: Vec<String> = from_here.collect();
                    let target = self.absolute(path).or_else(|| self.absolute(&from_here));
                    self.reexports.extend(target.map(|target| (exported_name, target)));
                }
                path.truncate(path.len() - usize::from(!is_self));
            }
            syn::UseTree::Glob(_) => self.add(path),
        }
    }

    fn scan_tokens(&mut self, tokens: proc_macro2::TokenStream) {
        let mut path: Vec<String> = Vec::new();
        let mut colons = 0;
        for token in tokens {
            match token {
                proc_macro2::TokenTree::Punct(p) if p.as_char() == ':' => colons += 1,
                proc_macro2::TokenTree::Ident(ident) => {
                    if colons != 2 {
                        self.add(&std::mem::take(&mut path));
                    }
                    path.push(ident.to_string());
                    colons = 0;
                }
                other => {
                    self.add(&std::mem::take(&mut path));
                    colons = 0;
                    if let proc_macro2::TokenTree::Group(group) = other {
                        self.scan_tokens(group.stream());
                    }
                }
            }
        }
        self.add(&path);
    }
}

impl<'a> Visit<'a> for Paths {
    fn visit_item_use(&mut self, item: &'a syn::ItemUse) {
        let is_reexport = !matches!(item.vis, syn::Visibility::Inherited);
        self.visit_use_tree_paths(&item.tree, &mut Vec::new(), is_reexport);
    }

    fn visit_path(&mut self, path: &'a syn::Path) {
        let parts: Vec<String> = path.segments.iter().map(|s| s.ident.to_string()).collect();
        self.add(&parts);
        syn::visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, invocation: &'a syn::Macro) {
        self.scan_tokens(invocation.tokens.clone());
    }

    /// Skips visibility paths such as `pub(super)`, which are not imports.
    fn visit_visibility(&mut self, _: &'a syn::Visibility) {}

    fn visit_item_mod(&mut self, module: &'a syn::ItemMod) {
        // Test modules may import anything.
        let is_test = module.attrs.iter().any(|a| a.path().is_ident("cfg"));
        if !is_test {
            self.current_module.push(module.ident.to_string());
            syn::visit::visit_item_mod(self, module);
            self.current_module.pop();
        }
    }
}

#[test]
fn layers_import_only_allowed_modules() {
    let src = root().join("src");
    let mut violations = Vec::new();
    let mut used = BTreeSet::new();
    for (file, source) in &*SOURCES {
        let name = file.strip_prefix(&src).unwrap().to_string_lossy().into_owned();
        let Some((layer, allowed_imports)) =
            ALLOWED_IMPORTS.iter().find(|(layer, _)| name.starts_with(layer))
        else {
            continue;
        };
        used.insert(*layer);
        for path in &source.paths.found {
            let head = path[0].as_str();
            let first_two = path[..path.len().min(2)].join("::");
            let inside = path.iter().map(String::as_str).zip(layer.split("/")).all(|(a, b)| a == b);
            let allowed = inside
                || ["background", "sort"].contains(&head)
                || allowed_imports.iter().any(|m| *m == head || *m == first_two);
            if !allowed {
                violations.push(format!("{name} imports {}", path.join("::")));
            }
            if matches!(*layer, "ui" | "observer" | "notify" | "monitor")
                && matches!(head, "session" | "access" | "job" | "forward")
                && !SESSION_PROTOCOL_TYPES.contains(&path[1].as_str())
            {
                violations.push(format!(
                    "{name} imports {}, which is not a protocol type",
                    path.join("::")
                ));
            }
        }
    }
    assert_eq!(violations, Vec::<String>::new());
    let unused: Vec<_> =
        ALLOWED_IMPORTS.iter().filter(|(layer, _)| !used.contains(layer)).collect();
    assert!(unused.is_empty(), "these rules match no file: {unused:?}");
}

/// The stages of a diagnosis, lowest first.
const TRIAGE_STAGES: [&str; 9] =
    ["problem", "checks", "facts", "rules", "cause", "evidence", "release", "explain", "tracker"];

#[test]
fn triage_stages_import_only_lower_stages() {
    let rank = |path: &[String]| {
        let stage = path.get(1)?;
        TRIAGE_STAGES.iter().position(|known| known == stage)
    };
    let mut violations = Vec::new();
    for (file, source) in &*SOURCES {
        let module = module_of(file);
        if module.len() < 2 || module[0] != "triage" {
            continue;
        }
        let own_rank = rank(&module).unwrap_or_else(|| panic!("{file:?} belongs to no stage"));
        for path in source.paths.found.iter().filter(|path| path[0] == "triage") {
            // A re-export of `triage` itself has no rank, and would hide the stage of its item.
            if rank(path).is_none_or(|rank| rank > own_rank) {
                violations.push(format!("{} imports {}", module.join("::"), path.join("::")));
            }
        }
    }
    assert_eq!(violations, Vec::<String>::new());
}

#[test]
fn only_the_tui_command_imports_the_ui_and_the_cli_imports_no_command() {
    let src = root().join("src");
    for (file, source) in &*SOURCES {
        let name = file.strip_prefix(&src).unwrap().to_string_lossy();
        let forbidden = match &*name {
            "commands/tui.rs" => continue,
            name if name.starts_with("commands") => "ui",
            name if name.starts_with("cli") => "commands",
            _ => continue,
        };
        assert!(source.paths.found.iter().all(|path| path[0] != forbidden), "{name}");
    }
}

/// Every write requires a grant. Grants are created in a single module, which no layer may import.
#[test]
fn only_startup_code_creates_grants() {
    let src = root().join("src");
    let minting: Vec<String> = source_files(&src)
        .iter()
        .filter(|file| fs::read_to_string(file).unwrap().contains("Grant::mint("))
        .map(|file| file.strip_prefix(&src).unwrap().display().to_string())
        .collect();
    assert_eq!(minting, ["commands/shared/grants.rs"]);
    assert!(
        ALLOWED_IMPORTS.iter().all(|(_, allowed_imports)| !allowed_imports.contains(&"commands"))
    );
    let grant = fs::read_to_string(src.join("grant.rs")).unwrap();
    assert_eq!(grant.matches("fn mint(").count(), grant.matches("pub(crate) fn mint(").count());
}

/// With a single HTTP client, no request can bypass the gate's allowlist, limits and counters.
#[test]
fn only_the_gate_builds_an_http_client() {
    let src = root().join("src");
    let clients: Vec<String> = source_files(&src)
        .iter()
        .filter(|file| fs::read_to_string(file).unwrap().contains("Client::builder("))
        .map(|file| file.strip_prefix(&src).unwrap().display().to_string())
        .collect();
    assert_eq!(clients, ["engine/gate/mod.rs"]);
    // An SSH session is an HTTP client too, and opening one takes a `SessionUse`.
    for file in source_files(&src) {
        let is_allowed =
            ["connect", "engine/gate"].iter().any(|dir| file.starts_with(src.join(dir)));
        assert!(
            is_allowed || !fs::read_to_string(&file).unwrap().contains("SessionUse"),
            "{file:?}"
        );
    }
}

#[test]
fn import_parser_expands_use_groups() {
    let source = "use crate::{a::{B, c::D as E, f::*}, e}; pub use k::L; use super::super::m;
        fn f() -> super::n::O { crate::g::h(); println!(\"{}\", crate::i::J); } // crate::no";
    let paths = Paths::collect(vec!["x".into(), "y".into()], &syn::parse_file(source).unwrap());
    let found: Vec<String> = paths.found.iter().map(|p| p.join("::")).collect();
    assert_eq!(found, ["a::B", "a::c::D", "a::f", "e", "g::h", "i::J", "m", "x::n::O"]);
    assert_eq!(paths.reexports["L"].join("::"), "x::y::k::L");
}
