//! The action table. It is the single source for the keymap, footer, help, palette, README and
//! read-only test, which keeps them in sync.

pub(crate) mod act;
pub(crate) mod context;
mod plan;
pub(crate) mod row;
mod sort;

use std::sync::LazyLock;

pub use crate::input::actions::{
    act::ActionKind,
    context::{KeyContext, Requirement},
    row::{Action, canonical_id},
    sort::SortKey,
};
use crate::{
    input::actions::row::{
        added_in, fixed, in_footer, mutating, open_view, overridable, row, with_context_keys,
    },
    screen::kinds::View,
};

use KeyContext::{Clusters, Editor, Events, Log, Page, Plan, Problems, Prompt, Table, Wall};
use Requirement::{Node, NodeOrTask, Nothing, Object, Problem, Removable, Rows, Service, Task};

/// The contexts of all single-cluster views.
pub const VIEWS: &[KeyContext] = &[Table, Events, Problems, Log];
/// All single-cluster views except the log, which uses pager keys.
pub const LIST_VIEWS: &[KeyContext] = &[Table, Events, Problems];
const SERVICE_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Page];
const VIEWS_AND_PAGES: &[KeyContext] = &[Table, Events, Problems, Log, Page];
const LOG_AND_EVENTS: &[KeyContext] = &[Events, Log];
const SCREENS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters];
const SCREENS_AND_PAGES: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page];
const SCREENS_AND_WALL: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall];
const JUMP_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page, Plan];
const SCROLL_CONTEXTS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan];

