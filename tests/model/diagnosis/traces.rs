//! Tests how a symptom is followed to its cause, and that innocent services get no blame.

use std::{collections::HashMap, net::IpAddr, time::Duration};

use serde_json::{Value, json};
use skep::{
    cluster::{
        Attachment, Delta, EngineEvent, Mode, Reference, Store, TaskState, Timestamp,
        evidence::{Connections, LimitUsage, MountSpace, Reading, SocketTable, Vitals},
        hosts::Disk,
        sites::{RequestError, RequestResult, Response},
        wiring::find_config_references,
    },
    triage::{
        Certainty, Context, Fix, Remedy, RuleId, Setting, Severity, Thresholds, TraceEnd, Triage,
        evidence::{Depth, EvidenceRequest, Scope},
        explain::why::{Chain, Explanation, LineStyle, Target},
        problems,
        release::has_outside_cause,
    },
};

use super::{
    traffic::{pages, requests},
    wiring::{client, site, spec, swarm, traefik_3, with_labels},
};
use crate::support::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    errors_fixture::{Log, answer, repeated, startup},
    evidence_fixture::{investigate, output_of},
};

pub const WEB: &str = "shop_web";
pub const APP: &str = "shop_app";
pub const DB: &str = "shop_db";
pub const REPORTS: &str = "shop_reports";
const DENIED: &str = "[Warning] Access denied for user 'shop'@'10.0.1.1'";

/// A web server whose config names an application, whose variable names a database.
pub struct Shop {
    pub cluster: Cluster,
    logs: HashMap<&'static str, Log>,
    vitals: HashMap<&'static str, Vitals>,
    response: RequestResult,
    /// The last line in the log of each task that has exited.
    last_line: &'static str,
    /// The ages of the memory kills in the application.
    kills: Vec<i64>,
    events: Vec<EngineEvent>,
}

fn address(name: &str) -> IpAddr {
    [10, 0, 1, [WEB, APP, DB, REPORTS].iter().position(|known| *known == name).unwrap_or(9) as u8]
        .into()
}

fn status(status: u16) -> RequestResult {
    Ok(Response { status, ..Response::default() })
}

pub fn healthy() -> Shop {
    let back = &["shop_back"];
    let web = with_labels(site(WEB, &["proxy", "shop_back"], "web"), &[("swarm.network", "proxy")]);
    let specs =
        [traefik_3(), client(APP, back, "DB_HOST=db"), spec(DB, back), spec(REPORTS, back), web];
    let mut c = swarm(&specs).config("web");
    c.configs[0].references = find_config_references("# reports:81\nfastcgi_pass app:9000;");
    c.last().configs = vec![Reference { id: c.configs[0].id.clone(), name: "web".into() }];
    for (task, service) in c.tasks.iter_mut().zip(&c.services) {
        task.attachments =
            [Attachment { network: "id-of-shop_back".into(), address: address(&service.name) }]
                .into();
    }
    Shop {
        cluster: c,
        logs: Default::default(),
        vitals: Default::default(),
        kills: Default::default(),
        events: Default::default(),
        response: status(200),
        last_line: "GET / 500",
    }
}

/// Returns the shop, whose requests have failed with `code` for `age` seconds.
pub fn failing(code: u16, age: i64) -> Shop {
    Shop { response: status(code), ..healthy() }
        .log(WEB, [pages(200, (age + 900, age)), pages(code, (age, 0))].concat())
}

/// Returns the shop, whose web server and application have both failed requests for a minute.
fn failing_in_app() -> Shop {
    failing(500, 60).log(APP, [pages(200, (900, 60)), pages(500, (60, 0))].concat())
}

fn hanging() -> Shop {
    Shop { response: Err(RequestError::TimedOut), ..healthy() }.log(WEB, pages(200, (900, 60)))
}

/// Moves the database to a second node, so that its packets cross the overlay network.
fn with_remote_database(mut shop: Shop) -> Shop {
    shop.cluster = shop.cluster.node("n2");
    shop.cluster.tasks[2].node = Some(shop.cluster.nodes[1].id.clone());
    shop
}

fn to_database(queued: u64, open: u64, unanswered: Option<usize>) -> Vitals {
    let servers = vec![Connections {
        server: (address(DB), 5432).into(),
        open,
        waits: unanswered.map(|count| vec![Duration::from_secs(30); count]),
        unacknowledged: 0,
    }];
    Vitals {
        sockets: Some(SocketTable { queued, servers, ..Default::default() }),
        ..Default::default()
    }
}

impl Shop {
    pub fn log(mut self, name: &'static str, log: Log) -> Self {
        self.logs.entry(name).or_default().extend(log);
        self
    }

    pub fn logs_since(self, name: &'static str, line: &str, age: i64) -> Self {
        self.log(name, repeated(line, age, 0))
    }

    pub fn measured(mut self, name: &'static str, vitals: Vitals) -> Self {
        self.vitals.insert(name, vitals);
        self
    }

    /// Records a change to the field at `pointer`, which had the value `old` until
    /// `age` seconds ago.
    fn changed(mut self, name: &str, age: i64, pointer: &str, old: Value) -> Self {
        let service = self.cluster.services.iter_mut().find(|s| *s.name == *name).unwrap();
        let mut previous: Value = serde_json::from_str(&service.spec).unwrap();
        *pointer.split('/').fold(&mut previous, |value, key| &mut value[key]) = old;
        service.previous = Some(previous.to_string().into());
        service.updated = Some(ago(age));
        service.previous_template = Some(if pointer.starts_with("TaskTemplate") { 0 } else { 1 });
        self
    }

    pub fn released(self, name: &str, age: i64) -> Self {
        self.changed(name, age, "TaskTemplate/ContainerSpec/Image", json!("app:0"))
    }

    pub fn stopped(mut self, name: &str, age: i64) -> Self {
        let service = self.cluster.services.iter_mut().find(|s| *s.name == *name).unwrap();
        service.mode = Mode::Replicated(0);
        self.cluster.tasks.retain(|task| task.service != service.id);
        self.changed(name, age, "Mode/Replicated/Replicas", json!(2))
    }

