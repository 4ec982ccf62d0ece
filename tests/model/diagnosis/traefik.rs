//! Tests the verdicts that depend on Traefik's version, its static configuration and its log. The
//! real-Swarm wiring suite compares the labels themselves with one real Traefik.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, Plan, Severity},
    cluster::{
        Delta, Store,
        evidence::Reading,
        grant::ClusterNo,
        hosts::NodeFacts,
        sites::Response,
        wiring::{
            Effect::{Degraded, Down, Uncertain},
            RouteState, SocketCheck,
        },
    },
    triage::{
        RuleId, Thresholds,
        checks::reach::{Exchange, ReachQuery, ReachReport, StepKind, UrlTrace, Verdict},
        problems,
    },
};

use super::wiring::{
    alerts, document, new_faults, route_faults, site, spec, swarm, trace, traefik, traefik_3,
    with_container, with_labels,
};
use crate::cluster_fixture::{NOW, ago};

const RULE: &str = "http.routers.web.rule";
const PORT: &str = "http.services.web.loadbalancer.server.port";
const SWARM: &str = "--providers.swarm";
const FILE: &str = "--providers.file.directory=/dynamic";

fn web(labels: &[(&str, &str)]) -> Value {
    with_labels(site("shop_web", &["proxy"], "web"), labels)
}

#[test]
fn unknown_option_is_certain_only_for_a_version_whose_options_are_known() {
    for (tag, option, effect) in [
        ("v3.7", "tls.resolver", Down),
        ("v3.8", "tls.resolver", Uncertain),
        ("latest", "tls.resolver", Uncertain),
        ("latest", "entrypoint", Down),
    ] {
        let store =
            swarm(&[traefik(tag, &[SWARM]), web(&[(&format!("http.routers.web.{option}"), "a")])])
                .store();
        assert_eq!(route_faults(&store), [("invalid-label", effect)], "{tag} {option}");
    }
}

#[test]
fn rule_is_judged_by_the_syntax_that_the_proxy_uses() {
    let headers = "Host(`a`) && Headers(`b`, `c`)";
    let pattern = "HostRegexp(`{sub:[a-z]+}.test`)";
    for (tag, flags, rule, effect) in [
        ("latest", &[SWARM][..], headers, Some(Down)),
        ("v3.7", &[SWARM], pattern, Some(Down)),
        ("v3.7", &[SWARM], "HostRegexp(`^[a-z]{2}.test$`)", None),
        ("v3.7", &[SWARM, "--core.defaultRuleSyntax=v2"], pattern, None),
        ("v2.11", &["--providers.docker.swarmMode"], headers, None),
        ("v3.7", &[], headers, Some(Uncertain)),
        ("latest", &[], "Host(``)", Some(Down)),
    ] {
        let store = swarm(&[traefik(tag, flags), web(&[(RULE, rule)])]).store();
        assert_eq!(
            route_faults(&store),
            Vec::from_iter(effect.map(|e| ("invalid-rule", e))),
            "{tag} {rule}"
        );
    }
}

/// An unset variable leaves the list empty. The wiring suite can't try that, because Traefik 3.7.1
/// then stops applying changes.
#[test]
fn basic_auth_needs_users_or_a_file_of_them() {
    const USERS: &str = "http.middlewares.login.basicauth.users";
    const USERS_FILE: &str = "http.middlewares.login.basicauth.usersFile";
    const REALM: &str = "http.middlewares.login.basicauth.realm";
    for (options, effect) in [
        (&[(USERS, "")][..], Some(Down)),
        (&[(USERS, ""), (USERS_FILE, "")], Some(Down)),
        (&[(REALM, "staff")], Some(Down)),
        (&[(USERS, "admin"), (USERS_FILE, "/run/secrets/users")], Some(Down)),
        (&[(USERS, "admin:hash,guest:hash")], None),
        (&[(USERS_FILE, "/run/secrets/users")], None),
        (&[(USERS, ""), (USERS_FILE, "/run/secrets/users")], None),
    ] {
        let labels = [options, &[("http.routers.web.middlewares", "login")]].concat();
        let store = swarm(&[traefik("v3.7", &[SWARM]), web(&labels)]).store();
        let expected = Vec::from_iter(effect.map(|effect| ("invalid-middleware", effect)));
        assert_eq!(route_faults(&store), expected, "{options:?}");
    }
}

