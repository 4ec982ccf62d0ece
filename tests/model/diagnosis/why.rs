//! Tests investigations: the evidence that the rules ask for, and the chains that result from it.

use std::{sync::Arc, time::Duration};

use serde_json::json;
use skep::{
    cluster::{
        Availability, Delta, Mode, Store, TaskState, Timestamp, UpdateState, evidence::Reading,
        hosts::HostReading, logs::ErrorKind, wiring::SocketCheck,
    },
    commands::{ClusterSnapshot, check},
    triage::{
        Context, Fix, Remedy, RuleId, Severity, Thresholds,
        evidence::{Depth, EvidenceRequest, Scope},
        explain::why::{Explanation, Page, Target, TargetError},
        problems,
    },
};

use super::wiring::{client, site, spec, swarm, traefik_3, with_labels};
use crate::support::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    errors_fixture::{Log, answer, is_new_task, released, repeated, startup},
    evidence_fixture::{investigate, output_of},
};

const NO_DB: &str = "Error: getaddrinfo ENOTFOUND db";

/// A cluster, together with what its logs and sockets would show.
#[derive(Default)]
pub struct World {
    pub cluster: Cluster,
    /// The last line of each service's failed tasks.
    crashes: Vec<(&'static str, &'static str)>,
    /// The errors that the running tasks of the last service log.
    errors: Log,
    /// If set, the tasks on other nodes log no errors.
    errors_on: Option<&'static str>,
    is_unreadable: bool,
    /// True if the nodes themselves can't be read either.
    are_nodes_silent: bool,
    /// True if all tasks listen only on their loopback address.
    is_on_loopback: bool,
}

impl World {
    pub fn of(cluster: Cluster) -> Self {
        Self { cluster, ..Self::default() }
    }

    fn respond(&self, store: &Store, request: EvidenceRequest) -> Option<Delta> {
        Some(match request {
            EvidenceRequest::TaskOutput(task) => {
                let name = &store.service(&task.service)?.name;
                output_of(&task, &[self.crashes.iter().find(|(service, _)| **service == **name)?.1])
            }
            EvidenceRequest::Sockets(query) => {
                let address = if self.is_on_loopback { "127.0.0.1" } else { "0.0.0.0" };
                let listeners = [80, 5432].map(|port| format!("{address}:{port}").parse().unwrap());
                Delta::Evidence(Reading::Sockets(
                    SocketCheck { query, listeners: Ok(listeners.into()) }.into(),
                ))
            }
            EvidenceRequest::RecentErrors(query) => {
                let errors = answer(&query, |log| {
                    let task = store.task(&log.task).filter(|_| !self.is_unreadable)?;
                    let logs_errors = store.is_running(task)
                        && task.service == self.cluster.services.last()?.id
                        && self
                            .errors_on
                            .is_none_or(|host| store.hostname(task.node.as_ref().unwrap()) == host);
                    let start =
                        if is_new_task(&self.cluster, log) { Vec::new() } else { startup() };
                    Some(
                        [start, if logs_errors { self.errors.clone() } else { Vec::new() }]
                            .concat(),
                    )
                });
                let mut errors = errors.into_evidence();
                // A real error names the request, and so the task.
                errors.unread.iter_mut().for_each(|(task, reason)| reason.push_str(task.as_str()));
                Delta::Evidence(Reading::RecentErrors(errors))
            }
            EvidenceRequest::Host(_) if self.are_nodes_silent => return None,
            EvidenceRequest::Host(query) => Delta::Evidence(Reading::Host(
                query.node.id,
                HostReading::Contents(Default::default()).into(),
            )),
            _ => return None,
        })
    }

    /// Answers the rules' requests until they have no more. Returns the store and the evidence.
    fn investigate(&self, depth: &Depth) -> (Store, Vec<(Delta, Timestamp)>) {
        let mut store = self.cluster.store();
        let mut evidence = Vec::new();
        investigate(&mut store, depth, |store, request| {
            let delta = self.respond(store, request.clone())?;
            evidence.push((delta.clone(), NOW));
            Some(delta)
        });
        (store, evidence)
    }