    fn removed(mut self, name: &str, age: i64) -> Self {
        let id = format!("id-of-{name}");
        self.cluster.services.retain(|service| service.id.as_str() != id);
        self.cluster.tasks.retain(|task| task.service.as_str() != id);
        self.events.push(EngineEvent {
            at: ago(age),
            kind: "service".into(),
            action: "remove".into(),
            id: id.into(),
            attributes: vec![("name".into(), name.into())],
        });
        self
    }

    pub fn investigate(&self) -> (Store, Vec<(Delta, Timestamp)>) {
        let mut store = self.cluster.store();
        let mut evidence = Vec::new();
        for event in &self.events {
            store.apply(Delta::Event(event.clone()), NOW);
        }
        investigate(&mut store, &Depth::Full(Scope::default()), |store, request| {
            if let EvidenceRequest::TaskOutput(task) = request {
                return Some(output_of(task, &["ready", self.last_line]));
            }
            let name = |id| &*store.service(id).unwrap().name;
            let delta = Delta::Evidence(match request {
                EvidenceRequest::RecentErrors(query) | EvidenceRequest::EarlierErrors(query) => {
                    let log = self.logs.get(name(&query.service)).cloned().unwrap_or_default();
                    Reading::RecentErrors(
                        answer(query, |_| Some([startup(), log.clone()].concat())).into_evidence(),
                    )
                }
                EvidenceRequest::Site(query) => {
                    Reading::Site(query.site.address.clone(), self.response.clone())
                }
                EvidenceRequest::Vitals(task) => {
                    let vitals = self.vitals.get(name(&task.service)).cloned();
                    let idle = Vitals { sockets: Some(Default::default()), ..Default::default() };
                    Reading::Vitals(task.id.clone(), Ok(vitals.unwrap_or(idle).into()))
                }
                EvidenceRequest::Host(query) => Reading::Host(
                    query.node.id.clone(),
                    skep::cluster::hosts::HostReading::Contents(Default::default()).into(),
                ),
                EvidenceRequest::Resources(node, _) => {
                    let kills =
                        self.kills.iter().map(|age| (self.cluster.tasks[1].id.clone(), ago(*age)));
                    Reading::Resources(node.clone(), None, kills.collect())
                }
                _ => return None,
            });
            evidence.push((delta.clone(), NOW));
            Some(delta)
        });
        (store, evidence)
    }

    pub fn why(&self) -> Explanation {
        self.why_at(None)
    }

    pub fn why_at(&self, at: Option<Timestamp>) -> Explanation {
        let store = self.investigate().0;
        let thresholds = Thresholds::default();
        let cx = Context::new(&store, NOW, &thresholds);
        let found = problems(&store, NOW, &thresholds);
        Explanation::new(&cx, &found, &Target::Cluster, Scope::default().around(at, NOW), None)
    }

    #[track_caller]
    fn chain(&self) -> Chain {
        let [chain] = <[Chain; 1]>::try_from(self.why().chains).expect("one problem");
        chain
    }

    /// Returns the service that is named as the cause, unless the cause is unknown.
    #[track_caller]
    fn cause(&self) -> Option<&'static str> {
        let chain = self.chain();
        let is_known = chain.root.trace.as_ref().is_none_or(|trace| trace.end != TraceEnd::Unknown);
        [WEB, APP, DB, REPORTS].into_iter().find(|name| is_known && *name == chain.cause())
    }

    #[track_caller]
    fn leads(&self) -> Vec<String> {
        let chain = self.chain();
        assert!(
            chain.root.leads.is_empty() || chain.next_steps.iter().all(|step| step.fix.is_none())
        );
        chain.root.leads.iter().map(|lead| lead.name.to_string()).collect()
    }

    #[track_caller]
    fn offers(&self, remedy: Remedy) -> bool {
        self.chain().next_steps.iter().any(|step| step.remedy == remedy)
    }

    pub fn text(&self) -> String {
        Vec::from_iter(self.why().lines(80).into_iter().map(|(_, line)| line)).join("\n")
    }
}

#[test]
fn chain_leads_through_silent_services_to_the_warning_that_began_at_the_onset() {
    let shop = failing(500, 60).logs_since(DB, DENIED, 60).released(WEB, 300).released(DB, 200);
    assert_eq!((shop.cause(), shop.offers(Remedy::Rollback)), (Some(DB), false));
    assert!(
        !format!("{} {}", shop.chain().root.message, shop.chain().root.explanation)
            .contains("denied")
    );
    insta::assert_snapshot!(shop.text());
}

#[test]
fn error_that_was_usual_or_has_ended_or_began_much_later_is_no_cause() {
    assert_eq!(failing(500, 60).logs_since(DB, DENIED, 600).cause(), None);
    assert_eq!(failing(500, 600).logs_since(DB, DENIED, 60).cause(), None);
    assert_eq!(failing(500, 60).log(DB, repeated(DENIED, 10, 50)).cause(), None);
    let again = failing(500, 60).log(DB, repeated(DENIED, 50, 200)).logs_since(DB, DENIED, 60);
    assert_eq!(again.cause(), Some(DB), "an earlier outage doesn't make the error usual");
}

#[test]
fn unexplained_failure_ends_at_the_deepest_service_that_fails() {
    let shop = failing_in_app();
    assert_eq!((shop.cause(), shop.chain().cause()), (None, APP));
    insta::assert_snapshot!(shop.text());
}

#[test]
fn logs_of_the_suspects_are_read_from_before_an_old_onset() {
    let cause = |age| failing(500, 1_500).logs_since(DB, DENIED, age).cause();
    assert_eq!([1_500, 3_000].map(cause), [Some(DB), None]);
}