#[test]
fn router_that_traefik_drops_conflicts_with_no_other() {
    let faults = |labels: &[(&str, &str)]| {
        let second_port = [("http.services.admin.loadbalancer.server.port", "9000")];
        let blog = with_labels(site("blog_web", &["proxy"], "blog"), &second_port);
        let blog = with_labels(blog, &[("http.routers.blog.service", "blog")]);
        let blog = with_labels(blog, labels);
        route_faults(&swarm(&[traefik_3(), web(&[]), blog]).store())
    };
    let rule = (RULE, "Host(`admin.test`)");
    assert_eq!(faults(&[rule]), [("no-service-chosen", Down)]);
    assert_eq!(
        faults(&[rule, ("http.routers.web.service", "admin")]),
        [("name-conflict", Down); 2]
    );
}

#[test]
fn variables_configure_only_a_proxy_without_flags() {
    let env = json!(["TRAEFIK_PROVIDERS_SWARM=true", "TRAEFIK_ENTRYPOINTS_WEB_ADDRESS=:80"]);
    for (flags, entry_point, count) in
        [(&[][..], "web", 0), (&[], "WEB", 1), (&["--log"], "WEB", 0)]
    {
        let proxy = with_container(traefik("v3.7", flags), "Env", env.clone());
        let store = swarm(&[proxy, web(&[("http.routers.web.entrypoints", entry_point)])]).store();
        assert_eq!(route_faults(&store), vec![("unknown-entry-point", Down); count]);
    }
}

#[test]
fn site_behind_unknown_constraints_is_down_only_if_no_proxy_can_serve_it() {
    let mut inner = spec("inner_traefik", &["proxy", "shop_back"]);
    inner["TaskTemplate"]["ContainerSpec"]["Image"] = "traefik:v3.7".into();
    for (network, effect) in [("shop_back", Uncertain), ("staging_back", Down)] {
        let web = with_labels(
            site("shop_web", &["proxy", network], "web"),
            &[("swarm.network", network)],
        );
        let store = swarm(&[traefik("v3.7", &[]), inner.clone(), web]).store();
        assert_eq!(route_faults(&store), [("proxy-network-missing", effect)]);
    }
}

#[test]
fn unknown_resolver_is_a_warning_only_without_a_file_provider() {
    let store = |flags| {
        swarm(&[traefik("v3.7", flags), web(&[("http.routers.web.tls.certresolver", "le")])])
            .store()
    };
    assert_eq!(alerts(&store(&[SWARM, FILE])), []);
    assert_eq!(alerts(&store(&[SWARM])), [(RuleId::RouteDegraded, None, "shop_web".into())]);
}

#[test]
fn redirect_to_a_plain_router_is_a_warning_only_if_the_proxy_ends_tls() {
    let redirect = "--entrypoints.web.http.redirections.entrypoint.to=secure";
    let proxy = traefik("v3.7", &[SWARM, redirect, "--entrypoints.secure.address=:443"]);
    let blog =
        with_labels(site("blog_web", &["proxy"], "blog"), &[("http.routers.blog.tls", "true")]);
    assert_eq!(route_faults(&swarm(&[proxy.clone(), web(&[])]).store()), [("no-https", Uncertain)]);
    assert_eq!(route_faults(&swarm(&[proxy, web(&[]), blog]).store()), [("no-https", Degraded)]);
}

