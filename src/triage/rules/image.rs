//! Rules for image pull failures and inconsistent image digests.

use std::collections::BTreeMap;

use skep_base::text::{pluralize, truncate_end};
use skep_cluster::{Platform, PullFailure, Task, scheduling::supports_platform};

use crate::{
    facts::{context::ServiceContext, error_class::ErrorClass},
    problem::{Onset, Remedy, wording::predicate},
    rules::finding::Finding,
};

/// The maximum length of a quoted answer from a registry.
const MAX_ANSWER_CHARS: usize = 200;

/// Puts the registry's own sentence before `explanation`, if a task has reported one.
fn prepend_registry_message(tasks: &[&Task], explanation: &str) -> String {
    match tasks.iter().find_map(|task| PullFailure::registry_answer(&task.err)) {
        Some(answer) => {
            let answer = truncate_end(answer.trim_end_matches('.'), MAX_ANSWER_CHARS);
            format!("The registry responded: \"{answer}\". {explanation}")
        }
        None => explanation.to_owned(),
    }
}

/// Explains `No such image: X`, which means that the node could not pull the image.
///
/// Engines before version 29 only log the reason (moby `executor/container/controller.go`). If the
/// image runs on other nodes, credentials or connectivity are the likely cause. If another node
/// reports a specific reason, the rule for that reason takes over.
pub fn missing(s: &ServiceContext<'_>) -> Option<Finding> {
    let not_in_registry = s.tasks_with_error(|class| *class == ErrorClass::ImageNotFound);
    let is_not_in_registry = !not_in_registry.is_empty();
    let tasks = s.tasks_with_error(|class| {
        matches!(class, ErrorClass::ImageNotFound | ErrorClass::PullFailed)
    });
    // Use the task's image, because the service has a different one after a rollback.
    let image = tasks.first()?.image_tag();
    if !is_not_in_registry
        && s.tasks_with_error(is_specific_pull_error).iter().any(|t| t.image_tag() == image)
    {
        return None;
    }

    let hosts = s.format_hostnames(&tasks);
    let has_same_spec = |t: &&&Task| t.spec.template == tasks[0].spec.template;
    let running_count = s.running.iter().filter(has_same_spec).count();
    let finding = if running_count > 0 {
        Finding::cause(format!("image {image} not found on {}, but runs on other nodes", hosts))
            .explanation(
                "These nodes can't pull the image. They lack credentials (update with \
            --with-registry-auth), they can't reach the registry, or the image was never pushed.",
            )
            .remedy(Remedy::Manual, describe_manual_pull(s, &tasks))
    } else {
        let finding = Finding::cause(format!("image {image} not found on {hosts}"));
        let finding = if is_not_in_registry {
            finding.explanation(
                "The registry has no such name or tag. Check for a typo, or push the image.",
            )
        } else {
            finding
                .explanation(
                    "Docker doesn't report why the pull failed. The name or tag may be \
                    wrong, the image may not be pushed, or the registry may be unreachable or need \
                    credentials (--with-registry-auth).",
                )
                .remedy(Remedy::Manual, describe_manual_pull(s, &tasks))
        };
        finding.remedy(Remedy::Update, "use another image")
    };
    Some(finding.tasks(s.cx, tasks))
}

/// Returns true for a pull error that has a rule of its own.
fn is_specific_pull_error(class: &ErrorClass) -> bool {
    matches!(
        class,
        ErrorClass::RegistryUnreachable
            | ErrorClass::RegistryAuth
            | ErrorClass::RateLimit
            | ErrorClass::WrongPlatform
    )
}

/// Describes the pull that shows the registry's response, which the engine leaves out of a task.
fn describe_manual_pull(s: &ServiceContext<'_>, tasks: &[&Task]) -> String {
    let image = tasks.first().map(|task| task.image_tag()).unwrap_or_default();
    format!(
        "on {}, run docker pull {}",
        s.format_hostnames(tasks),
        skep_base::text::shell_quote(image)
    )
}

/// Explains `pull access denied`, `unauthorized: …` and `no basic auth credentials`.
pub fn registry_auth(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::RegistryAuth);
    let image = tasks.first()?.image_tag();
    let hosts = s.format_hostnames(&tasks);
    Some(
        Finding::cause(format!("the registry denied access to {image} on {hosts}"))
            .explanation(prepend_registry_message(
                &tasks,
                "The service's registry credentials are missing, expired \
            or lack pull access, or the repository does not exist.",
            ))
            .remedy(
                Remedy::Manual,
                "run docker login, then skep service update --with-registry-auth",
            )
            .tasks(s.cx, tasks),
    )
}

