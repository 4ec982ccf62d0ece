//! `skep stack deploy` and `rm`: a plan, an answer, and what becomes of it.

use std::{
    io::{BufRead, IsTerminal, Write},
    path::PathBuf,
    time::Duration,
};

use rustix::termios::{QueueSelector, tcflush};
use tokio::sync::mpsc;

use super::{
    plan, plan_removal,
    progress::{DeployEnd, Progress},
    removed::wait_for_tasks,
    request, stack_plan_text, undo,
};
use crate::{
    action::plan::{ApprovedStack, Confirm, Confirmation, StackPlan},
    cli::StackFiles,
    cluster::{StackDeploy, Timestamp},
    commands::{
        fault::{FAILED, Fault, READ_ONLY, fault},
        output::{complain, print_sentences},
        permit,
        tui::whoami,
    },
    connect::{Connector, Wanted},
    grant::{ClusterNo, WriteGrant},
    keep::{DISK, DeployedFiles, History},
    session::{Budget, Command, SessionConfig, SessionEvent, Sessions},
    text::clean,
    ui::Ends,
};

/// Time to hear what became of what was sent, when it is left.
const LAST_WORDS: Duration = Duration::from_secs(5);

/// Plans of one deploy: each but the first because somebody else was faster.
const MOST_PLANS: usize = 4;

/// Answers that were given with the command.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Answers {
    /// The plan is carried out.
    pub yes: bool,
    /// If it fails, what it did is undone.
    pub go_back: bool,
    /// Secrets are compared with their files even if nothing else is written.
    pub check_secrets: bool,
}

/// Plans a deploy, asks, carries it out and follows it; the exit code.
pub(super) async fn run(
    cluster: Wanted,
    files: &StackFiles,
    answers: Answers,
    timeout: Duration,
    history: History,
) -> Result<u8, Fault> {
    let deploy = request(files).await?;
    let kept = history.versions.clone();
    let mut deployer = Deployer::new(&cluster, DeployKind::Deploy, answers, (timeout, history))?;
    deployer.files = deployed_files(files);
    let planned = async || plan(&cluster, &deploy, files, &kept).await;
    let ended = deployer.carry_out(planned).await;
    let has_failed = matches!(ended, Ok(DeployEnd::Failed) | Err(_));
    if !has_failed || deployer.progress.written_objects().is_empty() {
        return ended.map(DeployEnd::code);
    }
    if let Err(fault) = ended {
        complain(&fault.lines);
    }
    undo::offer(deployer, &files.name).await
}

/// Removes a stack; the exit code.
pub(super) async fn remove(
    cluster: Wanted,
    name: &str,
    yes: bool,
    history: History,
) -> Result<u8, Fault> {
    let answers = Answers { yes, go_back: false, check_secrets: false };
    // Its services have nothing to converge to.
    let with = (Duration::MAX, history);
    let mut deployer = Deployer::new(&cluster, DeployKind::Removal, answers, with)?;
    let end = deployer.carry_out(async || plan_removal(&cluster, name).await).await?;
    if end != DeployEnd::Converged {
        return Ok(end.code());
    }
    tokio::select! {
        biased;
        code = deployer.ends.next() => {
            complain(&["all is removed, and some tasks may still be ending".into()]);
            Ok(code)
        }
        waited = wait_for_tasks(&cluster, name) => waited.map(|()| 0),
    }
}

/// The purpose of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeployKind {
    Deploy,
    Removal,
    Undoing,
}

impl DeployKind {
    /// The answer if nothing comes of a plan, or nothing more after others.
    fn nothing(self, is_first: bool) -> String {
        let verb = match self {
            Self::Deploy => "written",
            Self::Removal => "removed",
            Self::Undoing => "undone",
        };
        format!("nothing {}was {verb}", if is_first { "" } else { "more " })
    }
}

/// Carries plans out, once they are answered.
pub(super) struct Deployer<'c> {
    pub cluster: &'c Wanted,
    pub answers: Answers,
    pub progress: Progress,
    purpose: DeployKind,
    grant: WriteGrant,
    history: History,
    /// The files of the stack, to be offered for its next deploy.
    files: Option<DeployedFiles>,
    ends: Ends,
}

impl<'c> Deployer<'c> {
    fn new(
        cluster: &'c Wanted,
        purpose: DeployKind,
        answers: Answers,
        (timeout, history): (Duration, History),
    ) -> Result<Self, Fault> {
        let grant = permit(ClusterNo(0), cluster.read_only, cluster.production);
        let grant = grant.ok_or_else(|| {
            let said = "read-only: nothing can be written from here; skep stack plan can look";
            fault(READ_ONLY)(said.into())
        })?;
        let ends = Ends::new().map_err(|error| fault(FAILED)(error.to_string()))?;
        let progress = Progress::new(timeout);
        Ok(Self { cluster, answers, progress, purpose, grant, history, files: None, ends })
    }

