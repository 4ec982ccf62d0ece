//! Runs the host's programs in a container, without loading any code from its image.
//!
//! Swarm can't start a task without an image, and a helper's task gets the engine's socket. Mounts
//! can't simply cover that image, because its `VOLUME`s would be mounted over them. So the host's
//! programs are mounted below a random path, which no image can name. The host's dynamic loader runs
//! `chroot` from there, and the image is out of reach afterward.

use serde_json::{Value, json};

use crate::node::PROGRAM_DIRECTORIES;

/// The only file of the image that the loader would read. The random path leads through this name,
/// so the command can start only if it is a directory.
const PRELOAD_FILE: &str = "/etc/ld.so.preload";
/// Overrides the variables of the image that the loader and the C library obey.
const SAFE_VARIABLES: [&str; 8] = [
    "GCONV_PATH=",
    "GLIBC_TUNABLES=",
    "LC_ALL=C",
    "LD_AUDIT=",
    "LD_DEBUG=",
    "LD_PRELOAD=",
    "LD_PROFILE=",
    "LOCPATH=",
];

/// Where a host has its programs.
#[derive(Clone, Copy, Debug)]
pub(super) struct HostLayout {
    loader: &'static str,
    directories: &'static [&'static str],
}

impl HostLayout {
    /// Returns the layouts that a host with the architecture `arch` may have.
    pub fn candidates(arch: &str) -> Vec<Self> {
        let loader = match arch {
            "x86_64" => "/lib64/ld-linux-x86-64.so.2",
            "aarch64" => "/lib/ld-linux-aarch64.so.1",
            "armv6l" | "armv7l" => "/lib/ld-linux-armhf.so.3",
            "ppc64le" => "/lib64/ld64.so.2",
            "riscv64" => "/lib/ld-linux-riscv64-lp64d.so.1",
            "s390x" => "/lib/ld64.so.1",
            _ => return Vec::new(),
        };

        // Swarm rejects a task whose bind source is missing, and only some hosts have `/lib64`.
        let mut layouts = vec![Self { loader, directories: &PROGRAM_DIRECTORIES }];
        if !loader.starts_with("/lib64") {
            layouts.push(Self { loader, directories: &PROGRAM_DIRECTORIES[..3] });
        }
        layouts
    }
}

/// The root directory of a helper's processes, inside a container of `image`.
#[derive(Clone, Debug)]
pub(super) struct HelperRoot {
    pub image: String,
    layout: HostLayout,
    path: String,
}

impl HelperRoot {
    pub fn new(image: &str, layout: HostLayout) -> Self {
        let path = format!("{PRELOAD_FILE}/{:016x}", fastrand::u64(..));
        Self { image: image.to_owned(), layout, path }
    }

    /// Returns the container's command that runs `args` in this root.
    pub fn command(&self, args: &[&str]) -> Vec<String> {
        let path = &self.path;
        let mut command = vec![format!("{path}/loader"), format!("{path}/chroot"), path.clone()];
        command.extend(args.iter().map(|arg| (*arg).to_owned()));
        command
    }

    pub fn variables(&self) -> Vec<String> {
        let path = &self.path;
        let mut variables = Vec::from(SAFE_VARIABLES.map(str::to_owned));
        // The loader replaces `$LIB` with the directory of its distribution.
        variables.push(format!("LD_LIBRARY_PATH={path}/$LIB:{path}/usr/$LIB"));
        variables
    }

    /// Returns the container's mounts. `writable` has the source and the target of further binds.
    pub fn mounts(&self, writable: &[(&str, &str)]) -> Vec<Value> {
        let inside = |target: &str| format!("{}{target}", self.path);
        let mut mounts = vec![
            json!({ "Type": "tmpfs", "Target": "/etc" }),
            json!({ "Type": "tmpfs", "Target": self.path }),
            // These two may be symbolic links, which must be resolved on the host.
            read_only_bind(self.layout.loader, &inside("/loader")),
            read_only_bind("/usr/sbin/chroot", &inside("/chroot")),
        ];
        for directory in self.layout.directories {
            mounts.push(read_only_bind(directory, &inside(directory)));
        }
        for (source, target) in writable {
            mounts.push(json!({ "Type": "bind", "Source": source, "Target": inside(target) }));
        }
        mounts
    }
}

pub(super) fn read_only_bind(source: &str, target: &str) -> Value {
    json!({ "Type": "bind", "Source": source, "Target": target, "ReadOnly": true })
}
