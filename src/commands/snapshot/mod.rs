//! `skep snapshot`: prints the complete cluster state once. The JSON format is a stable interface.
//! Fields may be added but never renamed.

mod objects;
mod stream;

use std::{
    io::{BufWriter, stdout},
    sync::Arc,
};

use anyhow::{Result, anyhow};
use serde_json::{Value, json};
use skep_base::{sort::SharedSort, text::clean};
use skep_cluster::{Mode, PublishMode, Service, StatePart, Store, Task, Timestamp};
use skep_triage::{NextStep, Problem, evidence::Depth, next_steps};

pub use self::{objects::network_json, stream::write_snapshot_json};
use crate::{
    ClusterSnapshot, CommandContext,
    shared::{
        error::{UNKNOWN, WithExitCode},
        output::{check_write, flush_stdout, print, print_notices},
        table::{Fit, format_columns},
    },
};

/// The columns of all tables that give way in a narrow terminal, the most important first.
const OPTIONAL_COLUMNS: &[&str] = &[
    "ERROR",
    "UPDATE STATE",
    "IMAGE",
    "EXIT CODE",
    "DESIRED STATE",
    "SINCE",
    "SERVICES",
    "NODES",
    "COMPLETED",
    "COMPLETIONS",
    "PORTS",
    "ADDRESS",
    "ENGINE",
    "MODE",
    "STACK",
    "SUBNETS",
    "CREATED",
];

