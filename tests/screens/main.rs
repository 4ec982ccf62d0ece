//! UI tests and snapshots, rendered from fixture clusters with ratatui's `TestBackend`.

#![allow(clippy::unwrap_used, reason = "a test may panic")]

#[path = "../support/mod.rs"]
mod support;

mod acting;
mod appearance;
mod chrome;
mod columns;
mod containers;
mod contexts;
mod daily_jobs;
mod demo;
mod demotions;
mod diffs;
mod errors;
mod events;
mod extremes;
mod filters;
mod form;
mod forwards;
mod groups;
mod habits;
mod hostile;
mod hosts;
mod huge;
mod images;
mod incidents;
mod keys;
mod layout;
mod loading;
mod log_search;
mod logs;
mod map;
mod mouse;
mod network_check;
mod new_problems;
mod newer_versions;
mod node_reach;
mod objects;
mod pages;
mod plan_layout;
mod plans;
mod preview;
mod problem_order;
mod realistic_names;
mod reasons;
mod registries;
mod rollouts;
mod routes;
mod selection;
mod shell;
mod silences;
mod small_screen;
mod spec_rollback;
mod stacks;
mod swarm;
mod synonyms;
mod tags;
mod tasks;
mod time_zones;
mod transfers;
mod triage;
mod trouble_in_sight;
mod usage;
mod views;
mod volume_files;
mod wall;
mod why;

use support::{cluster_fixture, driver, errors_fixture, overlay_fixture, realistic_fixture};
