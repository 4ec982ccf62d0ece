//! The action table. It is the single source for the keymap, footer, help, palette, README and
//! read-only test, which keeps them in sync.

use std::sync::LazyLock;

use crate::actions::{
    Action, ActionKind, KeyContext, Requirement, plan,
    row::{DEFAULTS, open_view},
    sort,
    views::View,
};

use KeyContext::{Clusters, Editor, Events, Log, Page, Plan, Problems, Prompt, Table, Wall};
use Requirement::{Node, NodeOrTask, Object, Problem, Removable, Rows, Service, Task};

/// The contexts of all single-cluster views.
pub const VIEWS: &[KeyContext] = &[Table, Events, Problems, Log];
/// All single-cluster views except the log, which uses pager keys.
pub const LIST_VIEWS: &[KeyContext] = &[Table, Events, Problems];
const SERVICE_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Page];
const VIEWS_AND_PAGES: &[KeyContext] = &[Table, Events, Problems, Log, Page];
const LOG_AND_EVENTS: &[KeyContext] = &[Events, Log];
pub(crate) const SCREENS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters];
pub(crate) const SCREENS_AND_PAGES: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page];
const SCREENS_AND_WALL: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall];
const JUMP_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page, Plan];
const SCROLL_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan];

/// All actions, in the order that the help lists them.
pub static ACTIONS: LazyLock<Vec<Action>> = LazyLock::new(|| {
    let mut all = Vec::from([
        Action {
            kind: ActionKind::Scale,
            id: "scale",
            keys: &["s"],
            description: "scale the selected service (5, +2, -1)",
            footer: Some("scale"),
            contexts: VIEWS_AND_PAGES,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Update,
            id: "update",
            keys: &["u"],
            description: "update image (Tab: more settings) or deploy stack",
            footer: Some("update"),
            contexts: SERVICE_CONTEXTS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Edit,
            id: "edit",
            keys: &["e"],
            keys_in: &[(Prompt, &["Ctrl-e"])],
            description: "edit the spec as YAML",
            footer: Some("edit"),
            contexts: &[Table, Events, Problems, Page, Prompt],
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Form,
            id: "form",
            keys: &["Ctrl-f"],
            description: "change variables, ports, limits and more in a form",
            contexts: &[Table, Events, Problems, Page, Editor],
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Create,
            id: "create",
            keys: &["a"],
            description: "create a service, network, secret or config",
            footer: Some("create"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Rollback,
            id: "rollback",
            keys: &["r"],
            description: "roll back a service or stack",
            footer: Some("rollback"),
            contexts: VIEWS_AND_PAGES,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Force,
            id: "restart",
            keys: &["f"],
            description: "restart: replace all tasks",
            footer: Some("restart"),
            contexts: SERVICE_CONTEXTS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Stop,
            id: "stop",
            keys: &["Z"],
            description: "stop the service or stack",
            contexts: SERVICE_CONTEXTS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        // In a list, the key of `activate` starts a service. A key can have only one action.
        Action {
            kind: ActionKind::Start,
            id: "start",
            keys_in: &[(Page, &["A"])],
            description: "start the stopped service or stack",
            contexts: SERVICE_CONTEXTS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Shell,
            id: "shell",
            keys: &["!"],
            description: "open a shell in the task's container, or on the node",
            footer: Some("shell"),
            contexts: VIEWS_AND_PAGES,
            requires: Task,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PortForward,
            id: "port-forward",
            keys: &["F"],
            description: "forward a local port to the service or task",
            contexts: LIST_VIEWS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::RestartTask,
            id: "restart-task",
            keys: &["Ctrl-k"],
            description: "restart a single task",
            contexts: LIST_VIEWS,
            requires: Task,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::RunOnce,
            id: "run",
            description: "run a command once in a copy of the service",
            contexts: LIST_VIEWS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ExecAll,
            id: "exec-all",
            description: "run a command in all tasks of the service",
            contexts: LIST_VIEWS,
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::CopyFiles,
            id: "cp",
            description: "copy files to or from a task",
            contexts: LIST_VIEWS,
            requires: Task,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Drain,
            id: "drain",
            keys: &["D"],
            description: "drain the node and reschedule its tasks",
            footer: Some("drain"),
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Activate,
            id: "activate",
            keys: &["A"],
            description: "activate the node, or start a stopped service or stack",
            footer: Some("activate"),
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Rebalance,
            id: "rebalance",
            keys: &["B"],
            description: "spread tasks evenly over the nodes",
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Recover,
            id: "recover",
            keys: &["I"],
            description: "finish or undo a drain, a rebalance or a transfer",
            contexts: LIST_VIEWS,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PauseNode,
            id: "pause-node",
            keys: &["P"],
            description: "pause the node (existing tasks keep running)",
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Promote,
            id: "promote",
            keys: &["+"],
            description: "promote the node to manager",
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Demote,
            id: "demote",
            keys: &["-"],
            description: "demote the node to worker",
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Labels,
            id: "labels",
            keys: &["t"],
            description: "edit the node's labels",
            contexts: LIST_VIEWS,
            requires: Node,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Remove,
            id: "remove",
            keys: &["Delete"],
            description: "remove from the Swarm (nodes must be down)",
            contexts: LIST_VIEWS,
            requires: Removable,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OpenLogs,
            id: "logs-of",
            keys: &["l"],
            description: "view logs",
            footer: Some("logs"),
            contexts: &[Table, Events, Problems, Log, Page],
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OpenMoreLogs,
            id: "logs-more",
            keys: &["L"],
            description: "view stack logs (Problems: all affected services)",
            contexts: VIEWS,
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousLog,
            id: "previous-log",
            description: "view the log of the previous task",
            contexts: VIEWS,
            requires: Service,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NodeLogs,
            id: "node-logs",
            keys: &["J"],
            description: "view the node's engine log (again: kernel log)",
            contexts: VIEWS,
            requires: NodeOrTask,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Describe,
            id: "describe",
            keys: &["d"],
            description: "describe the selected object",
            footer: Some("describe"),
            contexts: LIST_VIEWS,
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Containers,
            id: "containers-of",
            keys: &["i"],
            description: "list all containers on the node, including non-Swarm",
            footer: Some("containers"),
            contexts: LIST_VIEWS,
            requires: NodeOrTask,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Acknowledge,
            id: "acknowledge",
            keys: &["a"],
            description: "acknowledge a problem until it changes (toggle)",
            footer: Some("acknowledge"),
            contexts: &[Problems],
            requires: Problem,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Mute,
            id: "mute",
            keys: &["m"],
            description: "mute a problem for yourself (toggle)",
            footer: Some("mute"),
            contexts: &[Problems],
            requires: Problem,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Silence,
            id: "silence",
            keys: &["S"],
            description: "silence a problem for everyone (toggle)",
            footer: Some("silence"),
            contexts: &[Problems],
            requires: Problem,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Yaml,
            id: "yaml",
            keys: &["y"],
            description: "view YAML",
            contexts: &[Table, Events, Problems, Log, Page],
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Compare,
            id: "compare",
            keys: &["="],
            description: "diff two marked stacks or configs, or a config with its predecessor",
            footer: Some("compare"),
            contexts: &[Table, Page],
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::CheckNetwork,
            id: "check-network",
            keys: &["v"],
            description: "check the overlay network on all its nodes",
            footer: Some("check"),
            contexts: &[Table],
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Mark,
            id: "mark",
            keys: &["Space"],
            description: "mark for bulk actions (logs: select a range)",
            contexts: &[Table, Events, Problems, Log, Wall],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Copy,
            id: "copy",
            keys: &["c"],
            description: "copy the ID or name",
            contexts: VIEWS,
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Enter,
            id: "open",
            keys: &["Enter"],
            description: "drill down (logs: expand the line)",
            contexts: SCREENS,
            requires: Object,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Back,
            id: "back",
            keys: &["Esc"],
            keys_in: &[(Page, &["Esc", "q", "d"])],
            fixed: &[Plan, Editor, Prompt],
            description: "back",
            contexts: &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan, Editor, Prompt],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::LastView,
            id: "last-view",
            description: "switch to the last view",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Filter,
            id: "filter",
            keys: &["/"],
            description: "filter (! inverts, /regex/, ~fuzzy)",
            footer: Some("filter"),
            contexts: VIEWS_AND_PAGES,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Sort,
            id: "sort",
            keys: &["o"],
            description: "next sort column",
            contexts: LIST_VIEWS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Reverse,
            id: "reverse",
            keys: &["O"],
            description: "reverse sort order",
            contexts: LIST_VIEWS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::History,
            id: "history",
            keys: &["h"],
            description: "show or hide the task history",
            contexts: LIST_VIEWS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Highlight,
            id: "highlight",
            keys: &["&"],
            description: "highlight text",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ShowContext,
            id: "surrounding",
            keys: &["o"],
            description: "show the line among its neighbors",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextMatch,
            id: "next-hit",
            keys: &["n"],
            description: "next match",
            contexts: &[Log, Page],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousMatch,
            id: "previous-hit",
            keys: &["N"],
            description: "previous match",
            contexts: &[Log, Page],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextError,
            id: "next-error",
            keys: &["e"],
            description: "next error",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousError,
            id: "previous-error",
            keys: &["E"],
            description: "previous error",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::GroupErrors,
            id: "group-errors",
            keys: &["#"],
            description: "list the distinct errors",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OnlyTask,
            id: "only-task",
            keys: &["T"],
            description: "toggle filter by this task (events: this object)",
            contexts: LOG_AND_EVENTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OnlyNode,
            id: "only-node",
            keys: &["H"],
            description: "toggle filter by this node",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OnlyStream,
            id: "only-stream",
            keys: &["S"],
            description: "cycle stdout, stderr, both (events: filter by kind)",
            contexts: LOG_AND_EVENTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OnlySeverity,
            id: "only-severity",
            keys: &["V"],
            description: "cycle warnings and errors, errors, all (events: changes, failures, all)",
            footer: Some("severity"),
            contexts: LOG_AND_EVENTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::WidenRange,
            id: "longer",
            keys: &["<"],
            description: "widen the time range",
            contexts: LOG_AND_EVENTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NarrowRange,
            id: "shorter",
            keys: &[">"],
            description: "narrow the time range",
            contexts: LOG_AND_EVENTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Wrap,
            id: "wrap",
            keys: &["W"],
            description: "toggle line wrap (← → to scroll)",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::CycleTimestamps,
            id: "times",
            keys: &["t"],
            description: "cycle timestamps: local, UTC, age, off",
            contexts: &[Log],
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Down,
            id: "down",
            keys: &["j", "Down"],
            description: "move down",
            contexts: SCROLL_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Up,
            id: "up",
            keys: &["k", "Up"],
            description: "move up",
            contexts: SCROLL_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Top,
            id: "top",
            keys: &["g", "Home"],
            description: "go to top",
            contexts: JUMP_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Bottom,
            id: "bottom",
            keys: &["G", "End"],
            keys_in: &[(Log, &["G", "End", "F"])],
            description: "go to bottom",
            contexts: JUMP_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::HalfDown,
            id: "half-down",
            keys: &["Ctrl-d"],
            keys_in: &[(Log, &["Ctrl-d", "d"])],
            description: "half page down",
            contexts: JUMP_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::HalfUp,
            id: "half-up",
            keys: &["Ctrl-u"],
            keys_in: &[(Log, &["Ctrl-u", "u"])],
            description: "half page up",
            contexts: JUMP_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PageDown,
            id: "page-down",
            keys: &["PgDn"],
            keys_in: &[(Log, &["PgDn", "f"])],
            description: "page down",
            contexts: SCROLL_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PageUp,
            id: "page-up",
            keys: &["PgUp"],
            keys_in: &[(Log, &["PgUp", "b"])],
            description: "page up",
            contexts: SCROLL_CONTEXTS,
            requires: Rows,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextPane,
            id: "next-pane",
            keys: &["Tab"],
            description: "next pane, starting with the preview",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousPane,
            id: "previous-pane",
            keys: &["Shift-Tab"],
            description: "previous pane",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Zoom,
            id: "zoom",
            keys: &["z"],
            description: "zoom the preview or the pane",
            contexts: VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousTab,
            id: "previous-tab",
            keys: &[","],
            description: "previous tab",
            contexts: LIST_VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextTab,
            id: "next-tab",
            keys: &["."],
            description: "next tab",
            footer: Some("tabs"),
            contexts: LIST_VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::TogglePreview,
            id: "toggle-preview",
            keys: &["H"],
            description: "hide or show the preview",
            contexts: &[Table, Events],
            ..DEFAULTS
        },
    ]);
    all.extend(View::ALL.iter().map(|view| open_view(*view)));
    all.extend([
        Action {
            kind: ActionKind::Clusters,
            id: "clusters",
            keys: &["8"],
            description: "Clusters: open clusters and their managers",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PreviousCluster,
            id: "previous-cluster",
            keys: &["["],
            description: "previous cluster",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextCluster,
            id: "next-cluster",
            keys: &["]"],
            description: "next cluster",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Pause,
            id: "pause",
            keys: &["p"],
            description: "pause or resume the display",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::FailedLog,
            id: "failed-log",
            keys: &["Ctrl-x"],
            description: "view logs of an action's failed task or canary task",
            contexts: VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::FailedRollback,
            id: "failed-rollback",
            keys: &["Ctrl-r"],
            description: "roll back a failed action or canary rollout",
            contexts: VIEWS_AND_PAGES,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::RestorePolicy,
            id: "restore-policy",
            keys: &["Ctrl-g"],
            description: "finish a canary rollout with the normal update policy",
            contexts: LIST_VIEWS,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Dismiss,
            id: "dismiss",
            keys: &["x"],
            description: "dismiss finished actions",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Actions,
            id: "actions",
            keys: &["X"],
            description: "show details of running and finished actions",
            contexts: VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::BlastRadius,
            id: "blast",
            keys: &["b"],
            description: "show the impact of losing this node",
            footer: Some("blast radius"),
            contexts: LIST_VIEWS,
            requires: NodeOrTask,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Report,
            id: "report",
            keys: &["R"],
            description: "save a Markdown incident report for the last hour",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Versions,
            id: "versions",
            keys: &["V"],
            description: "compare node versions",
            contexts: &[Table],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Prune,
            id: "prune",
            keys: &["K"],
            description: "free disk space, or remove the selected items",
            footer: Some("prune"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Outdated,
            id: "outdated",
            keys: &["U"],
            description: "check the registries for newer images",
            contexts: LIST_VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Why,
            id: "why",
            description: "find what is wrong, and its cause",
            contexts: LIST_VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::NextIncident,
            id: "continue",
            description: "start the next incident of the demo",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Swarm,
            id: "swarm",
            description: "show Swarm settings and join tokens, or unlock a manager",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::MeasureVolumes,
            id: "volume-sizes",
            keys: &["S"],
            description: "measure each volume, or a node's disk",
            contexts: &[Table, Page],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Disk,
            id: "disk",
            description: "show what fills a node's disk",
            contexts: LIST_VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::MoveService,
            id: "move",
            keys: &["m"],
            description: "move the service to another node with its data",
            contexts: &[Table],
            requires: Service,
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::BrowseVolume,
            id: "files",
            keys: &["Ctrl-o"],
            description: "browse the files in the volume",
            footer: Some("files"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::BackUpVolume,
            id: "backup",
            keys: &["W"],
            description: "back up the volume to a file",
            footer: Some("backup"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::RestoreVolume,
            id: "restore",
            keys: &["E"],
            description: "restore the volume from a file",
            footer: Some("restore"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::CopyImage,
            id: "copy-image",
            keys: &["Y"],
            description: "copy the image to other nodes",
            footer: Some("copy"),
            contexts: &[Table],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Reconnect,
            id: "reconnect",
            keys: &["C"],
            description: "reconnect now",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Wall,
            id: "wall",
            keys: &["w"],
            description: "toggle the wall (status board)",
            contexts: &[Table, Events, Problems, Log, Wall],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Contexts,
            id: "contexts",
            description: "list available contexts and their status",
            contexts: SCREENS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Stats,
            id: "stats",
            description: "show skep's API and network usage",
            contexts: VIEWS,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Palette,
            id: "palette",
            keys: &[":"],
            description: "command palette",
            footer: Some("command"),
            contexts: SCREENS_AND_PAGES,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Help,
            id: "help",
            keys: &["?"],
            description: "help for this screen",
            footer: Some("help"),
            contexts: &[Table, Events, Problems, Log, Clusters, Page],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Redraw,
            id: "redraw",
            keys: &["Ctrl-l"],
            description: "redraw the screen",
            contexts: &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Quit,
            id: "quit",
            keys: &["q", "Ctrl-c"],
            description: "quit (confirms if an action or a forward is running)",
            contexts: SCREENS_AND_WALL,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::Reveal,
            id: "reveal",
            keys: &["x"],
            description: "show or hide sensitive values",
            contexts: &[Page],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::CopyPage,
            id: "copy-page",
            keys: &["c"],
            description: "copy the Compose file, or copy a file out of a volume",
            contexts: &[Page],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::SavePage,
            id: "save-page",
            keys: &["W"],
            description: "save the Compose file",
            contexts: &[Page],
            ..DEFAULTS
        },
    ]);
    all.extend(sort::actions());
    all.extend(plan::actions());
    all
});

/// Returns the action table entry for `act`.
pub fn action(act: ActionKind) -> &'static Action {
    ACTIONS.iter().find(|a| a.kind == act).unwrap_or(&ACTIONS[0])
}
