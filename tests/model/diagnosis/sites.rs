//! Tests which sites get a request, and what their responses prove.

use std::collections::HashMap;

use serde_json::{Value, json};
use skep::{
    cluster::{
        Delta, Store, TaskState, Timestamp, UpdateState,
        evidence::Reading,
        logs::mask_credentials,
        sites::{RequestError, RequestResult, Response, SiteState},
        wiring::RouteState,
    },
    triage::{
        Context, Remedy, RuleId, Severity, Thresholds,
        evidence::{BackgroundReads, Depth, EvidenceRequest, Investigation, Scope, Situation},
        explain::why::{Explanation, LineStyle, Target},
        facts::sites::{FIGURES_PERIOD, SiteRow, site_state},
        problems,
    },
};

use super::wiring::{site, spec, swarm, traefik, traefik_3, with_labels};
use crate::support::{
    cluster_fixture::{Cluster, NOW, ago},
    evidence_fixture::investigate,
};

fn web() -> Value {
    site("shop_web", &["proxy"], "web")
}

pub fn shop() -> Cluster {
    swarm(&[traefik_3(), web()])
}

pub fn probed(mut spec: Value, value: &str) -> Value {
    spec["Labels"]["skep.probe"] = value.into();
    spec
}

pub fn publishing(mut spec: Value, ports: &[(u16, u16)]) -> Value {
    let port = |(published, target): &(u16, u16)| json!({ "Protocol": "tcp", "TargetPort": target, "PublishedPort": published, "PublishMode": "host" });
    spec["EndpointSpec"] = json!({ "Ports": Vec::from_iter(ports.iter().map(port)) });
    spec
}

pub fn with_invalid_probe() -> Cluster {
    swarm(&[traefik_3(), probed(web(), "health")])
}

pub fn status(status: u16) -> RequestResult {
    Ok(Response { status, ..Response::default() })
}

pub fn reading(address: &str, result: RequestResult) -> Delta {
    Delta::Evidence(Reading::Site(address.into(), result))
}

pub fn failure() -> Vec<(Delta, Timestamp)> {
    vec![(reading("shop.example", status(502)), NOW)]
}

/// Returns the requests of `why`, each as its scheme, its host, its port and its path.
pub fn requests(specs: &[Value]) -> Vec<String> {
    let describe = |request| {
        let EvidenceRequest::Site(query) = request else { return None };
        let scheme = if query.is_https { "https" } else { "http" };
        let host = query.site.host.unwrap_or_default();
        Some(format!("{scheme}://{host}:{}{}", query.port, query.site.path))
    };
    let all = investigate(&mut swarm(specs).store(), &Depth::Full(Scope::default()), |_, _| None);
    all.into_iter().filter_map(describe).collect()
}

fn after(cluster: &Cluster, result: RequestResult) -> Store {
    let mut store = cluster.store();
    let address = store.wiring().sites()[0].address.clone();
    store.apply(reading(&address, result), NOW);
    store
}

fn state(store: &Store) -> SiteState {
    site_state(store, &store.wiring().sites()[0], NOW)
}

pub fn rules(store: &Store) -> Vec<RuleId> {
    let found = problems(store, NOW, &Thresholds::default());
    found.iter().filter(|problem| problem.needs_attention()).map(|problem| problem.rule).collect()
}

pub fn why(store: &Store, target: &Target) -> Explanation {
    let thresholds = Thresholds::default();
    let cx = Context::new(store, NOW, &thresholds);
    let found = problems(store, NOW, &thresholds);
    Explanation::new(&cx, &found, target, target.scope(cx.store, Scope::default().since), None)
}

#[test]
fn request_goes_to_the_tls_router_of_a_site() {
    let flags =
        ["--providers.swarm", "--entrypoints.web.address=:80", "--entrypoints.tls.address=:443"];
    let proxy = publishing(traefik("v3.7", &flags), &[(80, 80), (443, 443)]);
    let secure =
        [("http.routers.tls.rule", "Host(`shop.example`)"), ("http.routers.tls.tls", "true")];
    assert_eq!(requests(&[proxy.clone(), web()]), ["http://shop.example:80/"]);
    assert_eq!(requests(&[proxy, with_labels(web(), &secure)]), ["https://shop.example:443/"]);
}