/// Explains `toomanyrequests: You have reached your pull rate limit`.
pub fn registry_limit(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::RateLimit);
    (!tasks.is_empty()).then(|| {
        Finding::cause("registry rate limit reached")
            .explanation(prepend_registry_message(
                &tasks,
                "The nodes are pulling from this registry too often. This usually happens with \
                 anonymous pulls.",
            ))
            .remedy(Remedy::Manual, "log in with --with-registry-auth, or use a mirror")
            .tasks(s.cx, tasks)
    })
}

/// Explains DNS errors, TLS errors and timeouts when contacting the registry.
pub fn registry_unreachable(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::RegistryUnreachable);
    (!tasks.is_empty()).then(|| {
        Finding::cause(format!("{} can't reach the registry", s.format_hostnames(&tasks)))
            .explanation(prepend_registry_message(
                &tasks,
                "The registry is down, or there is a problem with \
                DNS, routing, a proxy or the registry's certificate.",
            ))
            .remedy(Remedy::Manual, describe_manual_pull(s, &tasks))
            .tasks(s.cx, tasks)
    })
}

/// Explains `no matching manifest for linux/arm64` and `exec format error`.
pub fn platform(s: &ServiceContext<'_>) -> Option<Finding> {
    let rejected = s.tasks_with_error(|class| *class == ErrorClass::WrongPlatform);
    let (tasks, built_for) = match unexecutable_tasks(s) {
        Some((tasks, platform)) if rejected.is_empty() => {
            (tasks, format!(" ({}/{})", platform.os, platform.arch))
        }
        _ => (rejected, String::new()),
    };
    let image = tasks.first()?.image_tag();
    let hosts = s.format_hostnames(&tasks);
    Some(
        Finding::cause(format!("image {image} has the wrong platform{built_for} for {hosts}"))
            .explanation("The image was built for a different architecture than these nodes have.")
            .remedy(
                Remedy::Update,
                "use a multi-platform image, or add a constraint on node.platform.arch",
            )
            .tasks(s.cx, tasks),
    )
}

/// Returns the tasks that exited because their node can't execute the image, and its platform. One
/// inspected container stands for all exits of that spec on nodes of the same architecture.
fn unexecutable_tasks<'a>(s: &ServiceContext<'a>) -> Option<(Vec<&'a Task>, &'a Platform)> {
    let store = s.cx.store;
    let node = |task: &Task| store.node(task.node.as_ref()?);
    let (sample, platform) = s.history.failures.iter().find_map(|task| {
        let platform = store.container_exit(&task.id)?.unexecutable_platform.as_ref()?;
        // A script without a `#!` line causes the same error.
        (!supports_platform(std::slice::from_ref(platform), node(task)?))
            .then_some((task, platform))
    })?;
    let mut tasks = s.tasks_with_error(|class| matches!(class, ErrorClass::Exit(1 | 255)));
    tasks.retain(|task| {
        task.spec.template == sample.spec.template
            && node(task).map(|node| &node.arch) == node(sample).map(|node| &node.arch)
    });
    Some((tasks, platform))
}

/// Reports running tasks that have the same tag but different digests, or a digest on only some of
/// them. They may be running different code. Skipped while an update is in progress.
pub fn digest_drift(s: &ServiceContext<'_>) -> Option<Finding> {
    if s.service.is_updating() {
        return None;
    }
    let mut digests: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for task in &s.running {
        let digest = task.spec.image.split_once('@').map_or("no digest", |(_, d)| d);
        *digests.entry(task.image_tag()).or_default().entry(digest).or_default() += 1;
    }
    let (tag, counts) = digests.iter().find(|(_, digests)| digests.len() > 1)?;
    let short = |d: &str| d.trim_start_matches("sha256:").chars().take(8).collect::<String>();
    let summaries: Vec<String> = counts
        .iter()
        .map(|(d, n)| format!("{} with {}", pluralize(*n, "task", "tasks"), short(d)))
        .collect();
    Some(
        Finding::warning(
            predicate(format!("runs different images under {tag}: {}", summaries.join(", "))),
            Onset::Unknown,
        )
        .explanation("The tag was pushed again, and only some tasks have started since then.")
        .tasks(s.cx, s.running.iter().copied())
        .remedy(Remedy::Force, "replace all tasks so they run the current image"),
    )
}
