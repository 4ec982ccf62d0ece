//! Enforces the allowed imports between modules.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::PathBuf,
};

use syn::visit::Visit;

use crate::{SOURCES, module_of, root, source_files};

/// The layers inside each crate, lowest first. A layer may import only itself and those before it.
/// `""` stands for the rest of the crate. The compiler enforces the order of the crates themselves.
const LAYERS: &[(&str, &[&str])] = &[
    ("cluster", &["logs", ""]),
    ("engine", &["connect", ""]),
    (
        "session",
        &[
            "https",
            "access",
            "job",
            "forward",
            "",
            "lifecycle",
            "direct",
            "logs::command",
            "observer",
            "terminal",
        ],
    ),
    ("monitor", &["notify", ""]),
    ("commands", &["help", ""]),
];

/// The modules that may import less than their crate can, and all that they may import.
const RESTRICTED_IMPORTS: &[(&str, &[&str])] = &[
    ("action::spec", &["base", "cluster"]),
    // A conversion produces parts of a recording, and a stack plan reports what it can't convert.
    ("action::compose", &["base", "cluster", "action::spec", "action::plan"]),
    ("action::plan", &["base", "cluster", "action::spec", "action::compose"]),
    // The pure logic that tracks an applied plan. The UI uses it to show progress.
    ("action::follow", &["base", "cluster", "action::spec", "action::plan"]),
    // The life cycle of an operation is pure. It names the commands to send, and sends none.
    (
        "session::lifecycle",
        &[
            "base",
            "cluster",
            "state",
            "engine::connect",
            "action::spec",
            "action::plan",
            "action::follow",
            "session",
        ],
    ),
    ("session::observer", &["base", "cluster", "triage", "session"]),
    (
        "ui",
        &[
            "base",
            "cluster",
            "triage",
            "config",
            "action::spec",
            "action::compose",
            "action::plan",
            "action::follow",
            "session",
            "monitor::notify::hook",
        ],
    ),
];

/// The modules that reach a cluster only through the calls, commands and events of a session.
const SESSION_CLIENTS: [&str; 3] = ["ui", "monitor", "session::observer"];