#[test]
fn without_an_onset_an_error_is_a_lead_if_its_kind_is_known_or_it_follows_the_request() {
    let leads =
        |line, age| Shop { response: status(500), ..healthy() }.logs_since(DB, line, age).leads();
    assert_eq!(leads("[Warning] Access denied for user 'shop'", 3_000), [DB]);
    assert!(leads("ERROR duplicate key", 3_000).is_empty());
    assert_eq!(leads("ERROR no table carts", 2), [DB], "skep's two requests have caused it");
}

#[test]
fn changed_client_comes_before_a_server_that_only_logs() {
    let shop = failing(500, 60).logs_since(DB, DENIED, 60).released(APP, 62);
    assert_eq!((shop.cause(), shop.offers(Remedy::Rollback)), (Some(APP), true));
}

#[test]
fn deploy_of_the_whole_stack_is_blamed_on_the_service_that_fails() {
    let shop = [WEB, APP, DB].iter().fold(failing(500, 60), |shop, name| shop.released(name, 62));
    let shop = shop.logs_since(APP, "ERROR undefined function", 60);
    assert_eq!(shop.leads(), [WEB, APP], "the error may come from a bad request");
    assert_eq!(
        shop.log(APP, [pages(200, (900, 60)), pages(500, (60, 0))].concat()).cause(),
        Some(APP)
    );
}

#[test]
fn only_a_change_that_matters_and_coincides_with_the_onset_is_blamed() {
    assert_eq!(
        [200, 62, 30].map(|age| failing(500, 60).released(WEB, age).cause()),
        [None, Some(WEB), None]
    );
    assert_eq!(failing(500, 60).released(APP, 62).leads(), [APP], "only the timing links it");
    assert_eq!(failing(500, 60).released(REPORTS, 62).cause(), None, "nothing uses it");
    for field in ["TaskTemplate/ForceUpdate", "Labels/owner", "UpdateConfig/Delay"] {
        let shop = failing(500, 60).changed(APP, 62, field, json!(7));
        assert_eq!((shop.cause(), shop.offers(Remedy::Rollback)), (None, false), "{field}");
    }
    let scaled = failing(503, 60).changed(APP, 62, "Mode/Replicated/Replicas", json!(4));
    assert_eq!(scaled.leads(), [APP]);
    let scaled = hanging()
        .changed(APP, 62, "Mode/Replicated/Replicas", json!(4))
        .measured(APP, to_database(30, 0, Some(0)));
    assert_eq!(scaled.chain().next_steps[0].fix, Some(Fix::Scale("id-of-shop_app".into(), 4)));
    assert!(!scaled.offers(Remedy::Rollback));
}

#[test]
fn stopped_server_is_the_cause_unless_the_site_has_worked_without_it() {
    assert_eq!([61, 600].map(|age| failing(500, 60).stopped(DB, age).cause()), [Some(DB), None]);
}

