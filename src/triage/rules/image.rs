//! Rules for image pull failures and inconsistent image digests.

use std::collections::BTreeMap;

use crate::{
    cluster::Task,
    text::count,
    triage::{Began, Remedy, ServiceContext, error_class::Why, rule::Found},
};

/// Explains `No such image: X`, which means that the node could not pull the image.
///
/// Engines before version 29 only log the reason (moby `executor/container/controller.go`). If the
/// image runs on other nodes, credentials or connectivity are the likely cause. If another node
/// reports a specific reason, the rule for that reason takes over.
pub fn missing(s: &ServiceContext<'_>) -> Option<Found> {
    let unknown = s.because(|why| *why == Why::NoImage);
    let is_unknown = !unknown.is_empty();
    let tasks = s.because(|why| matches!(why, Why::NoImage | Why::NotPulled));
    // Use the task's image, because the service has a different one after a rollback.
    let image = tasks.first()?.image_tag();
    let says_why = |why: &Why| {
        matches!(why, Why::Registry | Why::RegistryAuth | Why::RateLimit | Why::WrongPlatform)
    };
    if !is_unknown && s.because(says_why).iter().any(|t| t.image_tag() == image) {
        return None;
    }
    let on = s.hosts(&tasks);
    let of_it = |t: &&&Task| t.spec.template == tasks[0].spec.template;
    let runs = s.running.iter().filter(of_it).count();
    let found = if runs > 0 {
        Found::cause(format!("image {image} not found on {}, but runs on other nodes", on))
        .why("These nodes can't pull the image. They lack credentials (update with --with-registry-auth), they can't reach the registry, or the image was never pushed.")
        .remedy(Remedy::Describe, "try docker pull on that node")
    } else {
        let found = Found::cause(format!("image {image} not found (on {})", on));
        let found = if is_unknown {
            found.why("The registry has no such name or tag. Check for a typo, or push the image.")
        } else {
            found
                .why("The engine gives no reason. The name or tag may be wrong, the image may not be pushed, or the registry may be unreachable or need credentials (--with-registry-auth).")
                .remedy(Remedy::Describe, "run docker pull on that node to see the reason")
        };
        found
            .remedy(Remedy::Update, "use another image")
            .remedy(Remedy::Rollback, "or restore the previous image")
    };
    Some(found.tasks(s.cx, tasks))
}

/// Explains `pull access denied`, `unauthorized: …` and `no basic auth credentials`.
pub fn registry_auth(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::RegistryAuth);
    let image = tasks.first()?.image_tag();
    let on = s.hosts(&tasks);
    Some(
        Found::cause(format!("the registry denied access to {image} on {on}"))
        .why("The service's registry credentials are missing, expired or lack pull access, or the repository does not exist.")
        .remedy(Remedy::Describe, "run docker login, then docker service update --with-registry-auth --force (skep stores no credentials)")
            .tasks(s.cx, tasks),
    )
}

/// Explains `toomanyrequests: You have reached your pull rate limit`.
pub fn registry_limit(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::RateLimit);
    (!tasks.is_empty()).then(|| {
        Found::cause("registry rate limit reached")
        .why("The nodes are pulling from this registry too often. This usually happens with anonymous pulls.")
            .remedy(Remedy::Describe, "log in with --with-registry-auth, or use a mirror")
            .tasks(s.cx, tasks)
    })
}

/// Explains DNS errors, TLS errors and timeouts when contacting the registry.
pub fn registry_unreachable(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::Registry);
    (!tasks.is_empty()).then(|| {
        Found::cause(format!("{} can't reach the registry", s.hosts(&tasks)))
            .why("The registry is down, or there is a problem with DNS, routing, a proxy or the registry's certificate.")
            .remedy(Remedy::Describe, "try docker pull on that node")
            .tasks(s.cx, tasks)
    })
}

/// Explains `no matching manifest for linux/arm64` and `exec format error`.
pub fn platform(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::WrongPlatform);
    let image = tasks.first()?.image_tag();
    Some(
        Found::cause(format!("image {image} has the wrong platform for {}", s.hosts(&tasks)))
            .why("The image was built for a different architecture than these nodes have.")
            .remedy(
                Remedy::Update,
                "use a multi-platform image, or add a constraint on node.platform.arch",
            )
            .tasks(s.cx, tasks),
    )
}

/// Reports running tasks that have the same tag but different digests, or a digest on only some of
/// them. They may be running different code. Skipped while an update is in progress.
pub fn digest_drift(s: &ServiceContext<'_>) -> Option<Found> {
    if s.service.is_updating() {
        return None;
    }
    let mut digests: BTreeMap<&str, BTreeMap<&str, usize>> = BTreeMap::new();
    for task in &s.running {
        let digest = task.spec.image.split_once('@').map_or("no digest", |(_, d)| d);
        *digests.entry(task.image_tag()).or_default().entry(digest).or_default() += 1;
    }
    let (tag, found) = digests.iter().find(|(_, digests)| digests.len() > 1)?;
    let short = |d: &str| d.trim_start_matches("sha256:").chars().take(8).collect::<String>();
    let said: Vec<String> = found
        .iter()
        .map(|(d, n)| format!("{} with {}", count(*n, "task", "tasks"), short(d)))
        .collect();
    Some(
        Found::warning(
            format!("{} runs different images under {tag}: {}", s.service.name, said.join(", ")),
            Began::Unknown,
        )
        .why("The tag was pushed again, and only some tasks have started since then.")
        .tasks(s.cx, s.running.iter().copied())
        .remedy(Remedy::Force, "replace all tasks so they run the current image"),
    )
}
