//! Tests how the requests before and after a release are compared.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{Delta, Store, evidence::Reading, sites::Response},
    triage::{
        Problem, SiteRequests, Thresholds,
        evidence::EvidenceRequest,
        problems,
        release::{
            FollowedRequests, ReleaseRead, RequestFault, RequestFaultKind, RequestWatch,
            SiteVerdict,
        },
    },
};

use super::{
    traces::{DB, failing, healthy},
    traffic::{pages, requests},
};
use crate::support::{
    cluster_fixture::{Cluster, NOW, ago},
    errors_fixture::{Log, answer, repeated, startup},
};

fn page(status: u16) -> Response {
    let duration = Duration::from_millis(50);
    Response { status, content_length: Some(900), duration, ..Response::default() }
}

/// Verifies a release of the database, which converged 30 seconds ago and has left the cluster
/// `after`. `respond` gets the age of each request, and `log` is that of the web server.
fn verify(after: &Cluster, respond: impl Fn(i64) -> Response, log: &[Log]) -> Vec<RequestFault> {
    verify_with_log_of("id-of-shop_web", after, respond, log)
}

fn verify_with_log_of(
    service: &str,
    after: &Cluster,
    respond: impl Fn(i64) -> Response,
    log: &[Log],
) -> Vec<RequestFault> {
    let run = |watch: &mut RequestWatch, store: &mut Store, from: i64, to: i64| {
        for age in (to..=from).rev() {
            for request in watch.next_requests(store, ago(age)) {
                let EvidenceRequest::Site(query) = request else { panic!("{request:?}") };
                let reading = Reading::Site(query.site.address, Ok(respond(age)));
                store.apply(Delta::Evidence(reading), ago(age).add_nanos(1));
            }
        }
        for query in watch.next_queries(store, ago(to), ago(to)) {
            let has_log = query.service.as_str() == service;
            let lines =
                Vec::from_iter(log.concat().into_iter().filter(|(age, _)| has_log && *age >= to));
            watch.record_log(answer(&query, |_| Some(lines.clone())));
        }
    };
    let mut watch = RequestWatch::new(SiteRequests::default());
    let mut store = healthy().cluster.store();
    watch.add(["id-of-shop_db".into()], &store, ago(50));
    run(&mut watch, &mut store, 50, 40);
    assert!(watch.has_baseline());
    let mut store = after.store();
    watch.start([], &store, ago(30));
    run(&mut watch, &mut store, 30, -5);
    assert!(watch.is_complete(NOW));
    watch.faults(&store, ago(15))
}

fn fault(before: Response, after: Response) -> Option<RequestFault> {
    verify(&healthy().cluster, |age| if age > 30 { &before } else { &after }.clone(), &[]).pop()
}

#[test]
fn site_that_stops_working_fails_the_release_of_a_service_behind_it() {
    let rolls_back =
        |after| fault(page(200), after).is_some_and(|fault| fault.justifies_rollback());
    assert_eq!([500, 502, 404, 400].map(page).map(rolls_back), [true; 4]);
    assert_eq!([200, 302, 401, 403, 429].map(page).map(rolls_back), [false; 5]);
    let empty = || Response { content_length: Some(0), ..page(200) };
    assert!(rolls_back(empty()));
    assert_eq!(fault(empty(), empty()), None);
}

#[test]
fn site_that_failed_before_does_not_fail_the_release() {
    assert_eq!([fault(page(500), page(502)), fault(page(404), page(404))], [None, None]);
    let log = [pages(200, (900, 42)), pages(500, (42, 0))];
    assert_eq!(verify(&healthy().cluster, |_| page(500), &log), [], "the outage had just begun");
    assert!(fault(page(404), page(500)).is_some(), "an API has no home page");
}

#[test]
fn much_slower_site_fails_without_a_rollback() {
    let taking = |millis| Response { duration: Duration::from_millis(millis), ..page(200) };
    assert!(!fault(taking(50), taking(1_100)).unwrap().justifies_rollback());
    assert_eq!([fault(taking(50), taking(900)), fault(taking(900), taking(3_000))], [None, None]);
}

#[test]
fn gap_of_a_stop_first_update_is_ignored() {
    let log = [pages(200, (900, 35)), pages(502, (35, 11)), pages(200, (11, 0))];
    assert_eq!(
        verify(
            &healthy().cluster,
            |age| page(if (11..35).contains(&age) { 502 } else { 200 }),
            &log
        ),
        []
    );
}

#[test]
fn moved_route_is_followed_to_its_new_address() {
    let mut after = healthy().cluster;
    after
        .last()
        .labels
        .iter_mut()
        .for_each(|(_, value)| *value = value.replace("shop.", "new.").into());
    assert_eq!(verify(&after, |_| page(200), &[]), []);
    let faults = verify(&after, |age| page(if age > 30 { 200 } else { 400 }), &[]);
    assert!(
        matches!(&faults[0].kind, RequestFaultKind::Site(address, SiteVerdict::Broken(_)) if address == "new.example")
    );
}

