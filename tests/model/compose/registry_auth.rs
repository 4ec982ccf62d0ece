//! `--with-registry-auth` refreshes the credentials of unchanged services.

use std::collections::BTreeMap;

use skep::{
    action::{
        plan::{CredentialHasher, Credentials, Document, Recording, StackPlan},
        spec::StackObject,
    },
    cluster::{Mode, RestartCondition, TaskState, grant::ClusterNo},
};

use crate::{
    compose::stacks::{plan, recording, sent_spec, stored, swarm},
    expected_warning::{assert_warnings, expected},
};

/// `{"password":"a"}` and `{"password":"b"}`.
const TOKEN_A: &str = "eyJwYXNzd29yZCI6ImEifQ==";
const TOKEN_B: &str = "eyJwYXNzd29yZCI6ImIifQ==";
/// `{}`.
const ANONYMOUS: &str = "e30=";

fn deploy(token: &str) -> Recording {
    let mut deploy = recording(sent_spec(), stored());
    deploy.writes[0].credentials = Some(Credentials(token.into()));
    deploy
}

#[test]
fn unchanged_server_is_written_but_does_not_count_as_a_change() {
    let refresh = plan(&deploy(TOKEN_A));
    let steps = refresh.steps();
    assert!(!refresh.has_changes() && steps.len() == 1);
    assert_eq!((steps[0].change.credentials(), &steps[0].after), (Some(TOKEN_A), &stored()));
    assert_warnings(&refresh.warnings, [expected!(CredentialsRefreshed, "of shop_web.")]);
    assert!(plan(&deploy(ANONYMOUS)).steps().is_empty());
}

#[test]
fn jobs_and_finished_one_shots_are_skipped() {
    let mut job = swarm();
    let mut one_shot = swarm();
    job.last().mode = Mode::GlobalJob;
    one_shot.last().restart.condition = RestartCondition::OnFailure;
    one_shot.tasks.clear();
    for swarm in [job, one_shot.task(1, TaskState::Complete, "", 100)] {
        let plan = StackPlan::new(ClusterNo(0), &deploy(TOKEN_A), &swarm.store());
        assert!(plan.steps().is_empty());
        assert_warnings(&plan.warnings, [expected!(CredentialsSkipped, "of shop_web.")]);
    }
}

#[test]
fn same_credentials_are_sent_again_only_after_another_write() {
    let id = "id-of-shop_web";
    let service = deploy(TOKEN_A).known_objects.by_id(StackObject::Service, id).unwrap().clone();
    let fingerprint = CredentialHasher::new("swarm")
        .fingerprint(TOKEN_A, &Document::from_service(&service).unwrap());
    let sent = BTreeMap::from([(id.to_owned(), fingerprint)]);
    let writes = |mut deploy: Recording| {
        deploy.mark_current_credentials("swarm", &sent);
        plan(&deploy).steps().len()
    };
    assert_eq!(writes(deploy(TOKEN_A)), 0);
    assert_eq!(writes(deploy(TOKEN_B)), 1);
    let mut redeployed = deploy(TOKEN_A);
    let mut service = service;
    service["PreviousSpec"] = stored();
    redeployed.known_objects.insert(StackObject::Service, service);
    assert_eq!(writes(redeployed), 1);
}