/// All actions, in the order that the help lists them.
pub static ACTIONS: LazyLock<Vec<Action>> = LazyLock::new(|| {
    let mut all = Vec::from([
        mutating(in_footer(
            added_in(
                &[Log],
                row(
                    ActionKind::Scale,
                    "scale",
                    &["s"],
                    "scale the selected service (5, +2, -1)",
                    VIEWS_AND_PAGES,
                    Service,
                ),
            ),
            "scale",
        )),
        mutating(in_footer(
            row(
                ActionKind::Update,
                "update",
                &["u"],
                "update image (Tab: more settings) or deploy stack",
                SERVICE_CONTEXTS,
                Service,
            ),
            "update",
        )),
        mutating(overridable(with_context_keys(
            in_footer(
                row(
                    ActionKind::Edit,
                    "edit",
                    &["e"],
                    "edit the spec as YAML",
                    &[Table, Events, Problems, Page, Prompt],
                    Service,
                ),
                "edit",
            ),
            &[(Prompt, &["Ctrl-e"])],
        ))),
        mutating(overridable(row(
            ActionKind::Form,
            "form",
            &["Ctrl-f"],
            "change variables, ports, limits and more in a form",
            &[Table, Events, Problems, Page, Editor],
            Service,
        ))),
        mutating(overridable(in_footer(
            row(
                ActionKind::Create,
                "create",
                &["a"],
                "create a service, network, secret or config",
                &[Table],
                Nothing,
            ),
            "create",
        ))),
        mutating(in_footer(
            added_in(
                &[Log],
                row(
                    ActionKind::Rollback,
                    "rollback",
                    &["r"],
                    "roll back a service or stack",
                    VIEWS_AND_PAGES,
                    Service,
                ),
            ),
            "rollback",
        )),
        mutating(in_footer(
            row(
                ActionKind::Force,
                "force",
                &["f"],
                "restart: replace all tasks",
                SERVICE_CONTEXTS,
                Service,
            ),
            "restart",
        )),
        mutating(overridable(row(
            ActionKind::Stop,
            "stop",
            &["Z"],
            "stop the service or stack",
            SERVICE_CONTEXTS,
            Service,
        ))),
        // In a list, the key of `activate` starts a service. A key can have only one action.
        mutating(with_context_keys(
            row(
                ActionKind::Start,
                "start",
                &[],
                "start the stopped service or stack",
                SERVICE_CONTEXTS,
                Service,
            ),
            &[(Page, &["A"])],
        )),
        mutating(overridable(in_footer(
            added_in(
                &[Log],
                row(
                    ActionKind::Shell,
                    "shell",
                    &["!"],
                    "open a shell in the task's container, on any node",
                    VIEWS_AND_PAGES,
                    Task,
                ),
            ),
            "shell",
        ))),
        mutating(overridable(row(
            ActionKind::PortForward,
            "port-forward",
            &["F"],
            "forward a local port to the service or task",
            LIST_VIEWS,
            Service,
        ))),
        mutating(overridable(row(
            ActionKind::RestartTask,
            "restart-task",
            &["Ctrl-k"],
            "restart a single task",
            LIST_VIEWS,
            Task,
        ))),
        mutating(overridable(row(
            ActionKind::RunOnce,
            "run",
            &[],
            "run a command once in a copy of the service",
            LIST_VIEWS,
            Service,
        ))),
        mutating(overridable(row(
            ActionKind::ExecAll,
            "exec-all",
            &[],
            "run a command in all tasks of the service",
            LIST_VIEWS,
            Service,
        ))),
        mutating(overridable(row(
            ActionKind::CopyFiles,
            "cp",
            &[],
            "copy files to or from a task",
            LIST_VIEWS,
            Task,
        ))),
        mutating(in_footer(
            row(
                ActionKind::Drain,
                "drain",
                &["D"],
                "drain the node and reschedule its tasks",
                LIST_VIEWS,
                Node,
            ),
            "drain",
        )),
        mutating(in_footer(
            row(
                ActionKind::Activate,
                "activate",
                &["A"],
                "activate the node, or start a stopped service or stack",
                LIST_VIEWS,
                Node,
            ),
            "activate",
        )),
        mutating(overridable(row(
            ActionKind::Rebalance,
            "rebalance",
            &["B"],
            "spread tasks evenly over the nodes",
            &[Table],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::Recover,
            "recover",
            &["I"],
            "finish or undo a drain, a rebalance or a transfer",
            LIST_VIEWS,
            Nothing,
        ))),
        mutating(row(
            ActionKind::PauseNode,
            "pause-node",
            &["P"],
            "pause the node (existing tasks keep running)",
            LIST_VIEWS,
            Node,
        )),
        mutating(row(
            ActionKind::Promote,
            "promote",
            &["+"],
            "promote the node to manager",
            LIST_VIEWS,
            Node,
        )),
        mutating(row(
            ActionKind::Demote,
            "demote",
            &["-"],
            "demote the node to worker",
            LIST_VIEWS,
            Node,
        )),
        mutating(overridable(row(
            ActionKind::Labels,
            "labels",
            &["t"],
            "edit the node's labels",
            LIST_VIEWS,
            Node,
        ))),
        mutating(row(
            ActionKind::Remove,
            "remove",
            &["Delete"],
            "remove from the Swarm (nodes must be down)",
            LIST_VIEWS,
            Removable,
        )),
        in_footer(
            row(
                ActionKind::OpenLogs,
                "logs-of",
                &["l"],
                "view logs",
                &[Table, Events, Problems, Log, Page],
                Object,
            ),
            "logs",
        ),
        row(
            ActionKind::OpenMoreLogs,
            "logs-more",
            &["L"],
            "view stack logs (Problems: all affected services)",
            VIEWS,
            Object,
        ),
        row(
            ActionKind::PreviousLog,
            "previous-log",
            &[],
            "view the log of the previous task",
            VIEWS,
            Service,
        ),
        overridable(row(
            ActionKind::NodeLogs,
            "node-logs",
            &["J"],
            "view the node's engine log (again: kernel log)",
            VIEWS,
            NodeOrTask,
        )),
        in_footer(
            row(
                ActionKind::Describe,
                "describe",
                &["d"],
                "describe the selected object",
                LIST_VIEWS,
                Object,
            ),
            "describe",
        ),
        in_footer(
            overridable(row(
                ActionKind::Containers,
                "containers-of",
                &["i"],
                "list all containers on the node, including non-Swarm",
                LIST_VIEWS,
                NodeOrTask,
            )),
            "containers",
        ),
        in_footer(
            row(
                ActionKind::Acknowledge,
                "acknowledge",
                &["a"],
                "acknowledge a problem until it changes (toggle)",
                &[Problems],
                Problem,
            ),
            "acknowledge",
        ),
        in_footer(
            row(
                ActionKind::Mute,
                "mute",
                &["m"],
                "mute a problem locally (1h, 8h, off)",
                &[Problems],
                Problem,
            ),
            "mute",
        ),
        mutating(in_footer(
            row(
                ActionKind::Silence,
                "silence",
                &["S"],
                "silence a problem for everyone (toggle)",
                &[Problems],
                Problem,
            ),
            "silence",
        )),
        row(
            ActionKind::Yaml,
            "yaml",
            &["y"],
            "view YAML",
            &[Table, Events, Problems, Log, Page],
            Object,
        ),
        in_footer(
            overridable(row(
                ActionKind::Compare,
                "compare",
                &["="],
                "diff two marked stacks or configs, or a config with its predecessor",
                &[Table, Page],
                Object,
            )),
            "compare",
        ),
        in_footer(
            overridable(row(
                ActionKind::CheckNetwork,
                "check-network",
                &["v"],
                "check the overlay network on all its nodes",
                &[Table],
                Object,
            )),
            "check",
        ),
        row(
            ActionKind::Mark,
            "mark",
            &["Space"],
            "mark for bulk actions (logs: select a range)",
            &[Table, Events, Problems, Log, Wall],
            Rows,
        ),
        row(ActionKind::Copy, "copy", &["c"], "copy the ID or name", VIEWS, Object),
        row(
            ActionKind::Enter,
            "open",
            &["Enter"],
            "drill down (logs: expand the line)",
            SCREENS,
            Object,
        ),
        fixed(
            with_context_keys(
                row(
                    ActionKind::Back,
                    "back",
                    &["Esc"],
                    "back",
                    &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan, Editor, Prompt],
                    Nothing,
                ),
                &[(Page, &["Esc", "q", "d"])],
            ),
            &[Plan, Editor, Prompt],
        ),
        row(ActionKind::LastView, "last-view", &[], "switch to the last view", SCREENS, Nothing),
        in_footer(
            added_in(
                &[Page],
                row(
                    ActionKind::Filter,
                    "filter",
                    &["/"],
                    "filter (! inverts, /regex/, ~fuzzy)",
                    VIEWS_AND_PAGES,
                    Rows,
                ),
            ),
            "filter",
        ),
        row(ActionKind::Sort, "sort", &["o"], "next sort column", LIST_VIEWS, Rows),
        row(ActionKind::Reverse, "reverse", &["O"], "reverse sort order", LIST_VIEWS, Rows),
        row(ActionKind::History, "history", &["h"], "toggle task history", LIST_VIEWS, Rows),
        row(ActionKind::Highlight, "highlight", &["&"], "highlight text", &[Log], Rows),
        overridable(row(
            ActionKind::ShowContext,
            "surrounding",
            &["o"],
            "show the line among its neighbors",
            &[Log],
            Rows,
        )),
        added_in(
            &[Page],
            row(ActionKind::NextMatch, "next-hit", &["n"], "next match", &[Log, Page], Rows),
        ),
        added_in(
            &[Page],
            row(
                ActionKind::PreviousMatch,
                "previous-hit",
                &["N"],
                "previous match",
                &[Log, Page],
                Rows,
            ),
        ),
        row(ActionKind::NextError, "next-error", &["e"], "next error", &[Log], Rows),
        row(ActionKind::PreviousError, "previous-error", &["E"], "previous error", &[Log], Rows),
        overridable(row(
            ActionKind::GroupErrors,
            "group-errors",
            &["#"],
            "list the distinct errors",
            &[Log],
            Rows,
        )),
        row(
            ActionKind::OnlyTask,
            "only-task",
            &["T"],
            "toggle filter by this task (events: this object)",
            LOG_AND_EVENTS,
            Rows,
        ),
        row(ActionKind::OnlyNode, "only-node", &["H"], "toggle filter by this node", &[Log], Rows),
        row(
            ActionKind::OnlyStream,
            "only-stream",
            &["S"],
            "cycle stdout, stderr, both (events: filter by kind)",
            LOG_AND_EVENTS,
            Rows,
        ),
        in_footer(
            row(
                ActionKind::OnlySeverity,
                "only-severity",
                &["V"],
                "cycle warnings and errors, errors, all (events: changes, failures, all)",
                LOG_AND_EVENTS,
                Rows,
            ),
            "severity",
        ),
        overridable(row(
            ActionKind::WidenRange,
            "longer",
            &["<"],
            "widen the time range",
            LOG_AND_EVENTS,
            Rows,
        )),
        overridable(row(
            ActionKind::NarrowRange,
            "shorter",
            &[">"],
            "narrow the time range",
            LOG_AND_EVENTS,
            Rows,
        )),
        row(ActionKind::Wrap, "wrap", &["W"], "toggle line wrap (← → to scroll)", &[Log], Rows),
        row(
            ActionKind::CycleTimestamps,
            "times",
            &["t"],
            "cycle timestamps: local, UTC, age, off",
            &[Log],
            Rows,
        ),
        row(ActionKind::Down, "down", &["j", "Down"], "move down", SCROLL_CONTEXTS, Rows),
        row(ActionKind::Up, "up", &["k", "Up"], "move up", SCROLL_CONTEXTS, Rows),
        row(ActionKind::Top, "top", &["g", "Home"], "go to top", JUMP_CONTEXTS, Rows),
        with_context_keys(
            row(ActionKind::Bottom, "bottom", &["G", "End"], "go to bottom", JUMP_CONTEXTS, Rows),
            &[(Log, &["G", "End", "F"])],
        ),
        with_context_keys(
            row(
                ActionKind::HalfDown,
                "half-down",
                &["Ctrl-d"],
                "half page down",
                JUMP_CONTEXTS,
                Rows,
            ),
            &[(Log, &["Ctrl-d", "d"])],
        ),
        with_context_keys(
            row(ActionKind::HalfUp, "half-up", &["Ctrl-u"], "half page up", JUMP_CONTEXTS, Rows),
            &[(Log, &["Ctrl-u", "u"])],
        ),
        with_context_keys(
            row(ActionKind::PageDown, "page-down", &["PgDn"], "page down", SCROLL_CONTEXTS, Rows),
            &[(Log, &["PgDn", "f"])],
        ),
        with_context_keys(
            row(ActionKind::PageUp, "page-up", &["PgUp"], "page up", SCROLL_CONTEXTS, Rows),
            &[(Log, &["PgUp", "b"])],
        ),
        row(ActionKind::NextPane, "next-pane", &["Tab"], "next pane", SCREENS_AND_WALL, Nothing),
        row(
            ActionKind::PreviousPane,
            "previous-pane",
            &["Shift-Tab"],
            "previous pane",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(ActionKind::Zoom, "zoom", &["z"], "zoom the preview or the pane", VIEWS, Nothing),
        overridable(row(
            ActionKind::PreviousTab,
            "previous-tab",
            &[","],
            "previous tab of the preview",
            &[Table, Events],
            Nothing,
        )),
        overridable(in_footer(
            row(
                ActionKind::NextTab,
                "next-tab",
                &["."],
                "next tab of the preview",
                &[Table, Events],
                Nothing,
            ),
            "tabs",
        )),
        overridable(row(
            ActionKind::TogglePreview,
            "toggle-preview",
            &["H"],
            "hide or show the preview",
            &[Table, Events],
            Nothing,
        )),
    ]);
    all.extend(View::ALL.iter().map(|view| open_view(*view)));
    all.extend([
        row(
            ActionKind::Clusters,
            "clusters",
            &["8"],
            "Clusters: open clusters and their managers",
            SCREENS,
            Nothing,
        ),
        row(
            ActionKind::PreviousCluster,
            "previous-cluster",
            &["["],
            "previous cluster",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(
            ActionKind::NextCluster,
            "next-cluster",
            &["]"],
            "next cluster",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(
            ActionKind::Pause,
            "pause",
            &["p"],
            "pause or resume the display",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(
            ActionKind::FailedLog,
            "failed-log",
            &["Ctrl-x"],
            "view logs of an action's failed task or canary task",
            VIEWS,
            Nothing,
        ),
        mutating(added_in(
            &[Log, Page],
            row(
                ActionKind::FailedRollback,
                "failed-rollback",
                &["Ctrl-r"],
                "roll back a failed action or canary rollout",
                VIEWS_AND_PAGES,
                Nothing,
            ),
        )),
        mutating(overridable(row(
            ActionKind::RestorePolicy,
            "restore-policy",
            &["Ctrl-g"],
            "finish a canary rollout with the normal update policy",
            LIST_VIEWS,
            Nothing,
        ))),
        row(ActionKind::Dismiss, "dismiss", &["x"], "dismiss finished actions", SCREENS, Nothing),
        overridable(row(
            ActionKind::Actions,
            "actions",
            &["X"],
            "show details of running and finished actions",
            VIEWS,
            Nothing,
        )),
        in_footer(
            row(
                ActionKind::BlastRadius,
                "blast",
                &["b"],
                "show the impact of losing this node",
                LIST_VIEWS,
                NodeOrTask,
            ),
            "blast radius",
        ),
        row(
            ActionKind::Report,
            "report",
            &["R"],
            "save a Markdown incident report for the last hour",
            SCREENS,
            Nothing,
        ),
        overridable(row(
            ActionKind::Versions,
            "versions",
            &["V"],
            "compare node versions",
            &[Table],
            Nothing,
        )),
        mutating(overridable(row(
            ActionKind::Prune,
            "prune",
            &["K"],
            "remove unused images (Nodes and Images)",
            &[Table],
            Nothing,
        ))),
        overridable(row(
            ActionKind::Outdated,
            "outdated",
            &["U"],
            "check the registries for newer images",
            LIST_VIEWS,
            Nothing,
        )),
        row(ActionKind::Why, "why", &[], "find what is wrong, and its cause", LIST_VIEWS, Nothing),
        row(
            ActionKind::NextIncident,
            "continue",
            &[],
            "start the next incident of the demo",
            SCREENS,
            Nothing,
        ),
        row(
            ActionKind::Swarm,
            "swarm",
            &[],
            "show Swarm settings and join tokens, or unlock a manager",
            SCREENS,
            Nothing,
        ),
        overridable(row(
            ActionKind::MeasureVolumes,
            "volume-sizes",
            &["S"],
            "measure each volume (Volumes) or a node's disk (its page)",
            &[Table, Page],
            Nothing,
        )),
        mutating(overridable(row(
            ActionKind::MoveService,
            "move",
            &["m"],
            "move the service to another node with its data",
            &[Table],
            Service,
        ))),
        in_footer(
            mutating(overridable(row(
                ActionKind::BackUpVolume,
                "backup",
                &["W"],
                "back up the volume to a file",
                &[Table],
                Nothing,
            ))),
            "backup",
        ),
        in_footer(
            mutating(overridable(row(
                ActionKind::RestoreVolume,
                "restore",
                &["E"],
                "restore the volume from a file",
                &[Table],
                Nothing,
            ))),
            "restore",
        ),
        in_footer(
            mutating(overridable(row(
                ActionKind::CopyImage,
                "copy-image",
                &["Y"],
                "copy the image to other nodes",
                &[Table],
                Nothing,
            ))),
            "copy",
        ),
        row(ActionKind::Reconnect, "reconnect", &["C"], "reconnect now", SCREENS, Nothing),
        row(
            ActionKind::Wall,
            "wall",
            &["w"],
            "toggle the wall (status board)",
            &[Table, Events, Problems, Log, Wall],
            Nothing,
        ),
        row(
            ActionKind::Contexts,
            "contexts",
            &[],
            "list available contexts and their status",
            SCREENS,
            Nothing,
        ),
        row(ActionKind::Stats, "stats", &[], "show skep's API and network usage", VIEWS, Nothing),
        in_footer(
            row(
                ActionKind::Palette,
                "palette",
                &[":"],
                "command palette",
                SCREENS_AND_PAGES,
                Nothing,
            ),
            "command",
        ),
        in_footer(
            row(
                ActionKind::Help,
                "help",
                &["?"],
                "help for this screen",
                &[Table, Events, Problems, Log, Clusters, Page],
                Nothing,
            ),
            "help",
        ),
        overridable(row(
            ActionKind::Redraw,
            "redraw",
            &["Ctrl-l"],
            "redraw the screen",
            &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan],
            Nothing,
        )),
        row(
            ActionKind::Quit,
            "quit",
            &["q", "Ctrl-c"],
            "quit (confirms if an action or a forward is running)",
            SCREENS_AND_WALL,
            Nothing,
        ),
        overridable(row(
            ActionKind::Reveal,
            "reveal",
            &["x"],
            "show or hide sensitive values",
            &[Page],
            Nothing,
        )),
        overridable(row(
            ActionKind::CopyPage,
            "copy-page",
            &["c"],
            "copy the Compose file",
            &[Page],
            Nothing,
        )),
        overridable(row(
            ActionKind::SavePage,
            "save-page",
            &["W"],
            "save the Compose file",
            &[Page],
            Nothing,
        )),
    ]);
    all.extend(sort::actions());
    all.extend(plan::actions());
    all
});

/// Returns the action table entry for `act`.
pub fn action(act: ActionKind) -> &'static Action {
    ACTIONS.iter().find(|a| a.kind == act).unwrap_or(&ACTIONS[0])
}

#[cfg(test)]
mod tests;
