//! `skep stack deploy` and `skep stack rm`: show a plan, confirm it, apply it and track the result.

use std::{
    io::{BufRead, IsTerminal, Write},
    time::Duration,
};

use rustix::termios::{QueueSelector, tcflush};
use tokio::sync::mpsc;

use super::{
    plan, plan_without_files,
    progress::{DeployEnd, Progress, Waiting},
    removed::wait_for_tasks,
    request, stack_plan_text, undo,
};
use crate::{
    action::plan::{ApprovedStack, Confirm, Confirmation, OwnPolicy, StackPlan},
    cli::{DeployArgs, StackFiles},
    cluster::{StackDeploy, Timestamp},
    commands::{
        fault::{FAILED, Fault, READ_ONLY, USAGE, fault},
        output::{complain, print_sentences},
        permit, target,
        tui::whoami,
    },
    connect::{Connector, Wanted},
    grant::{ClusterNo, WriteGrant},
    keep::{DISK, DeployedFiles, History},
    session::{Budget, Command, SessionConfig, SessionEvent, Sessions, StackRequest},
    text::{clean, parse_ago},
    ui::Ends,
};

/// How long to wait for the session's remaining events before exiting.
const LAST_WORDS: Duration = Duration::from_secs(5);

/// The maximum number of plans per deploy. Each conflict with a concurrent change needs a new plan.
const MOST_PLANS: usize = 4;

/// Command-line flags that answer prompts in advance.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Answers {
    /// Apply the plan without asking.
    pub yes: bool,
    /// Roll back without asking if the deploy fails.
    pub go_back: bool,
    /// Compare secrets with their files even if nothing else has changed.
    pub check_secrets: bool,
}

/// Plans, confirms, applies and follows a deploy. Returns the exit code.
pub(super) async fn run(
    cluster: Wanted,
    files: &StackFiles,
    options: &DeployArgs,
    canary_watch: Option<Duration>,
    history: History,
) -> Result<u8, Fault> {
    let waiting = waiting(options, canary_watch).map_err(fault(USAGE))?;
    let answers = Answers {
        yes: options.yes,
        go_back: options.rollback_on_failure,
        check_secrets: options.check_secrets,
    };
    let request = request(files).await?;
    let kept = history.versions.clone();
    let mut deployer = Deployer::new(&cluster, DeployKind::Deploy, answers, (waiting, history))?;
    deployer.files = request.deployed_files(files.canary);
    let planned = async || plan(&cluster, &request, canary_watch, &kept).await;
    let ended = deployer.carry_out(planned).await;
    let has_failed = matches!(ended, Ok(DeployEnd::Failed) | Err(_));
    if matches!(ended, Ok(DeployEnd::Converged)) && !deployer.own_policies.is_empty() {
        return deployer.restore_policies(&files.name).await;
    }
    if !has_failed || deployer.progress.written_objects().is_empty() {
        return ended.map(DeployEnd::code);
    }
    if let Err(fault) = ended {
        complain(&fault.lines);
    }
    undo::offer(deployer, &files.name).await
}

fn waiting(options: &DeployArgs, canary_watch: Option<Duration>) -> Result<Waiting, String> {
    // clap's own conflicts would also reject `--detach=false`.
    let needs_waiting = [
        ("--rollback-on-failure", options.rollback_on_failure),
        ("--canary", canary_watch.is_some()),
    ];
    if let Some((flag, _)) = needs_waiting.iter().find(|(_, is_set)| *is_set && options.detach) {
        return Err(format!(
            "--detach can't be used with {flag}, which has to wait for the result"
        ));
    }
    let timeout = parse_ago(&options.timeout)
        .ok_or_else(|| format!("Invalid --timeout {}. Examples: 90s, 15m, 2h", options.timeout))?;
    Ok(Waiting {
        timeout,
        per_task: canary_watch.unwrap_or_default(),
        detach: options.detach,
        quiet: options.quiet,
    })
}

