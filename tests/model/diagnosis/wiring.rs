//! Tests the routes and dependencies that the real-Swarm wiring suite can't set up, and how rules,
//! plans and traces use them.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            Change, Details, Document, Plan, Recording, Severity, StackPlan, Warning, WarningId,
            WriteTarget, container_names,
        },
        spec::StackObject,
    },
    cluster::{
        Delta, NodeId, RestartCondition, Store, TaskState,
        evidence::Reading,
        grant::ClusterNo,
        overlay::{ConnectResult, ProbeOutput},
        sites::{RequestError, Response},
        wiring::{Affected, Effect, RouteState, SocketCheck},
    },
    engine::decode_service,
    triage::{
        RuleId, Thresholds, blast_radius,
        checks::reach::{
            Exchange, QueryError, ReachQuery, ServiceTrace, StepKind, UrlTrace, Verdict,
        },
        problems,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    compose::stacks::write,
    expected_warning::{assert_warnings, expected},
};

const SOCKET: &str = "/var/run/docker.sock";

pub fn spec(name: &str, networks: &[&str]) -> Value {
    let (stack, alias) = name.split_once('_').unwrap();
    let attach =
        |network: &&str| json!({ "Target": format!("id-of-{network}"), "Aliases": [alias] });
    json!({
        "Name": name,
        "Labels": { "com.docker.stack.namespace": stack },
        "TaskTemplate": { "ContainerSpec": { "Image": "app:1" }, "Networks": Vec::from_iter(networks.iter().map(attach)) },
        "Mode": { "Replicated": { "Replicas": 1 } },
    })
}

pub fn with_container(mut spec: Value, field: &str, value: Value) -> Value {
    spec["TaskTemplate"]["ContainerSpec"][field] = value;
    spec
}

pub fn client(name: &str, networks: &[&str], variable: &str) -> Value {
    with_container(spec(name, networks), "Env", json!([variable]))
}

pub fn with_labels(mut spec: Value, labels: &[(&str, &str)]) -> Value {
    for (key, value) in labels {
        spec["Labels"][format!("traefik.{key}")] = (*value).into();
    }
    spec
}

/// Returns a service for the host `STACK.example`, whose router and Traefik service are `router`.
pub fn site(name: &str, networks: &[&str], router: &str) -> Value {
    let rule = format!("Host(`{}.example`)", name.split('_').next().unwrap());
    let port = format!("http.services.{router}.loadbalancer.server.port");
    let labels =
        [("enable", "true"), (&*format!("http.routers.{router}.rule"), &*rule), (&port, "8080")];
    with_labels(spec(name, networks), &labels)
}

