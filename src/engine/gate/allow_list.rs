//! The allowlist of Engine API requests for each access level.

use hyper::Method;

/// Which requests the gate allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Access {
    /// Allows only reads.
    ReadOnly,
    /// Also allows the requests in [`ALLOWED_WRITES`], which update, deploy and
    /// remove Swarm objects.
    ReadWrite,
    /// Also allows exec sessions, file copies and debug containers, but no other writes.
    Shell,
    /// Also allows removing images, volumes, containers and the build cache, but no other writes.
    Cleanup,
    /// Also allows copying volumes and images, but no writes to Swarm objects.
    Transfer,
}

/// Strips the API version prefix from a path.
pub(crate) fn strip_api_version(path: &str) -> &str {
    let version = path.strip_prefix("/v").filter(|p| p.starts_with(|c: char| c.is_ascii_digit()));
    version.and_then(|p| p.find('/').map(|index| &p[index..])).unwrap_or(path)
}

/// Strips the API version, the query string and the leading slash from a path.
pub(crate) fn bare_path(path: &str) -> &str {
    let path = strip_api_version(path.split('?').next().unwrap_or(path));
    path.strip_prefix('/').unwrap_or(path)
}

/// The paths that any client may GET, without the API version. None of them has side effects or
/// exposes exec, attach or secret data (which the engine never returns).
///
/// `{id}` matches one path segment, while `{name}` may contain slashes.
pub const ALLOWED_READS: &[&str] = &[
    "/_ping",
    "/version",
    "/info",
    "/events",
    "/swarm",
    "/nodes",
    "/nodes/{id}",
    "/services",
    "/services/{id}",
    "/services/{id}/logs",
    "/tasks",
    "/tasks/{id}",
    "/tasks/{id}/logs",
    "/networks",
    "/networks/{id}",
    "/secrets",
    "/secrets/{id}",
    "/configs",
    "/configs/{id}",
    "/containers/json",
    "/containers/{id}/json",
    "/containers/{id}/logs",
    "/containers/{id}/stats",
    "/images/json",
    "/images/{id}/json",
    "/volumes",
    "/system/df",
    "/distribution/{name}/json",
];

/// The additional requests that a write grant allows.
pub const ALLOWED_WRITES: &[(Method, &str)] = &[
    (Method::POST, "/services/{id}/update"),
    (Method::POST, "/nodes/{id}/update"),
    (Method::DELETE, "/nodes/{id}"),
    (Method::POST, "/swarm/update"),
    (Method::POST, "/swarm/unlock"),
    (Method::POST, "/networks/create"),
    (Method::POST, "/secrets/create"),
    (Method::POST, "/configs/create"),
    (Method::POST, "/services/create"),
    (Method::POST, "/secrets/{id}/update"),
    (Method::POST, "/configs/{id}/update"),
    (Method::DELETE, "/services/{id}"),
    (Method::DELETE, "/secrets/{id}"),
    (Method::DELETE, "/configs/{id}"),
    (Method::DELETE, "/networks/{id}"),
    (Method::POST, "/containers/{id}/stop"),
];

/// The additional requests that a shell grant allows.
pub const ALLOWED_SHELL_REQUESTS: &[(Method, &str)] = &[
    (Method::POST, "/containers/{id}/exec"),
    (Method::POST, "/exec/{id}/start"),
    (Method::POST, "/exec/{id}/resize"),
    (Method::GET, "/exec/{id}/json"),
    (Method::GET, "/containers/{id}/top"),
    (Method::GET, "/containers/{id}/archive"),
    (Method::PUT, "/containers/{id}/archive"),
    (Method::POST, "/containers/create"),
    (Method::POST, "/containers/{id}/attach"),
    (Method::POST, "/containers/{id}/start"),
    (Method::POST, "/containers/{id}/resize"),
    (Method::DELETE, "/containers/{id}"),
];

/// The additional requests that a cleanup grant allows.
pub const ALLOWED_CLEANUP_REQUESTS: &[(Method, &str)] = &[
    (Method::DELETE, "/images/{id}"),
    (Method::DELETE, "/volumes/{id}"),
    (Method::DELETE, "/containers/{id}"),
    (Method::POST, "/build/prune"),
];

/// The additional requests that a write grant and a shell grant allow together.
pub const ALLOWED_TRANSFER_REQUESTS: &[(Method, &str)] = &[
    (Method::POST, "/containers/create"),
    (Method::GET, "/containers/{id}/archive"),
    (Method::PUT, "/containers/{id}/archive"),
    (Method::POST, "/containers/{id}/attach"),
    (Method::POST, "/containers/{id}/start"),
    (Method::DELETE, "/containers/{id}"),
    (Method::POST, "/volumes/create"),
    (Method::DELETE, "/volumes/{id}"),
    (Method::GET, "/images/get"),
    (Method::POST, "/images/load"),
    (Method::POST, "/images/create"),
    (Method::DELETE, "/images/skep-helper:empty"),
];

