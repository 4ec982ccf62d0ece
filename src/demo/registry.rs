//! The registry that the simulated engine queries for `/distribution`.

use serde_json::json;

use super::{
    containers::image_id,
    http::response::{ApiResult, api_error, ok},
};

/// The tags of each repository.
const REPOSITORIES: [(&str, &[&str]); 11] = [
    ("redis", &["6", "7", "8"]),
    ("shop/web", &["2.0", "2.2", "2.3", "2.4", "3.0"]),
    ("shop/api", &["1.8", "1.9", "1.10"]),
    ("shop/worker", &["3.1"]),
    ("shop/blog", &["1.4", "1.5"]),
    ("postgres", &["15", "16", "17"]),
    ("edge/proxy", &["1.25", "1.27"]),
    ("mon/agent", &["0.9"]),
    ("tools/backup", &["5"]),
    ("registry.example.com/platform/notification-dispatcher", &["2026.12.3-7f3a9c1"]),
    ("registry.example.com/billing/invoice-renderer", &["v4.17.2", "v4.18.0", "v4.18.1", "v5.0.0"]),
];
/// The images that were pushed again after the nodes pulled them.
const REBUILT: [&str; 2] = ["edge/proxy:1.27", "mon/agent:0.9"];

/// Returns the tags of a repository, or `None` if the registry doesn't have it.
pub fn tags(repository: &str) -> Option<Vec<String>> {
    let (_, tags) = REPOSITORIES.iter().find(|(known, _)| *known == repository)?;
    Some(tags.iter().map(|tag| (*tag).to_owned()).collect())
}

/// Handles `GET /distribution/{name}/json`. Other repositories are in an unreachable registry.
pub(super) fn inspect(segments: &[&str]) -> ApiResult {
    let encoded = segments.join("/");
    let reference = percent_encoding::percent_decode_str(&encoded).decode_utf8_lossy();
    let name = reference.split('@').next().unwrap_or_default();
    let name = name.trim_start_matches("docker.io/").trim_start_matches("library/");
    let (repository, tag) = name.rsplit_once(':').unwrap_or((name, "latest"));
    let Some((_, tags)) = REPOSITORIES.iter().find(|(known, _)| *known == repository) else {
        return Err(api_error(
            500,
            "Get \"https://registry-1.docker.io/v2/\": dial tcp: lookup registry-1.docker.io: no \
             such host",
        ));
    };
    if !tags.contains(&tag) {
        return Err(api_error(404, "manifest unknown: manifest unknown"));
    }
    let build = if REBUILT.contains(&name) { "second manifest" } else { "manifest" };
    Ok(ok(&json!({
        "Descriptor": {
            "mediaType": "application/vnd.docker.distribution.manifest.v2+json",
            "digest": image_id(&format!("{build} of {name}")),
            "size": 527,
        },
        "Platforms": [{ "architecture": "amd64", "os": "linux" }],
    })))
}