/// Removes stacks one after another and returns the exit code. Like Docker, it continues after a
/// failure.
pub(super) async fn remove(
    cluster: Wanted,
    names: &[String],
    answers: Answers,
    detach: bool,
    history: History,
) -> Result<u8, Fault> {
    let waiting = Waiting { timeout: Duration::MAX, detach, ..Waiting::default() };
    let mut deployer = Deployer::new(&cluster, DeployKind::Removal, answers, (waiting, history))?;
    let mut exit_code = 0;
    for name in names {
        deployer.progress = Progress::new(waiting);
        match deployer.remove_stack(name).await {
            Ok(DeployEnd::Left(code)) => return Ok(code),
            Ok(end) => exit_code = exit_code.max(end.code()),
            Err(fault) => {
                complain(&fault.lines);
                exit_code = exit_code.max(fault.code);
            }
        }
    }
    Ok(exit_code)
}

/// The purpose of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeployKind {
    Deploy,
    Removal,
    Undoing,
}

impl DeployKind {
    /// Returns the message for a plan that is not applied. `is_first` is false if an earlier plan
    /// has already made changes.
    fn nothing(self, is_first: bool) -> String {
        let verb = match self {
            Self::Deploy => "applied",
            Self::Removal => "removed",
            Self::Undoing => "rolled back",
        };
        format!("nothing {}was {verb}", if is_first { "" } else { "more " })
    }
}

/// Confirms plans, applies them and tracks their progress.
pub(super) struct Deployer<'c> {
    pub cluster: &'c Wanted,
    pub answers: Answers,
    pub progress: Progress,
    purpose: DeployKind,
    grant: WriteGrant,
    history: History,
    /// The stack's Compose files, which are stored as the default for its next deploy.
    files: Option<DeployedFiles>,
    /// The update policies that a canary rollout has temporarily replaced.
    own_policies: Vec<OwnPolicy>,
    ends: Ends,
}

impl<'c> Deployer<'c> {
    fn new(
        cluster: &'c Wanted,
        purpose: DeployKind,
        answers: Answers,
        (waiting, history): (Waiting, History),
    ) -> Result<Self, Fault> {
        let grant = permit(ClusterNo(0), cluster.read_only, cluster.production);
        let grant = grant.ok_or_else(|| {
            let said = "read-only: changes are disabled. Use skep stack plan to preview a deploy.";
            fault(READ_ONLY)(said.into())
        })?;
        let ends = Ends::new().map_err(|error| fault(FAILED)(error.to_string()))?;
        target::announce(cluster);
        let (progress, own_policies) = (Progress::new(waiting), Vec::new());
        Ok(Self {
            cluster,
            answers,
            progress,
            purpose,
            grant,
            history,
            files: None,
            own_policies,
            ends,
        })
    }

    /// Prepares to roll back the deploy. The rollback has `timeout` to converge.
    pub fn into_undoing(self, timeout: Duration) -> Self {
        let answers = Answers { yes: self.answers.go_back, ..self.answers };
        let quiet = self.progress.waiting().quiet;
        let progress = Progress::new(Waiting { timeout, quiet, ..Waiting::default() });
        Self { answers, purpose: DeployKind::Undoing, progress, files: None, ..self }
    }

    /// Restores the update policies of the Compose files after a successful canary rollout.
    async fn restore_policies(mut self, stack: &str) -> Result<u8, Fault> {
        let policies = std::mem::take(&mut self.own_policies);
        let request = StackRequest::OwnPolicies { stack: stack.into(), policies, goes_on: false };
        complain(&["The canary rollout succeeded. Restoring the update policies.".into()]);
        self.progress = Progress::new(self.progress.waiting());
        let cluster = self.cluster;
        self.carry_out(async || plan_without_files(cluster, &request).await)
            .await
            .map(DeployEnd::code)
    }

    async fn remove_stack(&mut self, name: &str) -> Result<DeployEnd, Fault> {
        let (cluster, request) = (self.cluster, StackRequest::Removal(name.into()));
        let end = self.carry_out(async || plan_without_files(cluster, &request).await).await?;
        if end != DeployEnd::Converged {
            return Ok(end);
        }
        tokio::select! {
            biased;
            code = self.ends.next() => {
                complain(&["the stack was removed, but some tasks may still be stopping".into()]);
                Ok(DeployEnd::Left(code))
            }
            waited = wait_for_tasks(cluster, name) => waited.map(|()| end),
        }
    }