    /// The same for undoing what was written, which has so long to converge.
    pub fn into_undoing(self, timeout: Duration) -> Self {
        let answers = Answers { yes: self.answers.go_back, ..self.answers };
        let progress = Progress::new(timeout);
        Self { answers, purpose: DeployKind::Undoing, progress, files: None, ..self }
    }

    /// Asks about a plan once it is made, carries it out and follows it. Where somebody else was faster it is
    /// planned anew, shown and asked about again.
    pub async fn carry_out(
        &mut self,
        planned: impl AsyncFn() -> Result<StackPlan, Fault>,
    ) -> Result<DeployEnd, Fault> {
        for _ in 1..MOST_PLANS {
            let end = self.try_plan(planned()).await?;
            if end != DeployEnd::Outdated {
                return Ok(end);
            }
            complain(&["nothing more was sent. The new plan:".into()]);
        }
        let end = self.try_plan(planned()).await?;
        if end != DeployEnd::Outdated {
            return Ok(end);
        }
        self.progress.left();
        complain(&[format!("somebody else changed it under each of {MOST_PLANS} plans")]);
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
                if is_first && unconverged.is_empty() {
                    return Ok(DeployEnd::Nothing);
                }
                // Somebody else has done the rest, or an earlier deploy: it is still followed.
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
        self.progress.begin(plan.steps(), plan.unconverged());
        self.drive(Some(approved)).await
    }

    /// Has specs kept as deployed that are as the files have them, though nothing is written.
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
            tracing::error!(%error, "the specs of services can't be kept");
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
                    // Without its link nothing more is sent; what was is told.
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
                    None => return Err(fault(FAILED)("the session ended".into())),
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

/// The files of a stack by their whole paths; none if one of them is standard input.
fn deployed_files(from: &StackFiles) -> Option<DeployedFiles> {
    let whole = |file: &PathBuf| {
        let path = std::path::absolute(file).ok().filter(|_| file.as_os_str() != "-")?;
        path.to_str().map(str::to_owned)
    };
    let files: Option<Vec<String>> = from.files.iter().map(whole).collect();
    Some(DeployedFiles { stack: from.name.clone(), files: files? })
}

/// Hears what became of the steps that were sent.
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

/// A plan that was shown.
enum Answered {
    /// It is to be carried out.
    Approved(Box<ApprovedStack>),
    /// There is nothing to write.
    Nothing(Box<StackPlan>),
}

/// Shows the plan once it is made, and asks about it if there is something to write.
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
    // Nobody has seen what would be written.
    let unseen = |fault: Fault| Fault {
        lines: vec![format!("{nothing}: {}", fault.lines.join("; "))],
        ..fault
    };
    print_sentences(&stack_plan_text(&plan)).map_err(unseen)?;
    if !plan.impossible.is_empty() {
        return Err(fault(FAILED)(format!("{nothing}: {}", plan.impossible.join("; "))));
    }
    if plan.steps().is_empty() {
        return Ok(Answered::Nothing(Box::new(plan)));
    }
    let answer = match (&plan.confirm, answers.yes) {
        (Confirm::Yes, true) => Confirmation::Yes,
        (Confirm::Type(word), true) => Confirmation::Typed(word.clone()),
        (_, false) if !std::io::stdin().is_terminal() => {
            let said = "stdin is no terminal to ask at; --yes carries it out";
            return Err(fault(FAILED)(format!("{nothing}: {said}")));
        }
        (confirm, false) => ask(confirm.clone()).await.map_err(fault(FAILED))?,
    };
    let approved = plan.approve(grant, &answer);
    let said = || format!("{nothing}: that is not the answer asked for");
    approved.map(|it| Answered::Approved(Box::new(it))).map_err(|_| fault(FAILED)(said()))
}

/// Asks at the terminal.
async fn ask(confirm: Confirm) -> Result<Confirmation, String> {
    let question = match &confirm {
        Confirm::Yes => "y carries it out: ".to_owned(),
        Confirm::Type(word) => format!("type \"{}\" to confirm: ", clean(word)),
    };
    let read = tokio::task::spawn_blocking(move || {
        // Keys typed before the question do not answer it.
        let _ = tcflush(std::io::stdin(), QueueSelector::IFlush);
        let mut out = std::io::stderr();
        write!(out, "\n{question}").and_then(|()| out.flush())?;
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = read.await.map_err(|e| e.to_string())?.map_err(|e| e.to_string())?;
    Ok(match confirm {
        Confirm::Yes if line.trim() == "y" => Confirmation::Yes,
        _ => Confirmation::Typed(line.trim().to_owned()),
    })
}
