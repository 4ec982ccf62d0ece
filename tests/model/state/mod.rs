//! Decoding, the store and the files in the state directory.

pub mod coverage;
pub mod decoding;
pub mod objects;
pub mod observer;
pub mod released_state;
pub mod store;
pub mod unreadable_services;