    pub fn evidence(&self) -> Vec<(Delta, Timestamp)> {
        self.investigate(&Depth::Full(Scope::default())).1
    }

    pub fn why(&self, name: Option<&str>) -> Explanation {
        let store = self.cluster.store();
        let since = Scope::default().since;
        let target = name.map_or(Target::Cluster, |name| Target::find(&store, name).unwrap());
        let store = self.investigate(&Depth::Full(target.scope(&store, since))).0;
        let thresholds = Thresholds::default();
        let found = problems(&store, NOW, &thresholds);
        Explanation::new(
            &Context::new(&store, NOW, &thresholds),
            &found,
            &target,
            target.scope(&store, since),
            None,
        )
    }

    /// Returns the objects of each chain, joined by spaces.
    fn chains(&self, name: Option<&str>) -> Vec<String> {
        let chains = self.why(name).chains.into_iter();
        chains
            .map(|chain| Vec::from_iter(chain.links.into_iter().map(|link| link.object)).join(" "))
            .collect()
    }

    fn assert_same_chain_for_each_object(&self) {
        let chain = &self.chains(None)[..1];
        for object in chain[0].split(' ') {
            assert_eq!(self.chains(Some(object)), chain, "asked about {object}");
        }
    }

    fn rules(&self) -> Vec<RuleId> {
        self.why(None).chains.iter().map(|chain| chain.root.rule).collect()
    }

    /// Makes `name` the last service, and removes its tasks.
    fn without_tasks(mut self, name: &str) -> Self {
        self.cluster.services.sort_by_key(|service| *service.name == *name);
        let id = self.cluster.last().id.clone();
        self.cluster.tasks.retain(|task| task.service != id);
        self
    }

    fn exiting(mut self, name: &'static str, code: u8, line: &'static str) -> Self {
        self = self.without_tasks(name);
        for age in [30, 20, 10] {
            self.cluster = self.cluster.task(
                1,
                TaskState::Failed,
                &format!("task: non-zero exit ({code})"),
                age,
            );
        }
        self.crashes.push((name, line));
        self
    }

    pub fn crashing(self, name: &'static str, line: &'static str) -> Self {
        self.exiting(name, 1, line)
    }

    fn logging(self, line: &str) -> Self {
        Self { errors: repeated(line, 20, 1), ..self }
    }
}

/// Returns a database and two services on its network. Their specs don't name the database.
fn backend() -> World {
    World::of(swarm(&["shop_db", "shop_worker", "shop_api"].map(|name| spec(name, &["shop_back"]))))
}

fn replicated() -> Cluster {
    cluster().manager("m1").node("n2").node("n3").service("api", 3)
}

/// Returns a world in which `rule` fires, if the rule needs a full investigation.
pub fn rule_scenario(rule: RuleId) -> Option<World> {
    Some(match rule {
        RuleId::DependencyFailing => {
            World::of(swarm(&[spec("shop_db", &["shop_back"]), spec("shop_api", &["proxy"])]))
                .logging("nc: bad address 'db'")
        }
        RuleId::ErrorsNew => World::of(released(replicated(), 25)).logging("ERROR no table carts"),
        RuleId::ErrorsOnOneNode => World {
            errors_on: Some("n2"),
            ..World::of(replicated()).logging("ERROR No space left on device")
        },
        RuleId::PortClosed => {
            let mut c = replicated().port(80).port(443);
            c.last().ports[1].target = 443;
            World::of(c)
        }
        _ => return None,
    })
}

fn site_whose_database_is_on_a_drained_node() -> World {
    let specs = [
        traefik_3(),
        site("shop_api", &["proxy"], "api"),
        spec("shop_worker", &["proxy"]),
        spec("shop_db", &["proxy"]),
    ];
    let mut world = World::of(swarm(&specs))
        .crashing("shop_api", NO_DB)
        .crashing("shop_worker", NO_DB)
        .without_tasks("shop_db");
    let mut c = world.cluster.node("node3");
    (c.nodes[1].availability, c.nodes[1].updated) = (Availability::Drain, Some(ago(90)));
    c.last().constraints = vec!["node.hostname==node3".into()];
    let error = "no suitable node (1 node not available for new tasks; scheduling constraints not \
        satisfied on 1 node)";
    world.cluster = c.task(1, TaskState::Pending, error, 88);
    let task = world.cluster.tasks.last_mut().unwrap();
    task.node = None;
    task.container = None;
    world
}

