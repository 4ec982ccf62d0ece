//! Tests how the published ports before and after a release are compared.

use skep::{
    cluster::{Delta, Store, evidence::Reading, sites::RequestError},
    triage::{
        SiteRequests,
        evidence::EvidenceRequest,
        release::{RequestFault, RequestWatch},
    },
};

use crate::support::cluster_fixture::{Cluster, NOW, ago, cluster};

type Connection = Result<(), RequestError>;

const REFUSED: Connection = Err(RequestError::Refused);

fn broker() -> Cluster {
    cluster().manager("m1").node("n2").service("broker", 1).port(5672)
}

/// Verifies a release that converged 30 seconds ago and has left the cluster `after`. `connect`
/// gets the age of each connection. Returns the faults and the number of connections.
fn verify(after: &Cluster, connect: impl Fn(i64) -> Connection) -> (Vec<RequestFault>, usize) {
    let mut connections = 0;
    let mut run = |watch: &mut RequestWatch, store: &mut Store, from: i64, to: i64| {
        for age in (to..=from).rev() {
            for request in watch.next_requests(store, ago(age)) {
                let EvidenceRequest::Port(query) = request else { panic!("{request:?}") };
                let reading = Reading::Port(query.address, connect(age));
                store.apply(Delta::Evidence(reading), ago(age).add_nanos(1));
                connections += 1;
            }
        }
    };
    let mut watch = RequestWatch::new(SiteRequests::default());
    let mut store = broker().store();
    watch.add(["id-of-broker".into()], &store, ago(50));
    run(&mut watch, &mut store, 50, 40);

    let mut store = after.store();
    watch.start([], &store, ago(30));
    run(&mut watch, &mut store, 30, -5);
    (watch.closed_ports(&store, NOW), connections)
}

#[test]
fn port_that_refuses_until_the_end_fails_the_release() {
    let (faults, _) = verify(&broker(), |age| if age > 30 { Ok(()) } else { REFUSED });
    assert!(matches!(&faults[..], [fault] if fault.justifies_rollback()), "{faults:?}");
}

#[test]
fn open_port_gets_one_connection_before_and_one_after() {
    assert_eq!(verify(&broker(), |_| Ok(())), (Vec::new(), 2));
}

#[test]
fn slow_start_is_no_fault() {
    let (faults, _) =
        verify(&broker(), |age| if (4..=30).contains(&age) { REFUSED } else { Ok(()) });
    assert_eq!(faults, []);
}

#[test]
fn port_that_never_served_or_is_no_longer_published_is_not_tested() {
    assert_eq!(verify(&broker(), |_| REFUSED), (Vec::new(), 1));

    let mut moved = broker();
    moved.last().ports[0].published = 5673;
    assert_eq!(verify(&moved, |age| if age > 30 { Ok(()) } else { REFUSED }), (Vec::new(), 1));
}

#[test]
fn unreachable_node_proves_nothing() {
    let unreachable = || Err(RequestError::NotSent("no route".into()));
    assert_eq!(verify(&broker(), |age| if age > 30 { Ok(()) } else { unreachable() }).0, []);
}