#[test]
fn closed_port_breaks_a_default_router_only_with_a_custom_default_rule() {
    for (flag, address, state) in [
        (SWARM, "shop-web", RouteState::Unchecked),
        (
            "--providers.swarm.defaultRule=Host(`{{ normalize .Name }}.test`)",
            "shop-web.test",
            RouteState::Broken,
        ),
    ] {
        let mut store = swarm(&[
            traefik("v3.7", &[flag]),
            with_labels(spec("shop_web", &["proxy"]), &[(PORT, "9999")]),
        ])
        .store();
        let query = store.socket_query(store.service_by_name("shop_web").unwrap(), NOW).unwrap();
        store.apply(
            Delta::Evidence(Reading::Sockets(
                SocketCheck { query, listeners: Ok(Vec::new()) }.into(),
            )),
            NOW,
        );
        let status = &store.route_statuses()[0];
        assert_eq!((&*status.address, status.state), (address, state));
    }
}

#[test]
fn plan_warns_if_new_labels_lead_to_a_closed_port_or_drop_a_host() {
    let new_image = with_container(web(&[(PORT, "80")]), "Image", "app:2".into());
    for (edited, fault) in [
        (web(&[(PORT, "80")]), Some("wrong-target-port")),
        (web(&[(PORT, "9090")]), None),
        (new_image, None),
        (web(&[(RULE, "Host(`shpo.example`)")]), Some("route-removed")),
        (web(&[("enable", "false")]), Some("route-removed")),
        (web(&[(RULE, "Host(`www.example`) || Host(`SHOP.example`)")]), None),
        (web(&[(RULE, "HostRegexp(`^shop`)")]), None),
    ] {
        let mut store = swarm(&[traefik_3(), web(&[])]).store();
        let documents = [Document::from_service(&document(&web(&[]))).unwrap()];
        let plan = |store: &Store| {
            Plan::new(ClusterNo(0), &documents, &Change::Spec(edited.clone().into()), store)
        };
        let listeners = Ok(vec!["[::]:8080".parse().unwrap(), "[::]:9090".parse().unwrap()]);
        let queries = plan(&store).query.sockets.into_iter();
        let sockets =
            queries.map(|query| SocketCheck { query, listeners: listeners.clone() }).collect();
        store.apply(Delta::NodeFacts(NodeFacts { sockets, ..NodeFacts::default() }.into()), NOW);
        let faults = new_faults(plan(&store).warnings);
        assert_eq!(
            faults,
            Vec::from_iter(fault.map(|id| ("shop_web".into(), id, Severity::Danger))),
            "{edited}"
        );
    }
}

#[test]
fn catch_all_on_another_entry_point_is_not_blamed_for_an_unknown_host() {
    let proxy = traefik(
        "v3.7",
        &[SWARM, FILE, "--entrypoints.a.address=:80", "--entrypoints.b.address=:81"],
    );
    for (rule, verdict) in
        [("HostRegexp(`.+`)", Verdict::NotFullyTested), ("Host(`a.example`)", Verdict::No)]
    {
        let store =
            swarm(&[proxy.clone(), web(&[(RULE, rule), ("http.routers.web.entrypoints", "b")])])
                .store();
        assert_eq!(trace(&store, "a.example", Ok((404, 19))).0, verdict);
    }
}

/// Traces a request that gets Traefik's own 404, after the proxy has logged `line`.
fn trace_with_log(host: &str, line: &str, age: i64) -> ReachReport {
    let mut cluster = swarm(&[traefik("v3.7", &[SWARM, FILE]), web(&[])]);
    cluster.last().updated = Some(ago(60));
    let store = cluster.store();
    let Ok(ReachQuery::Url(url)) = ReachQuery::parse(&[host]) else { panic!("{host}") };
    let mut trace = UrlTrace::new(&store, &url);
    let result = Ok(Response {
        status: 404,
        location: None,
        content_length: Some(19),
        ..Response::default()
    });
    trace.add_exchange(Exchange { result, certificate_error: Some("self-signed".into()) });
    trace.add_proxy_log(Ok(vec![(ago(age), line.to_owned())]));
    trace.finish(None)
}