#[test]
fn routes_that_a_plain_request_cannot_test_are_skipped() {
    let rule = |rule| with_labels(web(), &[("http.routers.web.rule", rule)]);
    let tcp = [
        ("enable", "true"),
        ("tcp.routers.db.rule", "HostSNI(`db.example`)"),
        ("tcp.routers.db.tls", "true"),
        ("tcp.services.db.loadbalancer.server.port", "5432"),
    ];
    let mut stopped = web();
    stopped["Mode"]["Replicated"]["Replicas"] = 0.into();
    for backend in [
        rule("HostRegexp(`.+`)"),
        rule("Host(`shop.example`) && Method(`POST`)"),
        with_labels(web(), &[("http.services.web.loadbalancer.server.scheme", "h2c")]),
        with_labels(spec("shop_db", &["proxy"]), &tcp),
        stopped,
        probed(web(), "off"),
        probed(web(), "health"),
    ] {
        assert_eq!(requests(&[traefik_3(), backend.clone()]), [""; 0], "{backend}");
    }
    let api = rule("Host(`shop.example`) && PathPrefix(`/api`)");
    assert_eq!(requests(&[traefik_3(), api]), ["http://shop.example:80/api"]);
    assert_eq!(
        requests(&[traefik_3(), probed(web(), "/up?a=1")]),
        ["http://shop.example:80/up?a=1"]
    );
}

#[test]
fn published_port_is_a_site_only_if_it_is_known_to_serve_http() {
    let app = |ports| publishing(spec("shop_app", &[]), ports);
    assert_eq!(requests(&[app(&[(80, 3000), (5432, 5432), (8080, 80)])]), ["http://:80/"]);
    assert_eq!(requests(&[app(&[(443, 5432)])]), [""; 0]);
    assert_eq!(requests(&[probed(app(&[(80, 80), (8080, 90)]), ":8080/up")]), ["http://:8080/up"]);
    assert_eq!(requests(&[probed(app(&[(80, 80)]), ":22/")]), [""; 0], "22 is not published");
}

#[test]
fn only_a_server_error_or_a_timeout_is_a_problem() {
    use SiteState::{Down, Responds, Untested};
    for (result, expected) in [
        (status(200), Responds),
        (status(302), Responds),
        (status(401), Untested),
        (status(404), Untested),
        (Err(RequestError::Refused), Untested),
        (Err(RequestError::Protocol("certificate required".into())), Untested),
        (status(500), Down),
        (status(503), Down),
        (Err(RequestError::TimedOut), Down),
    ] {
        let store = after(&shop(), result.clone());
        assert_eq!(state(&store), expected, "{result:?}");
        assert_eq!(
            rules(&store),
            Vec::from_iter((expected == Down).then_some(RuleId::SiteFailing))
        );
    }
}

#[test]
fn response_that_a_proxy_may_have_sent_itself_is_untested() {
    let gzip = [("http.routers.web.middlewares", "z"), ("http.middlewares.z.compress", "true")];
    let with_middleware = swarm(&[traefik_3(), with_labels(web(), &gzip)]);
    assert_eq!(state(&after(&with_middleware, status(302))), SiteState::Untested);
    let balancer = publishing(spec("edge_haproxy", &[]), &[(80, 80)]);
    let labeled = swarm(&[probed(balancer.clone(), "/")]);
    let assumed = swarm(&[balancer]);
    assert_eq!(state(&after(&assumed, status(503))), SiteState::Untested);
    assert_eq!(state(&after(&assumed, status(502))), SiteState::Down);
    assert_eq!(state(&after(&labeled, status(503))), SiteState::Down);
}

#[test]
fn gateway_error_is_excused_only_just_after_tasks_were_replaced() {
    let started = |age| {
        let mut c = shop();
        let task = c.tasks.last_mut().unwrap();
        task.since = Some(ago(age));
        task.updated = Some(ago(age));
        c
    };
    assert_eq!(rules(&after(&started(5), status(502))), []);
    assert_eq!(rules(&after(&started(5), status(500))), [RuleId::SiteFailing]);
    assert_eq!(rules(&after(&started(40), status(502))), [RuleId::SiteFailing]);
    let mut store = started(5).store();
    for (code, at) in [(500, ago(60)), (502, NOW)] {
        store.apply(reading("shop.example", status(code)), at);
    }
    assert_eq!(rules(&store), [RuleId::SiteFailing], "a restart that doesn't help ends no problem");
}

#[test]
fn proxy_that_is_scaled_to_zero_is_a_problem_unless_something_else_serves_its_port() {
    let mut proxy = traefik_3();
    proxy["Mode"] = json!({ "Replicated": { "Replicas": 0 } });
    let specs = [proxy, web()];
    assert_eq!(requests(&specs).len(), 1);
    let refused = after(&swarm(&specs), Err(RequestError::Refused));
    assert_eq!((rules(&refused), state(&refused)), (vec![RuleId::SiteFailing], SiteState::Down));
    assert_eq!(why(&refused, &Target::Cluster).chains[0].cause(), "edge_traefik");
    assert_eq!(rules(&after(&swarm(&specs), status(200))), []);
    assert_eq!(rules(&swarm(&specs).store()), [], "no request was sent");
}

