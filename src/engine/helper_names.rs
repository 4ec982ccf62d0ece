//! Names the temporary services of skep, which are left out of its lists and events.

use skep_cluster::Task;

/// Starts the names of the objects that connect skep to a node.
pub(crate) const ACCESS_PREFIX: &str = "skep-access-";
/// Starts the name of a service that makes nodes download an image.
pub(crate) const PULL_PREFIX: &str = "skep-pull-";
/// The path at which a task has the engine's socket, below its root directory.
pub(crate) const ACCESS_MOUNT: &str = "/run/skep-access.sock";
/// The empty directory of a task that only downloads its image.
pub(crate) const PULL_MOUNT: &str = "/run/skep-pull";

const NAME_DIGITS: usize = 16;

pub(crate) fn new_name(prefix: &str) -> String {
    format!("{prefix}{:0NAME_DIGITS$x}", fastrand::u64(..))
}

/// Returns true for the name of a helper's network, service or task.
pub(crate) fn is_helper_name(name: &str) -> bool {
    let service = name.split_once('.').map_or(name, |(service, _)| service);
    let is_random = |rest: &str| rest.len() == NAME_DIGITS && u64::from_str_radix(rest, 16).is_ok();
    [ACCESS_PREFIX, PULL_PREFIX]
        .iter()
        .any(|prefix| service.strip_prefix(prefix).is_some_and(is_random))
}

/// A task doesn't have the name of its service, so it is recognized by a mount.
pub(crate) fn is_helper_task(task: &Task) -> bool {
    let mut targets = task.spec.mounts.iter().map(|mount| &*mount.target);
    targets.any(|target| target.ends_with(ACCESS_MOUNT) || target == PULL_MOUNT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_names_belong_to_helpers() {
        assert!(is_helper_name(&new_name(ACCESS_PREFIX)));
        assert!(is_helper_name(&format!("{}.1.task", new_name(PULL_PREFIX))));
        for name in ["skep-access-", "skep-pull-proxy", "skep-access-control-service1", "web"] {
            assert!(!is_helper_name(name), "{name}");
        }
    }
}
