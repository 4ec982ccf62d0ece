//! Tests for selecting the services whose tasks are polled.

use super::*;

/// Builds a task list for one service, optionally with a task that is stopping on `stopping_node`.
fn task_summary(name: &str, fingerprint: u64, stopping_node: Option<&str>) -> TaskListSummary {
    let stopping = stopping_node.map(|node| (name.into(), node.into())).into_iter().collect();
    TaskListSummary { fingerprints: vec![(name.into(), fingerprint)], stopping, ..running(3) }
}

/// Builds a task list in which the first `services` services each have one running task.
fn running(services: usize) -> TaskListSummary {
    let counts = ServiceTaskCounts { running: 1, ..ServiceTaskCounts::default() };
    let entry = |i| (format!("s{i:03}").as_str().into(), counts);
    TaskListSummary { counts: (0..services).map(entry).collect(), ..TaskListSummary::default() }
}

fn surprise_from_tasks(services: &mut HotServices, fingerprint: u64, at: Instant) -> f64 {
    services.update_tasks(task_summary("web", fingerprint, None), false, at).0
}

fn list(version: u64, running: u64) -> Vec<Arc<Service>> {
    let json = format!(
        r#"[{{"ID":"web","Version":{{"Index":{version}}},"Spec":{{"Name":"web"}},"ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":2}}}}]"#
    );
    skep_engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
}

#[test]
fn crash_loop_becomes_less_surprising_with_each_crash() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    assert_eq!(
        services.update_services(&list(1, 2), at(0)).0,
        0.0,
        "the initial list is not a change"
    );
    assert_eq!(surprise_from_tasks(&mut services, 1, at(1)), 0.0);
    assert_eq!(services.update_services(&list(1, 1), at(20)).0, 1.0);
    assert_eq!(surprise_from_tasks(&mut services, 2, at(21)), 1.0, "the same crash");
    assert!(surprise_from_tasks(&mut services, 3, at(26)) < 0.7);
    assert!(surprise_from_tasks(&mut services, 4, at(32)) < 0.4);
    for step in 0..20 {
        assert_eq!(surprise_from_tasks(&mut services, 5 + step, at(38 + step * 6)), 0.0);
    }
    assert_eq!(
        surprise_from_tasks(&mut services, 99, at(400)),
        1.0,
        "a quiet period resets the surprise"
    );
}

#[test]
fn external_change_restores_full_surprise() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.update_services(&list(1, 2), at(0));
    for step in 0..9 {
        surprise_from_tasks(&mut services, step, at(10 + step * 6));
    }
    assert_eq!(services.update_services(&list(2, 2), at(70)).0, 1.0);
    assert_eq!(surprise_from_tasks(&mut services, 50, at(80)), 1.0);
    services.mark_changed(&ServiceId::from("web"), at(90));
    assert_eq!(surprise_from_tasks(&mut services, 51, at(100)), 1.0);
}

/// Builds a service list with the given numbers of converged and unconverged services.
fn service_list(converged: usize, unconverged: usize) -> Vec<Arc<Service>> {
    let service_json = |(i, running)| {
        format!(
            r#"{{"ID":"s{i:03}","Version":{{"Index":1}},"Spec":{{"Name":"s{i}"}},"ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":1}}}}"#
        )
    };
    let all =
        (0..converged).map(|i| (i, 1)).chain((converged..converged + unconverged).map(|i| (i, 0)));
    let json = format!("[{}]", all.map(service_json).collect::<Vec<_>>().join(","));
    skep_engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
}

fn service_ids(names: &[&str]) -> Vec<ServiceId> {
    names.iter().map(|name| ServiceId::from(*name)).collect()
}