/// Returns true if `access` permits the request.
pub(super) fn is_allowed(access: Access, method: &Method, path: &str) -> bool {
    let path = bare_path(path);
    if path.split('/').any(|part| matches!(part, "" | "." | "..")) {
        return false;
    }
    let matches_pattern = |pattern: &str| {
        if let Some((before, after)) = bare_path(pattern).split_once("{name}") {
            let name = path.strip_prefix(before).and_then(|rest| rest.strip_suffix(after));
            return name.is_some_and(|name| !name.is_empty());
        }
        let mut parts = path.split('/');
        let mut pattern = bare_path(pattern).split('/');
        let is_same = pattern.by_ref().all(|p| parts.next().is_some_and(|q| p == "{id}" || p == q));
        is_same && parts.next().is_none()
    };
    (*method == Method::GET && ALLOWED_READS.iter().any(|pattern| matches_pattern(pattern)))
        || match access {
            Access::ReadOnly => &[],
            Access::ReadWrite => ALLOWED_WRITES,
            Access::Shell => ALLOWED_SHELL_REQUESTS,
            Access::Cleanup => ALLOWED_CLEANUP_REQUESTS,
            Access::Transfer => ALLOWED_TRANSFER_REQUESTS,
        }
        .iter()
        .any(|(m, p)| m == method && matches_pattern(p))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_cleanup_removes_images_and_volumes_and_only_the_build_cache_is_pruned() {
        for access in [Access::ReadOnly, Access::ReadWrite, Access::Shell, Access::Cleanup] {
            for path in ["/v1.41/images/sha256%3Aab", "/v1.41/volumes/data"] {
                let expected = access == Access::Cleanup;
                assert_eq!(
                    is_allowed(access, &Method::DELETE, path),
                    expected,
                    "{access:?} {path}"
                );
            }
            for kind in ["images", "volumes", "containers", "networks", "build"] {
                let path = format!("/v1.41/{kind}/prune");
                let expected = access == Access::Cleanup && kind == "build";
                assert_eq!(is_allowed(access, &Method::POST, &path), expected, "{access:?} {path}");
            }
        }
        for path in ["/v1.41/services/a", "/v1.41/networks/a"] {
            assert!(!is_allowed(Access::Cleanup, &Method::DELETE, path), "{path}");
        }
    }

    #[test]
    fn each_access_level_allows_only_its_listed_requests() {
        let get = ["/_ping", "/v1.41/info", "/v1.41/tasks?filters=x", "/v1.41/services/a/logs?f=1"];
        for path in get.into_iter().chain(["/v1.41/distribution/registry:5000/team/app:1.0/json"]) {
            assert!(is_allowed(Access::ReadOnly, &Method::GET, path), "{path}");
        }
        let update = "/v1.41/services/a/update?version=1";
        assert!(!is_allowed(Access::ReadOnly, &Method::POST, update));
        assert!(is_allowed(Access::ReadWrite, &Method::POST, update));
        for path in ["/v1.41/volumes/create", "/v1.41/swarm/leave", "/v1.41/exec/a/start"] {
            assert!(!is_allowed(Access::ReadWrite, &Method::POST, path), "{path}");
        }
        for path in [
            "/v1.41/swarm/unlockkey",
            "/v1.41/containers/a/top",
            "/v1.41/containers/a/attach/ws",
            "/v1.41/containers/a/export",
            "/v1.41/containers/a/archive?path=/",
            "/v1.41/services/a/b/c",
            "/v1.41/services/../containers",
            "/v1.41/services//logs",
            "/v1.41/networks/a/logs",
            "/v1.41/distribution/json",
            "/v1.41/distribution/a/../json",
        ] {
            assert!(!is_allowed(Access::ReadOnly, &Method::GET, path), "{path}");
        }
        for path in ["/v1.41/services/../update", "/v1.41/services//update"] {
            assert!(!is_allowed(Access::ReadWrite, &Method::POST, path), "{path}");
        }
        assert!(is_allowed(Access::ReadWrite, &Method::POST, "/v1.41/nodes/a/update?version=1"));
        assert!(is_allowed(Access::ReadWrite, &Method::DELETE, "/v1.41/nodes/a"));
        for (method, path) in ALLOWED_SHELL_REQUESTS {
            let path = format!("/v1.41{}", path.replace("{id}", "a"));
            assert!(is_allowed(Access::Shell, method, &path), "{path}");
            assert!(
                !is_allowed(Access::ReadWrite, method, &path) || *method == Method::GET,
                "{path}"
            );
            assert!(
                !is_allowed(Access::ReadOnly, method, &path) || *method == Method::GET,
                "{path}"
            );
        }
        for (method, path) in ALLOWED_WRITES {
            let path = format!("/v1.41{}", path.replace("{id}", "a"));
            assert!(!is_allowed(Access::Shell, method, &path), "{path}");
        }
        for path in ["/v1.41/containers/a/kill", "/v1.41/images/create", "/v1.41/containers/prune"]
        {
            assert!(!is_allowed(Access::Shell, &Method::POST, path), "{path}");
        }
        assert!(!is_allowed(Access::ReadOnly, &Method::DELETE, "/v1.41/nodes/a"));
        assert!(!is_allowed(Access::ReadOnly, &Method::POST, "/v1.41/nodes/a/update"));
        for path in ["/v1.41/volumes/a", "/v1.41/nodes", "/v1.41/nodes/a/b"] {
            assert!(!is_allowed(Access::ReadWrite, &Method::DELETE, path), "{path}");
        }
        for method in [Method::PUT, Method::HEAD, Method::PATCH, Method::OPTIONS, Method::CONNECT] {
            assert!(
                !is_allowed(Access::ReadWrite, &method, "/v1.41/services/a/update"),
                "{method}"
            );
        }
    }
}
