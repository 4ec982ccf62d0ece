//! Tests that the figures of a site are right or absent, and that outages are still reported.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    cluster::{
        Delta, Period, Store,
        evidence::Reading,
        logs::Fingerprint,
        sites::{LogGap, OwnRequest, Response},
        wiring::ProxyFiles,
    },
    triage::{
        RuleId, Thresholds,
        facts::{
            errors::{ErrorQuery, LogScan, TaskLog},
            periods::RECENT_PERIOD,
            sites::{AccessLogQuery, FIGURES_PERIOD, SiteRow, SiteTraffic},
        },
        problems,
    },
};

use super::{
    sites::{publishing, reading, rules, shop, status},
    wiring::{site, spec, swarm, traefik, with_container, with_labels},
};
use crate::support::{
    cluster_fixture::{NOW, ago},
    errors_fixture::{Log, answer, released, repeated, scan},
};

const PROXY: &str = "edge_traefik";
const SITE: &str = "shop.example";
const ERRORS_ONLY: &str = "--accesslog.filters.statuscodes=400-599";

fn web() -> Value {
    site("shop_web", &["proxy"], "web")
}

fn proxy(flags: &[&str]) -> Value {
    traefik("v3.7", &[&["--providers.swarm", "--entrypoints.in.address=:80"], flags].concat())
}

