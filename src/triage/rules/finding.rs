//! What a rule inspects, and the finding that it returns.

use std::sync::Arc;

use skep_base::text::pluralize;
use skep_cluster::{Node, NodeId, Subject, Task, Timestamp, logs::StatedError};

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{CauseEdge, Evidence, Fix, Onset, Remedy, Severity, Statement, Wording},
};

/// The maximum number of tasks, nodes or other objects that one list of evidence shows.
pub const MAX_EVIDENCE_ITEMS: usize = 5;

/// A rule's check function, by the kind of object that it inspects.
#[derive(Clone, Copy)]
pub enum Check {
    /// Runs once per node.
    Node(fn(&Context<'_>, &Node) -> Option<Finding>),
    /// Runs once per service.
    Service(fn(&ServiceContext<'_>) -> Option<Finding>),
    /// Runs once for the whole swarm.
    Swarm(fn(&Context<'_>) -> Option<Finding>),
    /// Runs once and returns a finding for each affected network or stack. See [`Finding::about`].
    Shared(fn(&Context<'_>) -> Vec<Finding>),
}

/// The result of a rule that matched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// The text. For a cause, the statement is a lowercase clause that follows the symptom's.
    pub wording: Wording,
    /// When the condition started.
    pub since: Onset,
    /// An explanation of the probable cause, in full sentences.
    pub explanation: String,
    /// Facts about tasks and nodes that support the finding.
    pub evidence: Vec<Evidence>,
    /// Suggested first steps, each with a description.
    pub remedies: Vec<(Remedy, String)>,
    pub fixes: Vec<Fix>,
    /// The affected object, if it differs from the one that was checked.
    pub about: Option<Subject>,
    /// Another object that caused the finding, such as a node that went down with its tasks.
    pub caused_by: Option<CauseEdge>,
    /// Overrides the rule's impact with a lower value.
    pub impact: Option<u8>,
    /// See [`crate::problem::Problem::traffic`].
    pub traffic: usize,
    /// True if the finding has no ongoing effect. Such a finding ranks below current symptoms.
    pub is_resolved: bool,
    /// True for a symptom whose message already has its cause, so that none is appended.
    pub names_cause: bool,
    /// True for a symptom that needs no cause, because a replacement task is starting.
    pub is_recovering: bool,
    /// The nodes on which the fault lies, if neither the subject nor the evidence shows them.
    pub nodes: Vec<NodeId>,
    /// The error from a log that supports the finding.
    pub logged_error: Option<Arc<StatedError>>,
    /// True if that error keeps the service from working, which needs no person's judgment.
    pub is_work_blocked: bool,
}

impl Finding {
    pub fn new(severity: Severity, message: impl Into<Statement>, since: impl Into<Onset>) -> Self {
        Self {
            severity,
            wording: message.into().into(),
            since: since.into(),
            explanation: String::new(),
            evidence: Vec::new(),
            remedies: Vec::new(),
            fixes: Vec::new(),
            about: None,
            caused_by: None,
            impact: None,
            traffic: 0,
            is_resolved: false,
            names_cause: false,
            is_recovering: false,
            nodes: Vec::new(),
            logged_error: None,
            is_work_blocked: false,
        }
    }

    pub fn critical(message: impl Into<Statement>, since: impl Into<Onset>) -> Self {
        Self::new(Severity::Critical, message, since)
    }

    pub fn warning(message: impl Into<Statement>, since: impl Into<Onset>) -> Self {
        Self::new(Severity::Warning, message, since)
    }

    pub fn advice(message: impl Into<Statement>) -> Self {
        Self::new(Severity::Advice, message, Onset::Unknown)
    }

    /// Creates a finding that explains a symptom and is reported together with it.
    pub fn cause(message: impl Into<Statement>) -> Self {
        Self::new(Severity::Warning, message, Onset::Unknown)
    }

    /// Extends the statement, but not its short form.
    pub fn extend_statement(mut self, more: &str) -> Self {
        self.wording.statement.extend(more);
        self
    }

    /// Extends the statement and its short form.
    pub fn suffix(mut self, more: &str) -> Self {
        self.wording.brief.iter_mut().for_each(|brief| *brief += more);
        self.extend_statement(more)
    }

    /// Sets [`Wording::condition`].
    pub fn condition(mut self, condition: &'static str) -> Self {
        self.wording.condition = Some(condition);
        self
    }

    /// Mentions the number of affected tasks at the end of the message, unless it is zero.
    pub fn affected_tasks(mut self, count: usize) -> Self {
        self.wording.details =
            (count > 0).then(|| format!("{} affected", pluralize(count, "task", "tasks")));
        self
    }

    /// Attributes the finding to an object other than a service or node.
    pub fn about(mut self, subject: Subject) -> Self {
        self.about = Some(subject);
        self
    }

    /// Sets the short summary, which is used when the full message does not fit.
    pub fn brief(mut self, brief: impl Into<String>) -> Self {
        self.wording.brief = Some(brief.into());
        self
    }

    /// Sets the explanation of the probable cause.
    pub fn explanation(mut self, why: impl Into<String>) -> Self {
        self.explanation = why.into();
        self
    }

    /// Adds a change that solves the problem, if one is known.
    pub fn fix(mut self, fix: impl Into<Option<Fix>>) -> Self {
        self.fixes.extend(fix.into());
        self
    }

    /// Adds a suggested step.
    pub fn remedy(mut self, remedy: Remedy, description: impl Into<String>) -> Self {
        self.remedies.push((remedy, description.into()));
        self
    }

    /// Adds up to [`MAX_EVIDENCE_ITEMS`] of `tasks` as evidence. If the finding has no logged error
    /// yet, it takes the crash reason of the first task.
    pub fn tasks<'t>(
        mut self,
        cx: &Context<'_>,
        tasks: impl IntoIterator<Item = &'t Task>,
    ) -> Self {
        let tasks = Vec::from_iter(tasks.into_iter().take(MAX_EVIDENCE_ITEMS));
        let reason = || cx.store.crash_reason(tasks.first()?).cloned();
        self.logged_error = self.logged_error.or_else(reason);
        self.evidence.extend(tasks.iter().map(|task| Evidence::task(cx, task)));
        self
    }

    /// Adds evidence that is not tied to a task.
    pub fn fact(mut self, at: impl Into<Option<Timestamp>>, text: impl Into<String>) -> Self {
        self.evidence.push(Evidence { at: at.into(), text: text.into(), task: None });
        self
    }
}

impl Evidence {
    fn task(cx: &Context<'_>, t: &Task) -> Self {
        let node =
            t.node.as_ref().map_or(String::new(), |n| format!(" on {}", cx.store.hostname(n)));
        let exit = t.exit_code.map_or(String::new(), |c| format!(", exit {c}"));
        let err = if t.err.is_empty() { t.message.as_ref() } else { t.err.as_ref() };
        // These two messages only repeat the exit code and the state.
        let is_redundant = err == "started"
            || t.exit_code.is_some_and(|code| err == format!("task: non-zero exit ({code})"));
        let err = if is_redundant { String::new() } else { format!(": {err}") };
        let mut text = format!("{} {}{node}{exit}{err}", cx.store.task_name(t), t.state);
        // The task's node may have details that the managers don't.
        if let Some(container_exit) = cx.store.container_exit(&t.id) {
            if container_exit.out_of_memory {
                text += "; OOM-killed";
            }
            if !container_exit.error.is_empty() && !err.contains(&*container_exit.error) {
                text += &format!("; engine error: {}", container_exit.error);
            }
            if !container_exit.health_output.is_empty() {
                text += &format!("; health check output: {}", container_exit.health_output);
            }
        }
        // A task has no logs if its container was never created or never started.
        let task = (t.container.is_some() && !t.never_started()).then(|| t.id.clone());
        Self { at: t.since, text, task }
    }
}
