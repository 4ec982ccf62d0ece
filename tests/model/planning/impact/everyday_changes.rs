//! Tests of the notes on everyday changes: rare health checks, paused nodes, removals that match
//! nothing, port ranges and major versions.

use skep::{
    action::plan::{HealthGap, Level, UpdateFlags, Uptime},
    cluster::{Port, wiring::fold_port_rows},
};

use super::*;

const SECOND: u64 = 1_000_000_000;

impl Setup {
    fn with_check(self, check: Value) -> Self {
        self.edited(|spec| spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"] = check)
    }

    /// Makes `db` a global service with a task on each node, of which `w1` is paused.
    fn global_with_paused_worker(mounts: &[Value]) -> Self {
        let mut setup = Self::new(2, mounts);
        setup.spec["Mode"] = json!({ "Global": {} });
        setup.cluster.last().mode = Mode::Global;
        for (task, node) in setup.cluster.tasks.iter_mut().zip(["id-of-w1", "id-of-m1"]) {
            task.slot = 0;
            task.node = Some(node.into());
        }
        setup.cluster.nodes[1].availability = Availability::Pause;
        setup
    }

    fn plan_for_worker(&self, from: &str, to: Availability) -> Plan {
        let node = json!({
            "ID": "id-of-w1", "Version": { "Index": 2 }, "Description": { "Hostname": "w1" },
            "Spec": { "Role": "worker", "Availability": from },
        });
        let change = Change::Node(NodeChange::Availability(to));
        Plan::new(ClusterNo(0), &[Document::from_node(&node).unwrap()], &change, &self.store())
    }

    /// Returns the uptime of `db` during a restart.
    fn uptime(&self) -> Uptime {
        let restarted = self.clone().edited(|spec| spec["TaskTemplate"]["ForceUpdate"] = 1.into());
        let target = WriteTarget::Existing { id: "id-of-db".into(), version: 7 };
        let writes = vec![write(StackObject::Service, target, restarted.spec)];
        let mut recording = Recording { writes, ..Recording::default() };
        let stored = json!({ "ID": "id-of-db", "Version": { "Index": 7 }, "Spec": self.spec });
        recording.known_objects.insert(StackObject::Service, stored);

        let plan = StackPlan::new(ClusterNo(0), &recording, &self.store());
        plan.outline(String::new(), "").services[0].uptime
    }
}

fn down_for(shortest: u64, longest: u64) -> Uptime {
    let [shortest, longest] = [shortest, longest].map(Duration::from_secs);
    Uptime::DownUntilHealthy(HealthGap::new(shortest, longest))
}

#[test]
fn downtime_lasts_until_the_first_health_check() {
    let rare = json!({ "Test": ["CMD", "true"], "Interval": 600 * SECOND });
    let single = Setup::new(1, &[]).with_check(rare.clone()).checked();
    assert_eq!(single.uptime(), down_for(600, 600));

    let drain = single.plan_for_worker("active", Availability::Drain);
    assert_eq!(drain.outline(&single.store()).services[0].uptime, down_for(600, 600));

    let outline = single.outline(&Change::Force);
    assert_eq!(
        (outline.headline().level, outline.worst_warning().0),
        (Level::Disruptive, Severity::Note)
    );

    assert!(!single.start_first().uptime().is_down());
    assert!(!Setup::new(2, &[]).with_check(rare).uptime().is_down());
}

#[test]
fn start_period_shortens_the_downtime_only_on_engines_that_check_during_it() {
    let check = json!({ "Test": ["CMD", "true"], "Interval": 600 * SECOND, "StartPeriod": SECOND });
    let mut setup = Setup::new(1, &[]).with_check(check);
    assert_eq!(setup.uptime(), Uptime::DownBriefly);

    setup.cluster.nodes[1].engine = "26.1.5".into();
    assert_eq!(setup.uptime(), down_for(5, 600));
    assert_eq!(setup.pinned().uptime(), down_for(600, 600));
}

#[test]
fn frequent_or_disabled_health_check_keeps_the_downtime_brief() {
    for check in [
        json!({ "Test": ["CMD", "true"], "Interval": 5 * SECOND }),
        json!({ "Test": ["NONE"], "Interval": 600 * SECOND }),
        json!({ "Retries": 5 }),
    ] {
        assert_eq!(Setup::new(1, &[]).with_check(check).uptime(), Uptime::DownBriefly);
    }
}

#[test]
fn update_of_a_global_service_skips_the_paused_node() {
    let mut setup = Setup::global_with_paused_worker(&[]).checked();
    let notes = setup.risks(&Change::Force);
    assert_warnings(&notes, [expected!(PausedNodesKeepOldSpec, "db: w1 is paused")]);
    assert_eq!(notes[0].severity, Severity::Note);
    assert!(!setup.plan(&Change::Force).has_several_tasks(), "only one task is replaced");

    setup.cluster.nodes[1].availability = Availability::Active;
    assert_eq!(setup.risks(&Change::Force), []);
    assert!(setup.plan(&Change::Force).has_several_tasks());
}

#[test]
fn global_service_runs_nowhere_only_if_no_paused_node_keeps_its_task() {
    let mut setup = Setup::global_with_paused_worker(&[]).checked();
    setup.cluster.nodes[0].availability = Availability::Pause;
    let is_shortage = |risk: &Warning| risk.id == WarningId::Unschedulable;
    assert!(!setup.risks(&Change::Force).iter().any(is_shortage));

    let mut excluded = setup.spec.clone();
    excluded["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.hostname==none"] });
    assert!(setup.risks(&Change::Spec(excluded.into())).iter().any(is_shortage));
}

