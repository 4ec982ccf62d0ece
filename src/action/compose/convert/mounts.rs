//! Converts the `volumes`, `tmpfs` and `shm_size` of a service into mounts.

use serde_json::{Value, json};
use skep_cluster::spec::{Unit, plain_text};

use super::{Unsupported, file_mode, number, service::ServiceConverter, take_texts};
use crate::compose::{put, put_nonempty, take, take_list};

/// The tmpfs options that apply to every mount of a service.
const DEFAULT_TMPFS_OPTIONS: [&str; 5] = ["", "rw", "noexec", "nosuid", "nodev"];

impl ServiceConverter<'_, '_> {
    pub fn convert_mounts(&mut self) {
        if !take_list(&mut self.rest, "volumes_from").is_empty() {
            self.block(Unsupported::VolumesFrom);
        }
        let mut mounts = take_list(&mut self.rest, "volumes");
        for line in take_texts(&mut self.rest, "tmpfs") {
            mounts.push(self.convert_tmpfs(&line));
        }
        if let Some(size) = number(&take(&mut self.rest, "shm_size"))
            && mounts.iter().all(|mount| mount["target"] != "/dev/shm")
        {
            mounts
                .push(json!({ "type": "tmpfs", "target": "/dev/shm", "tmpfs": { "size": size } }));
        }
        let mut entries = Vec::new();
        let mut additions = Vec::new();
        for mount in mounts {
            let (entry, mut addition) = self.convert_mount(mount);
            if !addition.is_null() {
                put(&mut addition, "Target", entry["target"].clone());
                additions.push(addition);
            }
            entries.push(entry);
        }
        put_nonempty(&mut self.output, "volumes", entries);
        put_nonempty(&mut self.additions, "ContainerSpec.Mounts", additions);
    }

    /// Returns a mount in the stack format, and the fields to add to the recorded mount.
    fn convert_mount(&mut self, mut mount: Value) -> (Value, Value) {
        let mut entry = Value::Null;
        let mut addition = Value::Null;
        // Compose prints `tmpfs: { size: 0 }` as an empty section.
        put(&mut entry, "tmpfs", mount.get("tmpfs").map(|_| json!({})));
        for path in [
            "type",
            "source",
            "target",
            "read_only",
            "consistency",
            "bind.propagation",
            "volume.nocopy",
        ] {
            put_nonempty(&mut entry, path, take(&mut mount, path));
        }
        let kind = plain_text(&entry["type"]);
        if !["bind", "volume", "tmpfs", "npipe", "cluster"].contains(&kind.as_str()) {
            self.block(Unsupported::MountType(kind));
        }
        put(&mut entry, "tmpfs.size", number(&take(&mut mount, "tmpfs.size")));
        put(&mut addition, "TmpfsOptions.Mode", file_mode(&take(&mut mount, "tmpfs.mode")));
        put(&mut addition, "VolumeOptions.Subpath", take(&mut mount, "volume.subpath"));
        let recursion = match take(&mut mount, "bind.recursive").as_str() {
            Some("disabled") => Some("BindOptions.NonRecursive"),
            Some("writable") => Some("BindOptions.ReadOnlyNonRecursive"),
            Some("readonly") => Some("BindOptions.ReadOnlyForceRecursive"),
            _ => None,
        };
        if let Some(path) = recursion {
            put(&mut addition, path, true);
        }
        // Compose sets this for every bind mount in the short syntax.
        take(&mut mount, "bind.create_host_path");
        for section in ["bind", "volume", "tmpfs"] {
            self.drop_unconverted(&format!("volumes.{section}."), &take(&mut mount, section));
        }
        self.drop_unconverted("volumes.", &mount);
        (entry, addition)
    }

    /// Expands an entry of `tmpfs`, such as `/run:size=1m,mode=1777`.
    fn convert_tmpfs(&mut self, line: &str) -> Value {
        let (target, options) = line.split_once(':').unwrap_or((line, ""));
        let mut mount = json!({ "type": "tmpfs", "target": target });
        for option in options.split(',') {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            match (name, Unit::Bytes.parse(value)) {
                ("size", Ok(size)) => put(&mut mount, "tmpfs.size", size),
                ("mode", _) => put(&mut mount, "tmpfs.mode", value),
                ("ro", _) => put(&mut mount, "read_only", true),
                _ if DEFAULT_TMPFS_OPTIONS.contains(&name) => {}
                _ => self.drop_key(format!("the tmpfs option {name}")),
            }
        }
        mount
    }
}
