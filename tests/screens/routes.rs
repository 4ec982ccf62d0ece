//! Tests the Routes view and the page of `reach`.

use serde_json::json;
use skep::{
    cluster::{
        Delta, NetworkId,
        evidence::Reading,
        sites::Response,
        wiring::{ContainerWiring, SocketCheck},
    },
    session::{Event, Session},
    triage::{
        checks::reach::{Exchange, ReachQuery, UrlTrace},
        evidence::EvidenceRequest,
    },
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

/// Returns a shop behind Traefik, and a blog that is not on Traefik's network.
fn sites() -> Cluster {
    let mut c =
        cluster().manager("m1").network("back", "10.0.1.0/24").network("blog", "10.0.2.0/24");
    c = c.service("edge_traefik", 1).port(80);
    let flags = ["--providers.swarm.endpoint=tcp://socket:2375"];
    c.last().wiring =
        ContainerWiring::read(json!({ "Image": "traefik:v3.7", "Args": flags })).into();
    for (stack, network) in [("shop", "id-of-back"), ("blog", "id-of-blog")] {
        c = c.service(&format!("{stack}_web"), 2);
        c.last().networks = vec![NetworkId::from(network)];
        c.last().labels = vec![
            (
                format!("traefik.http.routers.{stack}.rule").into(),
                format!("Host(`{stack}.example`)").into(),
            ),
            (format!("traefik.http.services.{stack}.loadbalancer.server.port").into(), "80".into()),
        ];
    }
    c
}

#[test]
fn routes_show_faults_first_and_enter_traces_the_selected_site() {
    let c = sites();
    let mut driver = Driver::new(&c, true);
    driver.keys(":routes<enter>");
    for request in driver.take_evidence_requests() {
        let EvidenceRequest::Sockets(query) = request.clone() else { continue };
        let check = SocketCheck { query, listeners: Ok(vec!["0.0.0.0:80".parse().unwrap()]) };
        driver.send(Event::Evidence(
            (request.key(), Some(Delta::Evidence(Reading::Sockets(check.into())))).into(),
        ));
    }
    driver.advance_secs(1);
    insta::assert_snapshot!("routes", driver.screen(80, 24));

    driver.keys("<enter>");
    let Some(ReachQuery::Url(url)) = driver.last_argument(Session::reach).cloned() else {
        panic!("a request should be traced");
    };
    let store = c.store();
    let mut trace = UrlTrace::new(&store, &url);
    trace.add_exchange(Exchange {
        result: Ok(Response { status: 504, ..Response::default() }),
        certificate_error: None,
    });
    driver.answer(Session::reach, Ok(trace.finish(None)));
    insta::assert_snapshot!("reach", driver.screen(80, 24));
}

#[test]
fn palette_completes_service_names_and_passes_other_hosts_unchanged() {
    let mut driver = Driver::new(&sites(), false);
    for (keys, arguments) in [
        // Each Enter completes one name.
        (":reach shop_w<enter>edge<enter>", &["shop_web", "edge_traefik"][..]),
        ("<esc>:reach shop_web db:5432<enter>", &["shop_web", "db:5432"]),
        ("<esc>:reach https://shop.example/a<enter>", &["https://shop.example/a"]),
    ] {
        driver.keys(keys);
        let query = driver.last_argument(Session::reach).unwrap().clone();
        assert_eq!(Ok(query), ReachQuery::parse(arguments));
    }
}
