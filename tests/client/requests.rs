//! What the everyday commands ask of the manager. Each request costs time on a slow link, and a
//! list of all tasks can be huge.

use std::sync::{Arc, Mutex};

use skep::demo::{Demo, Faults, Options, Size};

use crate::{
    mock_proxy::{MockProxy, ProxyAction},
    skep,
};

const SERVICE: &str = "stack0_svc0001";
const STACK: &str = "stack0";

/// Each command, and the most requests that it may send. `logs` sends one for each of nine tasks.
/// `nodes` checks the engine before it reads the host again, and `df` lists the owners of the logs.
/// Each change has its own service, because a rollout in progress would cause a second plan.
const COMMANDS: [(&str, usize); 15] = [
    ("service ls", 4),
    ("service ls --filter name=SERVICE", 4),
    ("service ps SERVICE", 5),
    ("service inspect SERVICE", 4),
    ("stack ls", 4),
    ("stack ps STACK", 5),
    ("stack services STACK", 4),
    ("nodes", 4),
    ("df", 5),
    ("images", 9),
    ("logs -n 20 SERVICE", 15),
    ("service scale -d -y stack0_svc0002=5", 22),
    ("service update -d -y --no-resolve-image --env-add A=1 stack0_svc0003", 22),
    ("service rollback -d -y SERVICE", 22),
    ("service update -d -y --no-resolve-image --force stack0_svc0004", 22),
];

#[tokio::test(flavor = "multi_thread")]
async fn command_about_one_object_sends_few_requests_and_never_lists_all_tasks() {
    let dir = tempfile::tempdir().unwrap();
    let size = Size { nodes: 5, services: 20, tasks: 60, stacks: 4, networks: 4, churn: 0.0 };
    let options =
        Options { scenario: "calm".into(), size: Some(size), seed: 7, faults: Faults::default() };
    let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();

    let proxy = MockProxy::new(demo.socket());
    let requests = Arc::new(Mutex::new(Vec::new()));
    let (log, engine) = (Arc::clone(&requests), demo.socket().to_owned());
    proxy.handler(move |line| {
        log.lock().unwrap().push(line.to_owned());
        ProxyAction::Forward(engine.clone())
    });

    let host = proxy.endpoint().to_string();
    // Only the plan for a service that reserves resources depends on all other tasks.
    let updates = (1..=4).map(|number| {
        let options = "-y --reserve-cpu 0 --reserve-memory 0";
        let line = format!("-H {host} service update {options} stack0_svc000{number}");
        async move { skep(&Vec::from_iter(line.split(' '))).await }
    });
    for (code, out, err) in futures_util::future::join_all(updates).await {
        assert_eq!(code, 0, "{out}{err}");
    }
    // The rollback must not bring the reservations back.
    let update = format!("-H {host} service update -y --no-resolve-image --env-add A=1 {SERVICE}");
    assert_eq!(skep(&Vec::from_iter(update.split(' '))).await.0, 0);
    requests.lock().unwrap().clear();

    for (command, limit) in COMMANDS {
        let line = command.replace("SERVICE", SERVICE).replace("STACK", STACK);
        let args =
            Vec::from_iter(["-H", &host, "--manager-only"].into_iter().chain(line.split(' ')));
        let (code, out, err) = skep(&args).await;
        assert_eq!(code, 0, "{command}: {out}{err}");

        let mut sent = std::mem::take(&mut *requests.lock().unwrap());
        // These stand for the scripts that read a real host, which never reach its engine.
        sent.retain(|line| !line.contains("/info?host=1"));
        assert!(sent.len() <= limit, "{command}: {sent:?}");
        assert!(!sent.iter().any(|line| line.contains("/tasks HTTP")), "{command}: {sent:?}");
    }
}
