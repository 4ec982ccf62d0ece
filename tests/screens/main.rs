//! UI tests and snapshots, rendered from fixture clusters with ratatui's `TestBackend`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../fixtures/cluster.rs"]
mod cluster_fixture;

mod appearance;
mod columns;
mod containers;
mod contexts;
mod demotions;
mod diffs;
mod driver;
mod events;
mod extremes;
mod filters;
mod go_back;
mod hostile;
mod huge;
mod keys;
mod layout;
mod logs;
mod mouse;
mod news;
mod node_reach;
mod objects;
mod order;
mod pages;
mod plans;
mod rollouts;
mod shell;
mod small_screen;
mod stacks;
mod synonyms;
mod triage;
mod views;
mod wall;
