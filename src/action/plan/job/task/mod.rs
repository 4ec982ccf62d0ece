//! Plans for operations on tasks: a restart, a one-off command, a command in every replica, a
//! file copy, a transfer and a look inside a volume. They have no steps and no diff.

mod browse;
mod copy;
mod entrypoint;
mod one_off;
mod one_off_node;
mod operation;
mod outdated;
mod outline;
mod refusal;
mod restart;
mod transfer;

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Service, Store, Task, Timestamp,
    grant::{ClusterNo, Grant},
    hosts::NodeQuery,
};

pub use self::{
    browse::{ReadKind, VolumeAccess, VolumeRead},
    entrypoint::Invocation,
    operation::{
        CopyDirection, FileCopy, MountPoints, OneOff, RemotePath, TaskOperation, TaskRestart,
    },
    outline::TaskPlan,
    refusal::TaskRefusal,
};
use super::{ShellPlan, transfer::TransferRequest};
use crate::{
    plan::{
        review::{ApprovalError, Approved, ConfirmMode, Confirmation},
        risk::{Severity, Warning, WarningId},
    },
    spec::mask::mask_command,
};

/// The warning that input is waiting on skep's standard input, which a command can't read.
pub const INPUT_IGNORED: &str =
    "The piped input does not reach the command. Use 'skep exec TASK' to pass input.";

/// An operation as the user requested it, before any name has been resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskRequest {
    Restart { task: String },
    Run { service: String, command: Vec<String>, no_entrypoint: bool },
    ExecAll { service: String, command: Vec<String> },
    Copy { source: String, destination: String },
    Transfer(TransferRequest),
    Browse(VolumeRead),
}

pub type ApprovedTaskPlan = Approved<TaskPlan>;

impl ApprovedTaskPlan {
    /// Returns the commands that the plan runs in existing containers.
    pub fn shells(&self) -> Vec<Approved<ShellPlan>> {
        let TaskOperation::ExecAll(shells) = &self.plan().operation else { return Vec::new() };
        shells.iter().map(|shell| Approved::new(shell.clone())).collect()
    }
}

impl TaskPlan {
    /// Plans `request`. `now` makes the name of a temporary service unique.
    ///
    /// # Errors
    /// Fails if the request is invalid, or if its target does not exist or is unsuitable.
    pub fn new(
        cluster: ClusterNo,
        request: &TaskRequest,
        store: &Store,
        now: Timestamp,
    ) -> Result<Self, TaskRefusal> {
        let mut plan = match request {
            TaskRequest::Restart { task } => restart::plan(cluster, store.find_task(task)?, store),
            TaskRequest::Run { service, command, no_entrypoint } => {
                let service = store.find_service(service)?;
                one_off::plan(cluster, service, check_command(command)?, *no_entrypoint, store, now)
            }
            TaskRequest::ExecAll { service, command } => {
                plan_exec_all(cluster, store.find_service(service)?, check_command(command)?, store)
            }
            TaskRequest::Copy { source, destination } => {
                copy::plan(cluster, source, destination, store)
            }
            TaskRequest::Transfer(request) => transfer::plan(cluster, request, store, now),
            TaskRequest::Browse(read) => browse::plan(cluster, read),
        }?;
        plan.warnings.shared_sort_by_key(Warning::rank);
        if plan.warnings.iter().any(|warning| warning.severity == Severity::Danger) {
            plan.confirm = ConfirmMode::Type(plan.confirm_name.clone());
        }
        Ok(plan)
    }

    /// Returns the cluster that the plan was built for.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Warns that the input that is waiting for skep will not reach the plan's command.
    pub fn warn_about_input(&mut self) {
        self.warnings.push(Warning::caution(WarningId::InputIgnored, INPUT_IGNORED));
        self.warnings.shared_sort_by_key(Warning::rank);
    }

    /// Lets a transfer continue if its copy turns out to lack extended attributes or ACLs.
    pub fn accept_losses(&mut self) {
        if let TaskOperation::Transfer(plan) = &mut self.operation {
            plan.accepts_losses = true;
        }
    }

    /// Returns the tasks that the check after the confirmation must read again.
    pub fn subjects(&self, store: &Store) -> skep_cluster::TaskScope {
        let (_, held) = self.footprint();
        let services = held.into_iter().map(|(id, _)| id).chain(self.service());
        let existing = services.filter(|id| store.service(id).is_some());
        skep_cluster::TaskScope::of_services(existing.cloned())
    }

    /// Returns the lookups on the nodes that the warnings depend on.
    pub fn query(&self, store: &Store) -> NodeQuery {
        if let TaskOperation::Transfer(plan) = &self.operation {
            return plan.query.clone();
        }
        let TaskOperation::Restart(restart) = &self.operation else { return NodeQuery::default() };
        let found =
            store.task(&restart.container.task).zip(store.service(&restart.container.service));
        found.map(|(task, service)| restart::assess(task, service, store).query).unwrap_or_default()
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster or the confirmation is wrong.
    pub fn approve<K>(
        self,
        grant: &Grant<K>,
        confirmation: &Confirmation,
    ) -> Result<ApprovedTaskPlan, ApprovalError> {
        if !self.is_applicable() {
            return Err(ApprovalError::NotApplicable);
        }
        self.confirm.for_grant(grant, &self.confirm_name).check(
            self.cluster,
            grant,
            confirmation,
        )?;
        Ok(Approved::new(self))
    }
}

fn check_command(command: &[String]) -> Result<&[String], TaskRefusal> {
    match command.first() {
        Some(program) if !program.is_empty() => Ok(command),
        _ => Err(TaskRefusal::NoCommand),
    }
}

fn plan_exec_all(
    cluster: ClusterNo,
    service: &Service,
    command: &[String],
    store: &Store,
) -> Result<TaskPlan, TaskRefusal> {
    let is_current = |task: &&Task| task.is_wanted() || store.is_running(task);
    let mut tasks: Vec<&Task> = store.tasks_of(&service.id).filter(is_current).collect();
    tasks.shared_sort_by_cached_key(|task| (task.slot, store.task_name(task)));
    let mut shells = Vec::new();
    let mut warnings = Vec::new();
    for task in tasks {
        match ShellPlan::for_task(cluster, task, command.to_vec(), store) {
            Ok(shell) => shells.push(shell),
            Err(reason) => {
                warnings
                    .push(Warning::caution(WarningId::TaskSkipped, format!("Skipped: {reason}")));
            }
        }
    }
    if shells.is_empty() {
        return Err(TaskRefusal::NoRunningTasks { service: service.name.to_string() });
    }
    let command = String::from(store.hidden_values().hide(&mask_command(command)));
    let tasks = name_list(shells.iter().map(|shell| shell.name.as_str()));
    Ok(TaskPlan {
        cluster,
        confirm_name: service.name.to_string(),
        title: format!("exec in all tasks of {}", service.name),
        summary: format!("The command runs in {}.", pluralize(shells.len(), "task", "tasks")),
        command: format!("docker exec CONTAINER {command}"),
        details: vec![("command", command), ("tasks", tasks)],
        warnings,
        confirm: ConfirmMode::Yes,
        operation: TaskOperation::ExecAll(shells),
    })
}