#[test]
fn share_of_failed_requests_has_to_rise_clearly() {
    let fails = |path, since| {
        let log = [
            pages(200, (900, 0)),
            requests("/cart", 200, (900, 0), 9),
            requests(path, 500, (since, 0), 3),
        ];
        !verify(&healthy().cluster, |_| page(200), &log).is_empty()
    };
    assert!(fails("/cart", 30));
    assert!(!fails("/cart", 900), "as many have failed before");
    assert!(!fails("/setup.php", 30), "a scanner");
}

#[test]
fn unknown_slugs_count_if_such_pages_worked_before() {
    let slugs = |template: &str, status, (from, to): (i64, i64)| -> Log {
        let slug = |age: i64| {
            String::from_iter(age.to_string().bytes().map(|digit| char::from(digit - b'0' + b'a')))
        };
        (to..from)
            .flat_map(|age| requests(&template.replace('*', &slug(age)), status, (age + 1, age), 1))
            .collect()
    };
    let fails = |template, status| {
        let log = [
            pages(200, (900, 0)),
            slugs("/blog/*", 200, (90, 35)),
            slugs(template, status, (30, 0)),
        ];
        !verify(&healthy().cluster, |_| page(200), &log).is_empty()
    };
    assert!(fails("/blog/*", 500));
    assert_eq!(
        [fails("/blog/*.php", 500), fails("/admin/*", 500), fails("/blog/*", 503)],
        [false; 3]
    );
}

#[test]
fn new_error_of_a_caller_fails_the_release_unless_it_is_unrelated() {
    let fails = |line, count, last| {
        let faults = verify_with_log_of(
            "id-of-shop_app",
            &healthy().cluster,
            |_| page(200),
            &[startup(), repeated(line, count, last)],
        );
        faults.iter().any(|fault| matches!(fault.kind, RequestFaultKind::CallerError(..)))
    };
    const MISSING_FIELD: &str = "ERROR KeyError: 'cents'";
    assert!(fails(MISSING_FIELD, 30, 0));
    assert!(!fails(MISSING_FIELD, 600, 0), "the error is older than the release");
    assert!(!fails(MISSING_FIELD, 10, 22), "the error has ended with the restart");
    assert!(!fails("ERROR dial tcp mail.example.com:25: i/o timeout", 30, 0));
}

#[test]
fn outage_that_has_ended_does_not_excuse_new_failures() {
    let cart = |status, period| requests("/cart", status, period, 1);
    let fails = |status| {
        let log = [
            pages(200, (900, 0)),
            cart(500, (900, 200)),
            cart(200, (200, 30)),
            cart(status, (30, 0)),
        ];
        !verify(&healthy().cluster, |_| page(200), &log).is_empty()
    };
    assert_eq!([500, 200].map(fails), [true, false]);
}

/// Follows a release of the web server, whose requests fail from the age 40 to `repaired`. The
/// `problems` are open until the age 20. Returns whether the release is blamed in each second
/// from the age 30 on.
fn is_blamed_by_age(problems: &[Arc<Problem>], repaired: i64) -> Vec<bool> {
    let mut store = healthy().cluster.store();
    let services = vec!["id-of-shop_web".into()];
    let mut followed = FollowedRequests::new(services, SiteRequests::default(), &store, ago(90));
    let status = |age| if (repaired..40).contains(&age) { 500 } else { 200 };
    let mut is_blamed = Vec::new();
    for age in (-40..=90).rev() {
        let open = if (20..=30).contains(&age) { problems } else { &[] };
        let reads = if age > 70 {
            followed.next_reads(&store, ago(age))
        } else {
            followed.advance(|_| true, open, &store, ago(age))
        };
        for read in reads {
            match read {
                ReleaseRead::Sites(requests) => {
                    for request in requests {
                        let EvidenceRequest::Site(query) = request else { continue };
                        let reading = Reading::Site(query.site.address, Ok(page(status(age))));
                        store.apply(Delta::Evidence(reading), ago(age).add_nanos(1));
                    }
                }
                ReleaseRead::AccessLogs(queries) => {
                    let log = (age..900).flat_map(|age| pages(status(age), (age + 1, age)));
                    let log = Vec::from_iter(log);
                    for query in queries {
                        followed.record_access_log(answer(&query, |_| Some(log.clone())));
                    }
                }
                _ => {}
            }
        }
        if age <= 30 {
            is_blamed.push(followed.has_faults());
        }
    }
    is_blamed
}

#[test]
fn verdict_against_a_release_is_withdrawn_when_the_cause_is_elsewhere() {
    let store = failing(500, 60).stopped(DB, 61).investigate().0;
    let elsewhere = problems(&store, NOW, &Thresholds::default());
    assert!(is_blamed_by_age(&[], 20).contains(&true), "no other cause is known");
    assert!(!is_blamed_by_age(&elsewhere, 20).contains(&true));
    assert_eq!(is_blamed_by_age(&elsewhere, -99).last(), Some(&true), "the failures outlast it");
}
