//! Rolls back a failed deploy as a whole, using a separate plan, and verifies the result.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use skep_action::{
    execute::find,
    plan::{ReadBack, WrittenObjects},
};
use skep_base::text::{clean, shell_quote};
use skep_engine::Engine;
use skep_session::{StackRequest, terminal::Interrupted};

use crate::shared::{
    apply::{ApplyOutcome, PlanApplier},
    error::FAILED,
    output::{print_error, print_notices},
};

/// How long a manager may keep listing a network after its removal.
const STALE_LISTING_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Rolls back a failed deploy if `--rollback-on-failure` is set, or offers to if the session is
/// interactive. Returns the exit code, which reports a failure even if the rollback succeeds.
pub(super) async fn offer_rollback(
    applier: &mut PlanApplier<'_>,
    stack: &str,
    is_automatic: bool,
) -> Result<u8> {
    if !is_automatic && (applier.reviewer.yes || !std::io::stdin().is_terminal()) {
        return Ok(FAILED);
    }
    let Some(deploy) = applier.plan_tracker() else { return Ok(FAILED) };
    let written = deploy.written_objects().clone();
    let healthy = deploy.healthy_new_services();
    let is_all_new = written.is_all_new() && !is_automatic;
    print_notices(&[rollback_heading(is_all_new, &healthy, stack)?]);

    applier.prepare_rollback(is_automatic);
    applier.verb = "rolled back";
    let request = StackRequest::Undo(stack.into(), written.clone());
    let outcome = applier.run(|_| Ok(request.into())).await;

    let rolled_back =
        &applier.plan_tracker().map(|plan| plan.written_objects().clone()).unwrap_or_default();
    let has_converged = match outcome {
        Ok(ApplyOutcome::Unknown) => return Ok(FAILED),
        // The rollback was declined or is impossible, so the result printed earlier still holds.
        Err(error) if rolled_back.is_empty() || error.is::<Interrupted>() => return Err(error),
        Err(error) => {
            print_error(&error);
            false
        }
        Ok(outcome) => matches!(outcome, ApplyOutcome::Converged | ApplyOutcome::NoChanges),
    };
    let left = unrestored(&applier.session.manager_without_timeout(), written, rolled_back).await;
    print_notices(&[if !left.is_empty() {
        format!("the rollback is incomplete: {}", left.join("; "))
    } else if has_converged {
        "the rollback is complete".into()
    } else {
        "all specs were restored, but some services did not converge. See the output above.".into()
    }]);
    Ok(FAILED)
}

/// Returns the heading of the rollback plan, which names any healthy services that it removes.
///
/// # Errors
/// Fails if the deploy only created objects and some of its services are healthy. One failing
/// service is no reason to remove the others.
fn rollback_heading(is_all_new: bool, healthy: &[&str], stack: &str) -> Result<String> {
    let names = clean(&healthy.join(", ")).into_owned();
    if healthy.is_empty() {
        Ok("rollback plan:".into())
    } else if is_all_new {
        bail!(
            "not rolling back, because that would remove healthy services ({names}). To remove the \
             whole stack, run: skep stack rm {}",
            shell_quote(stack)
        )
    } else {
        Ok(format!("rollback plan (removes healthy new services: {names}):"))
    }
}

/// Returns a description of each object that the rollback did not restore.
async fn unrestored(
    engine: &Engine,
    mut written: WrittenObjects,
    rolled_back: &WrittenObjects,
) -> Vec<String> {
    written.clear_unknown_outcomes(rolled_back);
    let started_at = Instant::now();
    loop {
        let left = written.unrestored(&read_objects(engine, &written).await);
        if left.is_empty() || started_at.elapsed() >= STALE_LISTING_TIMEOUT {
            return left;
        }
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}

/// Reads the current state of each object in `written`.
async fn read_objects(engine: &Engine, written: &WrittenObjects) -> Vec<ReadBack> {
    let mut objects = Vec::new();
    for target in written.targets() {
        objects.push(find(engine, &target).await);
    }
    objects
}

#[cfg(test)]
mod tests {
    use super::rollback_heading;

    #[test]
    fn rollback_of_new_stack_is_skipped_if_it_would_remove_healthy_services() {
        let healthy = ["shop_api", "shop_web"];
        let message = rollback_heading(true, &healthy, "shop").unwrap_err().to_string();
        assert!(
            message.contains("(shop_api, shop_web)") && message.ends_with("skep stack rm shop"),
            "{message}"
        );
        let message = rollback_heading(false, &healthy, "shop").unwrap();
        assert!(message.contains("removes healthy new services: shop_api, shop_web"), "{message}");
        assert_eq!(rollback_heading(true, &[], "shop").unwrap(), "rollback plan:");
    }
}
