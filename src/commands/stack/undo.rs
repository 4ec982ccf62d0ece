//! Undoing a deploy that failed: as a whole, by a plan of its own, and checked afterwards.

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

/// Time to converge, whatever the deploy had.
const TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// A manager may list a network that is gone for so long.
const LISTED_ON: Duration = Duration::from_secs(10);
/// Time for the Swarm to answer: one that has lost its leader elects another.
const PATIENCE: Duration = Duration::from_secs(60);
/// Between two looks.
const AGAIN: Duration = Duration::from_secs(1);

/// Undoes what a deploy has written: that is offered at a terminal, and done elsewhere if it was asked for. The
/// exit code of the deploy, which has failed.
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
        // It was declined, or can't be done: the deploy stands as it is told above.
        Err(fault) if undone.is_empty() => return Err(fault),
        Err(fault) => {
            complain(&fault.lines);
            false
        }
        Ok(end) => matches!(end, DeployEnd::Converged | DeployEnd::Nothing),
    };
    complain(&[match left(cluster, written.clone(), undone).await {
        Err(why) => format!("it is not known whether all is as it was before: {why}"),
        Ok(left) if !left.is_empty() => {
            format!("not all is as it was before: {}", left.join("; "))
        }
        Ok(_) if has_converged => "all is as it was before".into(),
        Ok(_) => {
            "all specs are as they were before; not every service has converged, look at the lines above"
                .into()
        }
    }]);
    Ok(FAILED)
}

/// The line before the plan of the way back, with the healthy services that it removes.
///
/// # Errors
/// The line in its place: where there was nothing before, those are no price for one that fails.
fn way_back(is_all_new: bool, healthy: &[&str], stack: &str) -> Result<String, String> {
    let names = clean(&healthy.join(", ")).into_owned();
    if healthy.is_empty() {
        Ok("the way back to what was before:".into())
    } else if is_all_new {
        Err(format!(
            "nothing is undone: that would remove healthy services ({names}); skep stack rm {} removes the whole \
             stack",
            quote(stack)
        ))
    } else {
        Ok(format!(
            "the way back to what was before; it removes new services that are healthy ({names}):"
        ))
    }
}

/// Plans the way back from what is written.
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

/// Objects that are not as they were before, each with the reason.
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

/// Reads the objects, each as it is now.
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
    fn healthy_services_are_not_removed_for_one_that_fails() {
        let healthy = ["shop_api", "shop_web"];
        let said = way_back(true, &healthy, "shop").unwrap_err();
        assert!(said.contains("(shop_api, shop_web); skep stack rm shop"), "{said}");
        let said = way_back(false, &healthy, "shop").unwrap();
        assert!(
            said.contains("removes new services that are healthy (shop_api, shop_web)"),
            "{said}"
        );
        assert_eq!(way_back(true, &[], "shop").unwrap(), "the way back to what was before:");
    }
}