#[test]
fn chain_leads_from_the_site_through_its_database_to_the_drained_node() {
    let world = site_whose_database_is_on_a_drained_node();
    assert_eq!(world.chains(None), ["shop.example shop_api shop_db node3"]);
    world.assert_same_chain_for_each_object();
    assert_eq!(world.chains(Some("shop_worker")), ["shop_worker shop_db node3"]);
    let explanation = world.why(Some("shop.example"));
    assert_eq!(explanation.chains[0].next_steps[0].fix, Some(Fix::Activate("id-of-node3".into())));
    let lines = Vec::from_iter(explanation.lines(80).into_iter().map(|(_, line)| line));
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn crash_with_its_own_reason_is_not_grouped_under_a_server_that_is_down() {
    let world = backend()
        .crashing("shop_db", "FATAL bad setting")
        .crashing("shop_api", "open /data/x: permission denied");
    assert_eq!(
        world.crashing("shop_worker", NO_DB).chains(None),
        ["shop_worker shop_db", "shop_api"]
    );
}

#[test]
fn services_that_wait_for_each_other_are_one_problem() {
    let world = backend().crashing("shop_api", NO_DB).crashing("shop_db", "nc: bad address 'api'");
    assert_eq!(world.chains(None), ["shop_api shop_db"]);
}

#[test]
fn chain_ends_at_a_server_that_is_scaled_to_zero() {
    let mut world = backend()
        .crashing("shop_api", NO_DB)
        .crashing("shop_worker", NO_DB)
        .without_tasks("shop_db");
    let db = world.cluster.last();
    db.mode = Mode::Replicated(0);
    db.updated = Some(ago(7_200));
    db.previous = Some(db.spec.clone());
    db.spec = db.spec.replace("\"Replicas\":1", "\"Replicas\":0").into();
    assert_eq!(world.chains(None), ["shop_api shop_db"]);
    assert_eq!(
        world.why(None).chains[0].next_steps[0].fix,
        Some(Fix::Scale("id-of-shop_db".into(), 1))
    );
}

#[test]
fn server_is_blamed_for_a_refused_connection_only_if_it_listens_elsewhere() {
    let chains = |line| backend().crashing("shop_api", line).chains(None);
    assert_eq!(chains("Connection to db:5433 refused"), ["shop_api shop_db"]);
    assert_eq!(chains("Connection to db:5432 refused"), ["shop_api"]);
}

#[test]
fn server_gets_the_chain_that_only_the_log_of_its_client_shows() {
    let line = "ERROR Connection to db:5433 refused";
    for world in [backend().logging(line), backend().crashing("shop_api", line)] {
        assert_eq!(world.chains(None), ["shop_api shop_db"]);
        world.assert_same_chain_for_each_object();
        assert_eq!(world.why(Some("shop_worker")).severity(), None);
    }
}

#[test]
fn service_without_restart_attempts_keeps_the_reason_for_its_exit() {
    let mut world = backend().crashing("shop_api", "FATAL bad setting");
    world.cluster.last().restart.max_attempts = 2;
    for task in world.cluster.tasks.iter_mut().filter(|task| task.failed()) {
        Arc::make_mut(&mut task.spec).restart.max_attempts = 2;
    }
    let root = &world.why(None).chains[0].root;
    assert_eq!(root.cause, Some(RuleId::AttemptsUsedUp));
    assert_eq!(root.logged_error.as_ref().map(|error| &*error.line), Some("bad setting"));
    world.crashes[0].1 = NO_DB;
    assert_eq!(world.crashing("shop_db", "FATAL disk").chains(None), ["shop_api shop_db"]);
}

#[test]
fn unused_name_in_the_spec_is_not_blamed_if_the_log_states_another_reason() {
    let cause = |line| {
        let specs = [spec("shop_db", &["shop_back"]), client("shop_api", &["proxy"], "DB_HOST=db")];
        World::of(swarm(&specs)).crashing("shop_api", line).why(None).chains[0].root.cause
    };
    assert_eq!(cause(NO_DB), Some(RuleId::DependencyUnreachable));
    assert_eq!(cause("mkdir /data: Permission denied"), Some(RuleId::ExitCode));
}

#[test]
fn rejected_login_points_to_the_changed_variable_without_its_value() {
    let api =
        |password: &str| client("shop_api", &["shop_back"], &format!("DB_PASSWORD={password}"));
    let mut world = World::of(swarm(&[api("hunter3")]))
        .crashing("shop_api", "FATAL: password authentication failed");
    let service = world.cluster.last();
    service.previous = Some(api("hunter2").to_string().into());
    service.updated = Some(ago(40));
    let root = &world.why(None).chains[0].root;
    assert_eq!(root.logged_error.as_ref().unwrap().kind, Some(ErrorKind::LoginRejected));
    assert!(
        root.explanation.contains("DB_PASSWORD") && !format!("{root:?}").contains("hunter"),
        "{root:?}"
    );
}

#[test]
fn task_that_was_killed_is_not_explained_by_its_log() {
    assert_eq!(
        backend().exiting("shop_api", 137, NO_DB).why(None).chains[0].root.logged_error,
        None
    );
}

#[test]
fn check_quotes_the_reason_without_a_pipe_and_searches_no_logs() {
    let world = backend().crashing("shop_api", "fatal: MODE must be a|b");
    let (store, evidence) = world.investigate(&Depth::Light);
    assert!(
        matches!(
            evidence[..],
            [(Delta::Evidence(Reading::Host(..)), _), (Delta::Evidence(Reading::TaskOutput(_)), _)]
        ),
        "{evidence:?}"
    );
    let snapshot = [Ok(ClusterSnapshot::new(
        store,
        NOW,
        "prod".into(),
        "m1".into(),
        Duration::ZERO,
        &Thresholds::default(),
    ))];
    let text = check(&snapshot, false).1;
    let as_json = check(&snapshot, true).1;
    assert!(text.contains("MODE must be") && !text.contains('|'), "{text}");
    let as_json: serde_json::Value = serde_json::from_str(&as_json).unwrap();
    assert_eq!(as_json["problems"][0]["log_line"], json!("fatal: MODE must be a|b"));
}

#[test]
fn usual_errors_are_listed_for_a_named_service_but_are_no_problem() {
    for line in ["ERROR invalid coupon", NO_DB, "Error: getaddrinfo ENOTFOUND metrics.example"] {
        let explanation = backend().logging(line).why(Some("shop_api"));
        assert_eq!((explanation.severity(), explanation.is_complete()), (None, true), "{line}");
        assert_eq!(explanation.errors[0].1.count, 20);
    }
}

#[test]
fn new_error_is_a_warning_only_while_it_keeps_occurring_after_a_recent_deploy() {
    let rules = |release_age, count, last| {
        let errors = repeated("ERROR no table carts", count, last);
        World { errors, ..World::of(released(replicated(), release_age)) }.rules()
    };
    assert_eq!(rules(600, 590, 1), [RuleId::ErrorsNew]);
    assert_eq!(rules(600, 20, 1), [], "it began long after the deploy");
    assert_eq!(rules(600, 20, 570), [], "a burst at startup");
    assert_eq!(rules(600, 20, 200), [], "a burst that has ended");
    assert_eq!(rules(2 * 86_400, 20, 1), [], "an old release");
}

#[test]
fn ordinary_error_on_one_node_is_only_a_note() {
    let world = rule_scenario(RuleId::ErrorsOnOneNode).unwrap();
    assert_eq!(world.why(Some("n2")).severity(), Some(Severity::Warning));
    let explanation = world.logging("ERROR invalid coupon").why(None);
    assert_eq!((explanation.severity(), explanation.notes.len()), (None, 1));
}

#[test]
fn closed_port_breaks_a_route_unless_it_is_spare_or_the_task_is_starting() {
    let mut world = World::of(swarm(&[traefik_3(), site("shop_web", &["proxy"], "web")]));
    assert_eq!(world.rules(), [RuleId::RouteBroken]);
    let task = world.cluster.tasks.last_mut().unwrap();
    task.since = Some(ago(5));
    task.updated = Some(ago(5));
    assert_eq!((world.rules(), world.why(None).is_complete()), (Vec::new(), false));
    assert_eq!(rule_scenario(RuleId::PortClosed).unwrap().rules(), []);
}

#[test]
fn label_that_leads_away_from_an_open_port_breaks_the_route_to_a_new_task() {
    let rules = |previous_port: &str, previous_template| {
        let mut world = World::of(swarm(&[traefik_3(), site("shop_web", &["proxy"], "web")]));
        let task = world.cluster.tasks.last_mut().unwrap();
        task.since = Some(ago(5));
        task.updated = Some(ago(5));
        let web = world.cluster.last();
        web.previous = Some(web.spec.replace("8080", previous_port).into());
        web.previous_template = Some(previous_template);
        world.rules()
    };
    assert_eq!(rules("80", 1), [RuleId::RouteBroken]);
    assert_eq!(rules("81", 1), [], "the previous port is not open yet either");
    assert_eq!(rules("80", 2), [], "a new release may still open the new port");
}

#[test]
fn unreadable_logs_make_the_result_incomplete() {
    let explanation = World { is_unreadable: true, ..backend() }.why(None);
    assert_eq!((explanation.is_complete(), explanation.coverage.examined_nodes), (false, 0));
    assert_eq!(explanation.coverage.gaps.len(), 1);
}

#[test]
fn node_that_sends_neither_logs_nor_anything_else_leaves_the_question_open() {
    let headline = |is_unreadable, are_nodes_silent| {
        let explanation =
            World { is_unreadable, are_nodes_silent, ..backend() }.why(Some("shop_api"));
        let mut page = Page::new(200, NOW);
        explanation.add_result(&mut page);
        format!("{}\n", page.lines[0].1)
    };
    insta::assert_snapshot!(
        [headline(true, true), headline(true, false), headline(false, true)].concat()
    );
}

#[test]
fn unknown_or_oversized_name_is_rejected() {
    let find = |name: &str| Target::find(&backend().cluster.store(), name);
    assert!(
        matches!(find("api"), Err(TargetError::NotFound { hint, .. }) if hint.contains("shop_api"))
    );
    assert!(matches!(find("ftp://shop.example"), Err(TargetError::Url(_))));
    assert_eq!(find(&"x".repeat(3_000)), Err(TargetError::TooLong));
}

#[test]
fn part_of_a_password_from_the_spec_is_masked_but_a_plain_word_is_kept() {
    let quote = |variable, line| {
        let world = World::of(swarm(&[client("shop_api", &["shop_back"], variable)]));
        world.crashing("shop_api", line).why(None).chains[0]
            .root
            .logged_error
            .as_ref()
            .unwrap()
            .line
            .to_string()
    };
    assert_eq!(
        quote("URL=postgres://app:Hunter2#1@db/shop", "ValueError: bad port 'Hunter2'"),
        "ValueError: bad port '<hidden>'"
    );
    assert_eq!(quote("PASSWORD=postgres", "postgres: invalid option"), "postgres: invalid option");
}

#[test]
fn lowercase_passphrase_from_the_spec_is_masked() {
    let api = client("shop_api", &["shop_back"], "DB_PASSWORD=correcthorsebattery");
    let world =
        World::of(swarm(&[api])).crashing("shop_api", "fatal: rejected correcthorsebattery");
    let root = &world.why(None).chains[0].root;
    assert!(root.logged_error.as_ref().unwrap().line.ends_with("rejected <hidden>"));
}

#[test]
fn errors_that_began_recently_are_leads_until_they_end() {
    let leads =
        |errors| World { errors, ..backend() }.why(None).services_with_ongoing_errors().len();
    let logged = |last| repeated("ERROR no table carts", 20, last);
    assert_eq!(leads(logged(1)), 1);
    assert_eq!(leads(logged(200)), 0, "a burst that has ended");
    assert_eq!(leads([logged(850), logged(1)].concat()), 0, "an everyday error");
}

#[test]
fn closed_port_is_harmless_only_if_every_request_is_redirected() {
    let rules = |tls| {
        let labels = [
            ("http.routers.web.middlewares", "secure"),
            ("http.routers.web.entrypoints", "http"),
            ("http.routers.web.tls", tls),
            ("http.middlewares.secure.redirectscheme.scheme", "https"),
        ];
        World::of(swarm(&[traefik_3(), with_labels(site("shop_web", &["proxy"], "web"), &labels)]))
            .rules()
    };
    assert_eq!(rules("false"), []);
    assert_eq!(rules("true"), [RuleId::RouteBroken]);
}

#[test]
fn paused_update_is_not_blamed_while_the_server_is_down() {
    let specs = [spec("shop_db", &["shop_back"]), client("shop_api", &["shop_back"], "DB_HOST=db")];
    let mut world = World::of(swarm(&specs)).crashing("shop_api", NO_DB);
    world.cluster = world.cluster.update(UpdateState::Paused, "paused");
    assert_eq!(world.rules(), [RuleId::UpdatePaused]);
    let world = world.crashing("shop_db", "FATAL bad setting");
    assert_eq!(world.chains(None), ["shop_api shop_db"]);
    assert!(world.why(None).chains[0].root.with_related().all(|p| p.rule != RuleId::UpdatePaused));
}

/// Gives the service at `index` a release that has changed a variable `age` seconds ago.
fn release_variable(c: &mut Cluster, index: usize, age: i64) {
    let service = &mut c.services[index];
    let mut previous: serde_json::Value = serde_json::from_str(&service.spec).unwrap();
    previous["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["MODE=old"]);
    service.previous = Some(previous.to_string().into());
    service.previous_template = Some(0);
    service.updated = Some(ago(age));
}

#[test]
fn change_and_fix_belong_to_the_server_that_is_the_cause() {
    let chain = |server_release: Option<i64>| {
        let web = client("shop_web", &["shop_back"], "API_URL=http://api:80");
        let mut c = swarm(&[spec("shop_api", &["shop_back"]), web]);
        release_variable(&mut c, 1, 50);
        server_release.into_iter().for_each(|age| release_variable(&mut c, 0, age));
        let world = World { is_on_loopback: true, ..World::of(c) };
        world
            .logging("ERROR connect to api:80 failed: Connection refused")
            .why(None)
            .chains
            .remove(0)
    };
    let rollbacks = |chain: &skep::triage::explain::why::Chain| {
        let steps = chain.next_steps.iter().filter(|step| step.remedy == Remedy::Rollback);
        Vec::from_iter(steps.filter_map(|step| Some(step.subject.service()?.to_string())))
    };

    let broken = chain(Some(22));
    assert_eq!(broken.cause(), "shop_api");
    assert_eq!(broken.root.preceding_change.as_ref().unwrap().at, ago(22));
    assert_eq!(rollbacks(&broken), ["id-of-shop_api"]);

    let unchanged = chain(None);
    assert_eq!(unchanged.cause(), "shop_web");
    assert_eq!(rollbacks(&unchanged), ["id-of-shop_web"], "only the client has changed");
}

#[test]
fn advice_for_a_lost_label_names_the_node_with_the_data() {
    let steps = |driver: &str| {
        let mut c = cluster().manager("m1").node("n2").node("n3").service("db", 1);
        c.last().mounts[0].driver = driver.into();
        c.last().constraints = vec!["node.labels.db==main".into()];
        c.tasks[0].node = Some("id-of-n3".into());
        c.tasks[0].state = TaskState::Shutdown;
        c.tasks[0].desired = TaskState::Shutdown;
        c.tasks[0].since = Some(ago(90));
        c.tasks[0].updated = Some(ago(90));
        let error = "no suitable node (scheduling constraints not satisfied on 3 nodes)";
        let mut c = c.task(1, TaskState::Pending, error, 88);
        c.tasks[1].node = None;
        c.tasks[1].container = None;
        let mut steps = World::of(c).why(None).chains.remove(0).next_steps;
        steps.retain(|step| matches!(step.remedy, Remedy::Node | Remedy::Update));
        Vec::from_iter(steps.iter().map(|step| step.description.contains("n3")))
    };
    assert_eq!(steps("local"), [true; 2]);
    assert_eq!(steps("nfs"), [false; 2], "every node has the data");
}
