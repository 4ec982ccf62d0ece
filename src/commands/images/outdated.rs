//! `skep images --outdated`: lists the services whose tags point to newer images.

use anyhow::{Error, Result, anyhow};
use serde_json::{Value, json};
use skep_action::plan::{ImageQuery, ImageStatus, TagCheck, summarize_tag_checks};
use skep_base::text::clean;
use skep_cluster::NodeId;
use skep_engine::{
    Engine,
    connect::{ClusterSelection, CredentialStore},
};
use skep_session::{access::NodeEngines, read_image_facts};

use crate::shared::{
    error::{UNKNOWN, WithExitCode},
    output::{print, print_notices},
    read_swarms::{load_cluster, single_cluster},
    table::{format_columns, json_text},
};

/// Checks every service. Finding an outdated image is not an error.
pub async fn run(
    choice: ClusterSelection,
    credentials: &CredentialStore,
    json: bool,
) -> Result<u8> {
    print_notices(&choice.notices);
    let target = single_cluster(choice.clusters, "images")?;
    let loaded = load_cluster(&target, async |_: &Engine| ()).await;
    let (cluster, ()) = loaded.map_err(Error::msg).exit_code(UNKNOWN)?;
    let store = &cluster.store;
    if !store.services_known() {
        return Err(anyhow!("the services can't be read")).exit_code(UNKNOWN);
    }
    let (nodes, _) = NodeEngines::start(target.nodes.clone());
    nodes.use_manager(cluster.engine.clone(), NodeId::from(&*store.info().manager_id));
    let facts =
        read_image_facts(&cluster.engine, &nodes, credentials, ImageQuery::new(store)).await;
    let checks = TagCheck::all(store, &facts);
    print(&if json { json_text(&to_json(&checks)) } else { to_text(&checks) })?;
    let node_errors = facts.nodes.iter().filter_map(|(node, listing)| {
        Some(format!("{}: {}", store.node_label(node), listing.as_ref().err()?))
    });
    print_notices(&facts.login_errors.iter().cloned().chain(node_errors).collect::<Vec<_>>());
    let is_unknown = |check: &TagCheck| check.status == ImageStatus::Unknown;
    Ok(if !checks.is_empty() && checks.iter().all(is_unknown) { UNKNOWN } else { 0 })
}

fn to_text(checks: &[TagCheck]) -> String {
    let mut rows = vec![["SERVICE", "IMAGE", "STATUS", "DETAIL"].map(str::to_owned).to_vec()];
    for check in checks {
        let detail = check.detail();
        let cells = [&*check.name, check.image.as_str(), check.status.id(), detail.as_str()];
        rows.push(cells.iter().map(|cell| clean(cell).into_owned()).collect());
    }
    let mut text = format!("{}\n{}\n", format_columns(rows), summarize_tag_checks(checks));
    let commands: Vec<String> = checks.iter().filter_map(TagCheck::update_command).collect();
    if !commands.is_empty() {
        text += "To update, press U in skep, or run:\n";
    }
    for command in commands {
        text += &format!("  {}\n", clean(&command));
    }
    text
}

/// Returns the checks as JSON, with null for unknown values. Fields may be added but never renamed.
fn to_json(checks: &[TagCheck]) -> Value {
    let service = |check: &TagCheck| {
        json!({
            "id": check.service.as_str(),
            "name": check.name,
            "image": check.image,
            "status": check.status.id(),
            "pinned_digest": check.pinned_digest,
            "latest_digest": check.latest_digest,
            "stale_tasks": check.stale_tasks,
            "error": check.gap.as_ref().map(ToString::to_string),
        })
    };
    json!({ "services": checks.iter().map(service).collect::<Vec<_>>() })
}