#[test]
fn service_is_hot_while_unconverged_or_recently_changed() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.update_services(&service_list(2, 1), start);
    assert_eq!(services.hot(start), service_ids(&["s002"]), "converged services are not hot");
    services.mark_changed(&ServiceId::from("s000"), start);
    let mut hot = services.hot(start + HOT_DURATION - Duration::from_millis(1));
    hot.sort();
    assert_eq!(hot, service_ids(&["s000", "s002"]));
    services.update_tasks(running(2), true, start);
    assert_eq!(services.hot(start + HOT_DURATION), service_ids(&["s002"]));
    services.mark_all_changed(start + HOT_DURATION);
    assert_eq!(services.hot(start + HOT_DURATION).len(), 3);
    services.update_tasks(running(2), true, start + HOT_DURATION);
    // A visible service is polled by the request for visible tasks instead.
    services.is_user_active = true;
    services.poll_services(service_ids(&["s002", "gone"]));
    assert_eq!(services.in_view(start), service_ids(&["s002"]));
    assert_eq!(services.hot(start + HOT_DURATION * 2), service_ids(&[]));
    assert_eq!(
        services.update_services(&service_list(2, 0), start).0,
        1.0,
        "a removed service is a surprise"
    );
    assert_eq!(services.in_view(start), service_ids(&[]));
    assert_eq!(
        services.update_services(&service_list(3, 0), start).0,
        1.0,
        "an added service is a surprise"
    );
    assert_eq!(services.update_services(&service_list(3, 0), start).0, 0.0);
}

#[test]
fn pending_service_is_polled_less_often_than_changed_service() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.update_services(&service_list(2, 2), start);
    services.poll_services(service_ids(&["s003"]));
    services.update_tasks(running(2), true, at(60));
    services.mark_changed(&"s000".into(), at(60));
    assert_eq!(services.hot(at(61)), service_ids(&["s000"]));
    assert_eq!(services.in_view(at(61)), service_ids(&[]));
    assert_eq!(services.in_view(at(60) + MIN_POLL_INTERVAL), service_ids(&[]));
    services.is_user_active = true;
    assert_eq!(services.in_view(at(61)), service_ids(&["s003"]), "the user is active");
    services.update_tasks(task_summary("s000", 1, None), false, at(61));
    assert_eq!(services.hot(at(62)), service_ids(&["s000"]), "the changed service stays hot");
    let mut hot = services.hot(at(60) + MIN_POLL_INTERVAL);
    hot.sort();
    assert_eq!(hot, service_ids(&["s000", "s002"]));
    services.is_user_active = false;
    assert_eq!(services.in_view(at(60) + IDLE_POLL_INTERVAL), service_ids(&["s003"]));
}

#[test]
fn service_stays_hot_until_its_tasks_are_fetched_and_stopped() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let later = start + Duration::from_secs(600);
    services.update_services(&service_list(3, 0), start);
    services.mark_changed(&"s000".into(), start);
    assert_eq!(services.hot(later), service_ids(&["s000"]), "the tasks have not been fetched yet");
    services.update_tasks(task_summary("s000", 1, Some("n1")), false, start);
    services.update_tasks(task_summary("s001", 1, Some("n2")), false, start);
    services.update_services(&service_list(3, 0), start);
    let mut hot = services.hot(later);
    hot.sort();
    assert_eq!(hot, service_ids(&["s000", "s001"]), "the tasks have not stopped yet");
    services.down_nodes = HashSet::from(["n2".into()]);
    assert_eq!(services.hot(later), service_ids(&["s000"]), "tasks on a down node are ignored");
    services.update_tasks(task_summary("s000", 1, None), false, start);
    assert_eq!(services.hot(later), service_ids(&[]));
    // A sweep also updates the stopping tasks.
    let sweep = |stopping_node| TaskListSummary {
        fingerprints: Vec::new(),
        ..task_summary("s002", 1, stopping_node)
    };
    services.update_tasks(sweep(Some("n1")), true, start);
    assert_eq!(services.hot(later), service_ids(&["s002"]));
    services.update_tasks(sweep(None), true, start);
    assert_eq!(services.hot(later), service_ids(&[]));
}

#[test]
fn many_hot_services_are_polled_round_robin() {
    let mut services = HotServices::default();
    let now = Instant::now();
    services.update_services(&service_list(0, MAX_MERGED_SERVICES), now);
    assert_eq!(services.mergeable_hot(now).map(|merged| merged.len()), Some(MAX_MERGED_SERVICES));
    services.update_services(&service_list(0, MAX_MERGED_SERVICES + 1), now);
    assert_eq!(services.mergeable_hot(now), None);
    services.update_services(&service_list(0, MAX_SERVICES_PER_REQUEST), now);
    assert_eq!(services.hot(now).len(), MAX_SERVICES_PER_REQUEST);
    let all = MAX_SERVICES_PER_REQUEST * 2 + 7;
    services.update_services(&service_list(0, all), now);
    let mut polled = HashSet::new();
    for round in 1..=3 {
        let batch = services.hot(now);
        assert_eq!(batch.len(), MAX_SERVICES_PER_REQUEST);
        polled.extend(batch);
        assert_eq!(polled.len(), (round * MAX_SERVICES_PER_REQUEST).min(all), "round {round}");
    }
    services.poll_services(service_list(0, all).iter().map(|service| service.id.clone()).collect());
    assert_eq!(services.in_view(now).len(), MAX_SERVICES_PER_REQUEST);
}