    /// Creates a plan, confirms it, applies it and tracks it. If a concurrent change invalidates
    /// the plan, starts over with a new one, up to `MOST_PLANS` plans in total.
    pub async fn carry_out(
        &mut self,
        planned: impl AsyncFn() -> Result<StackPlan, Fault>,
    ) -> Result<DeployEnd, Fault> {
        for _ in 1..MOST_PLANS {
            let end = self.try_plan(planned()).await?;
            if end != DeployEnd::Outdated {
                return Ok(end);
            }
            complain(&["the remaining steps were not sent. New plan:".into()]);
        }
        let end = self.try_plan(planned()).await?;
        if end != DeployEnd::Outdated {
            return Ok(end);
        }
        self.progress.left();
        complain(&[format!(
            "giving up after {MOST_PLANS} plans, each of which conflicted with another update"
        )]);
        Ok(DeployEnd::Failed)
    }

    async fn try_plan(
        &mut self,
        planned: impl Future<Output = Result<StackPlan, Fault>>,
    ) -> Result<DeployEnd, Fault> {
        let is_first = self.progress.written_objects().is_empty();
        let nothing = self.purpose.nothing(is_first);
        let answered = tokio::select! {
            biased;
            code = self.ends.next() => Err(code),
            answered = answered(planned, self.answers, &nothing, &self.grant) => Ok(answered),
        };
        let approved = match answered {
            Ok(Ok(Answered::Approved(approved))) => *approved,
            Ok(Ok(Answered::Nothing(plan))) => {
                self.keep_unchanged(&plan);
                let unconverged = plan.unconverged();
                if is_first && unconverged.is_empty() || self.progress.waiting().detach {
                    return Ok(DeployEnd::Nothing);
                }
                // Another update or an earlier deploy already made the changes. Still wait for the
                // services to converge.
                self.progress.begin(Vec::new(), unconverged);
                return self.drive(None).await;
            }
            Ok(Err(fault)) => {
                self.progress.left();
                return Err(fault);
            }
            Err(code) => {
                self.progress.left();
                return Ok(DeployEnd::Left(code));
            }
        };
        let plan = approved.plan();
        self.own_policies.extend(plan.own_policies());
        self.progress.begin(plan.steps(), plan.unconverged());
        self.drive(Some(approved)).await
    }

    /// Records the specs that already match the Compose files as deployed, although nothing is
    /// written to the cluster.
    fn keep_unchanged(&self, plan: &StackPlan) {
        let now = Timestamp::from(jiff::Timestamp::now());
        let deploy = StackDeploy { at: now, who: Some(whoami().into()) };
        let specs = plan.unchanged_services(&deploy);
        let (versions, swarm, undone) =
            (self.history.versions.clone(), plan.swarm.clone(), plan.undone.clone());
        let keep = move || {
            undone.map_or(Ok(()), |it| versions.undo_deploy(&swarm, &it))?;
            versions.add(&swarm, &specs, now)
        };
        if let Err(error) = DISK.run(keep, drop) {
            tracing::error!(%error, "cannot store service specs");
        }
    }

    async fn drive(&mut self, approved: Option<ApprovedStack>) -> Result<DeployEnd, Fault> {
        let mut sessions = Sessions::start(vec![self.session()], Vec::new());
        let mut approved = approved.map(Box::new);
        let progress = &mut self.progress;
        loop {
            tokio::select! {
                biased;
                code = self.ends.next() => {
                    // Dropping the session stops further writes. Report those already sent.
                    let told = std::mem::replace(&mut sessions.told, mpsc::channel(1).1);
                    drop(sessions);
                    if approved.is_none() {
                        hear_out(told, progress).await?;
                    }
                    progress.left();
                    return Ok(DeployEnd::Left(code));
                }
                told = sessions.told.recv() => match told {
                    Some(told) => progress.hear(told)?,
                    None => return Err(fault(FAILED)("the session ended unexpectedly".into())),
                },
                () = tokio::time::sleep(progress.pause()) => {
                    progress.look();
                    if progress.wants_attention() {
                        sessions.send(ClusterNo(0), Command::Attend);
                    }
                }
            }
            if progress.is_live()
                && let Some(approved) = approved.take()
            {
                progress.sent();
                sessions.send(ClusterNo(0), Command::Deploy(approved));
                if let Some(files) = self.files.take() {
                    sessions.send(ClusterNo(0), Command::KeepFiles(files));
                }
            }
            if let Some(watched) = progress.watched() {
                sessions.send(ClusterNo(0), Command::Watch(watched));
            }
            if let Some(end) = progress.end() {
                if end == DeployEnd::Detached {
                    finish(sessions).await;
                }
                return Ok(end);
            }
        }
    }