#[test]
fn failing_site_joins_the_problem_of_a_server_that_is_down() {
    let mut shop = failing(500, 60);
    shop.cluster.services.sort_by_key(|service| *service.name == *DB);
    shop.cluster.tasks.remove(2);
    for age in [60, 40, 20, 10] {
        shop.cluster = shop.cluster.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    let chain = shop.chain();
    assert_eq!(chain.root.rule, RuleId::ServiceDown);
    assert_eq!(
        Vec::from_iter(chain.links.iter().map(|link| &link.object)),
        ["shop.example", WEB, APP, DB]
    );
}

#[test]
fn stuck_client_points_to_its_server_only_if_it_is_seen_to_wait() {
    let cause = |unanswered| hanging().measured(APP, to_database(30, 5, unanswered)).cause();
    assert_eq!([Some(5), Some(0), None].map(cause), [Some(DB), Some(APP), Some(APP)]);
    assert_eq!(
        failing(500, 60).measured(APP, to_database(0, 5, Some(5))).cause(),
        None,
        "a long poll"
    );
}

#[test]
fn connection_that_waited_before_the_symptom_does_not_make_its_server_the_cause() {
    let waiting = |queued, seconds: &[u64]| {
        let mut vitals = to_database(queued, seconds.len() as u64, None);
        let waits = seconds.iter().copied().map(Duration::from_secs).collect();
        vitals.sockets.as_mut().unwrap().servers[0].waits = Some(waits);
        vitals
    };
    let undated = || Shop { response: Err(RequestError::TimedOut), ..healthy() };
    let long_polls = undated().measured(APP, waiting(0, &[45, 45]));
    assert_eq!((long_polls.cause(), long_polls.leads()), (None, vec![DB.to_owned()]));
    assert_eq!(hanging().measured(APP, waiting(0, &[75, 75])).cause(), None);

    assert_eq!(undated().measured(APP, waiting(0, &[45, 45, 9])).cause(), Some(DB));
    assert_eq!(
        undated().measured(APP, waiting(30, &[45, 45])).cause(),
        Some(DB),
        "all workers wait"
    );
    assert_eq!(hanging().measured(APP, waiting(0, &[58, 40])).cause(), Some(DB));
}

#[test]
fn release_that_only_adds_a_variable_is_the_cause_only_if_an_error_mentions_it() {
    let verdict = |old_variables: Value, error: &str| {
        let shop = failing_in_app().logs_since(APP, error, 60);
        let shop = shop.changed(APP, 62, "TaskTemplate/ContainerSpec/Env", old_variables);
        (shop.cause(), shop.offers(Remedy::Rollback))
    };
    let unrelated = "ERROR duplicate key value violates unique constraint";
    assert_eq!(verdict(json!([]), unrelated), (None, false));
    assert_eq!(verdict(json!([]), "ERROR invalid value for DB_HOST"), (Some(APP), true));
    assert_eq!(verdict(json!(["DB_HOST=old"]), unrelated), (Some(APP), true), "a changed value");
}

#[test]
fn short_form_of_a_bad_release_starts_with_the_fault() {
    let requests = [pages(200, (900, 60)), pages(500, (60, 0))].concat();
    let store = healthy().log(APP, requests).released(APP, 62).investigate().0;
    let found = problems(&store, NOW, &Thresholds::default());
    let traced = found.iter().find(|problem| problem.trace.is_some()).expect("a traced problem");
    insta::assert_snapshot!(traced.brief);
}

#[test]
fn throttling_explains_a_hang_but_no_immediate_error() {
    let throttled = || Vitals { throttled_percent: Some(95), ..Default::default() };
    assert_eq!(hanging().measured(APP, throttled()).leads(), [APP]);
    let with_backlog = Vitals { throttled_percent: Some(95), ..to_database(9, 0, Some(0)) };
    assert_eq!(hanging().measured(APP, with_backlog).cause(), Some(APP));
    assert_eq!(
        failing(500, 60).logs_since(DB, DENIED, 60).measured(APP, throttled()).cause(),
        Some(DB)
    );
    assert!(
        healthy().log(WEB, pages(200, (900, 0))).measured(APP, throttled()).why().chains.is_empty()
    );
}

#[test]
fn limit_is_a_cause_only_once_it_is_reached() {
    for (used, expected) in [(100, Some(WEB)), (80, None)] {
        let usage = Some(LimitUsage { used, limit: 100 });
        let disk = Some(Disk { total: 100 << 20, free: (100 - used) << 20, reserved: 0 });
        for vitals in [
            Vitals { processes: usage, ..Default::default() },
            Vitals { open_files: usage, ..Default::default() },
            Vitals {
                mounts: vec![MountSpace { target: "/data".into(), disk, inodes: None }],
                ..Default::default()
            },
        ] {
            assert_eq!(failing(500, 60).measured(WEB, vitals).cause(), expected);
        }
    }
}

pub fn with_memory_kills(kills: &[i64]) -> Shop {
    Shop { kills: kills.to_vec(), ..healthy() }
}

#[test]
fn memory_kills_are_a_problem_only_while_they_repeat() {
    assert_eq!(with_memory_kills(&[30, 20, 10]).chain().root.rule, RuleId::LimitReached);
    assert!(with_memory_kills(&[10]).why().chains.is_empty());
    assert!(with_memory_kills(&[330, 320, 310]).why().chains.is_empty());
}

#[test]
fn rollback_is_not_offered_if_it_would_lower_a_limit_that_is_too_low() {
    let offers_rollback = |previous_mib: u64| {
        let mut shop = Shop { kills: vec![30, 20, 10], ..failing(500, 60) }.logs_since(
            APP,
            "ERROR worker lost",
            60,
        );
        let service = &mut shop.cluster.services[1];
        let mut spec: Value = serde_json::from_str(&service.spec).unwrap();
        spec["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"] = json!(14 << 20);
        service.spec = spec.to_string().into();
        service.limits.memory = 14 << 20;
        let shop = shop.changed(
            APP,
            62,
            "TaskTemplate/Resources/Limits/MemoryBytes",
            json!(previous_mib << 20),
        );
        assert!(shop.offers(Remedy::Update));
        shop.offers(Remedy::Rollback)
    };
    assert_eq!([7, 512, 0].map(offers_rollback), [false, true, true]);
}

#[test]
fn change_after_the_onset_is_described_as_a_possible_fix_for_a_minute() {
    let explanation = |age| {
        failing(500, 300)
            .logs_since(DB, DENIED, 300)
            .released(DB, age)
            .chain()
            .root
            .explanation
            .clone()
    };
    insta::assert_snapshot!([10, 90].map(explanation).join("\n"));
}

#[test]
fn server_without_free_connections_names_the_client_that_holds_them() {
    let error = "FATAL: sorry, too many clients already";
    let shop = failing_in_app().logs_since(APP, error, 60).logs_since(DB, error, 60);
    let chain = shop
        .measured(APP, to_database(0, 2, None))
        .measured(REPORTS, to_database(0, 97, None))
        .chain();
    assert!(chain.cause() == DB && chain.links[3].text.contains(REPORTS), "{:?}", chain.links);
}

#[test]
fn client_that_keeps_an_old_address_is_offered_a_restart() {
    let with_errors_until = |last| {
        let error = format!("ERROR connect to {}:5432: No route to host", address(DB));
        let mut shop = healthy().log(APP, repeated(&error, 100 - last, last));
        let old = &mut shop.cluster.tasks[2];
        old.state = TaskState::Shutdown;
        old.desired = TaskState::Shutdown;
        old.since = Some(ago(100));
        shop.cluster.services.sort_by_key(|service| *service.name == *DB);
        shop.cluster = shop.cluster.task(1, TaskState::Running, "", 98);
        shop
    };
    assert_eq!(
        (with_errors_until(0).cause(), with_errors_until(0).offers(Remedy::Force)),
        (Some(APP), true)
    );
    assert!(with_errors_until(90).why().chains.is_empty());
}

#[test]
fn rejected_requests_are_a_problem_only_if_the_whole_site_has_turned() {
    assert_eq!(failing(400, 60).released(WEB, 62).cause(), Some(WEB));
    assert!(
        Shop { response: status(200), ..failing(403, 60) }.why().chains.is_empty(),
        "one client is banned"
    );
    assert!(failing(401, 60).why().chains.is_empty());
    let crawler = [requests("/item/1", 200, (900, 60), 1), requests("/item/9", 404, (60, 0), 1)];
    assert!(
        Shop { response: status(404), ..healthy() }
            .log(WEB, crawler.concat())
            .why()
            .chains
            .is_empty()
    );
}

#[test]
fn release_is_innocent_only_if_another_service_is_shown_to_be_the_cause() {
    let is_innocent = |shop: Shop| {
        let found = problems(&shop.investigate().0, NOW, &Thresholds::default());
        has_outside_cause(&found, &"id-of-shop_web".into(), &["id-of-shop_app".into()].into())
    };
    assert!(is_innocent(failing(500, 60).released(APP, 65).stopped(DB, 61)));
    assert!(!is_innocent(failing(500, 60).released(APP, 65).logs_since(DB, DENIED, 60)));
    assert!(!is_innocent(failing(500, 60).released(APP, 200)));
}

/// Adds `services`, each of which has its only task stuck on the only node.
pub fn with_stuck_tasks(services: &[&str]) -> Shop {
    let cluster = services.iter().fold(healthy().cluster, |c, name| {
        let mut c = c.service(name, 1);
        c.tasks.pop();
        c.task(1, TaskState::Preparing, "", 600)
    });
    Shop { cluster, ..healthy() }
}

#[test]
fn tasks_of_several_services_that_are_stuck_on_one_node_are_its_problem() {
    assert_eq!(with_stuck_tasks(&["a"]).chain().root.rule, RuleId::ServiceDown);
    let mut shop = with_stuck_tasks(&["a", "b"]);
    assert_eq!(shop.chain().root.rule, RuleId::NodeStalled);
    shop.cluster.tasks[0].since = Some(ago(99));
    assert_eq!(shop.why().chains.len(), 2, "the node has started another task");
}

/// Returns a service on two nodes, and the storage driver and the image ID on each.
pub fn with_images(images: [(&str, &str); 2]) -> (Cluster, Vec<(Delta, Timestamp)>) {
    let mut c = cluster().manager("m1").node("n2").service("api", 2);
    c.last().image = c.tasks[0].spec.image.clone();
    let evidence = Vec::from_iter(c.tasks.iter().zip(images).map(|(task, (driver, id))| {
        let vitals = Vitals { image: Some((driver.into(), id.into())), ..Default::default() };
        (Delta::Evidence(Reading::Vitals(task.id.clone(), Ok(vitals.into()))), NOW)
    }));
    (c, evidence)
}

#[test]
fn image_ids_are_compared_only_within_one_kind_of_image_store() {
    let differs = |other| {
        let (c, evidence) = with_images([("overlay2", "a"), other]);
        let mut store = c.store();
        evidence.into_iter().for_each(|(delta, at)| store.apply(delta, at));
        problems(&store, NOW, &Thresholds::default()).iter().any(|p| p.rule == RuleId::ImageDiffers)
    };
    assert_eq!(
        [("overlay2", "b"), ("overlay2", "a"), ("overlayfs", "b")].map(differs),
        [true, false, false]
    );
}

#[test]
fn error_of_a_client_counts_for_the_silent_server_that_it_names() {
    let cause = |line| failing_in_app().logs_since(APP, line, 60).cause();
    assert_eq!(cause("ERROR Pool(host='db', port=80): Read timed out."), Some(DB));
    assert_eq!(cause("db.exceptions.ResponseError: writes are disabled"), Some(DB));
    let outside = failing_in_app()
        .released(DB, 62)
        .logs_since(APP, "ERROR Pool(host='pay.example', port=443): Read timed out.", 60)
        .chain();
    assert_eq!((outside.cause(), outside.root.certainty()), ("pay.example", Certainty::Cause));
    assert!(!outside.root.message.contains("pay.example"), "log text stays out of alerts");
    assert_eq!(cause("KeyError: 'db'"), None);
}

#[test]
fn incident_is_resolved_once_and_keeps_its_cause() {
    let (mut store, _) = failing(500, 60).logs_since(DB, DENIED, 60).investigate();
    let mut triage = Triage::new(Thresholds::default());
    triage.update(&mut store, NOW);
    let thresholds = Thresholds::default();
    let describe = |store: &Store, triage: &Triage| {
        let problem = triage.problems().iter().find(|problem| problem.is_about_requests()).unwrap();
        let chain = Chain::new(&Context::new(store, NOW, &thresholds), problem, &Target::Cluster);
        (chain.headline, chain.links)
    };
    let while_open = describe(&store, &triage);
    // The site responds again before the logs have been searched again.
    for (delta, at) in healthy().investigate().1 {
        store.apply(delta, at);
        triage.update(&mut store, NOW);
    }
    let listed = triage.problems().iter().filter(|problem| problem.is_about_requests());
    assert_eq!(Vec::from_iter(listed.map(|p| (&*p.object, p.resolved_at))), [(DB, Some(NOW))]);
    assert_eq!(describe(&store, &triage), while_open);
}

#[test]
fn cause_outlives_its_reading_until_new_readings_no_longer_show_it() {
    let (mut store, _) = hanging().measured(APP, to_database(30, 5, Some(5))).investigate();
    let mut triage = Triage::new(Thresholds::default());
    let mut cause_at = |store: &mut Store, now| {
        triage.update(store, now);
        triage.problems()[0].object.clone()
    };
    assert_eq!([NOW, ago(-120)].map(|now| cause_at(&mut store, now)), [DB, DB]);
    let mut log = store.recent_errors(&store.service_by_name(DB).unwrap().id).unwrap().clone();
    log.read_at = ago(-121);
    store.apply(Delta::Evidence(Reading::RecentErrors(log)), ago(-121));
    assert_eq!(cause_at(&mut store, ago(-121)), WEB);
}

#[test]
fn server_whose_crashes_were_just_fixed_stays_the_cause_for_a_minute() {
    let cause = |fixed_age| {
        let mut shop =
            failing(500, 200).logs_since(WEB, "ERROR no response", 200).released(APP, fixed_age);
        let mut crashed = shop.cluster.tasks[1].clone();
        crashed.id = "crashed".into();
        crashed.state = TaskState::Failed;
        crashed.desired = TaskState::Shutdown;
        crashed.since = Some(ago(190));
        shop.cluster.tasks.push(crashed);
        shop.cause()
    };
    assert_eq!([20, 100].map(cause), [Some(APP), None]);
}

#[test]
fn release_that_has_served_requests_is_not_blamed_for_a_server_that_hangs() {
    let cause = |age| {
        failing(500, 60)
            .logs_since(WEB, "ERROR http://app:9000: Read timed out", 60)
            .released(WEB, age)
            .cause()
    };
    assert_eq!([70, 59].map(cause), [Some(APP), Some(WEB)]);
}

#[test]
fn label_change_is_not_blamed_for_a_failed_connection() {
    let label = "Labels/traefik.http.services.web.loadbalancer.server.scheme";
    let shop = failing(500, 60).changed(WEB, 62, label, json!("https"));
    assert!(shop.offers(Remedy::Rollback));
    let cut_off = shop.logs_since(WEB, "nc: timed out", 60);
    assert!(!cut_off.offers(Remedy::Rollback) && cut_off.chain().root.preceding_change.is_none());
}

#[test]
fn release_is_found_although_the_service_was_scaled_afterward() {
    let mut shop = failing(500, 60)
        .changed(APP, 40, "Mode/Replicated/Replicas", json!(4))
        .logs_since(APP, "ERROR undefined function", 60);
    let old = &mut shop.cluster.tasks[1];
    old.state = TaskState::Shutdown;
    old.desired = TaskState::Shutdown;
    old.since = Some(ago(61));
    let fix = Fix::Update(old.service.clone(), Setting::Image(old.spec.image.clone()));
    shop.cluster.services.sort_by_key(|service| *service.name == *APP);
    shop.cluster = shop.cluster.task(1, TaskState::Running, "", 60);
    std::sync::Arc::make_mut(&mut shop.cluster.tasks.last_mut().unwrap().spec).image =
        "app:1".into();
    assert_eq!(shop.chain().next_steps[0].fix, Some(fix));
}

#[test]
fn changed_server_is_not_blamed_for_an_unrelated_error_of_its_client() {
    let cause = |line| failing_in_app().released(DB, 65).logs_since(APP, line, 60).cause();
    assert_eq!(
        ["ERROR undefined function", "ERROR Connection refused", "ERROR db: Connection refused"]
            .map(cause),
        [None, None, Some(DB)]
    );
}

#[test]
fn crash_after_a_forced_restart_offers_no_rollback() {
    let offers_rollback = |field| {
        let mut shop = healthy().changed(WEB, 40, field, json!(7));
        shop.cluster.tasks.pop();
        for age in [35, 20, 10] {
            shop.cluster = shop.cluster.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
        }
        shop.offers(Remedy::Rollback)
    };
    assert_eq!(
        ["TaskTemplate/ForceUpdate", "TaskTemplate/ContainerSpec/User"].map(offers_rollback),
        [false, true]
    );
}

#[test]
fn server_that_rejects_a_crashing_client_is_blamed_unless_that_client_is_new() {
    const REJECTED: &str = "FATAL: password authentication failed for user \"shop\"";
    let cause = |client_age| {
        let mut shop = Shop { last_line: REJECTED, ..healthy() }.logs_since(DB, REJECTED, 60);
        shop.cluster.tasks.remove(1);
        shop.cluster.services.sort_by_key(|service| *service.name == *APP);
        shop.cluster.last().created = Some(ago(client_age));
        for age in [60, 40, 20, 10] {
            shop.cluster = shop.cluster.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
        }
        shop.cause()
    };
    assert_eq!([62, 3_600].map(cause), [Some(APP), Some(DB)]);
}

#[test]
fn rotation_that_a_database_ignores_is_undone_as_a_whole() {
    const REJECTED: &str = "FATAL: password authentication failed for user \"shop\"";
    let offers = |variable: &str| {
        let mut shop = failing_in_app().logs_since(APP, REJECTED, 60).logs_since(DB, REJECTED, 60);
        shop.cluster = shop.cluster.secret("pw-0a1b2c3d");
        let secret = shop.cluster.secrets.last_mut().unwrap();
        secret.created = Some(ago(70));
        let reference = Reference { id: secret.id.clone(), name: secret.name.clone() };

        for name in [APP, DB] {
            let service = shop.cluster.services.iter_mut().find(|s| *s.name == *name).unwrap();
            let mut spec: Value = serde_json::from_str(&service.spec).unwrap();
            let container = &mut spec["TaskTemplate"]["ContainerSpec"];
            container["Secrets"] =
                json!([{ "SecretID": reference.id.as_str(), "File": { "Name": "pw" } }]);
            if name == DB {
                container["Env"] = json!([format!("{variable}=/run/secrets/pw")]);
            }
            service.spec = spec.to_string().into();
            service.secrets = vec![reference.clone()];
            shop = shop.changed(name, 65, "TaskTemplate/ContainerSpec/Secrets", json!([]));
        }
        [Remedy::Manual, Remedy::Rollback].map(|remedy| shop.offers(remedy))
    };
    assert_eq!(offers("POSTGRES_PASSWORD_FILE"), [true, false]);
    let [undoes_rotation, _] = offers("REDIS_PASSWORD_FILE");
    assert!(!undoes_rotation, "Redis reads its password at every start");
}

#[test]
fn crashing_neighbor_is_a_lead_only_if_it_is_down() {
    let lead_count = |keeps_a_task: bool| {
        let mut shop = Shop { last_line: "panic: connection refused", ..healthy() };
        shop.cluster.tasks.remove(3);
        if !keeps_a_task {
            shop.cluster.tasks.remove(2);
        }
        for (name, replicas) in [(DB, 2), (REPORTS, 1)] {
            shop.cluster.services.sort_by_key(|service| *service.name == *name);
            shop.cluster.last().mode = Mode::Replicated(replicas);
            for age in [30, 20, 10] {
                // The database is killed, so it has no error that points to another service.
                let error = format!("task: non-zero exit ({})", if name == DB { 137 } else { 1 });
                shop.cluster = shop.cluster.task(replicas, TaskState::Failed, &error, age);
            }
        }
        let chains = shop.why().chains;
        assert_eq!(chains.len(), 2);
        chains.iter().flat_map(|chain| &chain.root.leads).count()
    };
    assert_eq!([true, false].map(lead_count), [0, 1]);
}

#[test]
fn server_is_not_blamed_for_queries_that_never_reach_it() {
    let end = |unacknowledged| {
        let mut vitals = to_database(9, 5, Some(5));
        vitals.sockets.as_mut().unwrap().servers[0].unacknowledged = unacknowledged;
        with_remote_database(hanging().measured(APP, vitals)).chain().cause().to_owned()
    };
    assert_eq!([0, 5].map(end), [DB, "shop_back"]);
}

#[test]
fn server_is_not_blamed_for_responses_that_never_reach_a_client_with_a_backlog() {
    let cause = |silent_clients: &[&str]| {
        let silent_clients = silent_clients.iter().map(|name| address(name)).collect();
        let sockets = Some(SocketTable { silent_clients, ..Default::default() });
        let shop = hanging()
            .measured(APP, to_database(9, 5, Some(5)))
            .measured(DB, Vitals { sockets, ..Default::default() });
        with_remote_database(shop).chain().cause().to_owned()
    };
    assert_eq!([cause(&[]), cause(&[REPORTS]), cause(&[APP])], [DB, DB, "shop_back"]);
}

#[test]
fn network_is_not_blamed_for_packets_that_a_full_accept_queue_drops() {
    let mut client = to_database(9, 5, Some(5));
    client.sockets.as_mut().unwrap().servers[0].unacknowledged = 5;
    let sockets = Some(SocketTable { queued: 128, ..Default::default() });
    let shop =
        hanging().measured(APP, client).measured(DB, Vitals { sockets, ..Default::default() });
    assert_eq!(with_remote_database(shop).chain().cause(), DB);
}

#[test]
fn wait_that_is_older_than_the_onset_or_keeps_being_renewed_is_no_link() {
    let cause = |seconds| {
        let mut vitals = to_database(9, 5, None);
        vitals.sockets.as_mut().unwrap().servers[0].waits =
            Some(vec![Duration::from_secs(seconds); 5]);
        hanging().measured(APP, vitals).cause()
    };
    assert_eq!([2, 40, 600].map(cause), [Some(APP), Some(DB), Some(APP)]);
}

#[test]
fn release_and_outside_host_that_both_fit_are_leads() {
    let shop = failing(500, 60).released(WEB, 62).logs_since(
        WEB,
        "ERROR connect ETIMEDOUT 203.0.113.9:443",
        60,
    );
    assert_eq!(shop.leads(), [WEB, WEB]);
    insta::assert_snapshot!(shop.text());
}

#[test]
fn outside_host_of_a_server_rivals_a_release_only_if_it_failed_at_the_onset() {
    let shop = |age| {
        failing(500, 60).released(WEB, 62).logs_since(
            APP,
            "ERROR connect ETIMEDOUT 203.0.113.9:443",
            age,
        )
    };
    assert_eq!(shop(60).leads(), [WEB, APP]);
    assert!(!shop(60).offers(Remedy::Rollback));
    insta::assert_snapshot!(shop(60).text());
    assert_eq!(shop(800).cause(), Some(WEB));
}

#[test]
fn line_about_a_dropped_connection_is_an_effect_of_the_client() {
    let shop =
        failing(500, 60).logs_since(DB, "ERROR could not send data to client: Broken pipe", 60);
    assert_eq!(shop.chain().root.certainty(), Certainty::Unknown);
}

#[test]
fn pool_that_runs_dry_later_stays_with_the_release_unless_its_server_hangs() {
    let shop = || {
        failing_in_app().released(APP, 400).logs_since(
            APP,
            "ERROR timeout acquiring from the pool",
            60,
        )
    };
    assert!(shop().measured(APP, to_database(0, 10, Some(0))).offers(Remedy::Rollback));
    assert_eq!(shop().measured(APP, to_database(0, 10, Some(10))).cause(), Some(DB));
}

#[test]
fn new_error_is_a_symptom_only_if_nothing_else_shows_the_state_of_the_site() {
    let problems = |code, name, age| {
        Shop { response: status(code), ..healthy() }
            .logs_since(name, "ERROR id out of range", age)
            .why()
            .chains
            .len()
    };
    assert_eq!(problems(404, APP, 60), 1);
    assert_eq!(
        [
            problems(200, APP, 60),
            problems(404, REPORTS, 60),
            problems(404, APP, 3_000),
            problems(404, APP, 5)
        ],
        [0; 4]
    );
    let waiting = |count| {
        Shop { response: status(404), ..healthy() }
            .measured(APP, to_database(count, 0, Some(0)))
            .why()
            .chains
            .len()
    };
    assert_eq!([1, 9].map(waiting), [0, 1]);
}

#[test]
fn abandoned_requests_fail_only_on_paths_that_usually_complete() {
    let problems = |usual| {
        let log = [
            pages(200, (900, 0)),
            requests("/feed", 200, (900, 899), 1),
            requests("/feed", usual, (899, 60), 30),
            requests("/feed", 499, (60, 0), 1),
        ];
        healthy().log(WEB, log.concat()).why().chains.len()
    };
    assert_eq!([200, 499].map(problems), [1, 0]);
}

#[test]
fn client_that_a_server_rejects_does_not_become_its_server() {
    let shop = failing(500, 60).released(REPORTS, 62).logs_since(
        DB,
        "ERROR connection 10.0.1.3:40218 -> 10.0.1.2:5672: login refused",
        60,
    );
    assert_eq!(shop.leads(), [DB]);
}

#[test]
fn unattended_connections_raise_a_doubt_only_together_with_a_warning() {
    let shown = |unattended, line| {
        let vitals = Vitals {
            sockets: Some(SocketTable { unattended, ..Default::default() }),
            ..Default::default()
        };
        let why = Shop { response: status(404), ..healthy() }
            .measured(APP, vitals)
            .log(DB, repeated(line, 1, 60))
            .why();
        assert_eq!(why.severity(), None);
        why.lines(80)[0].0 == LineStyle::Headline(Some(Severity::Advice))
    };
    assert!(shown(8, "WARNING writes are blocked"));
    assert!(!shown(1, "WARNING writes are blocked") && !shown(8, "INFO checkpoint complete"));
}

#[test]
fn failing_site_is_listed_before_a_service_that_is_down() {
    let mut shop = failing(502, 600);
    shop.cluster = shop.cluster.service("cron", 1);
    shop.cluster.tasks.pop();
    for age in [40, 30, 20, 10] {
        shop.cluster = shop.cluster.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    let mut triage = Triage::new(Thresholds::default());
    triage.update(&mut shop.investigate().0, NOW);
    assert_eq!(Vec::from_iter(triage.problems().iter().take(2).map(|p| &*p.object)), [WEB, "cron"]);
}

#[test]
fn record_of_an_incident_survives_the_next_incident_of_its_site() {
    let (mut store, _) = failing(500, 60).logs_since(DB, DENIED, 60).investigate();
    let mut triage = Triage::new(Thresholds::default());
    triage.update(&mut store, NOW);
    for (shop, now) in
        [(healthy(), NOW), (failing(500, 60).logs_since(WEB, "ERROR bad template", 60), ago(-40))]
    {
        for (delta, _) in shop.investigate().1 {
            store.apply(delta, now);
        }
        triage.update(&mut store, now);
    }
    let listed = triage.problems().iter().filter(|problem| problem.is_about_requests());
    assert_eq!(
        Vec::from_iter(listed.map(|p| (&*p.object, p.resolved_at))),
        [(WEB, None), (DB, Some(NOW))]
    );
}

#[test]
fn ended_outage_is_shown_although_the_log_starts_during_another() {
    let log = [
        pages(500, (400, 360)),
        pages(200, (360, 240)),
        pages(500, (240, 120)),
        pages(200, (120, 0)),
    ];
    assert_eq!(healthy().log(WEB, log.concat()).why().differences.moment, Some(ago(239)));
}

#[test]
fn own_error_is_stated_without_a_cause() {
    let chain = failing(500, 60).logs_since(WEB, "ERROR bad template", 60).chain();
    assert_eq!(chain.root.certainty(), Certainty::Unknown);
    assert_eq!(&*chain.links[1].logged_error.as_ref().unwrap().line, "bad template");
}

#[test]
fn server_that_only_logs_at_the_same_time_is_a_lead() {
    let shop = failing(500, 60).logs_since(WEB, "ERROR bad template", 60);
    assert_eq!(shop.logs_since(APP, "WARNING sync is behind", 60).leads(), [APP]);
}

#[test]
fn limit_that_is_only_near_is_at_most_a_lead() {
    let near =
        || Vitals { processes: Some(LimitUsage { used: 92, limit: 100 }), ..Default::default() };
    assert_eq!(failing(500, 60).measured(WEB, near()).leads(), [WEB]);
    assert_eq!(healthy().measured(WEB, near()).why().severity(), None);
}

#[test]
fn waiting_connections_are_no_cause_while_the_errors_name_another_host() {
    let shop = hanging().measured(APP, to_database(30, 5, Some(5)));
    let chain = shop.logs_since(APP, "ERROR connect ETIMEDOUT 203.0.113.9:443", 60).chain();
    assert_eq!(chain.cause(), "203.0.113.9");
}

#[test]
fn full_disk_of_a_server_rivals_a_release_but_a_rejected_query_does_not() {
    let judge = |error, age| {
        let shop = failing(500, 60)
            .released(WEB, age)
            .logs_since(WEB, error, 60)
            .logs_since(APP, error, 60);
        let found = problems(&shop.investigate().0, NOW, &Thresholds::default());
        let web = || "id-of-shop_web".into();
        (shop.leads().len(), has_outside_cause(&found, &web(), &[web()].into()))
    };
    assert_eq!(judge("ERROR could not extend the file: No space left on device", 62), (2, true));
    for age in [62, 200] {
        assert_eq!(judge("ERROR column sku does not exist", age), (0, false));
    }
}

#[test]
fn server_behind_a_site_without_an_access_log_is_measured() {
    assert_eq!(healthy().measured(DB, to_database(9, 0, Some(0))).cause(), Some(DB));
}

#[test]
fn url_that_fails_is_a_symptom_of_a_site_that_responds() {
    let (mut store, _) = healthy().stopped(DB, 60).investigate();
    let target = Target::find(&store, "http://shop.example/cart").unwrap();
    let (site, path) = target.scope(&store, Scope::default().since).url.unwrap();
    store.apply(Delta::Evidence(Reading::FailedPath { site, path, result: status(503) }), NOW);
    let answer = super::sites::why(&store, &target);
    assert_eq!((answer.site_tally.failing, answer.chains[0].cause()), (1, DB));
}

#[test]
fn removed_server_explains_a_failed_connection_that_names_no_host() {
    let cause = |line, name, age| {
        let shop = failing_in_app().logs_since(APP, line, 60).removed(name, age);
        shop.chain().root.outside_cause.as_ref().map(|cause| cause.name.clone())
    };
    let timeout = "ERROR connection timed out";
    assert_eq!(cause(timeout, DB, 62).as_deref(), Some(DB));
    assert_eq!(cause(timeout, DB, 600), None, "the application has worked without it");
    assert_eq!(cause(timeout, REPORTS, 62), None, "no spec names it");
    assert_eq!(cause("ERROR division by zero", DB, 62), None, "no connection has failed");
}

#[test]
fn rejected_router_is_rolled_back_only_if_that_began_with_its_labels() {
    let offers_rollback = |label: &str, error_age| {
        let response =
            Ok(Response { status: 404, content_length: Some(19), ..Response::default() });
        let shop = Shop { response, ..healthy() }
            .changed(WEB, 62, &format!("Labels/{label}"), json!("3"))
            .logs_since(
                "edge_traefik",
                r#"level=error msg="bad value" routerName=web@swarm"#,
                error_age,
            );
        assert_eq!(shop.chain().root.certainty(), Certainty::Cause);
        shop.offers(Remedy::Rollback)
    };
    let attempts = "traefik.http.middlewares.again.retry.attempts";
    assert!(offers_rollback(attempts, 60));
    assert!(!offers_rollback(attempts, 600), "the previous labels were rejected too");
    assert!(!offers_rollback("team", 60), "Traefik doesn't read this label");
}
