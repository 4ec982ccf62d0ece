//! The action table. It is the single source for the keymap, footer, help, palette, README and
//! read-only test, which keeps them in sync.

pub(in crate::ui) mod act;
pub(in crate::ui) mod context;
mod plan;
pub(in crate::ui) mod row;

use std::sync::LazyLock;

pub use crate::ui::input::actions::{
    act::Act,
    context::{KeyContext, Needs},
    row::{Action, today},
};
use crate::ui::{
    input::actions::row::{fixed, newer, open, row, shown, with, writing},
    screen::kinds::View,
};

use KeyContext::{Clusters, Editor, Events, Log, Page, Plan, Problems, Prompt, Table, Wall};
use Needs::{Node, Nothing, Object, Placed, Problem, Removable, Rows, Service, Task};

/// The contexts of all single-cluster views.
pub const VIEWS: &[KeyContext] = &[Table, Events, Problems, Log];
/// All single-cluster views except the log, which is read-only and uses pager keys.
pub const ROWS: &[KeyContext] = &[Table, Events, Problems];
const SERVICES: &[KeyContext] = &[Table, Events, Problems, Page];
const LINES: &[KeyContext] = &[Events, Log];
const SCREENS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters];
const SCREENS_AND_PAGES: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page];
const SCREENS_AND_WALL: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall];
const MOVES: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Page, Plan];
const STEPS: &[KeyContext] = &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan];

