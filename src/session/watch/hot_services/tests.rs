//! Tests for selecting the services whose tasks are polled.

use super::*;

/// Builds a task list for one service, optionally with a task that is stopping on `stops_on`.
fn read(name: &str, print: u64, stops_on: Option<&str>) -> Streamed {
    let stopping = stops_on.map(|node| (name.into(), node.into())).into_iter().collect();
    Streamed { prints: vec![(name.into(), print)], stopping, ..running(3) }
}

/// Builds a task list in which the first `services` services each have one running task.
fn running(services: usize) -> Streamed {
    let runs = ListedTasks { running: 1, ..ListedTasks::default() };
    let one = |i| (format!("s{i:03}").as_str().into(), runs);
    Streamed { listed: (0..services).map(one).collect(), ..Streamed::default() }
}

fn told(services: &mut HotServices, print: u64, at: Instant) -> f64 {
    services.told(read("web", print, None), false, at).0
}

fn list(version: u64, running: u64) -> Vec<Arc<Service>> {
    let json = format!(
        r#"[{{"ID":"web","Version":{{"Index":{version}}},"Spec":{{"Name":"web"}},"ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":2}}}}]"#
    );
    crate::engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
}

#[test]
fn crash_loop_becomes_less_surprising_with_each_crash() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    assert_eq!(services.take(&list(1, 2), at(0)).0, 0.0, "the initial list is not a change");
    assert_eq!(told(&mut services, 1, at(1)), 0.0);
    assert_eq!(services.take(&list(1, 1), at(20)).0, 1.0);
    assert_eq!(told(&mut services, 2, at(21)), 1.0, "the same crash");
    assert!(told(&mut services, 3, at(26)) < 0.7);
    assert!(told(&mut services, 4, at(32)) < 0.4);
    for more in 0..20 {
        assert_eq!(told(&mut services, 5 + more, at(38 + more * 6)), 0.0);
    }
    assert_eq!(told(&mut services, 99, at(400)), 1.0, "a quiet period resets the surprise");
}

#[test]
fn external_change_restores_full_surprise() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.take(&list(1, 2), at(0));
    for more in 0..9 {
        told(&mut services, more, at(10 + more * 6));
    }
    assert_eq!(services.take(&list(2, 2), at(70)).0, 1.0);
    assert_eq!(told(&mut services, 50, at(80)), 1.0);
    services.touch(&ServiceId::from("web"), at(90));
    assert_eq!(told(&mut services, 51, at(100)), 1.0);
}

/// Builds a service list with the given numbers of converged and unconverged services.
fn many(settled: usize, unsettled: usize) -> Vec<Arc<Service>> {
    let one = |(i, running)| {
        format!(
            r#"{{"ID":"s{i:03}","Version":{{"Index":1}},"Spec":{{"Name":"s{i}"}},"ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":1}}}}"#
        )
    };
    let all = (0..settled).map(|i| (i, 1)).chain((settled..settled + unsettled).map(|i| (i, 0)));
    let json = format!("[{}]", all.map(one).collect::<Vec<_>>().join(","));
    crate::engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
}

fn named(names: &[&str]) -> Vec<ServiceId> {
    names.iter().map(|name| ServiceId::from(*name)).collect()
}

#[test]
fn service_is_hot_while_unconverged_or_recently_changed() {
    let mut services = HotServices::default();
    let start = Instant::now();
    services.take(&many(2, 1), start);
    assert_eq!(services.hot(start), named(&["s002"]), "converged services are not hot");
    services.touch(&ServiceId::from("s000"), start);
    let mut hot = services.hot(start + HOT - Duration::from_millis(1));
    hot.sort();
    assert_eq!(hot, named(&["s000", "s002"]));
    services.told(running(2), true, start);
    assert_eq!(services.hot(start + HOT), named(&["s002"]));
    services.touch_all(start + HOT);
    assert_eq!(services.hot(start + HOT).len(), 3);
    services.told(running(2), true, start + HOT);
    // A visible service is polled by the request for visible tasks instead.
    services.is_attended = true;
    services.watch(named(&["s002", "gone"]));
    assert_eq!(services.in_view(start), named(&["s002"]));
    assert_eq!(services.hot(start + HOT * 2), named(&[]));
    assert_eq!(services.take(&many(2, 0), start).0, 1.0, "a removed service is a surprise");
    assert_eq!(services.in_view(start), named(&[]));
    assert_eq!(services.take(&many(3, 0), start).0, 1.0, "an added service is a surprise");
    assert_eq!(services.take(&many(3, 0), start).0, 0.0);
}

