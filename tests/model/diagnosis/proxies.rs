//! Tests the sites in Traefik's files, in the logs of proxies and in labels, and what their
//! requests prove.

use serde_json::{Value, json};
use skep::{
    cluster::{
        Delta, Store,
        evidence::Reading,
        sites::{EarlierResponse, Response, SiteState},
        wiring::{ProxyFiles, SocketCheck},
    },
    triage::{
        RuleId,
        explain::why::Target,
        facts::{
            errors::{ErrorQuery, ServiceErrors},
            sites::site_state,
        },
    },
};

use super::{
    sites::{probed, publishing, reading, requests, rules, shop, status, why},
    traffic::lines,
    wiring::{site, spec, swarm, traefik, traefik_3, with_container, with_labels},
};
use crate::support::{
    cluster_fixture::{NOW, ago},
    errors_fixture::{Log, answer},
};

const CRM: &str = "http: {routers: {crm: {rule: 'Host(`crm.test`)', service: crm, middlewares: \
    []}}, services: {crm: {loadBalancer: {servers: [{url: 'http://crm_app:3000'}]}}}}";

fn with_files(files: &[(&str, &str)]) -> Store {
    let proxy = traefik("v3.7", &["--providers.file.directory=/dynamic"]);
    let mut store = swarm(&[proxy, spec("crm_app", &["proxy"])]).store();
    let proxy = store.service_by_name("edge_traefik").unwrap().clone();
    let mut read = ProxyFiles::new(proxy.wiring.proxy.clone().unwrap());
    files.iter().for_each(|(path, content)| read.add_dynamic_file(path, content));
    store.apply(Delta::Evidence(Reading::ProxyFiles(proxy.id, read.into())), NOW);
    store
}

fn sites(store: &Store) -> Vec<(&str, &str)> {
    store
        .wiring()
        .sites()
        .iter()
        .map(|site| (&*site.address, &*store.service(&site.service).unwrap().name))
        .collect()
}

fn add_log(store: &mut Store, service: &str, log: &[Log]) -> ServiceErrors {
    let query = ErrorQuery::recent(store.service_by_name(service).unwrap(), store, ago(900), NOW);
    let errors = answer(&query, |_| Some(log.concat()));
    store.apply(Delta::Evidence(Reading::RecentErrors(errors.clone().into_evidence())), NOW);
    errors
}

fn not_found(store: &mut Store, host: &str, length: u64) {
    store.apply(
        reading(
            host,
            Ok(Response { status: 404, content_length: Some(length), ..Response::default() }),
        ),
        NOW,
    );
}

fn nginx() -> Value {
    publishing(
        with_container(spec("edge_nginx", &["proxy"]), "Image", json!("nginx:1")),
        &[(80, 80)],
    )
}

#[test]
fn files_in_yaml_and_toml_define_sites_and_bad_files_become_gaps() {
    let toml = "[http.routers.b]\nrule = 'Host(`b.test`)'\npriority = 3\nservice = 'crm@file'";
    let large = "#".repeat(300_000);
    let store = with_files(&[
        ("a.yml", CRM),
        ("b.toml", toml),
        ("c.yml", "a: {{ env }}"),
        ("d.yml", "a: ["),
        ("e.yml", &large),
    ]);
    assert_eq!(sites(&store), [("b.test", "crm_app"), ("crm.test", "crm_app")]);
    assert_eq!(store.skipped_route_files().len(), 3);
}

#[test]
fn nested_merges_capitalized_sections_and_further_documents_are_accepted() {
    let merged = CRM.replace("service: crm", "<<: [{<<: {service: crm, rule: overridden}}]");
    for file in [merged, CRM.replace("routers", "Routers"), format!("{CRM}\n---\n")] {
        assert_eq!(sites(&with_files(&[("a.yml", &file)])), [("crm.test", "crm_app")], "{file}");
    }
}

#[test]
fn no_credential_of_a_file_is_stored() {
    let file = "http: {routers: {a: {rule: 'Host(`a.test`) && Header(`X-Key`, `hunter2`)'}}, \
        middlewares: {b: {basicAuth: {users: ['u:hunter2']}}, c: {forwardAuth: {address: \
        'http://u:hunter2@sso/?k=hunter2'}}}}";
    let store = with_files(&[("a.yml", file), ("b.yml", "hunter2: [")]);
    let mut files = store.proxy_files(&"id-of-edge_traefik".into()).unwrap().clone();
    files.add_static_file("traefik.yml", "providers: {redis: {password: hunter2}}");
    let stored = format!("{files:?}");
    assert!(
        stored.contains("http://sso") && stored.contains("a.test") && !stored.contains("hunter2"),
        "{stored}"
    );
}