#[test]
fn failing_site_joins_the_problem_that_explains_it() {
    let unattached = swarm(&[traefik_3(), site("shop_web", &["shop_back"], "web")]);
    assert_eq!(rules(&after(&unattached, status(504))), [RuleId::RouteBroken]);
    let mut crashing = shop();
    crashing.tasks.pop();
    for age in [30, 20, 10] {
        crashing = crashing.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    for code in [404, 502] {
        let store = after(&crashing, status(code));
        assert_eq!((rules(&store), state(&store)), (vec![RuleId::ServiceDown], SiteState::Down));
    }
}

#[test]
fn unrelated_problem_of_a_service_is_not_named_as_the_cause_of_its_failing_site() {
    let c = shop().update(UpdateState::Paused, "update paused");
    let explanation = why(&after(&c, status(500)), &Target::Cluster);
    let starts = explanation.chains.iter().map(|chain| (chain.root.rule, &*chain.links[0].object));
    assert_eq!(
        HashMap::from_iter(starts),
        HashMap::from([(RuleId::SiteFailing, "shop.example"), (RuleId::UpdatePaused, "shop_web")])
    );
}

#[test]
fn title_of_an_error_page_is_quoted_but_stays_out_of_messages() {
    let title = Some(mask_credentials("Database Error"));
    let store = after(&shop(), Ok(Response { status: 500, title, ..Response::default() }));
    let explanation = why(&store, &Target::Cluster);
    let chain = &explanation.chains[0];
    assert_eq!(chain.cause(), "shop_web");
    assert_eq!(&*chain.links[0].logged_error.as_ref().unwrap().line, "Database Error");
    assert!(!format!("{} {}", chain.root.message, chain.root.explanation).contains("Database"));
    let lines = Vec::from_iter(explanation.lines(80).into_iter().map(|(_, line)| line));
    insta::assert_snapshot!(lines.join("\n"));
}

/// Runs an observer for `minutes`, and returns the number of requests to each site.
fn watch(specs: &[Value], sites: bool, code: u16, minutes: i64) -> HashMap<String, usize> {
    let mut store = swarm(specs).store();
    let mut counts = HashMap::new();
    let mut investigation = Investigation::continuous();
    investigation.read_in_background(BackgroundReads {
        sites,
        logs: sites,
        ..BackgroundReads::default()
    });
    for now in (0..minutes * 60).map(|second| ago(-second)) {
        let situation = Situation { store: &store, problems: &[], now, is_accessible: &|_| true };
        for request in investigation.next_requests(&situation).into_iter().flat_map(|b| b.requests)
        {
            investigation.record(&request.key());
            if let EvidenceRequest::Site(query) = request {
                store.apply(reading(&query.site.address, status(code)), now);
                *counts.entry(query.site.address).or_default() += 1;
            }
        }
    }
    counts
}

#[test]
fn periodic_requests_stop_at_a_rejection_and_never_pass_a_plugin() {
    let count = |backend, sites, code| -> usize {
        watch(&[traefik_3(), backend], sites, code, 5).values().sum()
    };
    assert_eq!(count(web(), true, 200), 5);
    assert_eq!(count(web(), true, 404), 1, "an API without a home page");
    assert!(count(web(), true, 500) > 10);
    assert_eq!(count(web(), false, 200), 0);
    assert_eq!([401, 403, 429].map(|code| count(web(), true, code)), [1; 3]);
    let labels = [("http.routers.web.middlewares", "w"), ("http.middlewares.w.plugin.wake.x", "1")];
    let sleeping = with_labels(web(), &labels);
    assert_eq!(count(sleeping.clone(), true, 200), 0);
    assert_eq!(requests(&[traefik_3(), sleeping]).len(), 1, "a user has asked");
}

#[test]
fn many_sites_take_turns_and_each_service_comes_first() {
    let hosts = Vec::from_iter((0..100).map(|n| format!("Host(`a{n}.example`)"))).join(" || ");
    let many = with_labels(site("a_web", &["proxy"], "a"), &[("http.routers.a.rule", &hosts)]);
    let specs = [traefik_3(), many, web()];
    let first_minute = watch(&specs, true, 200, 1);
    assert_eq!((first_minute.len(), first_minute.get("shop.example")), (60, Some(&1)));
    assert_eq!(watch(&specs, true, 200, 2).len(), 101);
}

#[test]
fn name_with_a_port_or_a_slash_and_an_address_mean_their_objects() {
    let mut c = shop();
    c.nodes[0].addr = "10.1.2.3".into();
    let find = |name| Target::find(&c.store(), name).unwrap();
    assert_eq!(find("shop_web:8080"), find("shop_web"));
    assert_eq!(find("shop/"), find("shop"));
    assert_eq!(find("10.1.2.3"), find("m1"));
    assert!(find("http://10.1.2.3/").request().is_some());
}

#[test]
fn site_that_fails_while_its_tasks_start_gets_no_all_clear() {
    let headline = |c: &Cluster| why(&after(c, status(404)), &Target::Cluster).lines(200).remove(0);
    let mut starting = shop().update(UpdateState::Updating, "update in progress");
    starting.tasks.pop();
    let starting = starting.task(1, TaskState::Starting, "", 5);
    assert_eq!(rules(&after(&starting, status(404))), []);
    let (style, text) = headline(&starting);
    assert_eq!(style, LineStyle::Headline(Some(Severity::Warning)));
    insta::assert_snapshot!(format!("starting: {text}\nrunning: {}", headline(&shop()).1));
}

#[test]
fn site_failure_is_unexplained_only_if_no_rule_reports_or_ignores_it() {
    let is_unexplained = |store: &Store, thresholds: &Thresholds| {
        let cx = Context::new(store, NOW, thresholds);
        let found = problems(store, NOW, thresholds);
        Explanation::new(&cx, &found, &Target::Cluster, Scope::default(), None)
            .has_unexplained_site_failure
    };
    let mut starting = shop().update(UpdateState::Updating, "update in progress");
    starting.tasks.pop();
    let starting = starting.task(1, TaskState::Starting, "", 5);
    let mut thresholds = Thresholds::default();
    assert!(is_unexplained(&after(&starting, status(404)), &thresholds));
    assert!(!is_unexplained(&after(&shop(), status(404)), &thresholds));
    assert!(!is_unexplained(&after(&shop(), status(500)), &thresholds));
    thresholds.ignore.insert(RuleId::SiteFailing.to_string());
    assert!(!is_unexplained(&after(&shop(), status(500)), &thresholds));
}

fn with_certificate(days_left: i64) -> RequestResult {
    Ok(Response {
        status: 200,
        certificate_expires_at: Some(ago(-days_left * 86_400)),
        ..Response::default()
    })
}

pub fn expired_certificate() -> Vec<(Delta, Timestamp)> {
    vec![(reading("shop.example", with_certificate(-1)), NOW)]
}

#[test]
fn certificate_is_advice_in_its_last_week_and_then_a_warning() {
    let judge = |days_left| {
        let store = after(&shop(), with_certificate(days_left));
        let found = problems(&store, NOW, &Thresholds::default());
        (
            found.iter().find(|p| p.rule == RuleId::SiteCertificate).map(|p| p.severity),
            state(&store),
        )
    };
    assert_eq!(judge(8), (None, SiteState::Responds));
    assert_eq!(judge(6), (Some(Severity::Advice), SiteState::Responds));
    assert_eq!(judge(-1), (Some(Severity::Warning), SiteState::Untested));
}

#[test]
fn route_in_the_ui_is_ok_only_if_its_site_works() {
    let shown = |store: Store| {
        let route = store.route_statuses().remove(0);
        assert_eq!(route.state, RouteState::Unchecked, "the command ignores responses");
        let rows = SiteRow::all(&store, [FIGURES_PERIOD; 2], NOW);
        rows.iter().find(|row| row.status.address == route.address).unwrap().state()
    };
    let states = [200, 404, 500].map(|code| shown(after(&shop(), status(code))));
    assert_eq!(states, [RouteState::Ok, RouteState::Untested, RouteState::Failing]);
    assert_eq!(shown(shop().store()), RouteState::Untested);
}

#[test]
fn probe_label_is_suggested_only_for_a_site_that_has_never_worked() {
    let suggests_label = |first| {
        let mut store = after(&shop(), status(first));
        store.apply(reading("shop.example", status(502)), NOW);
        why(&store, &Target::Cluster).chains[0]
            .next_steps
            .iter()
            .any(|step| step.remedy == Remedy::Edit)
    };
    assert_eq!([502, 200].map(suggests_label), [true, false]);
}

#[test]
fn site_whose_body_is_late_is_not_known_to_work() {
    let late = Response { status: 200, is_body_late: true, ..Response::default() };
    assert_eq!(state(&after(&shop(), Ok(late))), SiteState::Untested);
}
