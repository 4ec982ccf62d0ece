//! Installs and finds the programs that the suite runs.

use std::{path::PathBuf, process::Command};

/// The directory for the programs that are unpacked instead of installed.
const TOOLS: &str = concat!(env!("CARGO_TARGET_TMPDIR"), "/tools");

/// Installs what every scenario needs, and the given groups of `./install`. If that fails, the
/// script names what is missing and the suite exits.
pub fn install(groups: &[&str]) {
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm/install"));
    if !script.env("TOOLS", TOOLS).args(["lab", "servers"]).args(groups).status().unwrap().success()
    {
        std::process::exit(1);
    }
}

/// Returns the path of a program that is on the `PATH`, or that [`install`] has unpacked.
pub fn program(name: &str) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap();
    let dirs = std::env::split_paths(&path).chain([PathBuf::from(TOOLS).join("bin")]);
    dirs.map(|dir| dir.join(name))
        .find(|program| program.exists())
        .unwrap_or_else(|| panic!("{name} is not installed"))
}