#[test]
fn fault_in_a_file_is_advice_until_the_site_fails() {
    let mut store = with_files(&[("a.yml", &CRM.replace("[]", "[gone]"))]);
    assert_eq!((rules(&store), store.route_statuses()[0].faults.len()), (vec![], 0));
    not_found(&mut store, "crm.test", 19);
    assert_eq!(rules(&store), [RuleId::RouteBroken]);
}

#[test]
fn traefiks_404_is_a_failure_only_with_further_evidence() {
    let fails = |length, earlier_status, log: &[Log]| {
        let mut store = shop().store();
        let site = store.wiring().sites()[0].clone();
        let earlier = EarlierResponse {
            request_key: site.request_key(),
            service: site.service,
            status: earlier_status,
            at: ago(600),
        };
        store.apply(Delta::Evidence(Reading::EarlierResponses(vec![earlier])), NOW);
        add_log(&mut store, "edge_traefik", log);
        not_found(&mut store, "shop.example", length);
        rules(&store) == [RuleId::SiteFailing]
    };
    let error = |router| {
        [lines(&format!("ERR error=\"bad regexp\" routerName={router}@swarm"), (61, 60), 1)]
    };
    assert!(fails(19, 200, &[]) && fails(19, 404, &error("web")));
    assert!(!fails(19, 404, &error("other")), "an API in Go");
    assert!(!fails(150, 200, &error("web")), "the application's own page");
}

#[test]
fn declared_host_is_requested_on_the_port_of_its_proxy() {
    let declared = |url| requests(&[nginx(), probed(spec("git_app", &["proxy"]), url)]);
    assert_eq!(declared("http://Git.test/up?a=1"), ["http://git.test:80/up?a=1"]);
    for invalid in [
        "http://git.test:81/",
        "http://u:p@git.test/",
        "http:///up",
        "ftp://git.test/",
        "http://a`b/",
    ] {
        assert_eq!(declared(invalid), ["http://:80/"], "{invalid}");
    }
}

#[test]
fn default_page_of_a_proxy_is_untested_but_its_error_is_a_failure() {
    let state = |specs: &[Value], code| {
        let mut store = swarm(specs).store();
        store.apply(reading("edge_nginx:80", status(code)), NOW);
        (
            site_state(&store, &store.wiring().sites()[0], NOW),
            why(&store, &Target::Cluster).untested.len(),
        )
    };
    let both = [nginx(), spec("git_app", &["proxy"])];
    assert_eq!(
        [state(&both, 200), state(&both, 502), state(&both[..1], 200)],
        [(SiteState::Untested, 1), (SiteState::Down, 0), (SiteState::Responds, 0)]
    );
}

