//! Plans a command that runs once, in a temporary copy of a service.
//!
//! The copy is a replicated service with one replica and the restart condition `none`. A job would
//! not do, because Swarm retries a failed job whatever its restart policy says.

use serde_json::{Map, Value, json};
use skep_base::text::{name_list, shell_quote};
use skep_cluster::{
    Mount, ONE_OFF_LABEL, Service, Store, Timestamp,
    grant::ClusterNo,
    spec::{items, without_temporary_changes},
};

use skep_cluster::spec::Placeholders;

use super::{
    entrypoint::Invocation,
    one_off_node::Placement,
    operation::{OneOff, TaskOperation},
    outline::TaskPlan,
    refusal::TaskRefusal,
};
use crate::{
    plan::{
        review::ConfirmMode,
        risk::{Warning, WarningId},
    },
    spec::mask::mask_command,
};

/// The length of the service's name that fits into Swarm's limit of 63 along with the suffix.
const MAX_NAME_PREFIX_LEN: usize = 50;

pub(super) fn plan(
    cluster: ClusterNo,
    service: &Service,
    command: &[String],
    no_entrypoint: bool,
    store: &Store,
    now: Timestamp,
) -> Result<TaskPlan, TaskRefusal> {
    let current: Value = serde_json::from_str(&service.spec).unwrap_or_default();
    // The constraint that stops a global service would keep the command from running too.
    let source = without_temporary_changes(&current);
    let placement = Placement::new(service, &source, store)?;
    let placeholders = Placeholders {
        service,
        slot: placement.task.map_or(1, |task| task.slot),
        task: placement.task.map(|task| &task.id),
        node: placement.node,
    };
    let resolve = |mount: &Mount| placeholders.resolve_mount(mount);
    let mounts: Vec<Mount> = service.mounts.iter().map(resolve).collect();
    let mut details = describe(service, store);
    details.extend(mounts.iter().map(|mount| ("mount", mount.to_string())));
    details.extend(placement.node.map(|node| ("node", store.node_label(&node.id))));
    let mut warnings = earlier_runs(service, store);
    warnings.extend(placement.warnings(&mounts, store));

    let entrypoint = items(&source["TaskTemplate"]["ContainerSpec"]["Command"]).iter();
    let entrypoint: Vec<String> = entrypoint.filter_map(Value::as_str).map(str::to_owned).collect();
    let invocation = if no_entrypoint {
        Invocation::Direct(command.to_vec())
    } else {
        Invocation::new(&entrypoint, command)
    };
    let template = task_template(&source, &invocation, &placeholders, store)
        .ok_or_else(|| TaskRefusal::UnusableSpec { service: service.name.to_string() })?;
    let prefix: String = service.name.chars().take(MAX_NAME_PREFIX_LEN).collect();
    let name = format!("{prefix}-run-{:08x}", (now.nanos() / 1_000) & 0xffff_ffff);
    let spec = json!({
        "Name": name,
        "Labels": { ONE_OFF_LABEL: &*service.name },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Mode": "dnsrr" },
        "TaskTemplate": template,
    });

    let image_arguments = (entrypoint.is_empty() && !no_entrypoint).then(|| command.to_vec());
    let entrypoint = match entrypoint.as_slice() {
        _ if no_entrypoint => "none".to_owned(),
        _ if matches!(invocation, Invocation::Direct(_)) => {
            "none, because the service's ignores its arguments".to_owned()
        }
        [] => "the image's, if it has one".to_owned(),
        words => mask_command(words),
    };
    let command = String::from(store.hidden_values().hide(&mask_command(command)));
    details.splice(0..0, [("command", command.clone()), ("entrypoint", entrypoint)]);
    Ok(TaskPlan {
        cluster,
        confirm_name: service.name.to_string(),
        title: format!("run once in {}", service.name),
        summary: format!(
            "The command runs once in a temporary copy of {} that receives no traffic.",
            service.name
        ),
        details,
        warnings,
        command: format!(
            "docker service create --name {} --restart-condition none [OPTIONS] {} {command}",
            shell_quote(&name),
            shell_quote(service.image_tag())
        ),
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::Run(OneOff {
            name,
            spec,
            image: service.image.to_string(),
            image_arguments,
            node: placement.node.map(|node| node.id.clone()),
            source: service.id.clone(),
            source_template: current["TaskTemplate"].clone(),
        }),
    })
}

