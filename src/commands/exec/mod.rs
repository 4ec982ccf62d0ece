//! `skep exec`: runs a shell or a command in a task's container.

mod end_shells;
mod find;

use std::{
    io::{BufRead, IsTerminal, Write},
    time::Duration,
};

use tokio::sync::mpsc;

use self::end_shells::complain_of;
pub(super) use self::end_shells::end_shells;
pub use self::find::find_task;
use super::{
    fault::{FAILED, Fault, NOT_REACHED, NOT_STARTED, READ_ONLY, fault},
    output::complain,
    permit_shell,
    read_swarms::{Loaded, first_loaded, only_cluster},
    target::warn_about_ignored_variables,
    tui::whoami,
};
use crate::{
    action::{
        audit::Audit,
        plan::{Confirm, Confirmation, ShellPlan},
    },
    cluster::NodeId,
    connect::{Choice, SshPrompts, Wanted},
    grant::{ClusterNo, ShellGrant},
    keep::History,
    session::{
        NodeEngines, OpenShells, ShellEnd, ShellFault, ShellLink, ShellMeans, ShellNews,
        ShellStarter,
    },
    text::clean,
    ui::{Ends, RawKeys, carry, shell_means},
};

/// How long to wait on exit for processes in the container to be terminated.
const SWEEPS: Duration = Duration::from_secs(16);
/// How long to wait for the cleanup of shells left behind by an earlier run.
const CLEAN_UP: Duration = Duration::from_secs(5);
/// The exit code when the user disconnects from the shell (128 + SIGHUP).
pub(super) const HUNG_UP: u8 = 128 + 1;
/// The exit code when stdout is closed (128 + SIGPIPE), as shells report a broken pipe.
pub(super) const UNREAD: u8 = 128 + 13;

/// The arguments of `skep exec`.
pub(super) struct Wish<'a> {
    pub task: &'a str,
    pub command: &'a [String],
    pub yes: bool,
    pub debug: bool,
}

/// Runs the command and returns its exit code, or that of the signal that interrupted skep.
pub(super) async fn run(choice: Choice, history: &History, wish: &Wish<'_>) -> Result<u8, Fault> {
    complain(&choice.notices);
    let cluster = only_cluster(choice.clusters, "exec")?;
    let grant = permit_shell(ClusterNo(0), cluster.read_only, cluster.production);
    let grant = grant.ok_or_else(|| {
        fault(READ_ONLY)("can't run commands in containers in read-only mode".into())
    })?;
    // The target is not announced, because stderr belongs to the command.
    warn_about_ignored_variables(&cluster);
    let mut ends = Ends::new().map_err(failed)?;
    let (open, mut news) = OpenShells::new();
    let code = tokio::select! {
        biased;
        code = ends.next() => Ok(code),
        code = in_cluster(cluster, grant, history, wish, (open.clone(), &mut news)) => code,
    };
    end_shells(open, news, SWEEPS).await;
    code
}

async fn in_cluster(
    cluster: Wanted,
    grant: ShellGrant,
    history: &History,
    wish: &Wish<'_>,
    (open, news): (OpenShells, &mut mpsc::UnboundedReceiver<ShellNews>),
) -> Result<u8, Fault> {
    let (Loaded { engine, probe, store, .. }, ()) =
        first_loaded(&cluster, async |_| ()).await.map_err(fault(NOT_REACHED))?;
    let id = &probe.info.id;
    let swarm = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
    let (nodes, _) = NodeEngines::start(cluster.nodes.clone());
    nodes.use_manager(engine, NodeId::from(&*probe.info.manager_id));
    let is_terminal = std::io::stdin().is_terminal();
    let starter = ShellStarter {
        audit: Audit::new(history.audit.clone(), whoami()),
        shells: history.shells(),
        open,
        swarm,
        nodes,
        debug_image: cluster.nodes.config.debug_image.clone(),
        ask: if is_terminal { SshPrompts::Terminal } else { SshPrompts::Never },
        grant,
    };
    // In the background, terminate any commands that an earlier run left behind.
    let cleaner = starter.clone();
    let left = tokio::spawn(async move { cleaner.clean_up().await });
    let planned = find_task(&store, wish.task)
        .and_then(|task| ShellPlan::new(&starter.grant, task, wish.command.to_vec(), &store));
    let code = match planned {
        Ok(plan) => in_container(&starter, plan, wish, news).await,
        // The task may exist in a list that couldn't be read.
        Err(why) => Err(match store.unread().missing() {
            Some(missing) => fault(NOT_REACHED)(format!("can't look up {}: {missing}", wish.task)),
            None => fault(NOT_STARTED)(why),
        }),
    };
    if let Ok(Ok(told)) = tokio::time::timeout(CLEAN_UP, left).await {
        complain(&told);
    }
    code
}

