//! skep is a terminal UI for operating Docker Swarm.
//!
//! The library exists for the binary and its tests, and has no stable API. See
//! `docs/dev/architecture.md` for the layers, the data flow, a glossary and the design decisions.
//!
//! | Module | Responsibility |
//! |---|---|
//! | [`cli`], [`commands`], [`help`] | The command line, its subcommands and the manual |
//! | [`ui`] | Views, popups, key bindings and the terminal |
//! | [`terminal`] | Signals and the standard streams |
//! | [`monitor`] | The headless monitor: its loop, metrics and HTTP server |
//! | [`notify`] | Deciding on notifications and delivering them |
//! | [`observer`] | The store, problems and connection status of one cluster, without a UI |
//! | [`session`] | One actor per cluster: failover, watching, logs and writes |
//! | [`job`] | Operations that run to an outcome, such as backups and moves |
//! | [`forward`] | Port forwards |
//! | [`access`] | Connections to the nodes, and shells |
//! | [`action`] | Planning, applying and following changes |
//! | [`recorder`] | Capturing the requests that `docker stack deploy` would send |
//! | [`engine`] | The Docker Engine API client and its request allow-list |
//! | [`connect`] | Endpoints, Docker contexts, SSH and TLS |
//! | [`config`] | The config file and themes |
//! | [`state`] | Files in the state directory |
//! | [`triage`] | Rules that detect problems and their causes |
//! | [`cluster`] | The in-memory model of a Swarm |
//! | [`logs`] | The log buffer and log line parsing |
//! | [`grant`] | Typed permissions for writes, shells and disk cleanup |
//! | `https` | TLS, credentials and proxies for requests to web servers |
//! | [`text`] | Sanitizing untrusted text, and formatting durations and sizes |
//! | `background` | Asynchronous work that shares one copy of Tokio's task code |
//! | `sort` | Sorting that shares one copy of the algorithm |
//! | [`demo`] | A simulated Swarm that serves the Engine API |

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod access;
pub mod action;
mod background;
pub mod cli;
pub mod cluster;
pub mod commands;
pub mod config;
pub mod connect;
pub mod demo;
pub mod engine;
pub mod forward;
pub mod grant;
pub mod help;
mod https;
pub mod job;
pub mod logs;
pub mod monitor;
pub mod notify;
pub mod observer;
pub mod recorder;
pub mod session;
mod sort;
pub mod state;
pub mod terminal;
pub mod text;
pub mod triage;
pub mod ui;

/// Replaces musl's allocator. It is declared in the library so that the benchmarks use it too.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