/// Derives the temporary service's task template from the spec `source`. Returns `None` if that
/// spec does not describe a container.
fn task_template(
    source: &Value,
    invocation: &Invocation,
    placeholders: &Placeholders<'_>,
    store: &Store,
) -> Option<Map<String, Value>> {
    let mut template = source["TaskTemplate"].as_object()?.clone();
    let container = template.get_mut("ContainerSpec")?.as_object_mut()?;
    // Reverse proxies route by container labels, and Swarm's DNS resolves a container's hostname.
    for field in ["Labels", "Hostname", "TTY", "OpenStdin"] {
        container.shift_remove(field);
    }
    for field in ["Env", "Mounts"] {
        container.get_mut(field).into_iter().for_each(|value| placeholders.resolve_in(value));
    }
    invocation.apply(container);
    container.insert("Healthcheck".into(), json!({ "Test": ["NONE"] }));

    let attachments = match items(&source["TaskTemplate"]["Networks"]) {
        // Old specs list their networks at the top level.
        [] => items(&source["Networks"]),
        attachments => attachments,
    };
    let mut networks = Vec::new();
    for mut attachment in attachments.iter().filter_map(Value::as_object).cloned() {
        let network = attachment.get("Target").and_then(|id| store.network(id.as_str()?));
        if !network.is_some_and(|network| network.ingress) {
            attachment.shift_remove("Aliases");
            networks.push(attachment);
        }
    }
    template.insert("Networks".into(), json!(networks));

    let mut placement =
        source["TaskTemplate"]["Placement"].as_object().cloned().unwrap_or_default();
    let mut constraints = items(&source["TaskTemplate"]["Placement"]["Constraints"]).to_vec();
    constraints.extend(placeholders.node.map(|node| Value::from(format!("node.id=={}", node.id))));
    placement.insert("Constraints".into(), constraints.into());
    template.insert("Placement".into(), placement.into());

    template.insert("RestartPolicy".into(), json!({ "Condition": "none" }));
    // The output is read from the log, which not every driver supports.
    template.insert("LogDriver".into(), json!({ "Name": "json-file" }));
    template.shift_remove("ForceUpdate");
    Some(template)
}

/// Lists what the command inherits from `service`.
fn describe(service: &Service, store: &Store) -> Vec<(&'static str, String)> {
    let networks = service.networks.iter().filter_map(|id| store.network(id.as_str()));
    let mut details = vec![
        ("image", service.image_tag().to_owned()),
        ("networks", name_list(networks.filter(|n| !n.ingress).map(|network| &*network.name))),
        ("secrets", name_list(service.secrets.iter().map(|secret| &*secret.name))),
        ("configs", name_list(service.configs.iter().map(|config| &*config.name))),
    ];
    details.retain(|(_, value)| !value.is_empty());
    details
}

/// Returns a warning for each temporary copy of `service` that still exists.
fn earlier_runs(service: &Service, store: &Store) -> Vec<Warning> {
    let copies = store.services().filter(|other| other.one_off_source() == Some(&*service.name));
    let to_warning = |copy: &Service| {
        let name = &copy.name;
        if store.tasks_of(&copy.id).any(|task| !task.state.is_terminal()) {
            let text = format!("An earlier command is still running as {name}.");
            return Warning::danger(WarningId::EarlierRun, text);
        }
        let text = format!(
            "An earlier command left the service {name} behind. Check its log, then remove it."
        );
        Warning::caution(WarningId::EarlierRun, text)
    };
    copies.map(to_warning).map(Warning::lasting).collect()
}
