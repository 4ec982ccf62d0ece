//! The helpers that every crate of skep may use. They know nothing about Docker.
//!
//! `text` sanitizes, formats and quotes text, and has the syntax of the `/` filters.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

pub mod backoff;
pub mod sort;
pub mod text;