#[test]
fn pending_service_is_polled_less_often_than_changed_service() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let at = |secs| start + Duration::from_secs(secs);
    services.take(&many(2, 2), start);
    services.watch(named(&["s003"]));
    services.told(running(2), true, at(60));
    services.touch(&"s000".into(), at(60));
    assert_eq!(services.hot(at(61)), named(&["s000"]));
    assert_eq!(services.in_view(at(61)), named(&[]));
    assert_eq!(services.in_view(at(60) + TURN), named(&[]));
    services.is_attended = true;
    assert_eq!(services.in_view(at(61)), named(&["s003"]), "the user is active");
    services.told(read("s000", 1, None), false, at(61));
    assert_eq!(services.hot(at(62)), named(&["s000"]), "the changed service stays hot");
    let mut hot = services.hot(at(60) + TURN);
    hot.sort();
    assert_eq!(hot, named(&["s000", "s002"]));
    services.is_attended = false;
    assert_eq!(services.in_view(at(60) + SLOW_TURN), named(&["s003"]));
}

#[test]
fn service_stays_hot_until_its_tasks_are_fetched_and_stopped() {
    let mut services = HotServices::default();
    let start = Instant::now();
    let later = start + Duration::from_secs(600);
    services.take(&many(3, 0), start);
    services.touch(&"s000".into(), start);
    assert_eq!(services.hot(later), named(&["s000"]), "the tasks have not been fetched yet");
    services.told(read("s000", 1, Some("n1")), false, start);
    services.told(read("s001", 1, Some("n2")), false, start);
    services.take(&many(3, 0), start);
    let mut hot = services.hot(later);
    hot.sort();
    assert_eq!(hot, named(&["s000", "s001"]), "the tasks have not stopped yet");
    services.down = HashSet::from(["n2".into()]);
    assert_eq!(services.hot(later), named(&["s000"]), "tasks on a down node are ignored");
    services.told(read("s000", 1, None), false, start);
    assert_eq!(services.hot(later), named(&[]));
    // A sweep also updates the stopping tasks.
    let whole = |stops_on| Streamed { prints: Vec::new(), ..read("s002", 1, stops_on) };
    services.told(whole(Some("n1")), true, start);
    assert_eq!(services.hot(later), named(&["s002"]));
    services.told(whole(None), true, start);
    assert_eq!(services.hot(later), named(&[]));
}

#[test]
fn many_hot_services_are_polled_round_robin() {
    let mut services = HotServices::default();
    let now = Instant::now();
    services.take(&many(0, FEW), now);
    assert_eq!(services.few_hot(now).map(|few| few.len()), Some(FEW));
    services.take(&many(0, FEW + 1), now);
    assert_eq!(services.few_hot(now), None);
    services.take(&many(0, BATCH), now);
    assert_eq!(services.hot(now).len(), BATCH);
    let all = BATCH * 2 + 7;
    services.take(&many(0, all), now);
    let mut turns = HashSet::new();
    for turn in 1..=3 {
        let batch = services.hot(now);
        assert_eq!(batch.len(), BATCH);
        turns.extend(batch);
        assert_eq!(turns.len(), (turn * BATCH).min(all), "round {turn}");
    }
    services.watch(many(0, all).iter().map(|service| service.id.clone()).collect());
    assert_eq!(services.in_view(now).len(), BATCH);
}

