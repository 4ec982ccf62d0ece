//! Actions for reviewing a plan, including those of the editor that leads to one.

use crate::actions::{Action, ActionKind, KeyContext, row::DEFAULTS};

use KeyContext::{Editor, Plan};

/// Returns the plan actions in the order that the help lists them.
pub(super) fn actions() -> Vec<Action> {
    vec![
        Action {
            kind: ActionKind::Apply,
            id: "apply",
            keys: &["y"],
            fixed: &[Plan],
            description: "apply the plan",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ToggleDiff,
            id: "full-diff",
            keys: &["x", "Ctrl-x"],
            description: "show or hide the details of a plan",
            contexts: &[Plan],
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ToggleCanary,
            id: "canary",
            keys: &["Tab"],
            description: "toggle canary rollout (one task first) or graceful drain",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::RotateConfigs,
            id: "rotate",
            keys: &["R"],
            description: "create new versions of changed configs",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ExcludeService,
            id: "exclude",
            keys: &["e", "Ctrl-e"],
            description: "exclude a service from a deploy, or include it again",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::KeepTags,
            id: "keep-tags",
            keys: &["Ctrl-f"],
            description: "deploy without pinning the unchanged tags to digests",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ProbeNetwork,
            id: "probe",
            keys: &["p"],
            description: "in a network check, probe from inside the tasks",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PinToNode,
            id: "pin",
            keys: &["Ctrl-p"],
            description: "pin the service to the node that has its data",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::UseStopFirst,
            id: "stop-first",
            keys: &["Ctrl-t"],
            description: "switch to stop-first, so that two copies never share the data",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::OtherVersions,
            id: "other-versions",
            keys: &["v", "Ctrl-v"],
            description: "choose another version to roll back to",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::UseEarlierBuild,
            id: "earlier-build",
            keys: &["Ctrl-o"],
            description: "roll back to the earlier build of a tag that was rebuilt",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::StoreLogin,
            id: "store-login",
            keys: &["Ctrl-r"],
            description: "store your registry login in the service",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::TogglePrePull,
            id: "pre-pull",
            keys: &["Ctrl-w"],
            description: "skip the download of images before the change, or wait for it",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::FollowSuggestion,
            id: "follow-suggestion",
            keys: &["Ctrl-g"],
            description: "start the operation that a plan suggests",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PruneLocal,
            id: "prune-local",
            keys: &["L", "Ctrl-n"],
            description: "in a prune, include images that may not exist in any registry",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PruneBuildCache,
            id: "prune-build-cache",
            keys: &["B", "Ctrl-k"],
            description: "in a prune, include the build cache",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::PruneData,
            id: "prune-data",
            keys: &["A", "Ctrl-a"],
            description: "in a prune, mark stopped containers and unused volumes",
            contexts: &[Plan],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ShowPlan,
            id: "show-plan",
            keys: &["Ctrl-s"],
            description: "show the plan",
            contexts: &[Editor],
            writes: true,
            ..DEFAULTS
        },
        Action {
            kind: ActionKind::ExternalEditor,
            id: "external-editor",
            keys: &["Ctrl-o"],
            description: "continue in $VISUAL or $EDITOR",
            contexts: &[Editor],
            writes: true,
            ..DEFAULTS
        },
    ]
}
