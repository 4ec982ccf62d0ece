//! Adds an error from a task's log to a finding, together with what the cluster shows about it.
//!
//! Messages and explanations reach the wall and notifications, so they never contain log text.

use std::{collections::BTreeSet, net::IpAddr, sync::Arc};

use serde_json::Value;
use skep_base::text::{name_list, shell_quote};
use skep_cluster::{
    Mount, Service, Task, Timestamp,
    logs::{ErrorKind, StatedError},
};

use crate::{
    checks::network_check::IssueKind,
    facts::{
        context::ServiceContext,
        upstream::{Obstacle, obstacle, servers_of},
        wiring_fixes::fault_fix,
    },
    problem::{Fix, Remedy, ServerFault, wording::predicate},
    rules::finding::Finding,
};

/// Explains the exit of `task` by its log, once that has been read.
pub(super) fn with_crash_reason(finding: Finding, s: &ServiceContext<'_>, task: &Task) -> Finding {
    let store = s.cx.store;
    if let Some(error) = store.crash_reason(task) {
        let finding = finding.explanation("The process logged an error and exited.");
        let exit = finding.wording.brief.clone();
        let mut finding = with_stated_error(finding, s, error);
        // A row cuts the end of the short form, so the kind of error precedes the exit code.
        if let Some((kind, exit)) = error.kind.zip(exit) {
            finding.wording.brief = Some(format!("{} ({exit})", kind.label()));
        }
        return with_mount_owner(finding, s, task, error);
    }

    let Some(output) = store.task_output(task) else { return finding };
    finding.explanation(if output.tail.is_ok() {
        "The process exited with an error. No line at the end of its log states a reason."
    } else {
        "The process exited with an error. Its log can't be read."
    })
}

/// Names the user that was denied access to a mount, and the mount's owner or a command
/// that shows it.
fn with_mount_owner(
    mut finding: Finding,
    s: &ServiceContext<'_>,
    task: &Task,
    error: &StatedError,
) -> Finding {
    if error.kind != Some(ErrorKind::PermissionDenied) {
        return finding;
    }
    let Some(mount) = mount_of(s.service, error) else { return finding };
    let mut same_spec = s.tasks().iter().filter(|other| other.spec.template == task.spec.template);
    let Some(exit) = same_spec.find_map(|other| s.cx.store.container_exit(&other.id)) else {
        return finding;
    };

    let user = if exit.user.is_empty() { "root" } else { &exit.user };
    finding.explanation += &format!(" It runs as user {user}.");
    if let Some((_, owner)) = exit.mount_owners.iter().find(|(target, _)| *target == mount.target) {
        finding.explanation += &format!(" {} belongs to user {owner}.", mount.target);
        let step = format!(
            "give user {user} access to {} on {}",
            mount.source,
            s.format_hostnames(&[task])
        );
        return finding.remedy(Remedy::Manual, step);
    }

    let Some(directory) = host_directory_argument(mount) else { return finding };
    let host = s.format_hostnames(&[task]);
    let step =
        format!("give user {user} access. To see the owner on {host}, run ls -ldn {directory}");
    finding.remedy(Remedy::Manual, step)
}

/// Returns a shell argument that expands to the directory of `mount` on its host.
fn host_directory_argument(mount: &Mount) -> Option<String> {
    if let Some(path) = mount.host_path() {
        return Some(shell_quote(path));
    }
    if !mount.is_local_volume() || mount.source.contains("{{") {
        return None;
    }

    let volume = shell_quote(&mount.source);
    Some(format!("\"$(docker volume inspect -f '{{{{.Mountpoint}}}}' {volume})\""))
}

/// Returns the mount that holds the path in `error`.
fn mount_of<'s>(service: &'s Service, error: &StatedError) -> Option<&'s Mount> {
    let path = std::path::Path::new(error.path.as_deref()?);
    let mounts = service.mounts.iter().filter(|mount| path.starts_with(&*mount.target));
    mounts.max_by_key(|mount| mount.target.len())
}

pub(super) fn with_stated_error(
    mut finding: Finding,
    s: &ServiceContext<'_>,
    error: &Arc<StatedError>,
) -> Finding {
    finding.logged_error = Some(Arc::clone(error));
    let Some(kind) = error.kind else { return finding };
    let finding = finding.suffix(&format!(" ({})", kind.label()));
    match obstacle(s.cx, s.service, error) {
        Some(obstacle) => with_obstacle(finding, s, &obstacle),
        None => finding.explanation(explain(s, error, kind)),
    }
}

