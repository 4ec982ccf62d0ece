//! Plans for running one of the user's plugins.

use skep_cluster::grant::{ClusterNo, WriteGrant};

use crate::{
    plan::review::{ApprovalError, Approved, ConfirmMode, Confirmation, OutlineLine, PlanOutline},
    spec::mask::mask_command,
};

/// A local program to run, with all of its placeholders filled in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PluginPlan {
    pub cluster: ClusterNo,
    /// The ID of the Swarm, for the audit file.
    pub swarm: String,
    /// The manager that the program's `DOCKER_HOST` points to.
    pub endpoint: String,
    /// The plugin's name.
    pub name: String,
    /// The kind and the name of the selected object, if there is one.
    pub target: Option<(&'static str, String)>,
    /// The program and its arguments.
    pub command: Vec<String>,
    /// True if the user has declared that the program changes nothing.
    pub is_safe: bool,
    /// True if the plugin asks for confirmation on every cluster.
    pub always_confirms: bool,
}

/// The reason that a plugin may not run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PluginRefusal {
    #[error("read-only mode allows only plugins that are marked safe")]
    ReadOnly,
    #[error(transparent)]
    NotApproved(#[from] ApprovalError),
}

impl PluginPlan {
    /// Returns the confirmation that the plugin requires, if any. On a production cluster, a plugin
    /// that is not marked safe requires a typed name, like any other write.
    pub fn confirm_mode(&self, grant: Option<&WriteGrant>) -> Option<ConfirmMode> {
        if !self.is_safe && grant.is_some_and(WriteGrant::requires_typed_confirmation) {
            let name = self.target.as_ref().map_or(&self.name, |(_, name)| name);
            return Some(ConfirmMode::Type(name.clone()));
        }
        self.always_confirms.then_some(ConfirmMode::Yes)
    }

    pub fn outline(&self, grant: Option<&WriteGrant>) -> PlanOutline {
        let summary = "The command runs on this machine and is recorded in the audit log.";
        PlanOutline {
            changes: vec![OutlineLine::Field("command", self.display_command())],
            confirm: self.confirm_mode(grant),
            verb: "run",
            ..PlanOutline::new(&format!("run the plugin {}", self.name), summary)
        }
    }

    /// Approves the plan.
    ///
    /// # Errors
    /// Fails if the plugin needs a grant or a confirmation that is missing.
    pub fn approve(
        self,
        grant: Option<&WriteGrant>,
        confirmation: Option<&Confirmation>,
    ) -> Result<Approved<PluginPlan>, PluginRefusal> {
        let mode = self.confirm_mode(grant);
        let confirmation = match mode {
            Some(_) => confirmation.ok_or(ApprovalError::NotConfirmed)?,
            None => &Confirmation::Yes,
        };
        if !self.is_safe {
            let grant = grant.ok_or(PluginRefusal::ReadOnly)?;
            mode.unwrap_or(ConfirmMode::Yes).check(self.cluster, grant, confirmation)?;
        }
        Ok(Approved::new(self))
    }

    /// Formats the command for display and for the audit file, with secrets masked.
    pub fn display_command(&self) -> String {
        mask_command(&self.command)
    }
}