/// The only types of sessions and their I/O layers that the pure layers may import: those that
/// commands and events carry, and the pure drivers that produce commands.
const SESSION_PROTOCOL_TYPES: &[&str] = &[
    "AccessOffer",
    "Call",
    "Collected",
    "Command",
    "Event",
    "Sessions",
    "DeployFlags",
    "Record",
    "DeployOptions",
    "DeployedFiles",
    "DOWNLOAD_TIMEOUT",
    "DownloadError",
    "DownloadEvent",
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
    "ImageListing",
    "Reply",
    "Session",
    "ShellOutcome",
    "ShellWarningKind",
    "ShellError",
    "ShellInput",
    "ShellHandle",
    "ShellWarning",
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

/// The paths into skep's crates that a source file mentions in `use` items, code and macro
/// arguments. Each starts with the name of the crate's folder.
#[derive(Default)]
pub struct Paths {
    /// The module that is currently being visited.
    current_module: Vec<String>,
    found: BTreeSet<Vec<String>>,
    /// The module's re-exports, as a map from exported name to target path.
    reexports: BTreeMap<String, Vec<String>>,
    /// The names of the structs and enums that the file defines.
    types: BTreeSet<String>,
    /// The names of the types to which the file adds methods of their own.
    extended_types: BTreeSet<String>,
}

impl Paths {
    pub fn collect(module: Vec<String>, source: &syn::File) -> Self {
        let mut paths = Self { current_module: module, ..Self::default() };
        paths.visit_file(source);
        paths
    }

    /// Resolves `path` from the `src` folder. Returns `None` if it points to a dependency.
    fn absolute(&self, path: &[String]) -> Option<Vec<String>> {
        let mut base = match path.first()?.as_str() {
            "crate" => self.current_module[..1].to_vec(),
            "self" | "super" => self.current_module.clone(),
            name => vec![name.strip_prefix("skep_")?.to_owned()],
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
        self.found.extend(self.absolute(path).filter(|path| path.len() > 1));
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
                    // A macro can define a type too.
                    if matches!(path.as_slice(), [word] if word == "struct" || word == "enum") {
                        self.types.insert(ident.to_string());
                    }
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

    fn visit_item(&mut self, item: &'a syn::Item) {
        match item {
            syn::Item::Struct(syn::ItemStruct { ident, .. })
            | syn::Item::Enum(syn::ItemEnum { ident, .. }) => {
                self.types.insert(ident.to_string());
            }
            syn::Item::Impl(syn::ItemImpl { trait_: None, self_ty, .. }) => {
                if let syn::Type::Path(syn::TypePath { path, .. }) = &**self_ty {
                    self.extended_types.extend(path.segments.last().map(|s| s.ident.to_string()));
                }
            }
            _ => {}
        }
        syn::visit::visit_item(self, item);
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

/// Returns true if `path` is `module`, such as `action::plan`, or is inside it.
fn is_within(path: &[String], module: &str) -> bool {
    let parts: Vec<&str> = module.split("::").collect();
    path.len() >= parts.len() && path.iter().zip(parts).all(|(own, part)| own == part)
}

/// Asserts that `is_allowed` accepts every import of every module.
fn assert_imports(is_allowed: impl Fn(&[String], &[String]) -> bool) {
    let mut violations = Vec::new();
    for (file, source) in &*SOURCES {
        let module = module_of(file);
        for path in source.paths.found.iter().filter(|path| !is_allowed(&module, path)) {
            violations.push(format!("{} imports {}", module.join("::"), path.join("::")));
        }
    }
    assert_eq!(violations, Vec::<String>::new());
}

/// Asserts that each of `modules` has a source file, so that no rule outlives its subject.
fn assert_modules_exist(modules: impl IntoIterator<Item = String>) {
    for module in modules {
        assert!(SOURCES.keys().any(|file| is_within(&module_of(file), &module)), "{module}");
    }
}

#[test]
fn layers_of_a_crate_import_only_lower_layers() {
    for (name, layers) in LAYERS {
        let named = layers.iter().filter(|layer| !layer.is_empty());
        assert_modules_exist(named.map(|layer| format!("{name}::{layer}")));

        let rank = |path: &[String]| {
            let named =
                layers.iter().position(|layer| is_within(path, &format!("{name}::{layer}")));
            named.or(layers.iter().position(|layer| layer.is_empty()))
        };
        assert_imports(|module, path| {
            let is_inside_crate = is_within(module, name) && is_within(path, name);
            !is_inside_crate || rank(path) <= rank(module)
        });
    }
}

#[test]
fn restricted_modules_import_only_what_is_listed() {
    assert_modules_exist(RESTRICTED_IMPORTS.iter().map(|(module, _)| module.to_string()));
    for (restricted, allowed) in RESTRICTED_IMPORTS {
        assert_imports(|module, path| {
            !is_within(module, restricted)
                || is_within(path, restricted)
                || allowed.iter().any(|allowed| is_within(path, allowed))
        });
    }
}

#[test]
fn clients_of_a_session_import_only_its_protocol() {
    assert_imports(|module, path| {
        let is_client = SESSION_CLIENTS.iter().any(|client| is_within(module, client));
        let Some(path) = path.strip_prefix(&["session".to_owned()]).filter(|_| is_client) else {
            return true;
        };

        let name = match path[0].as_str() {
            // These modules reach no cluster.
            "https" | "lifecycle" | "observer" | "terminal" => return true,
            "access" | "job" | "forward" => path.get(1),
            _ => path.first(),
        };
        name.is_some_and(|name| SESSION_PROTOCOL_TYPES.contains(&name.as_str()))
    });
}

/// The stages of a diagnosis, lowest first.
const TRIAGE_STAGES: [&str; 9] =
    ["problem", "checks", "facts", "rules", "cause", "evidence", "release", "explain", "tracker"];

/// The layers of `action::plan`, lowest first.
const PLAN_LAYERS: [&str; 9] =
    ["object", "risk", "effects", "review", "change", "input", "stack", "maintenance", "job"];

/// The files of `action::plan::effects`, lowest first.
const EFFECTS: [&str; 27] = [
    "specified",
    "health_gap",
    "scaling",
    "reruns",
    "update",
    "cause",
    "uptime",
    "prediction",
    "placement",
    "volumes",
    "turnover",
    "data",
    "startup",
    "memory",
    "overlap",
    "assessment",
    "moved_tag",
    "failures",
    "spec_risks",
    "interrupted_updates",
    "subnets",
    "wiring",
    "eviction",
    "rollout",
    "creation",
    "service",
    "node",
];

/// The folders of `ui`, lowest first.
const UI_LAYERS: [&str; 13] = [
    "widget",
    "names",
    "actions",
    "state",
    "table",
    "pane",
    "screen",
    "popup",
    "operate",
    "chrome",
    "workspace",
    "app",
    "terminal",
];

/// Asserts that every module inside `parent` belongs to one of `layers`, and imports only from its
/// own layer and those before it.
fn assert_layered(parent: &str, layers: &[&str]) {
    assert_modules_exist(layers.iter().map(|layer| format!("{parent}::{layer}")));

    let depth = parent.split("::").count();
    let rank = |path: &[String]| {
        layers.iter().position(|layer| path.get(depth).is_some_and(|own| own == layer))
    };
    let is_parent = |file: &&PathBuf| module_of(file).join("::") == parent;
    let reexports = &SOURCES[SOURCES.keys().find(is_parent).unwrap()].paths.reexports;

    assert_imports(|module, path| {
        if module.len() <= depth || !is_within(module, parent) || !is_within(path, parent) {
            return true;
        }
        let own_rank = rank(module).unwrap_or_else(|| panic!("{module:?} belongs to no layer"));
        // A re-export of `parent` counts as its target.
        let target = || rank(reexports.get(path.get(depth)?)?);
        rank(path).or_else(target).is_some_and(|rank| rank <= own_rank)
    });
}

#[test]
fn triage_stages_import_only_lower_stages() {
    assert_layered("triage", &TRIAGE_STAGES);
}

#[test]
fn plan_layers_import_only_lower_layers() {
    assert_layered("action::plan", &PLAN_LAYERS);
    assert_layered("action::plan::effects", &EFFECTS);
}

#[test]
fn ui_layers_import_only_lower_layers() {
    assert_layered("ui", &UI_LAYERS);
}

/// A method needs no import, so one that is defined in a higher layer would escape the test above.
#[test]
fn ui_types_have_their_methods_in_their_own_folder() {
    let in_ui = SOURCES.iter().map(|(file, source)| (module_of(file), source));
    let in_ui = Vec::from_iter(in_ui.filter(|(module, _)| is_within(module, "ui")));

    let mut violations = Vec::new();
    for (module, source) in &in_ui {
        let same_folder = in_ui.iter().filter(|(other, _)| other.get(1) == module.get(1));
        let defined = BTreeSet::from_iter(same_folder.flat_map(|(_, other)| &other.paths.types));
        let foreign = source.paths.extended_types.iter().filter(|name| !defined.contains(name));
        violations.extend(foreign.map(|name| format!("{} extends {name}", module.join("::"))));
    }
    assert_eq!(violations, Vec::<String>::new());
}

#[test]
fn only_the_tui_command_imports_the_ui() {
    assert_imports(|module, path| {
        !is_within(module, "commands") || is_within(module, "commands::tui") || path[0] != "ui"
    });
}

/// Every write requires a grant. Only a crate that depends on `skep-grant` can create one.
#[test]
fn only_startup_code_creates_grants() {
    assert_imports(|module, path| {
        let only_reexports_types = is_within(module, "cluster::grant") && path[1] != "mint";
        path[0] != "grant" || only_reexports_types || is_within(module, "commands::shared::grants")
    });
    let grants = &SOURCES[&root().join("src/commands/shared/grants.rs")];
    assert!(grants.paths.found.iter().any(|path| is_within(path, "grant::mint")));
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
            ["engine/connect", "engine/gate"].iter().any(|dir| file.starts_with(src.join(dir)));
        assert!(
            is_allowed || !fs::read_to_string(&file).unwrap().contains("SessionUse"),
            "{file:?}"
        );
    }
}

#[test]
fn import_parser_expands_use_groups() {
    let source = "use crate::{a::{B, c::D as E, f::*}, e}; pub use k::L; use skep_z::m;
        fn f() -> super::n::O { crate::g::h(); println!(\"{}\", crate::i::J); } // crate::no";
    let paths = Paths::collect(vec!["x".into(), "y".into()], &syn::parse_file(source).unwrap());
    let found: Vec<String> = paths.found.iter().map(|p| p.join("::")).collect();
    assert_eq!(
        found,
        ["x::a::B", "x::a::c::D", "x::a::f", "x::e", "x::g::h", "x::i::J", "x::n::O", "z::m"]
    );
    assert_eq!(paths.reexports["L"].join("::"), "x::y::k::L");
}