    fn session(&self) -> SessionConfig {
        SessionConfig {
            managers: self.cluster.endpoints.iter().cloned().map(Connector::new).collect(),
            mixed: false,
            grant: Some(self.grant.clone()),
            shell: None,
            history: self.history.clone(),
            who: whoami(),
            budget: Budget::default(),
            nodes: self.cluster.nodes.clone(),
        }
    }
}

/// Stops the session and waits for its tasks, which record the deploy in the history after the last
/// write.
async fn finish(mut sessions: Sessions) {
    let mut events = std::mem::replace(&mut sessions.told, mpsc::channel(1).1);
    drop(sessions);
    let _ =
        tokio::time::timeout(LAST_WORDS, async { while events.recv().await.is_some() {} }).await;
}

/// Waits up to `LAST_WORDS` for the outcomes of the steps that were already sent.
async fn hear_out(
    mut told: mpsc::Receiver<SessionEvent>,
    progress: &mut Progress,
) -> Result<(), Fault> {
    let end = tokio::time::Instant::now() + LAST_WORDS;
    while !progress.has_ended()
        && let Ok(Some(said)) = tokio::time::timeout_at(end, told.recv()).await
    {
        progress.hear(said)?;
    }
    Ok(())
}

/// The result of showing a plan to the user.
enum Answered {
    Approved(Box<ApprovedStack>),
    /// There is nothing to write.
    Nothing(Box<StackPlan>),
}

/// Waits for the plan, prints it, and asks for confirmation if it has any steps.
async fn answered(
    planned: impl Future<Output = Result<StackPlan, Fault>>,
    answers: Answers,
    nothing: &str,
    grant: &WriteGrant,
) -> Result<Answered, Fault> {
    let mut plan = planned.await?;
    if answers.check_secrets {
        plan.check_secrets();
    }
    if grant.wants_typing() {
        plan.ask_typing();
    }
    // Don't apply a plan that could not be printed, because the user has not seen it.
    let unseen = |fault: Fault| Fault {
        lines: vec![format!("{nothing}: {}", fault.lines.join("; "))],
        ..fault
    };
    print_sentences(&stack_plan_text(&plan)).map_err(unseen)?;
    if !plan.impossible.is_empty() {
        let blockers: Vec<String> = plan.impossible.iter().map(ToString::to_string).collect();
        return Err(fault(FAILED)(format!("{nothing}: {}", blockers.join("; "))));
    }
    if plan.steps().is_empty() {
        return Ok(Answered::Nothing(Box::new(plan)));
    }
    let answer = match (&plan.confirm, answers.yes) {
        (Confirm::Yes, true) => Confirmation::Yes,
        (Confirm::Type(word), true) => Confirmation::Typed(word.clone()),
        (_, false) if !std::io::stdin().is_terminal() => {
            let said = "stdin is not a terminal. Use --yes to skip the confirmation.";
            return Err(fault(FAILED)(format!("{nothing}: {said}")));
        }
        (confirm, false) => ask(confirm.clone()).await.map_err(fault(FAILED))?,
    };
    let approved = plan.approve(grant, &answer);
    let said = || format!("{nothing}: the plan was not confirmed");
    approved.map(|it| Answered::Approved(Box::new(it))).map_err(|_| fault(FAILED)(said()))
}

/// Prompts for confirmation on the terminal.
async fn ask(confirm: Confirm) -> Result<Confirmation, String> {
    let question = match &confirm {
        Confirm::Yes => "Apply this plan? [y/N] ".to_owned(),
        Confirm::Type(word) => format!("type \"{}\" to confirm: ", clean(word)),
    };
    let read = tokio::task::spawn_blocking(move || {
        // Discard type-ahead so that it cannot answer the prompt.
        let _ = tcflush(std::io::stdin(), QueueSelector::IFlush);
        let mut out = std::io::stderr();
        write!(out, "\n{question}").and_then(|()| out.flush())?;
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = read.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok(confirm.parse_answer(&line))
}