#[test]
fn updating_service_is_hot_and_completed_job_is_not() {
    let single_service = |fields: &str| {
        let json = format!(r#"[{{"ID":"web","Version":{{"Index":1}},{fields}}}]"#);
        skep_engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
    };
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    let updating = r#""Spec":{"Name":"web"},"UpdateStatus":{"State":"updating"},
            "ServiceStatus":{"RunningTasks":1,"DesiredTasks":1}"#;
    services.update_services(&single_service(updating), start);
    assert_eq!(services.hot(at(60)), service_ids(&["web"]), "hot despite matching counts");
    for step in 0..20 {
        surprise_from_tasks(&mut services, step, at(100 + step * 6));
    }
    assert_eq!(surprise_from_tasks(&mut services, 99, at(220)), 1.0, "every change is a surprise");

    let job = |running, completed| {
        single_service(&format!(
            r#""Spec":{{"Name":"web","Mode":{{"ReplicatedJob":{{"TotalCompletions":3}}}}}},
                "ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":1,"CompletedTasks":{completed}}}"#
        ))
    };
    let mut services = HotServices::default();
    services.update_services(&job(0, 3), start);
    assert_eq!(services.hot(at(60)), service_ids(&[]), "the job has completed");
    assert_eq!(services.update_services(&job(0, 2), at(60)).0, 1.0, "the job is running again");
}

/// A task died and was replaced between two pulses, so only the sweep saw it missing.
#[test]
fn service_stays_hot_until_task_list_matches_counts() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.update_services(&service_list(3, 0), start);
    services.update_tasks(running(2), true, start);
    services.update_services(&service_list(3, 0), start + MIN_POLL_INTERVAL);
    assert_eq!(services.hot(start + MIN_POLL_INTERVAL), service_ids(&["s002"]));
    services.update_tasks(task_summary("s002", 1, None), false, start + MIN_POLL_INTERVAL);
    assert_eq!(services.hot(start + HOT_DURATION * 2), service_ids(&[]));
}

#[test]
fn crash_looping_service_is_polled_even_while_all_replicas_run() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.update_services(&service_list(1, 0), start);
    let listed = [(
        "s000".into(),
        ServiceTaskCounts { running: 1, failed: 4, ..ServiceTaskCounts::default() },
    )]
    .into();
    services.update_tasks(
        TaskListSummary { counts: listed, ..TaskListSummary::default() },
        true,
        start,
    );
    assert_eq!(services.hot(start + IDLE_POLL_INTERVAL), service_ids(&["s000"]));
    assert_eq!(
        services.update_services(&service_list(0, 1), start + MIN_POLL_INTERVAL),
        Surprise::NONE
    );
    assert_eq!(services.hot(start + MIN_POLL_INTERVAL), service_ids(&["s000"]), "a new count");
}

#[test]
fn count_mismatch_is_surprising_only_once() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.update_services(&service_list(3, 0), at(0));
    assert_eq!(services.check_counts(at(0)), Surprise::NONE, "no tasks have been fetched");
    services.update_tasks(running(3), true, at(0));
    assert_eq!(services.check_counts(at(100)), Surprise::NONE);
    services.update_tasks(running(2), true, at(200));
    assert_eq!(services.check_counts(at(201)), Surprise::FULL);
    assert_eq!(services.hot(at(201)), service_ids(&["s002"]));
    services.update_tasks(running(2), true, at(202));
    assert_eq!(services.check_counts(at(300)), Surprise::NONE, "the mismatch is not new");
    services.update_tasks(running(3), true, at(301));
    services.update_tasks(running(2), true, at(302));
    assert_eq!(services.check_counts(at(303)), Surprise::FULL, "the counts matched in between");
}

