//! Rolls back a failed deploy as a whole, using a separate plan, and verifies the result.

use std::{
    io::IsTerminal,
    time::{Duration, Instant},
};

use super::{deploy::Deployer, progress::DeployEnd};
use crate::{
    action::{
        execute::find,
        plan::{ReadObject, Recording, StackPlan, WrittenObjects},
    },
    commands::{
        fault::{FAILED, Fault, fault},
        output::complain,
        read_swarms::{first_loaded, first_manager},
    },
    connect::Wanted,
    engine::Engine,
    grant::ClusterNo,
    text::{clean, quote},
};

/// How long the rollback has to converge, regardless of the deploy's `--timeout`.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long a manager may keep listing a network after its removal.
const LISTED_ON: Duration = Duration::from_secs(10);
/// How long to retry planning. A Swarm that has lost its leader needs time to elect a new one.
const PATIENCE: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_secs(1);

/// Rolls back a failed deploy if `--rollback-on-failure` is set, or offers to if the session is
/// interactive. Returns the exit code, which reports a failure even if the rollback succeeds.
pub(super) async fn offer(deployer: Deployer<'_>, stack: &str) -> Result<u8, Fault> {
    let answers = deployer.answers;
    if !answers.go_back && (answers.yes || !std::io::stdin().is_terminal()) {
        return Ok(FAILED);
    }
    let (cluster, written) = (deployer.cluster, deployer.progress.written_objects().clone());
    let healthy = deployer.progress.made_and_healthy();
    match way_back(written.is_all_new() && !answers.go_back, &healthy, stack) {
        Ok(said) => complain(&[said]),
        Err(stays) => {
            complain(&[stays]);
            return Ok(FAILED);
        }
    }
    let mut undoing = deployer.into_undoing(TIMEOUT);
    let end = undoing.carry_out(async || plan(cluster, stack, &written).await).await;
    let undone = undoing.progress.written_objects();
    let has_converged = match end {
        Ok(DeployEnd::Left(code)) => return Ok(code),
        // The rollback was declined or is impossible, so the result printed earlier still holds.
        Err(fault) if undone.is_empty() => return Err(fault),
        Err(fault) => {
            complain(&fault.lines);
            false
        }
        Ok(end) => matches!(end, DeployEnd::Converged | DeployEnd::Nothing),
    };
    complain(&[match left(cluster, written.clone(), undone).await {
        Err(why) => format!("cannot verify the rollback: {why}"),
        Ok(left) if !left.is_empty() => {
            format!("the rollback is incomplete: {}", left.join("; "))
        }
        Ok(_) if has_converged => "the rollback is complete".into(),
        Ok(_) => {
            "all specs were restored, but some services did not converge. See the output above."
                .into()
        }
    }]);
    Ok(FAILED)
}

/// Returns the heading of the rollback plan, which names any healthy services that it removes.
///
/// # Errors
/// Returns a message to print instead of rolling back if the deploy only created objects and some
/// of its services are healthy. One failing service is no reason to remove the others.
fn way_back(is_all_new: bool, healthy: &[&str], stack: &str) -> Result<String, String> {
    let names = clean(&healthy.join(", ")).into_owned();
    if healthy.is_empty() {
        Ok("rollback plan:".into())
    } else if is_all_new {
        Err(format!(
            "not rolling back, because that would remove healthy services ({names}). To remove the \
             whole stack, run: skep stack rm {}",
            quote(stack)
        ))
    } else {
        Ok(format!("rollback plan (removes healthy new services: {names}):"))
    }
}

/// Plans the rollback of the objects in `written`, retrying on errors for up to `PATIENCE`.
async fn plan(cluster: &Wanted, stack: &str, written: &WrittenObjects) -> Result<StackPlan, Fault> {
    let begun = Instant::now();
    loop {
        match try_plan(cluster, stack, written).await {
            Err(_) if begun.elapsed() < PATIENCE => tokio::time::sleep(AGAIN).await,
            planned => return planned.map_err(fault(FAILED)),
        }
    }
}

async fn try_plan(
    cluster: &Wanted,
    stack: &str,
    written: &WrittenObjects,
) -> Result<StackPlan, String> {
    let (loaded, found) = first_loaded(cluster, async |engine| read(engine, written).await).await?;
    if let Some(ReadObject::Unreadable(why)) =
        found.iter().find(|one| matches!(one, ReadObject::Unreadable(_)))
    {
        return Err(why.clone());
    }
    let recording = Recording::way_back(stack, written, &found);
    Ok(StackPlan::new(ClusterNo(0), &recording, &loaded.store))
}

/// Returns a description of each object that the rollback did not restore.
async fn left(
    cluster: &Wanted,
    mut written: WrittenObjects,
    undone: &WrittenObjects,
) -> Result<Vec<String>, String> {
    written.end_doubts(undone);
    let (engine, _) = first_manager(cluster).await?;
    let begun = Instant::now();
    loop {
        let left = written.not_as_before(&read(&engine, &written).await);
        if left.is_empty() || begun.elapsed() >= LISTED_ON {
            return Ok(left);
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// Reads the current state of each object in `written`.
async fn read(engine: &Engine, written: &WrittenObjects) -> Vec<ReadObject> {
    let mut found = Vec::new();
    for target in written.targets() {
        found.push(find(engine, &target).await);
    }
    found
}

#[cfg(test)]
mod tests {
    use super::way_back;

    #[test]
    fn rollback_of_new_stack_is_skipped_if_it_would_remove_healthy_services() {
        let healthy = ["shop_api", "shop_web"];
        let said = way_back(true, &healthy, "shop").unwrap_err();
        assert!(
            said.contains("(shop_api, shop_web)") && said.ends_with("skep stack rm shop"),
            "{said}"
        );
        let said = way_back(false, &healthy, "shop").unwrap();
        assert!(said.contains("removes healthy new services: shop_api, shop_web"), "{said}");
        assert_eq!(way_back(true, &[], "shop").unwrap(), "rollback plan:");
    }
}
