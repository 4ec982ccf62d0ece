//! Compares the predicted effect of restart policies on a drain with what the engine does.

use skep::{
    cluster::scheduling::{NoRestart, simulate_eviction},
    engine::connect::{Connector, Endpoint},
    session::load_once,
};

use super::{lab::Lab, support::wait, tui::LONG_TIMEOUT};

/// Each service's name, its restart policy, and the reason why a drain does not replace its task.
/// The services with a limit use one attempt before the drain.
const SERVICES: [(&str, &str, Option<NoRestart>); 3] = [
    ("no-restart", "--restart-condition=none", Some(NoRestart::Disabled)),
    ("attempts-used", "--restart-max-attempts=1", Some(NoRestart::AttemptsExhausted(1))),
    ("attempt-left", "--restart-max-attempts=2", None),
];

pub fn restart_policy_decides_replacement(lab: &Lab) {
    let set_availability = |node: &str, availability: &str| {
        lab.docker(1, &["node", "update", "--availability", availability, node]);
    };
    // With the other worker paused, every task starts on node4.
    set_availability("node5", "pause");
    for (name, policy, _) in SERVICES {
        lab.service(name, 1, &[policy, "--constraint=node.role==worker"]);
    }
    crash_once(lab, "attempts-used");
    crash_once(lab, "attempt-left");
    set_availability("node5", "active");

    let connector = Connector::new(Endpoint::Unix(lab.path("n1/docker.sock")));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let store = runtime.block_on(load_once(connector)).expect("the manager responds").0;
    let on_node4 = store.tasks_of(&store.service_by_name("no-restart").unwrap().id).next().unwrap();
    let node4 = store.node(on_node4.node.as_ref().unwrap()).unwrap();
    let predictions = simulate_eviction(&store, node4, |_| true);

    set_availability("node4", "drain");
    for (name, _, reason) in SERVICES {
        let id = &store.service_by_name(name).unwrap().id;
        let predicted = predictions.iter().find(|leaving| leaving.service == *id).unwrap();
        // The engine stops a task and creates its replacement in one transaction.
        wait(LONG_TIMEOUT, "the task is evicted", || !live_tasks(lab, name).contains("node4"));
        let is_replaced = !live_tasks(lab, name).is_empty();
        assert_eq!(predicted.not_restarted, u64::from(!is_replaced), "{name}");
        assert_eq!(predicted.no_restart, reason, "{name}");
    }
    lab.wait_for_replicas("attempt-left", "1");
}

/// Lists the ID, node and state of the service's tasks that the Swarm has not shut down.
fn live_tasks(lab: &Lab, service: &str) -> String {
    let format = "{{if ne .DesiredState \"Shutdown\"}}{{.ID}} {{.Node}} {{.CurrentState}}{{end}}";
    lab.docker(1, &["service", "ps", "--format", format, service])
}

/// Kills the service's container on node4, and waits until its replacement is running.
fn crash_once(lab: &Lab, service: &str) {
    let task = lab.docker(1, &["service", "ps", "--quiet", service]);
    let filter = format!("--filter=label=com.docker.swarm.service.name={service}");
    lab.docker(4, &["kill", &lab.docker(4, &["ps", "--quiet", &filter])]);
    wait(LONG_TIMEOUT, "the task is replaced", || {
        let tasks = live_tasks(lab, service);
        !tasks.contains(&task[..12]) && tasks.contains("Running")
    });
}