#[test]
fn busy_hosts_in_a_log_are_sites_that_fail_separately() {
    let log = |host: &str, status: u16, period| {
        lines(&format!(r#"10.0.0.9 - - [date] "{host}" "GET / HTTP/1.1" {status} 3"#), period, 1)
    };
    let mut store = swarm(&[nginx()]).store();
    let scanners = [log("scan.test", 200, (8, 0)), log("10.0.0.1", 200, (300, 0))].concat();
    add_log(
        &mut store,
        "edge_nginx",
        &[
            scanners,
            log("a.test", 200, (300, 0)),
            log("b.test", 200, (300, 30)),
            log("b.test", 502, (30, 0)),
        ],
    );
    assert_eq!(
        sites(&store),
        ["a.test", "b.test", "edge_nginx:80"].map(|site| (site, "edge_nginx"))
    );
    let problems = |host| why(&store, &Target::find(&store, host).unwrap()).chains;
    assert_eq!((problems("a.test").len(), &*problems("b.test")[0].links[0].object), (0, "b.test"));
}

#[test]
fn failures_in_traefiks_log_belong_to_the_backend() {
    let log = |status: u16, period| {
        lines(
            &format!(
                r#"10.0.0.9 - - [date] "GET / HTTP/1.1" {status} 3 "-" "-" 7 "web@swarm" "http://10.0.1.5:80" 2ms"#
            ),
            period,
            1,
        )
    };
    let mut store = shop().store();
    add_log(&mut store, "edge_traefik", &[log(200, (300, 30)), log(502, (30, 0))]);
    assert_eq!(
        Vec::from_iter(why(&store, &Target::Cluster).chains.iter().map(|chain| chain.cause())),
        ["shop_web"]
    );
}

#[test]
fn auth_server_affects_the_sites_that_use_it() {
    let auth = with_labels(
        site("sso_app", &["proxy"], "sso"),
        &[("http.middlewares.sso.forwardauth.address", "http://sso_app/check")],
    );
    let wiki = with_labels(
        site("wiki_app", &["proxy"], "wiki"),
        &[("http.routers.wiki.middlewares", "sso")],
    );
    let store = swarm(&[traefik_3(), auth, wiki, site("shop_web", &["proxy"], "web")]).store();
    assert_eq!(
        store.affected_by([&"id-of-sso_app".into()]).unwrap().sites,
        ["sso.example", "wiki.example"]
    );
}

#[test]
fn health_check_of_the_service_does_not_hide_an_outage() {
    let check =
        json!({ "Test": ["CMD-SHELL", "curl -f http://$HOSTNAME:80/health/live || exit 1"] });
    let mut store = swarm(&[with_container(spec("shop_api", &[]), "Healthcheck", check)]).store();
    add_log(
        &mut store,
        "shop_api",
        &[lines("GET /health/live 200 1ms", (900, 0), 1), lines("GET /cart 500 1ms", (900, 0), 20)],
    );
    assert_eq!(rules(&store), [RuleId::RequestsFailing]);
}

#[test]
fn fastify_request_is_counted_once() {
    let request = r#"{"level":30,"reqId":"r1","req":{"method":"GET","url":"/a"}"#;
    let end = |status: u16| {
        format!(r#"{{"level":30,"reqId":"r1","res":{{"statusCode":{status}}},"responseTime":1.5}}"#)
    };
    let failure = format!("{request}}}\n{request},\"res\":{{\"statusCode\":500}}}}\n{}", end(500));
    let found = add_log(
        &mut shop().store(),
        "shop_web",
        &[vec![(9, format!("{request}}}\n{}", end(200))), (5, failure)]],
    );
    assert_eq!((found.requests, found.failed_requests[0].count), (2, 1));
}

#[test]
fn rails_exception_is_quoted_and_counts_unless_scanners_cause_it() {
    let entry = |path: &str, rest: &str| {
        format!("I, [time #1]  INFO -- : ID Started GET \"{path}\" for 10.0.1.4 at noon\n{rest}")
            .replace("ID", "[0b6c1a52-7d4e-4f0a-9a51-3c2f1e8d7b90]")
    };
    let fatal = |exception: &str| {
        format!("F, [time #1] FATAL -- : ID   \nID {exception}\nID   \nID app/a.rb:1:in `show'")
    };
    let log = [
        lines(&entry("/", "ID Completed 200 OK in 3ms"), (300, 0), 10),
        lines(&entry("/.env", &fatal("ActionController::RoutingError (No route):")), (300, 3), 10),
        lines(
            &entry(
                "/",
                &format!("ID Completed 500 Error in 3ms\n{}", fatal("NoMethodError (no title):")),
            ),
            (300, 6),
            10,
        ),
    ];
    let errors = add_log(&mut shop().store(), "shop_web", &log).into_evidence().errors;
    let found =
        errors.iter().filter(|e| !e.is_request).map(|e| (&*e.error.line, e.keeps_occurring));
    assert_eq!(
        Vec::from_iter(found),
        [
            ("NoMethodError (no title):", true),
            ("ActionController::RoutingError (No route):", false)
        ]
    );
}

#[test]
fn host_in_a_file_is_untested_once_its_service_is_gone() {
    let store = with_files(&[("a.yml", &CRM.replace("crm_app", "gone"))]);
    assert_eq!(
        (&*why(&store, &Target::Cluster).untested[0].address, rules(&store)),
        ("crm.test", vec![])
    );
}

#[test]
fn port_of_a_proxy_stays_a_site_until_all_its_backends_are_declared() {
    let specs = [
        nginx(),
        probed(spec("git_app", &["proxy"]), "http://git.test/"),
        spec("crm_app", &["proxy"]),
    ];
    assert_eq!([requests(&specs).len(), requests(&specs[..2]).len()], [2, 1]);
}

#[test]
fn proxy_that_dials_the_wrong_port_and_its_failing_site_are_one_problem() {
    let mut store =
        swarm(&[nginx(), probed(spec("git_app", &["proxy"]), "http://git.test/")]).store();
    let query = store.socket_query(store.service_by_name("git_app").unwrap(), NOW).unwrap();
    let listeners = Ok(vec!["0.0.0.0:3000".parse().unwrap()]);
    store.apply(Delta::Evidence(Reading::Sockets(SocketCheck { query, listeners }.into())), NOW);
    add_log(&mut store, "git_app", &[]);
    add_log(
        &mut store,
        "edge_nginx",
        &[lines("ERROR dial tcp git_app:3001: connect: connection refused", (60, 0), 1)],
    );
    store.apply(reading("git.test", status(502)), NOW);
    let chains = why(&store, &Target::Cluster).chains;
    let found =
        Vec::from_iter(chains.iter().map(|chain| (chain.root.rule, &*chain.links[0].object)));
    assert_eq!(found, [(RuleId::DependencyFailing, "git.test")]);
}