/// Returns Traefik's lines for one request a second.
fn proxied(router: &str, status: u16, (from, to): (i64, i64)) -> Log {
    let request = format!(r#"10.0.0.2 - - [date] "GET / HTTP/1.1" {status} 2 "-" "-" 1"#);
    repeated(&format!(r#"{request} "{router}" "http://shop_green:80" 3ms"#), from - to, to)
}

fn add(store: &mut Store, reading: Reading) {
    store.apply(Delta::Evidence(reading), NOW);
}

fn read_with(
    store: &mut Store,
    name: &str,
    own: &[OwnRequest],
    scan: impl Fn(&TaskLog) -> LogScan,
) {
    let reading = AccessLogQuery::next(store.service_by_name(name).unwrap(), store, NOW);
    let scans = reading.query.logs.iter().map(|log| (scan(log), 1)).collect();
    add(store, Reading::AccessLog(reading.finish(scans, own, Duration::ZERO).into()));
}

/// Reads a log both as an observer and as an investigation does.
fn read(store: &mut Store, name: &str, log: &Log) {
    read_with(store, name, &[], |_| scan(log.clone(), [None; 2]));
    let query = ErrorQuery::recent(store.service_by_name(name).unwrap(), store, ago(900), NOW);
    add(store, Reading::RecentErrors(answer(&query, |_| Some(log.clone())).into_evidence()));
}

fn add_files(store: &mut Store, fill: impl FnOnce(&mut ProxyFiles)) {
    let proxy = store.service_by_name(PROXY).unwrap().clone();
    let mut files = ProxyFiles::new(proxy.wiring.proxy.clone().unwrap());
    fill(&mut files);
    add(store, Reading::ProxyFiles(proxy.id, files.into()));
}

fn per_minute(store: &Store) -> Option<u32> {
    let rows = SiteRow::all(store, [FIGURES_PERIOD, RECENT_PERIOD], NOW);
    let row = rows.iter().find(|row| row.status.address == SITE).unwrap();
    row.figures().map(|figures| (figures.per_second * 60.0).round() as u32)
}

fn gap(store: &Store) -> Option<LogGap> {
    store.log_gap(store.wiring().route_of(store.wiring().site(SITE).unwrap()).unwrap())
}

#[test]
fn filtered_log_fails_no_site_but_a_failed_request_does() {
    let env = json!(["TRAEFIK_PROVIDERS_SWARM=true", "TRAEFIK_ACCESSLOG_FILTERS_MINDURATION=1s"]);
    for (proxy, file) in [
        (proxy(&[ERRORS_ONLY]), None),
        (proxy(&["--accesslog.filters.retryattempts"]), None),
        (with_container(traefik("v3.7", &[]), "Env", env), None),
        (traefik("v3.7", &[]), Some("accessLog: {filters: {statusCodes: [404, 500-599]}}")),
    ] {
        let mut store = swarm(&[proxy, web()]).store();
        read(&mut store, PROXY, &proxied("web@swarm", 500, (90, 0)));
        if let Some(file) = file {
            add_files(&mut store, |files| files.add_static_file("traefik.yml", file));
        }
        assert_eq!((gap(&store), per_minute(&store)), (Some(LogGap::Filtered), None));
        assert_eq!(rules(&store), []);
        store.apply(reading(SITE, status(500)), NOW);
        assert_eq!(rules(&store), [RuleId::SiteFailing]);
    }
}

#[test]
fn filter_that_passes_everything_hides_no_outage() {
    for filter in ["statuscodes=200-399,400-599", "minduration=0s", "retryattempts=false"] {
        let mut store = swarm(&[proxy(&[&format!("--accesslog.filters.{filter}")]), web()]).store();
        read(&mut store, PROXY, &proxied("web@swarm", 500, (90, 0)));
        assert_eq!(rules(&store), [RuleId::RequestsFailing], "{filter}");
    }
}

#[test]
fn own_log_reports_an_outage_that_the_proxy_does_not_log() {
    let unlogged = with_labels(web(), &[("http.routers.web.observability.accessLogs", "false")]);
    for (specs, expected) in [
        ([proxy(&[ERRORS_ONLY]), web()], LogGap::Filtered),
        ([proxy(&["--accesslog"]), unlogged], LogGap::Off),
        (
            [proxy(&["--accesslog", "--entrypoints.in.observability.accesslogs=false"]), web()],
            LogGap::Off,
        ),
    ] {
        let mut store = swarm(&specs).store();
        read(&mut store, PROXY, &proxied("ping@internal", 200, (90, 0)));
        assert_eq!((gap(&store), per_minute(&store)), (Some(expected), None));
        read(&mut store, "shop_web", &repeated("GET /cart 500 1ms", 90, 0));
        assert_eq!((per_minute(&store), rules(&store)), (Some(60), vec![RuleId::RequestsFailing]));
    }
}

#[test]
fn rate_ignores_the_tasks_from_before_the_log_was_turned_on_or_off() {
    let rate = |before: &[&str], after: &[&str], new_log: Log| {
        let mut cluster = released(swarm(&[web(), proxy(after)]), 30);
        cluster.last().previous = Some(proxy(before).to_string().into());
        let mut store = cluster.store();
        let new_task = &cluster.tasks.last().unwrap().id;
        read_with(&mut store, PROXY, &[], |log| {
            if log.task == *new_task {
                scan(new_log.clone(), [None; 2])
            } else {
                scan(proxied("web@swarm", 200, (200, 100)), [None; 2])
            }
        });
        per_minute(&store)
    };
    assert_eq!(rate(&["--accesslog"], &[], Log::new()), None);
    assert_eq!(rate(&["--accesslog"], &["--accesslog"], Log::new()), Some(0));
    assert!(rate(&[ERRORS_ONLY], &["--accesslog"], proxied("web@swarm", 200, (30, 0))) > Some(50));
}

#[test]
fn rate_after_a_rotation_is_estimated_or_unknown() {
    let rate = |seconds: i64| {
        let mut store = shop().store();
        read_with(&mut store, PROXY, &[], |log| LogScan {
            is_sample: log.may_be_rotated(ago(seconds), seconds as usize, NOW),
            ..scan(proxied("web@swarm", 200, (seconds, 0)), [None; 2])
        });
        per_minute(&store)
    };
    assert_eq!([rate(21), rate(2)], [Some(63), None]);
}

#[test]
fn copy_of_a_router_counts_and_an_unknown_router_leaves_the_rate_unknown() {
    let judge = |others: &[Value], router| {
        let mut store = swarm(&[&[proxy(&["--accesslog"]), web()], others].concat()).store();
        read(&mut store, PROXY, &proxied(router, 200, (90, 0)));
        (per_minute(&store), gap(&store))
    };
    assert_eq!(judge(&[], "in-web@swarm"), (Some(60), None));
    assert_eq!(judge(&[], "other@swarm"), (None, Some(LogGap::Unmatched)));
    assert_eq!(judge(&[site("blog_web", &["proxy"], "in-web")], "in-web@swarm"), (Some(0), None));
}

/// Returns a Swarm whose site leads to the Traefik service with the definition `live`.
fn blue_and_green(live: &str, others: &[Value]) -> Store {
    let proxy = proxy(&["--accesslog", "--providers.file.directory=/dynamic"]);
    let specs = [proxy, spec("shop_blue", &["proxy"]), spec("shop_green", &["proxy"])];
    let mut store = swarm(&[&specs, others].concat()).store();
    let file = format!(
        "http:
  routers: {{shop: {{rule: 'Host(`shop.example`)', service: live}}}}
  services:
    live: {{{live}}}
    nested: {{mirroring: {{service: green, mirrors: [{{name: blue}}]}}}}
    blue: {{loadBalancer: {{servers: [{{url: 'http://shop_blue:80'}}]}}}}
    green: {{loadBalancer: {{servers: [{{url: 'http://shop_green:80'}}]}}}}"
    );
    add_files(&mut store, |files| files.add_dynamic_file("a.yml", &file));
    store
}

#[test]
fn routers_in_files_and_labels_lead_to_the_member_with_the_most_traffic() {
    let labeled = [with_labels(
        site("blog_web", &["proxy"], "blog"),
        &[("http.routers.blog.service", "live@file")],
    )];
    for live in [
        "weighted: {services: [{name: blue, weight: 0}, {name: green}]}",
        "weighted: {services: [{name: blue}, {name: live}, {name: nested, weight: 9}]}",
        "failover: {service: green, fallback: blue}",
        "failover: {service: stopped@swarm, fallback: green}",
    ] {
        let store = blue_and_green(live, &labeled);
        let services = store.wiring().sites().iter().map(|site| site.service.as_str());
        assert_eq!(Vec::from_iter(services), ["id-of-shop_green"; 2], "{live}");
    }
}

#[test]
fn failures_of_a_canary_fail_the_site_and_belong_to_the_canary() {
    let mut store =
        blue_and_green("weighted: {services: [{name: blue, weight: 3}, {name: green}]}", &[]);
    read(&mut store, PROXY, &proxied("shop@file", 500, (90, 0)));
    let fails = |id: &str| store.failing_requests(&id.into()).is_some();
    assert_eq!(["id-of-shop_blue", "id-of-shop_green"].map(fails), [false, true]);
    let route = store.wiring().route_of(&store.wiring().sites()[0]).unwrap();
    assert!(store.route_failures(route).is_some());
}

#[test]
fn rejected_host_is_a_problem_only_if_it_was_served() {
    let log = |host: &str, status: u16, (from, to): (i64, i64)| {
        repeated(
            &format!(r#"{host} 10.0.0.9 - - [date] "GET / HTTP/1.1" {status} 3"#),
            from - to,
            to,
        )
    };
    let has_problem = |responses: &[(u16, (i64, i64))]| {
        let mut store = swarm(&[publishing(spec("edge_nginx", &["proxy"]), &[(80, 80)])]).store();
        let other = responses.iter().flat_map(|(code, period)| log("other.test", *code, *period));
        read(&mut store, "edge_nginx", &other.chain(log(SITE, 200, (90, 0))).collect());
        store.apply(reading("other.test", status(503)), NOW);
        !rules(&store).is_empty()
    };
    for code in [301, 200] {
        assert!(!has_problem(&[(code, (90, 0))]), "{code}");
        assert!(!has_problem(&[(code, (90, 0)), (503, (90, 0))]), "{code}");
    }
    assert!(has_problem(&[(200, (90, 30)), (503, (30, 0))]));
    assert!(has_problem(&[(502, (90, 0))]));
}

#[test]
fn each_own_request_is_subtracted_once_from_its_own_site() {
    let judge = |router: &str, status, lines_per_second| {
        let own = Vec::from_iter((0..60).map(|age| OwnRequest {
            service: "id-of-shop_web".into(),
            finished_at: ago(age),
            fingerprint: Fingerprint::new("/?probe", status, &[router.to_owned()]),
        }));
        let log = vec![proxied("web@swarm", status, (60, 0)); lines_per_second].concat();
        let mut store = shop().store();
        read_with(&mut store, PROXY, &own, |_| scan(log.clone(), [None; 2]));
        read_with(&mut store, PROXY, &own, |_| LogScan::default());
        (per_minute(&store), rules(&store))
    };
    assert_eq!(judge("web@swarm", 200, 1), (Some(0), vec![]));
    assert_eq!(judge("blog@swarm", 200, 1), (Some(60), vec![]));
    assert_eq!(judge("web@swarm", 500, 2), (Some(60), vec![RuleId::RequestsFailing]));
}

#[test]
fn short_lived_certificate_is_reported_only_near_its_end() {
    let is_reported = |hours_left: i64| {
        let response = Response {
            status: 200,
            certificate_expires_at: Some(ago(-hours_left * 3_600)),
            certificate_lifetime: Some(Duration::from_secs(12 * 3_600)),
            ..Response::default()
        };
        let mut store = shop().store();
        store.apply(reading(SITE, Ok(response)), NOW);
        problems(&store, NOW, &Thresholds::default())
            .iter()
            .any(|p| p.rule == RuleId::SiteCertificate)
    };
    assert_eq!([11, 4, 1, -1].map(is_reported), [false, false, true, true]);
}

#[test]
fn rate_accounts_for_the_time_and_the_tasks_that_were_not_read() {
    let mut three_proxies = proxy(&["--accesslog"]);
    three_proxies["Mode"]["Replicated"]["Replicas"] = 3.into();
    let c = swarm(&[web(), three_proxies]);
    let mut store = c.store();
    let tasks = Vec::from_iter(c.tasks.iter().rev().take(2).map(|task| task.id.clone()));
    read_with(&mut store, PROXY, &[], |log| {
        let unread_for = match tasks.iter().position(|task| *task == log.task) {
            Some(0) => 900,
            Some(_) => 30,
            None => 0,
        };
        let gaps = vec![Period { from: ago(unread_for), to: NOW }];
        LogScan { gaps, ..scan(proxied("web@swarm", 200, (900, unread_for)), [None; 2]) }
    });
    assert_eq!(per_minute(&store), Some(180));
}

#[test]
fn service_without_a_site_gets_figures_on_screen_and_no_problem_from_them() {
    let mut store = swarm(&[spec("shop_api", &["back"])]).store();
    let api = store.service_by_name("shop_api").unwrap().clone();
    let mut reading = AccessLogQuery::next(&api, &store, NOW);
    reading.is_for_display = true;
    let served = repeated(r#"10.0.0.2 - - [date] "GET / HTTP/1.1" 200 2 "-" "-""#, 120, 90);
    let failed = repeated(r#"10.0.0.2 - - [date] "GET / HTTP/1.1" 500 2 "-" "-""#, 90, 0);
    let log = [served, failed].concat();
    let scans = reading.query.logs.iter().map(|_| (scan(log.clone(), [None; 2]), 1)).collect();
    add(&mut store, Reading::AccessLog(reading.finish(scans, &[], Duration::ZERO).into()));

    let traffic = SiteTraffic::of_service(&store, &api.id, [FIGURES_PERIOD; 2], 1).unwrap();
    assert_eq!(traffic.figures.failed_share, Some(1.0));
    assert!(store.logged_requests(&api.id).is_none());
}
