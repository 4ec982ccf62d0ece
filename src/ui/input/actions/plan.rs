//! Actions for reviewing a plan, including the one that opens a plan from the editor.

use super::{
    Act, Action, KeyContext, Needs,
    row::{fixed, newer, row, writing},
};

use KeyContext::{Editor, Plan};
use Needs::Nothing;

/// Returns the plan actions in the order that the help lists them.
pub(super) fn actions() -> Vec<Action> {
    vec![
        fixed(
            writing(row(Act::CarryOut, "carry-out", &["y"], "apply the plan", &[Plan], Nothing)),
            &[Plan],
        ),
        newer(row(
            Act::Unfold,
            "unfold",
            &["x", "Ctrl-x"],
            "expand or collapse the diffs in a stack plan",
            &[Plan],
            Nothing,
        )),
        writing(newer(row(
            Act::TurnRollout,
            "careful",
            &["Tab"],
            "toggle canary rollout (update and monitor one task first)",
            &[Plan],
            Nothing,
        ))),
        writing(newer(row(
            Act::RotateConfigs,
            "rotate",
            &["R"],
            "create new versions of changed configs",
            &[Plan],
            Nothing,
        ))),
        writing(newer(row(
            Act::PinToNode,
            "pin",
            &["Ctrl-p"],
            "pin the service to the node that has its local volume",
            &[Plan],
            Nothing,
        ))),
        writing(newer(row(
            Act::ShowPlan,
            "show-plan",
            &["Ctrl-s"],
            "show the plan",
            &[Editor],
            Nothing,
        ))),
    ]
}
