//! Actions that a plan has, and the one that leads to it from an editor.

use super::{
    Act, Action, KeyContext, Needs,
    row::{fixed, newer, row, writing},
};

use KeyContext::{Editor, Plan};
use Needs::Nothing;

/// In the order of the help.
pub(super) fn actions() -> Vec<Action> {
    vec![
        fixed(
            writing(row(
                Act::CarryOut,
                "carry-out",
                &["y"],
                "carry the plan out",
                &[Plan],
                Nothing,
            )),
            &[Plan],
        ),
        newer(row(
            Act::Unfold,
            "unfold",
            &["x", "Ctrl-x"],
            "show or fold the whole differences of a stack's plan",
            &[Plan],
            Nothing,
        )),
        writing(newer(row(
            Act::TurnRollout,
            "careful",
            &["Tab"],
            "roll out carefully (one task first, watched), or as the policy says",
            &[Plan],
            Nothing,
        ))),
        writing(newer(row(
            Act::RotateConfigs,
            "rotate",
            &["R"],
            "make configs whose content changed anew, under names of their own",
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