/// The arguments of `skep snapshot`.
#[derive(Debug, clap::Args)]
pub struct SnapshotArgs {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// Prints every readable Swarm. Exits with [`UNKNOWN`] if any data is missing.
pub async fn run(cx: &CommandContext<'_>, args: &SnapshotArgs) -> Result<u8> {
    let mut snapshots = Vec::new();
    let mut missing = cx.notices.clone();
    for snapshot in cx.snapshots(&|_, _| Depth::Light).await.results {
        match snapshot {
            Ok(snapshot) => {
                missing.extend(snapshot.incomplete_reason());
                snapshots.push(snapshot);
            }
            Err(error) => missing.push(error.to_string()),
        }
    }
    if snapshots.is_empty() {
        return Err(anyhow!(missing.join("; "))).exit_code(UNKNOWN);
    }
    print_notices(&missing);
    if args.json {
        let written = write_snapshot_json(BufWriter::new(stdout().lock()), &snapshots);
        check_write(written.and_then(|()| flush_stdout()))?;
    } else {
        print(snapshot_text(&snapshots))?;
    }
    Ok(if missing.is_empty() { 0 } else { UNKNOWN })
}

pub fn time_json(at: impl Into<Option<Timestamp>>) -> Value {
    at.into().map_or(Value::Null, |at| at.to_string().into())
}

pub(crate) fn problems_json(snapshot: &ClusterSnapshot) -> Vec<Value> {
    let to_json = |p: &Problem, parent: Option<&Problem>| {
        let mut steps = next_steps(&snapshot.store, p);
        for command in steps.iter_mut().flat_map(|step| &mut step.command) {
            snapshot.command_target.add_options(command, Some(&snapshot.endpoint));
        }
        json!({
            "rule": p.rule,
            "severity": p.severity.as_str(),
            "object": p.object,
            "message": p.message,
            "since": time_json(p.since.exact()),
            // If the exact start time is unknown, this is an upper bound for it.
            "since_at_latest": time_json(p.since.at_latest().filter(|_| p.since.exact().is_none())),
            "cause": p.cause,
            "why": p.explanation,
            "log_line": p.logged_error.as_ref().map(|error| &error.line),
            "error_kind": p.logged_error.as_ref().and_then(|error| Some(error.kind?.id())),
            "next_steps": next_steps_json(&steps),
            "before": p.preceding_change.as_ref().map(|b| json!({ "at": time_json(b.at), "change": b.text })),
            "evidence": p.evidence.iter().map(|e| &e.text).collect::<Vec<_>>(),
            // The parent problem that explains this one, if it is grouped under another.
            "folded_into": parent.map(|h| json!({ "rule": h.rule, "object": h.object })),
        })
    };
    let with_children = |p: &Arc<Problem>| {
        let folded = p.related.iter().map(|f| to_json(f, Some(p)));
        std::iter::once(to_json(p, None)).chain(folded).collect::<Vec<_>>()
    };
    snapshot.problems.iter().flat_map(with_children).collect()
}

pub(super) fn next_steps_json(steps: &[NextStep]) -> Vec<Value> {
    let to_json = |step: &NextStep| json!({ "description": step.text(), "command": step.command });
    steps.iter().map(to_json).collect()
}

/// Returns a service's published ports in the docker CLI's format, such as `*:8080->80/tcp`.
pub fn ports(service: &Service) -> Vec<String> {
    let published = service.ports.iter().filter(|p| p.published > 0 && p.mode != PublishMode::Host);
    published.map(|p| format!("*:{}->{}/{}", p.published, p.target, p.protocol)).collect()
}

/// Returns a service as JSON. Fields may be added but never renamed.
pub fn service_json(store: &Store, s: &Service) -> Value {
    let replicas = store.service_progress(s);
    let desired = match s.mode {
        // The docker CLI derives a job's desired tasks from the engine's counts.
        Mode::ReplicatedJob { .. } | Mode::GlobalJob => {
            s.counts.map_or(replicas.desired, |c| c.desired.saturating_sub(c.completed))
        }
        // Match the docker CLI, which doesn't count finished tasks as desired but does count tasks
        // for a node that never joined.
        Mode::Global => {
            let on_unknown_node = |t: &&Task| t.is_wanted() && store.is_on_unjoined_node(t);
            let on_unknown_node = store.tasks_of(&s.id).filter(on_unknown_node).count() as u64;
            (replicas.desired + on_unknown_node)
                .saturating_sub(replicas.idle.done + replicas.idle.given_up)
        }
        _ => replicas.desired,
    };
    let mut out = json!({
        "id": s.id.as_str(),
        "name": &*s.name,
        "stack": s.stack.as_deref(),
        "mode": s.mode.as_str(),
        "running": replicas.running,
        "desired": desired,
        "image": s.image_tag(),
        "update_state": s.update.as_ref().map(|u| u.state.as_str()),
        "ports": ports(s),
    });
    if let Some((done, total)) = replicas.job {
        out["completed"] = done.into();
        out["completions"] = total.into();
    }
    if s.is_stopped() {
        out["stopped"] = true.into();
    }
    if replicas.idle.done > 0 {
        out["done"] = replicas.idle.done.into();
    }
    if replicas.idle.waiting > 0 {
        out["next_run"] = time_json(replicas.idle.next_run);
    }
    out
}

/// Returns a task as JSON. Fields may be added but never renamed.
pub fn task_json(store: &Store, t: &Task) -> Value {
    // Use the same name as the docker CLI, which includes the node ID for global services.
    let service = store.service(&t.service).map_or(t.service.as_str(), |s| &*s.name);
    let name = match (&t.node, t.slot) {
        (Some(node), 0) => format!("{service}.{node}"),
        (_, slot) => format!("{service}.{slot}"),
    };
    json!({
        "id": t.id.as_str(),
        "name": name,
        "service": service,
        "slot": (t.slot > 0).then_some(t.slot),
        "node": t.node.as_ref().map(|n| store.hostname(n)),
        "state": t.state.as_str(),
        "desired_state": t.desired.as_str(),
        "since": time_json(t.since),
        "error": (!t.err.is_empty()).then_some(&*t.err),
        "exit_code": t.exit_code,
        "container_id": t.container.as_deref(),
    })
}

/// Returns all tasks, by service and slot.
fn tasks_json(store: &Store) -> impl Iterator<Item = Value> {
    let mut tasks = Vec::from_iter(store.tasks());
    tasks.shared_sort_by_cached_key(|task| {
        let service = store.service(&task.service).map_or("", |service| &*service.name);
        (service, task.slot, &task.node, std::cmp::Reverse(task.created), &task.id)
    });
    tasks.into_iter().map(|task| task_json(store, task))
}

/// Returns a cluster with an empty list in place of its tasks.
fn cluster_without_tasks(snapshot: &ClusterSnapshot) -> Value {
    let store = &snapshot.store;
    let mut nodes: Vec<_> = store.nodes().collect();
    nodes.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname).then_with(|| a.id.cmp(&b.id)));
    let mut services: Vec<_> = store.services().collect();
    services.shared_sort_by(|a, b| a.name.cmp(&b.name));
    let nodes: Vec<Value> = nodes
        .into_iter()
        .map(|n| {
            json!({
                "id": n.id.as_str(),
                "hostname": &*n.hostname,
                "role": n.role.as_str(),
                "leader": n.is_leader(),
                "state": n.state.as_str(),
                "availability": n.availability.as_str(),
                "address": &*n.addr,
                "engine": &*n.engine,
            })
        })
        .collect();
    // An unavailable list is null, never empty. A partly readable list has its readable items.
    let value_or_null = |is_known: bool, value: Value| if is_known { value } else { Value::Null };
    let is_known = |part| {
        store.unavailable().reason(part).is_none() || store.unavailable().is_incomplete(part)
    };
    let services = services.into_iter().map(|s| service_json(store, s)).collect::<Vec<_>>();
    let mut out = json!({
        "id": value_or_null(is_known(StatePart::Info), (*store.info().id).into()),
        "name": snapshot.name,
        "endpoint": snapshot.endpoint,
        "age_ms": u64::try_from(snapshot.age.as_millis()).unwrap_or(u64::MAX),
        "nodes": value_or_null(is_known(StatePart::Nodes), nodes.into()),
        "services": value_or_null(is_known(StatePart::Services), services.into()),
        "tasks": value_or_null(is_known(StatePart::Tasks), json!([])),
        "problems": problems_json(snapshot),
    });
    objects::add_arrays(snapshot, &mut out);
    let unknown = unknown_parts_json(snapshot);
    if !unknown.is_empty() {
        out["unknown"] = unknown.into();
    }
    // Without a leader, none of the lists are available.
    if let Some(reason) = snapshot.leaderless_reason() {
        for list in ["id", "nodes", "services", "tasks"].into_iter().chain(objects::ARRAY_KEYS) {
            out[list] = Value::Null;
        }
        out["error"] = reason.into();
    }
    out
}