#[test]
fn activation_replaces_only_a_task_that_an_update_has_skipped() {
    let mut setup = Setup::global_with_paused_worker(&[]);
    assert_eq!(risks(&setup.plan_for_worker("pause", Availability::Active)), []);

    Arc::make_mut(&mut setup.cluster.tasks[0].spec).template += 1;
    let plan = setup.plan_for_worker("pause", Availability::Active);
    assert_warnings(&risks(&plan), [expected!(ActivationReplacesTasks, "of db on")]);

    let outline = plan.outline(&setup.store());
    assert!(matches!(outline.services[0].uptime, Uptime::Up { up: 1, running: 2, .. }));
    assert_eq!(outline.worst_warning().0, Severity::Note);
}

#[test]
fn activation_notes_the_major_version_that_it_starts_on_the_data() {
    let mut setup = Setup::global_with_paused_worker(&[volume()]);
    setup.cluster.last().image = "db:2".into();
    Arc::make_mut(&mut setup.cluster.tasks[0].spec).template += 1;

    let note = expected!(MajorVersionChanges, "db", "Version 2", "data in data");
    assert!(note.is_in(&risks(&setup.plan_for_worker("pause", Availability::Active))));
}

fn ports(numbers: std::ops::Range<u64>, protocol: &str) -> impl Iterator<Item = Value> {
    numbers.map(move |number| {
        json!({ "Protocol": protocol, "TargetPort": number, "PublishedPort": number,
            "PublishMode": "ingress" })
    })
}