pub fn traefik(tag: &str, flags: &[&str]) -> Value {
    let mut spec = spec("edge_traefik", &["proxy"]);
    spec["TaskTemplate"]["ContainerSpec"] = json!({
        "Image": format!("traefik:{tag}"),
        "Args": flags,
        "Mounts": [{ "Type": "bind", "Source": SOCKET, "Target": SOCKET }],
    });
    spec["EndpointSpec"] = json!({ "Ports": [{ "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 80, "PublishMode": "host" }] });
    spec
}

pub fn traefik_3() -> Value {
    traefik("v3.7", &["--providers.swarm.exposedbydefault=false"])
}

pub fn document(spec: &Value) -> Value {
    json!({ "ID": format!("id-of-{}", spec["Name"].as_str().unwrap()), "Version": { "Index": 7 }, "Spec": spec })
}

/// Returns a Swarm in which each service runs one task on the only manager.
pub fn swarm(specs: &[Value]) -> Cluster {
    let mut c = cluster().manager("m1");
    for name in ["proxy", "shop_back", "staging_back"] {
        c = c.network(name, "10.0.1.0/24");
    }
    for spec in specs {
        c = c.service(
            spec["Name"].as_str().unwrap(),
            spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap(),
        );
        let decoded = decode_service(document(spec).to_string().as_bytes()).unwrap();
        *c.last() = skep::cluster::Service { template: 1, created: c.last().created, ..decoded };
    }
    c
}

/// Returns a Swarm in which `rule` fires.
pub fn rule_scenario(rule: RuleId) -> Cluster {
    let api = client("shop_api", &["proxy"], "DB_HOST=db");
    match rule {
        RuleId::ProxyBroken => swarm(&[traefik("v3.0", &["--providers.docker.swarmMode"])]),
        RuleId::RouteBroken => swarm(&[traefik_3(), site("shop_web", &["shop_back"], "web")]),
        RuleId::RouteDegraded => {
            swarm(&[traefik_3(), site("shop_web", &["proxy", "shop_back"], "web")])
        }
        RuleId::RouteDoubtful => {
            let web = with_labels(
                site("shop_web", &["proxy"], "web"),
                &[("http.routers.web.tls.certresolver", "le")],
            );
            swarm(&[traefik("v3.7", &["--providers.swarm", "--providers.file.directory=/d"]), web])
        }
        RuleId::NameAmbiguous => {
            swarm(&[api, spec("shop_db", &["proxy"]), spec("staging_db", &["proxy"])])
        }
        RuleId::DependencyUnreachable => {
            let mut c = swarm(&[spec("shop_db", &["shop_back"]), api]);
            c.tasks.pop();
            [10, 20, 30]
                .iter()
                .fold(c, |c, age| c.task(1, TaskState::Failed, "task: non-zero exit (1)", *age))
        }
        _ => swarm(&[spec("shop_db", &["shop_back"]), api]),
    }
}

pub fn route_faults(store: &Store) -> Vec<(&'static str, Effect)> {
    let faults = store.wiring().routes().iter().flat_map(|route| store.route_faults(route));
    faults.map(|fault| (fault.id(), fault.effect)).collect()
}

pub fn alerts(store: &Store) -> Vec<(RuleId, Option<RuleId>, String)> {
    let all = problems(store, NOW, &Thresholds::default());
    all.iter()
        .filter(|p| p.needs_attention())
        .map(|p| (p.rule, p.cause, p.object.clone()))
        .collect()
}

pub fn plan_risks(specs: &[Value], target: &Value, change: &Change) -> Vec<Warning> {
    let documents = [Document::from_service(&document(target)).unwrap()];
    let plan = Plan::new(ClusterNo(0), &documents, change, &swarm(specs).store());
    assert!(!plan.is_empty(), "{:?}", plan.skipped);
    let is_about_wiring = |w: &Warning| matches!(w.id, WarningId::Miswired | WarningId::Affects);
    plan.warnings.into_iter().filter(is_about_wiring).collect()
}

pub fn new_faults(
    risks: impl IntoIterator<Item = Warning>,
) -> Vec<(String, &'static str, Severity)> {
    let fault = |risk: Warning| match risk.details {
        Some(Details::Fault(id)) => Some((risk.affected.concat(), id, risk.severity)),
        _ => None,
    };
    risks.into_iter().filter_map(fault).collect()
}

fn deploy_faults(
    running: &[Value],
    new: &[Value],
    file: &str,
) -> Vec<(String, &'static str, Severity)> {
    let create =
        |spec: &Value| write(StackObject::Service, WriteTarget::New(String::new()), spec.clone());
    let recording = Recording {
        stack: "staging".into(),
        writes: new.iter().map(create).collect(),
        container_names: container_names("staging", &[&serde_norway::from_str(file).unwrap()]),
        ..Recording::default()
    };
    let warnings = StackPlan::new(ClusterNo(0), &recording, &swarm(running).store()).warnings;
    new_faults(warnings)
}

#[test]
fn faults_that_depend_on_an_unknown_configuration_raise_no_alert() {
    let two_networks = site("shop_web", &["proxy", "shop_back"], "web");
    let unknown_entry_point = with_labels(
        site("blog_web", &["proxy"], "blog"),
        &[("http.routers.blog.entrypoints", "https")],
    );
    let mut with_file = traefik_3();
    with_file["TaskTemplate"]["ContainerSpec"]["Configs"] =
        json!([{ "File": { "Name": "/etc/traefik/traefik.yml" } }]);
    let sites = [two_networks, unknown_entry_point];
    for proxy in [
        vec![with_file],
        vec![traefik("v3.7", &[])],
        vec![traefik("1.7", &["--providers.x"])],
        vec![],
    ] {
        assert_eq!(alerts(&swarm(&[&proxy[..], &sites].concat()).store()), []);
    }
    let found = alerts(&swarm(&[&[traefik_3()][..], &sites].concat()).store());
    let expected = [
        (RuleId::RouteBroken, None, "blog_web".into()),
        (RuleId::RouteDegraded, None, "shop_web".into()),
    ];
    assert_eq!(found, expected);
}

#[test]
fn swarm_prefix_counts_only_from_the_version_that_reads_it() {
    let labeled = |labels| with_labels(site("shop_web", &["proxy", "shop_back"], "web"), labels);
    let new = labeled(&[("swarm.network", "proxy")]);
    let both = labeled(&[("swarm.network", "proxy"), ("docker.network", "proxy")]);
    for (tag, service, expected) in [
        ("v3.1", &new, vec![("arbitrary-network", Effect::Degraded)]),
        ("v3.2.2", &new, vec![]),
        ("latest", &new, vec![]),
        ("v3.1", &both, vec![]),
        ("v3.3", &both, vec![("both-prefixes", Effect::Down)]),
        ("v3", &both, vec![("both-prefixes", Effect::Uncertain)]),
    ] {
        let store = swarm(&[traefik(tag, &["--providers.swarm"]), service.clone()]).store();
        assert_eq!(route_faults(&store), expected, "{tag}");
    }
}

#[test]
fn provider_must_match_the_version() {
    let swarm_mode = ["--providers.docker", "--providers.docker.swarmMode=true"];
    for (tag, flags, expected) in [
        ("v2.11", &swarm_mode[..], None),
        ("v3.0", &swarm_mode, Some("proxy-removed-flag")),
        ("v3.0", &["--providers.docker"], Some("no-swarm-provider")),
    ] {
        let store = swarm(&[traefik(tag, flags), site("shop_web", &["proxy"], "web")]).store();
        assert_eq!(
            route_faults(&store),
            Vec::from_iter(expected.map(|id| (id, Effect::Down))),
            "{tag}"
        );
    }
}

#[test]
fn container_labels_are_fine_with_the_plain_docker_provider() {
    let labels = site("shop_web", &[], "web")["Labels"].clone();
    let web = with_container(spec("shop_web", &["proxy"]), "Labels", labels);
    let both = traefik("v3.7", &["--providers.swarm", "--providers.docker"]);
    assert_eq!(alerts(&swarm(&[both, web.clone()]).store()), []);
    assert_eq!(
        route_faults(&swarm(&[traefik_3(), web]).store()),
        [("container-labels", Effect::Down)]
    );
}

#[test]
fn proxies_that_are_split_by_constraints_share_no_names() {
    let proxy = |zone: &str| {
        let mut spec = traefik(
            "v3.7",
            &[&format!("--providers.swarm.constraints=Label(`traefik.zone`, `{zone}`)")],
        );
        spec["Name"] = format!("{zone}_traefik").into();
        spec["EndpointSpec"] = json!({});
        spec
    };
    let web = |name, zone| with_labels(site(name, &["proxy"], "web"), &[("zone", zone)]);
    let with_zone = |zone| {
        swarm(&[proxy("a"), proxy("b"), web("shop_web", "a"), web("staging_web", zone)]).store()
    };
    assert_eq!(route_faults(&with_zone("b")), []);
    assert_eq!(route_faults(&with_zone("a")), [("name-conflict", Effect::Down); 2]);
    assert_eq!(alerts(&with_zone("elsewhere")), []);
}

#[test]
fn old_traefik_is_reported_only_if_the_engine_rejects_its_api() {
    for (tag, rejects_oldest_api, is_reported) in
        [("v3.5", true, true), ("v3.5", false, false), ("v3.6", true, false)]
    {
        let c = swarm(&[traefik(tag, &["--providers.swarm"])]);
        let mut store = c.store();
        store.apply(
            Delta::Cluster(skep::cluster::ClusterInfo { rejects_oldest_api, ..c.info() }),
            NOW,
        );
        assert_eq!(
            alerts(&store).iter().any(|(rule, ..)| *rule == RuleId::ProxyBroken),
            is_reported,
            "{tag}"
        );
    }
}

#[test]
fn proxy_on_a_worker_is_fine_with_a_socket_proxy() {
    for (flag, count) in
        [("--providers.swarm", 1), ("--providers.swarm.endpoint=tcp://socket:2375", 0)]
    {
        let mut c = swarm(&[traefik("v3.7", &[flag])]).node("w1");
        c.tasks[0].node = Some(NodeId::from("id-of-w1"));
        assert_eq!(
            alerts(&c.store()),
            vec![(RuleId::ProxyBroken, None, "edge_traefik".to_owned()); count]
        );
    }
}

#[test]
fn name_resolves_on_the_first_network_that_knows_it() {
    let api = client("shop_api", &["shop_back", "proxy"], "DB_HOST=db");
    let mut c = swarm(&[api, spec("shop_db", &["shop_back"]), spec("staging_db", &["proxy"])]);
    assert_eq!(alerts(&c.store()), [(RuleId::NameAmbiguous, None, "shop_api".into())]);
    c.networks[0].internal = true;
    assert_eq!(alerts(&c.store()), []);
}

#[test]
fn shared_names_are_harmless_unless_they_can_mislead_a_client() {
    let mut member = spec("shop_db2", &["proxy"]);
    member["TaskTemplate"]["Networks"][0]["Aliases"] = json!(["db"]);
    let api = || client("shop_api", &["proxy"], "DB_HOST=db");
    let own = || spec("shop_db", &["proxy"]);
    let other = || spec("staging_db", &["proxy"]);
    for specs in [
        vec![own(), other()],
        vec![api(), own(), member],
        vec![api(), other()],
        vec![with_container(api(), "Hosts", json!(["10.0.0.9 db"])), own(), other()],
        vec![client("shop_web", &["proxy"], "URL=http://web"), spec("staging_web", &["proxy"])],
    ] {
        assert_eq!(alerts(&swarm(&specs).store()), [], "{specs:?}");
    }
}

#[test]
fn missing_network_is_advice_until_the_client_fails() {
    let api = client("shop_api", &["proxy"], "DB_URL=postgres://app:hunter2@db/shop");
    let mut c = swarm(&[spec("shop_db", &["shop_back"]), api]);
    let all = problems(&c.store(), NOW, &Thresholds::default());
    assert!(all.iter().any(|problem| problem.rule == RuleId::DependencyUnattached));
    assert_eq!(alerts(&c.store()), []);
    c.tasks.pop();
    for age in [10, 20, 30] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    assert_eq!(
        alerts(&c.store()),
        [(RuleId::ServiceDown, Some(RuleId::DependencyUnreachable), "shop_api".into())]
    );
    assert!(
        !format!("{:?}", problems(&c.store(), NOW, &Thresholds::default())).contains("hunter2")
    );
}

#[test]
fn deploy_warns_about_faults_that_it_causes_in_another_stack() {
    let running = [
        traefik_3(),
        site("shop_web", &["proxy"], "web"),
        client("shop_api", &["proxy"], "DB_HOST=db"),
        spec("shop_db", &["proxy"]),
    ];
    let new = [site("staging_web", &["proxy"], "web"), spec("staging_db", &["proxy"])];
    let expected = [
        ("shop_web".into(), "name-conflict", Severity::Danger),
        ("shop_api".into(), "ambiguous-name", Severity::Danger),
        ("staging_web".into(), "name-conflict", Severity::Caution),
    ];
    assert_eq!(deploy_faults(&running, &new, ""), expected);
    let already_broken = [&running[..], &new].concat();
    assert_eq!(deploy_faults(&already_broken, &[spec("staging_cache", &["proxy"])], ""), []);
}

#[test]
fn deploy_warns_about_a_container_name_only_if_a_client_needs_it() {
    let new = |variable| {
        [client("staging_api", &["staging_back"], variable), spec("staging_db", &["staging_back"])]
    };
    let file = "services: { db: { container_name: postgres } }";
    assert_eq!(
        deploy_faults(&[], &new("DB_HOST=postgres"), file),
        [("staging_api".into(), "container-name", Severity::Caution)]
    );
    assert_eq!(deploy_faults(&[], &new("DB_HOST=db"), file), []);
}

fn shop() -> [Value; 3] {
    let web = with_container(
        site("shop_web", &["proxy", "shop_back"], "web"),
        "Env",
        json!(["DB_HOST=db"]),
    );
    [spec("shop_db", &["shop_back"]), with_labels(web, &[("swarm.network", "proxy")]), traefik_3()]
}

#[test]
fn edit_that_removes_a_working_path_is_a_danger() {
    let mut without_alias = shop()[0].clone();
    without_alias["TaskTemplate"]["Networks"][0]["Aliases"] = json!([]);
    for (edited, fault) in
        [(spec("shop_db", &["staging_back"]), "no-shared-network"), (without_alias, "name-removed")]
    {
        let risks = plan_risks(&shop(), &shop()[0], &Change::Spec(edited.into()));
        assert_eq!(new_faults(risks), [("shop_web".into(), fault, Severity::Danger)]);
    }
    assert_eq!(plan_risks(&shop(), &shop()[0], &Change::Force), []);
}

#[test]
fn stop_removal_and_blast_radius_name_the_sites_and_clients() {
    let affected =
        Affected { sites: vec!["shop.example".into()], clients: vec!["shop_web".into()] };
    for change in [Change::Stop, Change::Remove] {
        assert_warnings(
            &plan_risks(&shop(), &shop()[0], &change),
            [expected!(Affects, format!("affects {affected}."))],
        );
    }
    let mut c = swarm(&shop()).node("w1");
    c.tasks[0].node = Some(NodeId::from("id-of-w1"));
    assert_eq!(blast_radius(&c.store(), &c.nodes[1]).affected, Some(affected));
}

#[test]
fn task_that_exited_zero_is_down_only_with_evidence_of_a_server() {
    let mut scheduled = site("shop_x", &["proxy"], "x");
    scheduled["Labels"]["swarm.cronjob.enable"] = "true".into();
    let plain = || spec("shop_x", &["proxy"]);
    for (specs, days, is_down) in [
        (vec![plain()], 0, false),
        (vec![plain()], 8, true),
        (vec![site("shop_x", &["proxy"], "x")], 0, true),
        (vec![plain(), client("shop_api", &["proxy"], "X_HOST=x")], 0, true),
        (vec![scheduled], 8, false),
    ] {
        let mut c = swarm(&specs);
        c.services[0].restart.condition = RestartCondition::OnFailure;
        let task = &mut c.tasks[0];
        Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::OnFailure;
        task.state = TaskState::Complete;
        task.desired = TaskState::Shutdown;
        task.created = Some(ago(days * 86_400 + 700));
        task.since = Some(ago(600));
        task.updated = task.since;
        let rules: Vec<RuleId> = alerts(&c.store()).into_iter().map(|(rule, ..)| rule).collect();
        assert_eq!(
            rules,
            Vec::from_iter(is_down.then_some(RuleId::ServiceDown)),
            "{days} {specs:?}"
        );
    }
}

#[test]
fn closed_port_is_a_fault_only_after_the_startup_time() {
    let store = swarm(&shop()).store();
    let state = |now, listeners: &[&str]| {
        let query = store.socket_query(store.service_by_name("shop_web").unwrap(), now).unwrap();
        let listeners = Ok(listeners.iter().map(|socket| socket.parse().unwrap()).collect());
        let mut store = store.clone();
        store
            .apply(Delta::Evidence(Reading::Sockets(SocketCheck { query, listeners }.into())), now);
        store.route_statuses()[0].state
    };
    assert_eq!(state(NOW, &["[::]:8080"]), RouteState::Ok);
    assert_eq!(state(NOW, &["127.0.0.1:8080"]), RouteState::Broken);
    assert_eq!(state(ago(12 * 86_400 - 5), &[]), RouteState::Starting);
    assert_eq!(store.route_statuses()[0].state, RouteState::Unchecked);
}

/// Returns the verdict and its step, if the response has this status and body length.
pub fn trace(
    store: &Store,
    url: &str,
    result: Result<(u16, u64), RequestError>,
) -> (Verdict, StepKind) {
    let Ok(ReachQuery::Url(url)) = ReachQuery::parse(&[url]) else { panic!("{url}") };
    let result = result.map(|(status, length)| Response {
        status,
        content_length: Some(length),
        ..Response::default()
    });
    let mut trace = UrlTrace::new(store, &url);
    trace.add_exchange(Exchange { result, certificate_error: None });
    let report = trace.finish(None);
    (report.verdict, report.decisive_step().unwrap().kind)
}

#[test]
fn response_that_the_proxy_may_have_sent_is_not_fully_tested() {
    let store = swarm(&shop()).store();
    let trace = |url, result| trace(&store, url, result);
    assert_eq!(trace("shop.example", Ok((200, 2))), (Verdict::Yes, StepKind::Request));
    for result in [Ok((401, 17)), Ok((404, 19)), Err(RequestError::NotSent(String::new()))] {
        assert_eq!(trace("shop.example", result), (Verdict::NotFullyTested, StepKind::Request));
    }
    assert_eq!(trace("shop.example", Ok((503, 0))), (Verdict::No, StepKind::Request));
    assert_eq!(trace("blog.example", Ok((404, 19))), (Verdict::No, StepKind::Router));
}

#[test]
fn failed_lookup_is_attributed_to_the_server_only_if_it_is_crash_looping() {
    let trace = |crash_ages: &[i64], result| {
        let mut c = swarm(&[spec("shop_api", &["shop_back"]), spec("shop_db", &["shop_back"])]);
        c.tasks.pop();
        for age in crash_ages {
            c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", *age);
        }
        let store = c.task(1, TaskState::Running, "", 1).store();
        let api = store.service_by_name("shop_api").unwrap();
        let source = (api, store.representative_task(api));
        let trace = ServiceTrace::new(&store, source, ("db", Some(5432)));
        let names = [("db".to_owned(), [].into())].into();
        let ports = [(5432, result)].into();
        let test = trace.connection_test().unwrap();
        let output = ProbeOutput { names, ports, ..ProbeOutput::default() };
        let report = trace.finish(Some((test, Ok(output))));
        (report.verdict, report.decisive_step().unwrap().kind)
    };
    let crash_loop = [28, 21, 14, 7];
    assert_eq!(trace(&crash_loop, ConnectResult::Failed), (Verdict::No, StepKind::Tasks));
    assert_eq!(trace(&crash_loop, ConnectResult::Forwarded), (Verdict::Yes, StepKind::Connection));
    assert_eq!(trace(&[7], ConnectResult::Failed), (Verdict::No, StepKind::Name));
}

#[test]
fn uncertain_fault_explains_only_a_response_that_it_can_cause() {
    let two_networks =
        swarm(&[traefik("v3.7", &[]), site("shop_web", &["proxy", "shop_back"], "web")]).store();
    let labels = [("swarm.network", "proxy"), ("docker.network", "proxy")];
    let both_prefixes =
        swarm(&[traefik("latest", &[]), with_labels(site("shop_web", &["proxy"], "web"), &labels)])
            .store();
    let unexplained = (Verdict::NotFullyTested, StepKind::Request);
    for (store, response, expected) in [
        (&two_networks, (404, 19), unexplained),
        (&two_networks, (504, 15), (Verdict::No, StepKind::Network)),
        (&both_prefixes, (404, 19), (Verdict::No, StepKind::Router)),
        (&both_prefixes, (404, 153), unexplained),
    ] {
        assert_eq!(trace(store, "shop.example", Ok(response)), expected, "{response:?}");
    }
}

#[test]
fn reach_rejects_invalid_arguments_and_follows_only_its_own_https_redirect() {
    for (arguments, error) in [
        (&["web"][..], QueryError::Usage),
        (&["web", "db:0"], QueryError::Port),
        (&["web", "$(id)"], QueryError::Host),
        (&["ftp://shop.example"], QueryError::Url),
        (&["https://ann:secret@shop.example"], QueryError::Credentials),
    ] {
        assert_eq!(ReachQuery::parse(arguments), Err(error));
    }
    let Ok(ReachQuery::Url(url)) = ReachQuery::parse(&["http://shop.example"]) else { panic!() };
    assert_eq!(
        ReachQuery::parse(&[" <http://shop.example>\r\n"]),
        Ok(ReachQuery::Url(url.clone()))
    );
    let targets =
        ["https://shop.example/a", "https://login.example/", "http://shop.example/a", "/a"];
    assert_eq!(targets.map(|to| url.https_redirect(to).is_some()), [true, false, false, false]);
}

/// Traefik breaks such a tie at random, so real requests can't test it.
#[test]
fn routers_with_the_same_rule_are_reported_unless_a_priority_decides() {
    let web = |name, router: &str, priority| {
        let [rule, rank] = ["rule", "priority"].map(|key| format!("http.routers.{router}.{key}"));
        with_labels(site(name, &["proxy"], router), &[(&rule, "Host(`a`)"), (&rank, priority)])
    };
    let faults = |priority| {
        let services = [traefik_3(), web("shop_web", "a", "1"), web("staging_web", "b", priority)];
        route_faults(&swarm(&services).store())
    };
    assert_eq!(faults("1"), [("same-rule", Effect::Degraded); 2]);
    assert_eq!(faults("2"), []);
}