fn with_obstacle(mut finding: Finding, s: &ServiceContext<'_>, obstacle: &Obstacle<'_>) -> Finding {
    finding.caused_by = obstacle.edge();
    let suffix = format!("; {}", obstacle.cause());
    let explanation = format!("The process can't connect, because {}.", obstacle.cause());

    let (fix, remedy) = match obstacle {
        Obstacle::Unresolvable(fault) => {
            finding.fixes.extend(fault_fix(s.cx.store, fault));
            (fault.fix(), "change the networks")
        }
        Obstacle::NoIpvs(_) => (
            IssueKind::NoIpvs.hint().to_owned(),
            "load ip_vs, or give the server endpoint mode dnsrr",
        ),
        Obstacle::Server(_, ServerFault::NotListening(fault)) => {
            (fault.fix().to_owned(), "correct the port or the address")
        }
        Obstacle::OldAddress(server) => {
            finding.fixes.push(Fix::Restart(s.service.id.clone()));
            finding.wording.statement =
                predicate(format!("still uses an old address of {}", server.name));
            return finding.explanation(
                "The task that had this address was replaced. A virtual IP would have stayed the \
                 same.",
            );
        }
        // Grouping names the server.
        Obstacle::Server(..) => return finding.explanation(explanation),
    };

    finding.remedies.insert(0, (Remedy::Update, remedy.to_owned()));
    finding.extend_statement(&suffix).explanation(format!("{explanation} {fix}"))
}

fn explain(s: &ServiceContext<'_>, error: &StatedError, kind: ErrorKind) -> String {
    if kind.is_connection_failure() && error.host.as_deref().is_some_and(is_loopback) {
        return "The process connects to localhost, which is its own container. Another service is \
            reached by its name."
            .into();
    }

    let servers =
        if kind.involves_server() { servers_of(s.cx.store, s.service, error) } else { Vec::new() };
    let server = servers.first().map(|server| server.service);
    // Without a host in the error, the server is only a guess from the spec.
    let name = match server {
        Some(server) if error.host.is_some() => &*server.name,
        _ => "a server",
    };
    let location = describe_mount_of(s.service, error);

    match kind {
        ErrorKind::NameNotResolved if error.host.is_some() && server.is_none() => {
            "The process can't resolve a host name, and no other service on its networks has that \
             name."
                .into()
        }
        ErrorKind::NameNotResolved => format!("The process could not resolve the name of {name}."),
        ErrorKind::ConnectionRefused => format!("The connection to {name} was refused."),
        ErrorKind::ConnectionFailed => format!("The connection to {name} failed."),
        ErrorKind::Timeout => format!("The process got no response from {name}."),
        ErrorKind::LoginRejected => {
            let changes = server.into_iter().chain([s.service]).filter_map(credential_change);
            let change = changes.max().map(|(_, sentence)| sentence).unwrap_or_default();
            format!("The login to {name} was rejected.{change}")
        }
        ErrorKind::TooManyConnections => {
            format!(
                "The connection limit of {name} is reached. Each replica opens its own \
                connections."
            )
        }
        ErrorKind::Certificate => format!("The process does not trust the certificate of {name}."),
        ErrorKind::AddressInUse => "The process can't listen on a port that is already in \
            use."
            .into(),
        ErrorKind::DiskFull => format!("The process has run out of disk space{location}."),
        ErrorKind::ReadOnly => format!("The process writes to a read-only file system{location}."),
        ErrorKind::OutOfMemory => {
            "The process has run out of memory. Its runtime may have a limit \
            of its own."
                .into()
        }
        ErrorKind::PermissionDenied => format!("The process lacks a permission{location}."),
        ErrorKind::FileMissing => format!(
            "The process needs a file that does not \
            exist{location}."
        ),
    }
}

fn is_loopback(host: &str) -> bool {
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

/// Returns a phrase such as ` in the volume mount at /data`, if a mount holds the path in `error`.
fn describe_mount_of(service: &Service, error: &StatedError) -> String {
    mount_of(service, error)
        .map(|mount| format!(" in the {} mount at {}", mount.kind, mount.target))
        .unwrap_or_default()
}

/// Names the variables and secrets that the last update of `service` has changed.
fn credential_change(service: &Service) -> Option<(Timestamp, String)> {
    let before = variables_and_secrets(service.previous.as_ref()?);
    let after = variables_and_secrets(&service.spec);
    let changed = before.symmetric_difference(&after).filter_map(|entry| entry.split('=').next());
    let names = BTreeSet::from_iter(changed);
    if names.is_empty() {
        return None;
    }

    let at = service.spec_changed_at()?;
    let sentence = format!(
        " The last update of {} changed {} ({}).",
        service.name,
        name_list(names),
        at.format_date_time()
    );
    Some((at, sentence))
}

fn variables_and_secrets(spec: &str) -> BTreeSet<String> {
    let spec: Value = serde_json::from_str(spec).unwrap_or_default();
    let list = |field: &str| {
        let list = spec.pointer(&format!("/TaskTemplate/ContainerSpec/{field}"));
        list.and_then(Value::as_array).into_iter().flatten()
    };
    let secrets = list("Secrets").filter_map(|secret| secret.get("SecretName")?.as_str());
    let variables = list("Env").filter_map(Value::as_str).map(str::to_owned);
    variables.chain(secrets.map(|name| format!("the secret {name}"))).collect()
}