#[test]
fn removal_that_matches_nothing_suggests_a_spelling_that_matches() {
    let host = json!({ "TargetPort": 5432, "PublishedPort": 18_432, "PublishMode": "host" });
    let shared = [8_080, 8_081].map(|port| json!({ "TargetPort": 90, "PublishedPort": port }));
    let spec = json!({
        "Name": "db",
        "Labels": { "shop.tier": "data" },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Ports": Vec::from_iter(ports(7_000..7_010, "udp").chain([host]).chain(shared)) },
        "TaskTemplate": {
            "Placement": { "Constraints": ["node.role == worker"] },
            "ContainerSpec": { "Image": IMAGE, "DNSConfig": { "Nameservers": ["192.0.2.2"] },
                "Env": ["VERBOSE=1", "A=1"], "Mounts": [volume()],
                "Secrets": [{ "SecretID": "s1", "SecretName": "shop_key", "File": { "Name": "k" } }] },
        },
    });
    let raw = json!({ "ID": "id-of-db", "Version": { "Index": 7 }, "Spec": spec });
    let document = Document::from_service(&raw).unwrap();
    let check = |pairs: &[(&'static str, &str)]| {
        let pairs = Vec::from_iter(pairs.iter().map(|(flag, value)| (*flag, (*value).to_owned())));
        UpdateFlags::from_pairs(&pairs).unmatched_removals(&document, &Store::default())
    };
    let notes = |flag, value: &str| check(&[(flag, value)]).unwrap();

    // What these flags name exists, and would stay.
    for (flag, value, key) in [
        ("publish-rm", "18432", "mode=host,target=5432"),
        ("publish-rm", "18432:5432", "mode=host,target=5432"),
        ("secret-rm", "s1", "shop_key"),
        ("secret-rm", "k", "shop_key"),
        ("mount-rm", "data", "/data"),
    ] {
        let error = check(&[(flag, value)]).unwrap_err().to_string();
        assert!(error.contains(&format!("--{flag} {key}?")), "{error}");
        assert_eq!(notes(flag, key), [], "--{flag} {key}");
    }
    assert!(check(&[("publish-rm", "8080")]).is_err(), "another port has the same target");
    let remove = |value: &str| {
        let flags = UpdateFlags::from_pairs(&[("publish-rm", value.to_owned())]);
        let change = flags.change(&document, &Store::default()).ok()?;
        let plan = Setup::new(1, &[]).with_spec(document.spec.clone()).plan(&change);
        Some(plan.steps[0].after["EndpointSpec"].to_string())
    };
    let remaining = remove("8080:90").unwrap();
    assert!(!remaining.contains("8080") && remaining.contains("8081"), "{remaining}");
    assert_eq!(remove("9999:90"), None);
    let repeated = check(&[("secret-rm", "k"), ("secret-add", "source=shop_key,target=k")]);
    assert_eq!(repeated.unwrap().len(), 1);

    for (flag, value, expected) in [
        ("publish-rm", "7000-7009", Some("7000-7009/udp")),
        ("publish-rm", "80", None),
        ("constraint-rm", "node.role==wroker", Some("node.role == worker")),
        ("secret-rm", "key", Some("shop_key")),
        ("env-rm", "VERBOS", Some("VERBOSE")),
        ("env-rm", "B", None),
        ("label-rm", "shop.teir", Some("shop.tier")),
        ("dns-rm", "192.0.2.1", None),
    ] {
        let found = notes(flag, value);
        assert_warnings(&found, [expected!(RemovalMatchesNothing, format!("--{flag}"), value)]);
        assert_eq!(found[0].severity, Severity::Note);
        let suggestion = found[0].text.split_once(&format!("Did you mean --{flag} "));
        assert_eq!(suggestion.map(|(_, value)| value.trim_matches(['\'', '?'])), expected);
        if let Some(expected) = expected {
            assert_eq!(notes(flag, expected), [], "--{flag} {expected}");
        }
    }

    let [note] = &notes("env-rm", "PASSWORD=plum")[..] else { panic!("expected one note") };
    assert!(!note.to_string().contains("plum"), "{note}");
}

#[test]
fn plan_has_one_flag_and_one_entry_for_a_range_of_ports() {
    let with_ports =
        |list: Vec<Value>| move |spec: &mut Value| spec["EndpointSpec"] = json!({ "Ports": list });
    let setup = Setup::new(1, &[]).edited(with_ports(ports(7_000..7_060, "udp").collect()));
    let change = setup.edit(with_ports(ports(8_000..8_060, "tcp").collect()));
    assert_eq!(
        setup.plan(&change).steps[0].command,
        "docker service update --publish-rm 7000-7059/udp --publish-add 8000-8059:8000-8059 db"
    );

    let diff = &setup.plan(&change).steps[0].diff;
    assert_eq!(diff.iter().filter(|line| line.text.contains("PublishedPort")).count(), 2);
}

#[test]
fn list_of_routes_has_one_row_for_a_range_of_ports() {
    let mut c = cluster().manager("m1").service("relay", 1);
    let entries = ports(80..82, "tcp").chain(ports(7_000..7_060, "udp"));
    c.last().ports = entries.map(|entry| Port::from_spec(&entry)).collect();

    let mut routes = c.store().route_statuses();
    fold_port_rows(&mut routes, |status| Some(status));
    let rows = Vec::from_iter(routes.iter().map(|s| format!("{} {}", s.address, s.target())));
    assert_eq!(rows, [":80 relay:80", ":81 relay:81", ":7000-7059/udp relay:7000-7059"]);
}

#[test]
fn harm_that_cannot_be_undone_is_the_first_warning() {
    let mut setup = Setup::new(1, &[volume()]);
    setup.spec["TaskTemplate"]["ContainerSpec"]["Image"] = "db:16.4".into();
    setup.spec["UpdateConfig"] = json!({ "Order": "start-first" });
    let risks = setup.risks(&Change::Image("db:18.6".into()));
    assert!(risks.len() > 1, "{risks:?}");
    assert_eq!(risks[0].severity, Severity::Danger);
    let permanent = risks.iter().position(|risk| risk.id == WarningId::MajorVersionChanges);
    let milder = risks.iter().position(|risk| risk.severity < Severity::Danger);
    assert!(permanent.is_some() && milder.is_none_or(|at| permanent < Some(at)), "{risks:?}");
}

#[test]
fn major_version_is_a_danger_only_for_a_service_that_keeps_data() {
    let notes = |mounts: &[Value], from: &str, to: &str| {
        let mut setup = Setup::new(1, mounts);
        setup.spec["TaskTemplate"]["ContainerSpec"]["Image"] = from.into();
        let mut risks = setup.risks(&Change::Image(to.into()));
        risks.retain(|risk| risk.id == WarningId::MajorVersionChanges);
        risks
    };
    let upgrade = notes(&[volume()], "db:16.4", "db:18.6");
    assert_warnings(&upgrade, [expected!(MajorVersionChanges, "db", "Version 18", "data in data")]);
    assert_eq!(upgrade[0].severity, Severity::Danger);
    assert_warnings(
        &notes(&[bind("/srv/db")], "db:17-alpine", "db:16"),
        [expected!(MajorVersionChanges, "db", "Version 16", "version 17", "/srv/db")],
    );

    for (from, to) in [
        ("db:16.4", "db:16.9"),
        ("db:2025.12.1", "db:2026.1.0"),
        ("db:250", "db:251"),
        ("db:main-7", "db:main-8"),
        ("db:16", "db:latest"),
        ("db:16", "other:18"),
    ] {
        assert_eq!(notes(&[volume()], from, to), [], "{from} to {to}");
    }
    let mut read_only = volume();
    read_only["ReadOnly"] = true.into();
    for mounts in [vec![], vec![read_only], vec![bind("/var/run/docker.sock")]] {
        assert_eq!(notes(&mounts, "db:16.4", "db:18.6"), []);
    }
}

#[test]
fn change_names_a_network_that_was_removed_afterward() {
    let mut store = cluster().manager("m1").network("backend", "10.0.1.0/24").store();
    let id = store.networks().next().unwrap().id.as_str().to_owned();
    let before = json!({ "TaskTemplate": { "Networks": [{ "Target": id }] } });
    let after = json!({ "TaskTemplate": {} });
    assert_eq!(store.differences(&before, &after), ["network backend removed"]);

    store.apply(Delta::Networks(Vec::new()), NOW);
    assert_eq!(store.differences(&before, &after), ["network backend removed"]);
}
