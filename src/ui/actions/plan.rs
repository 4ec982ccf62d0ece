//! Actions for reviewing a plan, including those of the editor that leads to one.

use crate::actions::{
    Action, ActionKind, KeyContext, Requirement,
    row::{fixed, mutating, overridable, row},
};

use KeyContext::{Editor, Plan};
use Requirement::Nothing;

/// Returns the plan actions in the order that the help lists them.
pub(super) fn actions() -> Vec<Action> {
    vec![
        fixed(
            mutating(row(
                ActionKind::Apply,
                "carry-out",
                &["y"],
                "apply the plan",
                &[Plan],
                Nothing,
            )),
            &[Plan],
        ),
        overridable(row(
            ActionKind::ToggleDiff,
            "unfold",
            &["x", "Ctrl-x"],
            "show or hide the details of a plan",
            &[Plan],
            Nothing,
        )),
        mutating(overridable(row(
            ActionKind::ToggleCanary,
            "careful",
            &["Tab"],
            "toggle canary rollout (one task first) or graceful drain",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::RotateConfigs,
            "rotate",
            &["R"],
            "create new versions of changed configs",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::ProbeNetwork,
            "probe",
            &["p"],
            "in a network check, probe from inside the tasks",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::PinToNode,
            "pin",
            &["Ctrl-p"],
            "pin the service to the node that has its local volume",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::UseStopFirst,
            "stop-first",
            &["Ctrl-t"],
            "switch to stop-first, so that two copies never share the data",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::OtherVersions,
            "other-versions",
            &["v", "Ctrl-v"],
            "choose another version to roll back to",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::UseEarlierBuild,
            "earlier-build",
            &["Ctrl-o"],
            "roll back to the earlier build of a tag that was rebuilt",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::StoreLogin,
            "store-login",
            &["Ctrl-r"],
            "store your registry login in the service",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::FollowSuggestion,
            "follow-suggestion",
            &["Ctrl-g"],
            "start the operation that a plan suggests",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::PruneLocal,
            "prune-local",
            &["L", "Ctrl-n"],
            "in a prune, include images that may not exist in any registry",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::PruneBuildCache,
            "prune-build-cache",
            &["B", "Ctrl-k"],
            "in a prune, include the build cache",
            &[Plan],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::ShowPlan,
            "show-plan",
            &["Ctrl-s"],
            "show the plan",
            &[Editor],
            Nothing,
        ))),
        mutating(overridable(row(
            ActionKind::ExternalEditor,
            "external-editor",
            &["Ctrl-o"],
            "continue in $VISUAL or $EDITOR",
            &[Editor],
            Nothing,
        ))),
    ]
}
