//! Which actions and views exist, and which keys and palette words invoke them.

pub(crate) mod aliases;
pub(crate) mod chord;
pub(crate) mod context;
pub(crate) mod keymap;
pub(crate) mod kind;
mod plan;
pub(crate) mod plugin;
pub(crate) mod presets;
pub(crate) mod row;
mod sort;
pub(crate) mod synonyms;
pub(crate) mod table;
#[cfg(test)]
mod tests;
pub(crate) mod views;

pub use self::{
    context::{KeyContext, Requirement},
    kind::ActionKind,
    row::Action,
    sort::SortKey,
    table::{ACTIONS, LIST_VIEWS, VIEWS, action},
};