#[test]
fn updating_service_is_hot_and_completed_job_is_not() {
    let one = |rest: &str| {
        let json = format!(r#"[{{"ID":"web","Version":{{"Index":1}},{rest}}}]"#);
        crate::engine::ServiceReader::default().read(json.as_bytes()).unwrap().items
    };
    let (mut services, start) = (HotServices::default(), Instant::now());
    let at = |secs| start + Duration::from_secs(secs);
    let updating = r#""Spec":{"Name":"web"},"UpdateStatus":{"State":"updating"},
            "ServiceStatus":{"RunningTasks":1,"DesiredTasks":1}"#;
    services.take(&one(updating), start);
    assert_eq!(services.hot(at(60)), named(&["web"]), "hot despite matching counts");
    for more in 0..20 {
        told(&mut services, more, at(100 + more * 6));
    }
    assert_eq!(told(&mut services, 99, at(220)), 1.0, "every change is a surprise");

    let job = |running, completed| {
        one(&format!(
            r#""Spec":{{"Name":"web","Mode":{{"ReplicatedJob":{{"TotalCompletions":3}}}}}},
                "ServiceStatus":{{"RunningTasks":{running},"DesiredTasks":1,"CompletedTasks":{completed}}}"#
        ))
    };
    let mut services = HotServices::default();
    services.take(&job(0, 3), start);
    assert_eq!(services.hot(at(60)), named(&[]), "the job has completed");
    assert_eq!(services.take(&job(0, 2), at(60)).0, 1.0, "the job is running again");
}

/// A task died and was replaced between two pulses, so only the sweep saw it missing.
#[test]
fn service_stays_hot_until_task_list_matches_counts() {
    let (mut services, start) = (HotServices::default(), Instant::now());
    services.take(&many(3, 0), start);
    services.told(running(2), true, start);
    services.take(&many(3, 0), start + TURN);
    assert_eq!(services.hot(start + TURN), named(&["s002"]));
    services.told(read("s002", 1, None), false, start + TURN);
    assert_eq!(services.hot(start + HOT * 2), named(&[]));
}

#[test]
fn crash_looping_service_is_polled_even_while_all_replicas_run() {
    let (mut services, start) = (HotServices::default(), Instant::now());
    services.take(&many(1, 0), start);
    let listed =
        [("s000".into(), ListedTasks { running: 1, failed: 4, ..ListedTasks::default() })].into();
    services.told(Streamed { listed, ..Streamed::default() }, true, start);
    assert_eq!(services.hot(start + SLOW_TURN), named(&["s000"]));
    assert_eq!(services.take(&many(0, 1), start + TURN), Surprise::NONE);
    assert_eq!(services.hot(start + TURN), named(&[]));
}

#[test]
fn count_mismatch_is_surprising_only_once() {
    let (mut services, start) = (HotServices::default(), Instant::now());
    let at = |secs| start + Duration::from_secs(secs);
    services.take(&many(3, 0), at(0));
    assert_eq!(services.recounted(at(0)), Surprise::NONE, "no tasks have been fetched");
    services.told(running(3), true, at(0));
    assert_eq!(services.recounted(at(100)), Surprise::NONE);
    services.told(running(2), true, at(200));
    assert_eq!(services.recounted(at(201)), Surprise::FULL);
    assert_eq!(services.hot(at(201)), named(&["s002"]));
    services.told(running(2), true, at(202));
    assert_eq!(services.recounted(at(300)), Surprise::NONE, "the mismatch is not new");
    services.told(running(3), true, at(301));
    services.told(running(2), true, at(302));
    assert_eq!(services.recounted(at(303)), Surprise::FULL, "the counts matched in between");
}

#[test]
fn starting_service_is_detected_on_first_fetch_unless_it_restarts_regularly() {
    let (mut services, now) = (HotServices::default(), Instant::now());
    services.take(&many(1, 3), now);
    let list = || {
        let starts = ListedTasks { starting: 1, ..ListedTasks::default() };
        let listed = [
            ("s000".into(), ListedTasks::default()),
            ("s001".into(), ListedTasks { failed: 1, ..starts }),
            ("s002".into(), ListedTasks { failed: 4, ..starts }),
            ("s003".into(), ListedTasks { completed: 1, ..starts }),
            ("gone".into(), starts),
        ];
        Streamed { listed: listed.into(), ..Streamed::default() }
    };
    assert_eq!(services.found_starting(&list()), named(&["s001"]));
    services.told(list(), true, now);
    assert_eq!(services.found_starting(&list()), named(&[]), "only the first fetch counts");
}
