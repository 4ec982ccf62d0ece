//! Confirms and applies the plans that free disk space on nodes.

use std::io::{IsTerminal, Write};

use anyhow::{Result, anyhow};
use skep_action::{
    cleanup::CleanupExecutor,
    plan::cleanup::{ApprovedCleanup, CleanupPlan, CleanupProgress},
};
use skep_base::text::{bar, clean};
use skep_cluster::{NodeId, grant::CleanupGrant};
use skep_engine::Engine;
use skep_session::{Needs, access::NodeEngines, direct::DirectSession, job::start_cleanup};

use crate::{
    CommandContext,
    shared::{
        apply::{Reviewer, grant_for},
        args::ConfirmArgs,
        error::FAILED,
        output::{print, print_notices},
    },
};

/// The width of the progress bar in columns.
const BAR_WIDTH: usize = 30;

/// The connections for the removal of a named object from one node.
pub struct NodeRemoval {
    pub session: DirectSession,
    pub node: NodeId,
    pub engine: Engine,
    engines: NodeEngines,
    grant: Option<CleanupGrant>,
    confirm: ConfirmArgs,
}

impl NodeRemoval {
    pub async fn open(cx: &CommandContext<'_>, node: &str, confirm: ConfirmArgs) -> Result<Self> {
        let grant = grant_for(cx.cluster()?, confirm)?;
        let session = cx.open(Needs::specs()).await?;
        let node = session.store().find_node(node)?.id.clone();

        let engines = session.nodes().on_request();
        engines.log_in(std::slice::from_ref(&node)).await;
        let engine =
            engines.engine(&node).await.map_err(|e| anyhow!("{}; {}", e.reason, e.hint))?;
        Ok(Self { session, node, engine, engines, grant, confirm })
    }

    /// Applies `plan` after confirmation, and returns the exit code.
    pub async fn run(self, cx: &CommandContext<'_>, plan: CleanupPlan) -> Result<u8> {
        let reviewer = Reviewer {
            refusal: "nothing was removed".into(),
            ..Reviewer::new(cx.cluster()?, self.confirm)
        };
        let mut outline = plan.brief_outline();
        if plan.is_blocked_by_containers {
            outline
                .blockers
                .iter_mut()
                .for_each(|text| *text += " Add --with-containers to remove both.");
        }
        let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
        let Some(approved) = reviewer.review(&outline, self.grant.as_ref(), approve).await? else {
            return Ok(0);
        };

        let progress = apply(cx, approved, &self.session, &self.engines).await;
        print(format!("{}\n", clean(&progress.summary())))?;
        Ok(if progress.is_success() { 0 } else { FAILED })
    }
}

/// Runs the removals, with a progress bar if stderr is a terminal, and prints the failures.
pub async fn apply(
    cx: &CommandContext<'_>,
    approved: ApprovedCleanup,
    session: &DirectSession,
    engines: &NodeEngines,
) -> CleanupProgress {
    let mut progress = CleanupProgress::new(approved.plan());
    let executor = CleanupExecutor::new(approved, cx.audit(), session.swarm_name());
    let mut reports = start_cleanup(executor, session.manager(), engines.clone());
    let is_terminal = std::io::stderr().is_terminal();
    loop {
        if is_terminal {
            let (done, total) = progress.counts();
            let filled = bar(done as u64, total as u64, BAR_WIDTH);
            let _ = write!(std::io::stderr(), "\r{filled} {done}/{total}");
        }
        let Some(report) = reports.recv().await else { break };
        progress.record(report);
    }
    if is_terminal {
        let _ = writeln!(std::io::stderr());
    }
    print_notices(&progress.failures());
    if let Some(error) = &progress.audit_error {
        print_notices(&[format!("some removals are missing from the audit file: {error}")]);
    }
    progress
}