#[test]
fn starting_service_is_detected_on_first_fetch_unless_it_restarts_regularly() {
    let mut services = HotServices::default();
    let now = Instant::now();
    services.update_services(&service_list(1, 3), now);
    let list = || {
        let starting = ServiceTaskCounts { starting: 1, ..ServiceTaskCounts::default() };
        let listed = [
            ("s000".into(), ServiceTaskCounts::default()),
            ("s001".into(), ServiceTaskCounts { failed: 1, ..starting }),
            ("s002".into(), ServiceTaskCounts { failed: 4, ..starting }),
            ("s003".into(), ServiceTaskCounts { completed: 1, ..starting }),
            ("gone".into(), starting),
        ];
        TaskListSummary { counts: listed.into(), ..TaskListSummary::default() }
    };
    assert_eq!(services.starting_on_first_fetch(&list()), service_ids(&["s001"]));
    services.update_tasks(list(), true, now);
    assert_eq!(
        services.starting_on_first_fetch(&list()),
        service_ids(&[]),
        "only the first fetch counts"
    );
}

#[test]
fn exit_ends_the_quiet_until_the_service_has_settled() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.update_services(&service_list(3, 0), start);
    services.poll_services(service_ids(&["s000"]));
    assert!(services.is_quiet(start));
    assert_eq!(services.record_exit(&"unknown".into(), start), Surprise::NONE);
    assert_eq!(services.record_exit(&"s000".into(), start), Surprise::FULL);
    services.update_tasks(running(3), true, start);
    assert!(!services.is_quiet(start), "a service on screen counts too");
    assert!(services.is_quiet(start + HOT_DURATION));
}

#[test]
fn failure_counts_as_recent_for_a_while_but_a_completed_task_does_not() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.update_services(&service_list(1, 0), start);
    let mut is_recent_after = |counts: ServiceTaskCounts, now| {
        let counts = [("s000".into(), counts)].into();
        services.update_tasks(TaskListSummary { counts, ..TaskListSummary::default() }, true, now);
        services.has_recent_failure(now)
    };
    let completed = ServiceTaskCounts { completed: 3, ..ServiceTaskCounts::default() };
    assert!(!is_recent_after(completed, start));
    assert!(is_recent_after(ServiceTaskCounts { failed: 1, ..completed }, start));
    assert!(!is_recent_after(completed, start + RECENT_FAILURE_WINDOW));
}

#[test]
fn large_pending_service_is_polled_rarely_until_a_task_starts() {
    let list = |running: u64| {
        let json = format!(
            r#"[{{"ID":"web","Version":{{"Index":1}},"Spec":{{"Name":"web"}},"ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":25000}}}}]"#
        );
        skep_engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
    };
    let mut services = HotServices { is_user_active: true, ..HotServices::default() };
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.update_services(&list(0), start);
    services.update_tasks(running(0), true, start);
    assert_eq!(services.mergeable_hot(at(30)), Some(Vec::new()));
    assert_eq!(services.hot(at(60)), service_ids(&["web"]));

    services.update_tasks(running(0), true, at(60));
    services.update_services(&list(1), at(61));
    assert_eq!(services.hot(at(61)), service_ids(&["web"]));
}

#[test]
fn flapping_service_is_fetched_once_for_each_change_of_its_count() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    let tasks = |running| TaskListSummary {
        fingerprints: vec![("web".into(), running)],
        counts: [("web".into(), ServiceTaskCounts { running, ..Default::default() })].into(),
        ..TaskListSummary::default()
    };
    services.update_services(&list(1, 2), at(0));
    services.update_tasks(tasks(2), false, at(0));
    for step in 1..20 {
        let now = at(step * 3);
        let running = 2 - step % 2;
        services.update_services(&list(1, running), now);
        assert!(services.has_outdated_tasks());
        assert_eq!(services.hot(now), service_ids(&["web"]), "step {step}");
        services.update_tasks(tasks(running), false, now);
        assert!(!services.has_outdated_tasks());
    }
    // A task on a node that is down can keep the two counts apart for good.
    services.update_services(&list(1, 2), at(60));
    services.update_tasks(tasks(1), false, at(60));
    services.update_services(&list(1, 2), at(61));
    assert_eq!(services.hot(at(61)), service_ids(&[]));
}