#[test]
fn error_of_the_proxy_decides_only_if_it_is_current_and_about_the_router() {
    let cause = (Verdict::No, Some(StepKind::Router));
    let lead = (Verdict::NotFullyTested, Some(StepKind::Proxy));
    let ignored = (Verdict::NotFullyTested, None);
    let console = |fields: &str| format!("2026-01-02T03:04:05Z ERR error=\"it broke\" {fields}");
    for (host, line, age, expected) in [
        ("shop.example", console("routerName=web@swarm"), 5, cause),
        (
            "shop.example",
            r#"{"level":"error","providerName":"swarm","container":"shop-web-x1","error":"it broke"}"#.into(),
            5,
            cause,
        ),
        ("shop.example", r#"level=error msg="it broke" routerName=web@docker"#.into(), 5, cause),
        ("shop.example", console("routerName=web@swarm"), 99 * 86_400, lead),
        ("shop.example", console("routerName=web2@swarm"), 5, ignored),
        ("shop.example", console("routerName=nas@file"), 5, ignored),
        ("nas.example", console("routerName=nas@file"), 5, lead),
        ("nas.example", console("routerName=a@file rule=Host(`nas.example`)"), 5, cause),
        (
            "shop.example",
            r#"::1 - - "GET / HTTP/1.1" 502 1 "it broke routerName=web@swarm ""#.into(),
            5,
            ignored,
        ),
        (
            "shop.example",
            console("providerName=le.acme routerName=web@swarm"),
            5,
            (Verdict::NotFullyTested, Some(StepKind::Certificate)),
        ),
    ] {
        let report = trace_with_log(host, &line, age);
        let quote = report.steps.iter().find(|step| step.text.contains("it broke"));
        assert_eq!((report.verdict, quote.map(|step| step.kind)), expected, "{line}");
    }
}

#[test]
fn dummy_port_is_ignored_only_if_the_redirect_covers_every_host() {
    for (rule, port) in
        [("Host(`www.test`)", None), ("Host(`www.test`) || Host(`shop.test`)", Some(8080))]
    {
        let labels = [
            (RULE, rule),
            ("http.routers.web.middlewares", "www"),
            ("http.middlewares.www.redirectregex.regex", "^https?://www.test/(.*)"),
        ];
        assert_eq!(
            swarm(&[traefik_3(), web(&labels)]).store().wiring().routes()[0].tcp_port(),
            port
        );
    }
}

#[test]
fn plan_warns_if_a_host_loses_https_but_not_if_it_gains_it() {
    let proxy =
        traefik("v3.7", &[SWARM, "--entrypoints.a.address=:80", "--entrypoints.b.address=:443"]);
    let on = |entry_point, tls| {
        web(&[("http.routers.web.entrypoints", entry_point), ("http.routers.web.tls", tls)])
    };
    for (old, new, count) in [
        (on("b", "true"), on("a", "true"), 1),
        (on("b", "true"), on("b", "false"), 1),
        (on("b", "true"), on("a,b", "true"), 0),
        (on("a", "false"), on("b", "true"), 0),
    ] {
        let risks = super::wiring::plan_risks(
            &[proxy.clone(), old.clone()],
            &old,
            &Change::Spec(new.into()),
        );
        assert_eq!(
            new_faults(risks),
            vec![("shop_web".into(), "route-removed", Severity::Danger); count]
        );
    }
}

#[test]
fn error_about_another_file_router_is_not_the_answer() {
    let report =
        trace_with_log("a.example", r#"level=error msg="it broke" routerName=nas@file"#, 5);
    assert_eq!(report.decisive_step().unwrap().kind, StepKind::Request);
}

#[test]
fn plain_tcp_catch_all_takes_a_site_down_unless_it_has_its_own_entry_point() {
    let proxy =
        traefik("v3.7", &[SWARM, "--entrypoints.a.address=:80", "--entrypoints.db.address=:5432"]);
    let rule = "tcp.routers.db.rule";
    let port = "tcp.services.db.loadbalancer.server.port";
    for (db_label, web_tls, is_down) in [
        (("enable", "true"), "false", true),
        (("enable", "true"), "true", false),
        (("tcp.routers.db.entrypoints", "db"), "false", false),
        (("tcp.routers.db.tls", "true"), "false", false),
        ((rule, "HostSNI(`*`) && ClientIP(`10.0.0.0/8`)"), "false", false),
    ] {
        let labels = [(rule, "HostSNI(`*`)"), (port, "5432"), db_label];
        let db = with_labels(spec("shop_db", &["proxy"]), &labels);
        let store = swarm(&[proxy.clone(), web(&[("http.routers.web.tls", web_tls)]), db]).store();
        let expected = Vec::from_iter(is_down.then_some(("taken-by-tcp-router", Down)));
        assert_eq!(route_faults(&store), expected, "{db_label:?} {web_tls}");
    }
}

#[test]
fn new_redirect_to_https_is_a_danger_only_if_the_host_had_a_tls_router() {
    let on = |tls| web(&[("http.routers.web.entrypoints", "a"), ("http.routers.web.tls", tls)]);
    let redirect = [
        ("http.routers.web.middlewares", "secure"),
        ("http.middlewares.secure.redirectscheme.scheme", "https"),
    ];
    for (old, fault, severity) in [
        (on("false"), "no-https", Severity::Caution),
        (on("true"), "route-removed", Severity::Danger),
    ] {
        let specs = [traefik("v3.7", &[SWARM, "--entrypoints.a.address=:80"]), old.clone()];
        let change = Change::Spec(with_labels(on("false"), &redirect).into());
        let risks = super::wiring::plan_risks(&specs, &old, &change);
        assert_eq!(new_faults(risks), [("shop_web".into(), fault, severity)]);
    }
}

#[test]
fn certificate_error_from_before_the_last_change_has_a_caveat() {
    let line = r#"level=error msg="it broke" certificateResolver=le routerName=web@swarm"#;
    for (age, has_caveat) in [(5, false), (99 * 86_400, true)] {
        let report = trace_with_log("shop.example", line, age);
        let quote = report.steps.iter().find(|step| step.text.contains("it broke")).unwrap();
        assert_eq!(!quote.fix.is_empty(), has_caveat);
    }
}

#[test]
fn stopped_service_that_defines_a_middleware_is_the_cause_for_all_of_its_routes() {
    let causes = |replicas: u64, middleware: &str| {
        let gate = [("http.middlewares.gate.forwardauth.address", "http://auth_sso/check")];
        let mut sso = with_labels(site("auth_sso", &["proxy"], "sso"), &gate);
        sso["Mode"]["Replicated"]["Replicas"] = replicas.into();
        let [git, docs] = ["git", "docs"].map(|name| {
            let service = site(&format!("team_{name}"), &["proxy"], name);
            with_labels(service, &[(&format!("http.routers.{name}.middlewares"), middleware)])
        });
        let store = swarm(&[traefik_3(), sso, git, docs]).store();
        let mut found = problems(&store, NOW, &Thresholds::default());
        found.retain(|problem| problem.rule == RuleId::RouteBroken);
        BTreeSet::from_iter(found.iter().map(|problem| problem.object.to_string()))
    };
    assert_eq!(causes(0, "gate"), ["auth_sso".to_owned()].into());
    assert_eq!(causes(1, "gate"), [].into());
    assert_eq!(causes(0, "gaet"), ["team_docs".to_owned(), "team_git".to_owned()].into());
}