async fn in_container(
    starter: &ShellStarter,
    mut plan: ShellPlan,
    wish: &Wish<'_>,
    news: &mut mpsc::UnboundedReceiver<ShellNews>,
) -> Result<u8, Fault> {
    let means = shell_means();
    if wish.debug {
        let images = starter.images_beside(&plan).await.map_err(told)?;
        plan = plan.beside(&images);
    }
    let plain = plan.clone();
    let started = match start(starter, plan, means, wish.yes || !is_asked(&starter.grant)).await? {
        Err(ShellFault::NoShell(images)) if means.size.is_some() => {
            start(starter, plain.beside(&images), means, wish.yes).await?
        }
        started => started,
    };
    let link = started.map_err(told)?;
    complain_of(news);
    carried(link, means).await
}

/// Returns true if commands need confirmation, which is the case on production clusters.
fn is_asked(grant: &ShellGrant) -> bool {
    grant.wants_typing()
}

/// Prompts for confirmation unless `is_answered` is set, then starts the command.
async fn start(
    starter: &ShellStarter,
    plan: ShellPlan,
    means: ShellMeans,
    is_answered: bool,
) -> Result<Result<ShellLink, ShellFault>, Fault> {
    let answer = match &plan.confirm {
        Confirm::Yes if is_answered => Confirmation::Yes,
        Confirm::Type(word) if is_answered => Confirmation::Typed(word.clone()),
        _ => {
            let asked = plan.clone();
            // The blocking read can't be canceled. On a signal, skep exits without waiting for it.
            let answer = tokio::task::spawn_blocking(move || ask(&asked)).await;
            answer.unwrap_or_else(|e| Err(e.to_string())).map_err(fault(NOT_STARTED))?
        }
    };
    let approved = plan
        .approve(&starter.grant, &answer)
        .map_err(|_| fault(NOT_STARTED)("not confirmed, so the command was not started".into()))?;
    Ok(starter.start(&approved, means).await)
}

/// Shows the plan and prompts for confirmation on the terminal.
fn ask(plan: &ShellPlan) -> Result<Confirmation, String> {
    let mut out = std::io::stderr();
    if !(std::io::stdin().is_terminal() && out.is_terminal()) {
        return Err("not started: confirmation requires a terminal. Pass --yes to skip it.".into());
    }
    let mut lines = vec![format!(
        "{} in {}, container {} on {}",
        plan.shown(),
        plan.name,
        plan.short_container(),
        plan.host
    )];
    if plan.beside.is_some() {
        lines.insert(0, "the container has no shell".into());
    }
    lines.extend(plan.warnings());
    complain(&lines);
    let question = match &plan.confirm {
        Confirm::Yes => "Continue? [y/N] ".to_owned(),
        Confirm::Type(word) => format!("type \"{}\" to confirm: ", clean(word)),
    };
    let _ = write!(out, "{question}").and_then(|()| out.flush());
    let mut line = String::new();
    std::io::stdin().lock().read_line(&mut line).map_err(|error| error.to_string())?;
    Ok(plan.confirm.parse_answer(&line))
}

/// Attaches stdin and stdout to the command until it finishes, and returns the exit code.
async fn carried(mut link: ShellLink, means: ShellMeans) -> Result<u8, Fault> {
    let mut raw = means.size.map(|_| RawKeys::take()).transpose().map_err(failed)?;
    let (end, unwritten) = carry(&mut link, raw.as_mut()).await.map_err(failed)?;
    let name = link.name.clone();
    // Dropping the connection terminates anything that is still running.
    drop(link);
    if let Some(raw) = raw
        && matches!(end, ShellEnd::Exited(_))
    {
        raw.keep_modes();
    }
    if let Some(error) = unwritten {
        return Err(fault(FAILED)(format!("can't write the output of {name}: {error}")));
    }
    match end {
        ShellEnd::Exited(Some(code)) => Ok(u8::try_from(code).unwrap_or(u8::MAX)),
        ShellEnd::Exited(None) => Err(fault(NOT_REACHED)(format!(
            "{name}: the container no longer exists, so the exit code is unknown"
        ))),
        ShellEnd::NotStarted(why) => Err(fault(NOT_STARTED)(why)),
        ShellEnd::Lost(why) => {
            // Report this now, because the cleanup that follows can be slow.
            complain(&[format!("{name}: connection lost: {why}")]);
            Ok(NOT_REACHED)
        }
        // The escape sequence only works on a terminal. Without one, stdout must have been closed.
        ShellEnd::Left if means.size.is_none() => Ok(UNREAD),
        ShellEnd::Left => Ok(HUNG_UP),
    }
}

fn failed(error: std::io::Error) -> Fault {
    fault(FAILED)(error.to_string())
}

/// Converts a failure to start a shell into a command error.
fn told(fault: ShellFault) -> Fault {
    match fault {
        ShellFault::NotReached(why) => super::fault::fault(NOT_REACHED)(why),
        ShellFault::NotStarted(why) => super::fault::fault(NOT_STARTED)(why),
        ShellFault::NoShell(_) => super::fault::fault(NOT_STARTED)(
            "the container has no shell. Run 'skep exec --debug' in a terminal to start a debug container.".into(),
        ),
    }
}