/// All actions, in the order that the help lists them.
pub static ACTIONS: LazyLock<Vec<Action>> = LazyLock::new(|| {
    let mut all = Vec::from([
        writing(shown(
            row(
                Act::Scale,
                "scale",
                &["s"],
                "scale the selected service (5, +2, -1)",
                SERVICES,
                Service,
            ),
            "scale",
        )),
        writing(shown(
            row(
                Act::Update,
                "update",
                &["u"],
                "update image (Ctrl-e: edit spec) or deploy stack",
                SERVICES,
                Service,
            ),
            "update",
        )),
        writing(newer(with(
            shown(
                row(
                    Act::Edit,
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
        writing(shown(
            row(
                Act::Rollback,
                "rollback",
                &["r"],
                "roll back a service or stack",
                SERVICES,
                Service,
            ),
            "rollback",
        )),
        writing(shown(
            row(Act::Force, "force", &["f"], "force update: replace all tasks", SERVICES, Service),
            "force",
        )),
        writing(newer(shown(
            row(
                Act::Shell,
                "shell",
                &["!"],
                "open a shell in the task's container, on any node",
                SERVICES,
                Task,
            ),
            "shell",
        ))),
        writing(shown(
            row(Act::Drain, "drain", &["D"], "drain the node and reschedule its tasks", ROWS, Node),
            "drain",
        )),
        writing(shown(
            row(Act::Activate, "activate", &["A"], "activate the node for scheduling", ROWS, Node),
            "activate",
        )),
        writing(row(
            Act::PauseNode,
            "pause-node",
            &["P"],
            "pause the node (existing tasks keep running)",
            ROWS,
            Node,
        )),
        writing(row(Act::Promote, "promote", &["+"], "promote the node to manager", ROWS, Node)),
        writing(row(Act::Demote, "demote", &["-"], "demote the node to worker", ROWS, Node)),
        writing(newer(row(Act::Labels, "labels", &["t"], "edit the node's labels", ROWS, Node))),
        writing(row(
            Act::Remove,
            "remove",
            &["Delete"],
            "remove from the Swarm (nodes must be down)",
            ROWS,
            Removable,
        )),
        shown(
            row(
                Act::OpenLogs,
                "logs-of",
                &["l"],
                "view logs",
                &[Table, Events, Problems, Log, Page],
                Object,
            ),
            "logs",
        ),
        row(
            Act::OpenMoreLogs,
            "logs-more",
            &["L"],
            "view stack logs (Problems: all affected services)",
            VIEWS,
            Object,
        ),
        shown(
            row(Act::Describe, "describe", &["d"], "describe the selected object", ROWS, Object),
            "describe",
        ),
        shown(
            newer(row(
                Act::Containers,
                "containers-of",
                &["i"],
                "list all containers on the node, including non-Swarm",
                ROWS,
                Placed,
            )),
            "containers",
        ),
        shown(
            row(
                Act::Acknowledge,
                "acknowledge",
                &["a"],
                "acknowledge a problem until it changes (toggle)",
                &[Problems],
                Problem,
            ),
            "acknowledge",
        ),
        shown(
            row(
                Act::Mute,
                "mute",
                &["m"],
                "mute a problem (cycle: 1h, 8h, off)",
                &[Problems],
                Problem,
            ),
            "mute",
        ),
        row(Act::Yaml, "yaml", &["y"], "view YAML", &[Table, Events, Problems, Log, Page], Object),
        shown(
            newer(row(
                Act::Compare,
                "compare",
                &["="],
                "diff a config with its predecessor, or two marked configs",
                &[Table, Page],
                Object,
            )),
            "compare",
        ),
        row(
            Act::Mark,
            "mark",
            &["Space"],
            "mark for bulk actions (logs: select a range)",
            &[Table, Events, Problems, Log, Wall],
            Rows,
        ),
        row(Act::Copy, "copy", &["c"], "copy the ID or name", VIEWS, Object),
        row(Act::Enter, "open", &["Enter"], "drill down (logs: expand the line)", SCREENS, Object),
        fixed(
            with(
                row(
                    Act::Back,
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
        shown(
            row(Act::Filter, "filter", &["/"], "filter (! inverts, /regex/, ~fuzzy)", VIEWS, Rows),
            "filter",
        ),
        row(Act::Sort, "sort", &["o"], "next sort column", ROWS, Rows),
        row(Act::Reverse, "reverse", &["O"], "reverse sort order", ROWS, Rows),
        row(Act::History, "history", &["h"], "toggle task history", ROWS, Rows),
        row(Act::Highlight, "highlight", &["&"], "highlight text", &[Log], Rows),
        row(Act::NextHit, "next-hit", &["n"], "next match", &[Log], Rows),
        row(Act::PreviousHit, "previous-hit", &["N"], "previous match", &[Log], Rows),
        row(Act::NextError, "next-error", &["e"], "next error", &[Log], Rows),
        row(Act::PreviousError, "previous-error", &["E"], "previous error", &[Log], Rows),
        row(
            Act::OnlyTask,
            "only-task",
            &["T"],
            "toggle filter by this task (events: this object)",
            LINES,
            Rows,
        ),
        row(Act::OnlyNode, "only-node", &["H"], "toggle filter by this node", &[Log], Rows),
        row(
            Act::OnlyStream,
            "only-stream",
            &["S"],
            "cycle stdout, stderr, both (events: filter by kind)",
            LINES,
            Rows,
        ),
        shown(
            row(
                Act::OnlySeverity,
                "only-severity",
                &["V"],
                "cycle warnings and errors, errors, all (events: changes, failures, all)",
                LINES,
                Rows,
            ),
            "severity",
        ),
        row(Act::Longer, "longer", &["<"], "widen the time range", &[Events], Rows),
        row(Act::Shorter, "shorter", &[">"], "narrow the time range", &[Events], Rows),
        row(Act::Wrap, "wrap", &["W"], "toggle line wrap (← → to scroll)", &[Log], Rows),
        row(Act::Times, "times", &["t"], "cycle timestamps: UTC, local, age, off", &[Log], Rows),
        row(Act::Down, "down", &["j", "Down"], "move down", STEPS, Rows),
        row(Act::Up, "up", &["k", "Up"], "move up", STEPS, Rows),
        row(Act::Top, "top", &["g", "Home"], "go to top", MOVES, Rows),
        with(
            row(Act::Bottom, "bottom", &["G", "End"], "go to bottom", MOVES, Rows),
            &[(Log, &["G", "End", "F"])],
        ),
        with(
            row(Act::HalfDown, "half-down", &["Ctrl-d"], "half page down", MOVES, Rows),
            &[(Log, &["Ctrl-d", "d"])],
        ),
        with(
            row(Act::HalfUp, "half-up", &["Ctrl-u"], "half page up", MOVES, Rows),
            &[(Log, &["Ctrl-u", "u"])],
        ),
        with(
            row(Act::PageDown, "page-down", &["PgDn"], "page down", STEPS, Rows),
            &[(Log, &["PgDn", "f"])],
        ),
        with(
            row(Act::PageUp, "page-up", &["PgUp"], "page up", STEPS, Rows),
            &[(Log, &["PgUp", "b"])],
        ),
        row(Act::NextPane, "next-pane", &["Tab"], "next pane", SCREENS_AND_WALL, Nothing),
        row(
            Act::PreviousPane,
            "previous-pane",
            &["Shift-Tab"],
            "previous pane",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(Act::Zoom, "zoom", &["z"], "zoom the pane", VIEWS, Nothing),
    ]);
    all.extend(View::ALL.iter().map(|view| open(*view)));
    all.extend([
        row(
            Act::Clusters,
            "clusters",
            &["8"],
            "Clusters: open clusters and their managers",
            SCREENS,
            Nothing,
        ),
        row(
            Act::PreviousCluster,
            "previous-cluster",
            &["["],
            "previous cluster",
            SCREENS_AND_WALL,
            Nothing,
        ),
        row(Act::NextCluster, "next-cluster", &["]"], "next cluster", SCREENS_AND_WALL, Nothing),
        row(Act::Pause, "pause", &["p"], "pause or resume the display", SCREENS_AND_WALL, Nothing),
        row(
            Act::FailedLog,
            "failed-log",
            &["Ctrl-x"],
            "view logs of an action's failed task or canary task",
            VIEWS,
            Nothing,
        ),
        writing(row(
            Act::FailedRollback,
            "failed-rollback",
            &["Ctrl-r"],
            "roll back a failed action or canary rollout",
            ROWS,
            Nothing,
        )),
        writing(newer(row(
            Act::RestorePolicy,
            "restore-policy",
            &["Ctrl-g"],
            "finish a canary rollout with the normal update policy",
            ROWS,
            Nothing,
        ))),
        row(Act::Dismiss, "dismiss", &["x"], "dismiss finished actions", SCREENS, Nothing),
        newer(row(
            Act::Actions,
            "actions",
            &["X"],
            "show details of running and finished actions",
            VIEWS,
            Nothing,
        )),
        shown(
            row(Act::Blast, "blast", &["b"], "show the impact of losing this node", ROWS, Placed),
            "blast radius",
        ),
        row(
            Act::Report,
            "report",
            &["R"],
            "save a Markdown incident report for the last hour",
            SCREENS,
            Nothing,
        ),
        newer(row(Act::Versions, "versions", &["V"], "compare node versions", &[Table], Nothing)),
        row(Act::Retry, "reconnect", &["C"], "reconnect now", SCREENS, Nothing),
        row(
            Act::Wall,
            "wall",
            &["w"],
            "toggle the wall (auto-rotating dashboard)",
            &[Table, Events, Problems, Log, Wall],
            Nothing,
        ),
        row(
            Act::Contexts,
            "contexts",
            &[],
            "list available contexts and their status",
            SCREENS,
            Nothing,
        ),
        row(Act::Stats, "stats", &[], "show skep's API and network usage", VIEWS, Nothing),
        shown(row(Act::Palette, "palette", &[":"], "command palette", SCREENS, Nothing), "command"),
        shown(
            row(
                Act::Help,
                "help",
                &["?"],
                "help for this screen",
                &[Table, Events, Problems, Log, Clusters, Page],
                Nothing,
            ),
            "help",
        ),
        newer(row(
            Act::Redraw,
            "redraw",
            &["Ctrl-l"],
            "redraw the screen",
            &[Table, Events, Problems, Log, Clusters, Wall, Page, Plan],
            Nothing,
        )),
        row(
            Act::Quit,
            "quit",
            &["q", "Ctrl-c"],
            "quit (confirms if an action is running or a deploy failed)",
            SCREENS_AND_WALL,
            Nothing,
        ),
        newer(row(
            Act::Reveal,
            "reveal",
            &["x"],
            "show or hide sensitive values",
            &[Page],
            Nothing,
        )),
    ]);
    all.extend(plan::actions());
    all
});

/// Returns the action table entry for `act`.
pub fn action(act: Act) -> &'static Action {
    ACTIONS.iter().find(|a| a.act == act).unwrap_or(&ACTIONS[0])
}

#[cfg(test)]
mod tests;