/// Returns the parts of the cluster state that couldn't be read, each with the reason.
pub(crate) fn unknown_parts_json(snapshot: &ClusterSnapshot) -> Vec<Value> {
    let to_json =
        |(part, reason): (StatePart, &str)| json!({ "part": part.as_str(), "why": reason });
    snapshot.store.unavailable().iter().map(to_json).collect()
}

/// Formats the snapshots as human-readable tables.
pub fn snapshot_text(snapshots: &[ClusterSnapshot]) -> String {
    let mut out = String::new();
    for snapshot in snapshots {
        if snapshots.len() > 1 {
            out +=
                &format!("CLUSTER {} ({})\n\n", clean(&snapshot.name), clean(&snapshot.endpoint));
        }
        let mut cluster = cluster_without_tasks(snapshot);
        if let Some(Value::Array(tasks)) = cluster.get_mut("tasks") {
            tasks.extend(tasks_json(&snapshot.store));
        }
        out += &cluster_text(&cluster);
    }
    out
}

fn cluster_text(cluster: &Value) -> String {
    let mut out = String::new();
    let mut table = |title: &str, fields: &[&str], rows: &Value| {
        out += &format!("{title}\n");
        let list = cluster["unknown"].as_array().into_iter().flatten();
        let reason = list.filter(|u| u["part"].as_str() == Some(&title.to_lowercase()));
        // Without a leader, every list is missing for the same reason.
        let error = rows.is_null().then_some(&cluster["error"]);
        let reason = reason.map(|u| &u["why"]).chain(error);
        let reason = reason.filter_map(Value::as_str).map(clean).next();
        if let Some(reason) = &reason {
            out += &format!("  unknown: {reason}\n");
        }
        if rows.is_null() {
            out.push('\n');
            return;
        }
        let cell = |row: &Value, field: &str| match &row[field] {
            Value::Null => String::new(),
            Value::String(s) => clean(s).into_owned(),
            Value::Array(items) => {
                items.iter().filter_map(Value::as_str).map(clean).collect::<Vec<_>>().join(" ")
            }
            other => other.to_string(),
        };
        let mut lines: Vec<Vec<String>> =
            vec![fields.iter().map(|f| f.to_uppercase().replace('_', " ")).collect()];
        for row in rows.as_array().into_iter().flatten() {
            lines.push(fields.iter().map(|f| cell(row, f)).collect());
        }
        out += &format_columns(lines, Fit::without(OPTIONAL_COLUMNS));
        out.push('\n');
    };
    table(
        "NODES",
        &["hostname", "role", "leader", "state", "availability", "address", "engine"],
        &cluster["nodes"],
    );
    table(
        "SERVICES",
        &[
            "name",
            "stack",
            "mode",
            "running",
            "desired",
            "completed",
            "completions",
            "image",
            "update_state",
            "ports",
        ],
        &cluster["services"],
    );
    table(
        "TASKS",
        &["name", "node", "state", "desired_state", "since", "exit_code", "error"],
        &cluster["tasks"],
    );
    for (title, fields) in objects::TABLES {
        let rows = &cluster[title.to_lowercase()];
        let mut unknown = cluster["unknown"].as_array().into_iter().flatten();
        let is_unavailable = unknown.any(|u| u["part"] == title.to_lowercase());
        // Many Swarms don't use all of these object kinds, so omit empty tables.
        if is_unavailable || rows.as_array().is_some_and(|rows| !rows.is_empty()) {
            table(title, fields, rows);
        }
    }
    table("PROBLEMS", &["severity", "object", "message", "since"], &cluster["problems"]);
    out
}
