//! The response of a site counts only while the tasks behind it run.

use skep::{
    cluster::{
        Delta, TaskState,
        evidence::Reading,
        sites::{Response, SiteState},
    },
    session::{Command, Event},
    triage::{evidence::EvidenceRequest, facts::sites::site_state},
    ui::Effect,
};

use super::wiring::{site, swarm, traefik_3};
use crate::support::{cluster_fixture::Cluster, driver::Driver};

/// A UI whose site responds with 200 to every request.
struct Watch {
    driver: Driver,
    cluster: Cluster,
    lists: u64,
    requests: usize,
}

impl Watch {
    fn new() -> Self {
        let cluster = swarm(&[traefik_3(), site("shop_web", &["proxy"], "web")]);
        let driver = Driver::new(&cluster, true);
        let mut watch = Self { driver, cluster, lists: 1, requests: 0 };
        assert!(watch.run(5).last().unwrap().is_up());
        watch
    }

    /// Gives each task of `service` a successor in `state`, as of now.
    fn replace_tasks(&mut self, service: &str, state: TaskState) {
        self.lists += 1;
        let id = format!("id-of-{service}");
        for task in self.cluster.tasks.iter_mut().filter(|task| task.service.as_str() == id) {
            task.id = format!("{}x", task.id).as_str().into();
            task.version += 1_000;
            task.state = state.clone();
            task.created = Some(self.driver.now);
            task.since = Some(self.driver.now);
        }
        self.driver.send_deltas(self.cluster.deltas(self.lists));
    }

    /// Returns the state of the site after each of the next `seconds`.
    fn run(&mut self, seconds: usize) -> Vec<SiteState> {
        (0..seconds).map(|_| self.tick()).collect()
    }

    fn tick(&mut self) -> SiteState {
        for effect in std::mem::take(&mut self.driver.effects) {
            let Effect::Session(_, Command::Collect(batch)) = effect else { continue };
            for request in batch.requests {
                let mut reading = None;
                if let EvidenceRequest::Site(query) = &request {
                    self.requests += 1;
                    let response = Response { status: 200, ..Response::default() };
                    reading = Some(Reading::Site(query.site.address.clone(), Ok(response)));
                }
                let collected = (request.key(), reading.map(Delta::Evidence));
                self.driver.send(Event::Evidence(collected.into()));
            }
        }
        self.driver.send_deltas(Vec::new());
        self.driver.advance_secs(1);
        let store = self.driver.app.cluster().model.store();
        site_state(store, &store.wiring().sites()[0], self.driver.now)
    }
}

#[test]
fn site_is_down_from_the_loss_of_its_last_proxy_task_until_it_responds_again() {
    let mut watch = Watch::new();
    watch.replace_tasks("edge_traefik", TaskState::Pending);
    watch.run(70);
    assert_eq!(watch.run(900), [SiteState::Down; 900], "the outage outlasts the old response");
    let requests = watch.requests;
    watch.replace_tasks("edge_traefik", TaskState::Running);
    assert!(watch.run(10).last().unwrap().is_up());
    assert!(watch.requests > requests);
}

#[test]
fn replaced_tasks_are_tested_again_without_an_outage() {
    let mut watch = Watch::new();
    let requests = watch.requests;
    watch.replace_tasks("edge_traefik", TaskState::Starting);
    let mut states = watch.run(5);
    watch.replace_tasks("edge_traefik", TaskState::Running);
    states.extend(watch.run(40));
    assert!(states.iter().all(|state| state.is_up()), "{states:?}");
    assert_eq!(watch.requests, requests + 1);
}
