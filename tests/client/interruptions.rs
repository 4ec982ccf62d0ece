//! Kills each command that makes several writes after each of them. The Swarm must then be
//! consistent or have a finding, and the advice must finish the work.

use std::{process::Stdio, time::Duration};

use futures_util::future::join_all;
use serde_json::Value;
use skep::{
    cluster::Store,
    demo::Demo,
    engine::connect::{Connector, Endpoint},
    session::load_once,
    triage::{RuleId, Thresholds, next_steps, problems},
};
use tokio::sync::mpsc;

use crate::{
    docker_cli::have_docker,
    host,
    mock_proxy::{MockProxy, ProxyAction},
    serve,
    support::{output, skep_command},
};

/// A simulated Swarm, and the home of the user who runs commands on it.
struct Swarm {
    demo: Demo,
    home: tempfile::TempDir,
}

impl Swarm {
    fn new() -> Self {
        let (demo, home) = serve("calm", &[]);
        std::fs::write(home.path().join("password"), "tangerine-dream").unwrap();
        // The tests count the writes of a plan, to which a download would add its own.
        let config = "[rollout]\nwatch = '1s'\npre_pull = false\n";
        std::fs::write(home.path().join("config.toml"), config).unwrap();
        Self { demo, home }
    }

    fn command(&self, host: &str, line: &str) -> std::process::Command {
        let mut command = skep_command();
        command.current_dir(self.home.path()).env("XDG_STATE_HOME", self.home.path());
        command.args(["-H", host, "--config", "config.toml"]).args(line.split(' ')).arg("--yes");
        command
    }

    async fn run(&self, line: &str) {
        self.assert_exit(line, 0).await;
    }

    async fn assert_exit(&self, line: &str, expected: i32) {
        let (code, stdout, stderr) = Box::pin(output(self.command(&host(&self.demo), line))).await;
        assert_eq!(code, expected, "{line}: {stdout}{stderr}");
    }

    /// Writes the Compose file `name`, which has the services `api` and `web` with these images.
    fn write_compose_file(&self, name: &str, [api, web]: [&str; 2]) {
        let policy = "deploy: { update_config: { monitor: 500ms, parallelism: 2 } }";
        let text = format!(
            "services:\n  api: {{ image: '{api}', {policy} }}\n  web: {{ image: '{web}', {policy} \
             }}\n"
        );
        std::fs::write(self.home.path().join(name), text).unwrap();
    }

    /// Returns true if `skep stack drift` reports the stack `new`.
    async fn has_drift(&self) -> bool {
        let mut command = skep_command();
        command.env("XDG_STATE_HOME", self.home.path());
        command.args(["-H", &host(&self.demo), "stack", "drift", "new"]);
        let (code, stdout, stderr) = Box::pin(output(command)).await;
        assert!(code == 0 || code == 2, "{stdout}{stderr}");
        code == 2
    }

    /// Runs `line`, and kills skep when it attempts a write after the first `writes`.
    async fn kill_after(&self, writes: usize, line: &str) {
        let proxy = MockProxy::new(self.demo.socket());
        let engine = self.demo.socket().to_owned();
        let (sender, mut attempts) = mpsc::unbounded_channel();
        let mut remaining = writes;
        proxy.handler(move |request| {
            if request.starts_with("POST ") || request.starts_with("DELETE ") {
                let Some(rest) = remaining.checked_sub(1) else {
                    sender.send(()).unwrap();
                    return ProxyAction::Hang;
                };
                remaining = rest;
            }
            ProxyAction::Forward(engine.clone())
        });
        let mut command = self.command(&proxy.endpoint().to_string(), line);
        command.stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = tokio::process::Command::from(command).spawn().unwrap();
        tokio::select! {
            _ = attempts.recv() => child.kill().await.unwrap(),
            status = child.wait() => panic!("{line} has ended within {writes} writes: {status:?}"),
        }
    }

    async fn store(&self) -> Store {
        let connector = Connector::new(Endpoint::Unix(self.demo.socket().to_owned()));
        Box::pin(load_once(connector)).await.unwrap().0
    }

    async fn spec(&self, service: &str) -> Value {
        serde_json::from_str(&self.store().await.service_by_name(service).unwrap().spec).unwrap()
    }

    /// Returns the tag of the image that `service` uses.
    async fn tag(&self, service: &str) -> String {
        let spec = self.spec(service).await;
        let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap();
        image.split([':', '@']).nth(1).unwrap().to_owned()
    }

    /// Returns the commands that `rule` suggests after its grace period, or `None` if it is quiet.
    async fn finding(&self, rule: RuleId) -> Option<Vec<String>> {
        let store = self.store().await;
        let later = crate::live::now().saturating_add(Duration::from_secs(600));
        let all = problems(&store, later, &Thresholds::default());
        let problem = all.iter().find(|problem| problem.rule == rule)?;
        Some(next_steps(&store, problem).into_iter().filter_map(|step| step.command).collect())
    }

    /// Returns the number of versions of the database's password that services use.
    async fn passwords_in_use(&self) -> usize {
        let store = self.store().await;
        let versions = store.secrets().filter(|secret| secret.name.starts_with("shop_db_password"));
        versions.filter(|secret| !store.relations().with_secret(&secret.id).is_empty()).count()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_rotation_is_consistent_or_reported_and_a_repeat_finishes_it() {
    let line = "secret rotate shop_db_password password";
    let interrupt = async |writes| {
        let swarm = Swarm::new();
        swarm.kill_after(writes, line).await;
        let is_mixed = swarm.passwords_in_use().await > 1;
        assert_eq!(is_mixed, writes > 1, "the first write only creates the new version");
        assert_eq!(swarm.finding(RuleId::RotationUnfinished).await.is_some(), is_mixed);
        swarm.run(line).await;
        assert_eq!(swarm.passwords_in_use().await, 1);
        assert_eq!(swarm.finding(RuleId::RotationUnfinished).await, None);
    };
    join_all([1, 2, 3].map(|writes| Box::pin(interrupt(writes)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_canary_is_reported_and_both_a_repeat_and_the_advice_restore_the_policy() {
    let line = "service update shop_worker --env-add MODE=fast --canary";
    let interrupt = async |follows_advice| {
        let swarm = Swarm::new();
        let policy = async || {
            swarm.store().await.service_by_name("shop_worker").unwrap().update_config.clone()
        };
        let own_policy = policy().await;
        swarm.kill_after(1, line).await;
        let advice = swarm.finding(RuleId::CanaryUnfinished).await.expect("a finding");
        let advice = advice[0].strip_prefix("skep ").unwrap();
        swarm.run(if follows_advice { advice } else { line }).await;
        assert_eq!(policy().await, own_policy);
        assert_eq!(swarm.finding(RuleId::CanaryUnfinished).await, None);
    };
    join_all([false, true].map(|follows_advice| Box::pin(interrupt(follows_advice)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_stop_and_start_of_several_services_are_finished_by_a_repeat() {
    let swarm = Swarm::new();
    let modes = async || {
        [
            swarm.spec("shop_web").await["Mode"].take(),
            swarm.spec("shop_worker").await["Mode"].take(),
        ]
    };
    let before = modes().await;
    for line in ["service stop shop_web shop_worker", "service start shop_web shop_worker"] {
        swarm.kill_after(1, line).await;
        swarm.run(line).await;
    }
    assert_eq!(modes().await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_rollback_does_not_undo_itself() {
    let repeat = async |flags| {
        let swarm = Swarm::new();
        let template = async || swarm.spec("shop_worker").await["TaskTemplate"].take();
        let good = template().await;
        swarm.run(&format!("service update shop_worker --env-add MODE=bad {flags}")).await;
        // Without waiting, as if skep had been killed right after the write.
        swarm.run("service rollback shop_worker --detach").await;
        for _ in 0..2 {
            swarm.run("service rollback shop_worker").await;
            assert_eq!(template().await, good, "{flags}");
        }
    };
    // After a canary, the rollback is an ordinary update to a spec from skep's history.
    join_all(["--quiet", "--canary"].map(|flags| Box::pin(repeat(flags)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_canary_of_a_stack_is_reported_and_a_repeat_restores_the_policies() {
    if !have_docker().await {
        return;
    }
    let line = "stack deploy new -c second.yml --canary";
    let interrupt = async |writes| {
        let swarm = Swarm::new();
        swarm.write_compose_file("first.yml", ["lab/app:1.0", "lab/app:1.0"]);
        swarm.write_compose_file("second.yml", ["lab/app:1.1", "lab/app:1.1"]);
        swarm.run("stack deploy new -c first.yml").await;
        let own_policy = swarm.spec("new_api").await["UpdateConfig"].take();
        swarm.kill_after(writes, line).await;
        let has_finding = swarm.finding(RuleId::CanaryUnfinished).await.is_some();
        assert!(has_finding || swarm.has_drift().await, "after {writes} writes");
        swarm.run(line).await;
        for service in ["new_api", "new_web"] {
            let spec = swarm.spec(service).await;
            assert_eq!(spec["UpdateConfig"], own_policy, "{service} after {writes} writes");
            assert_eq!(swarm.tag(service).await, "1.1", "{service} after {writes} writes");
        }
        assert_eq!(swarm.finding(RuleId::CanaryUnfinished).await, None);
        assert!(!swarm.has_drift().await, "after {writes} writes");
    };
    // Two writes update the services, and two restore their policies.
    join_all([1, 2, 3].map(|writes| Box::pin(interrupt(writes)))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_rollback_of_a_stack_is_reported_and_a_repeat_does_not_undo_it() {
    if !have_docker().await {
        return;
    }
    let line = "stack deploy new -c second.yml --rollback-on-failure";
    let interrupt = async |writes| {
        let swarm = Swarm::new();
        swarm.write_compose_file("first.yml", ["lab/app:1.0", "lab/app:1.0"]);
        swarm.write_compose_file("second.yml", ["lab/app:1.1", "shop/web:missing"]);
        swarm.run("stack deploy new -c first.yml").await;
        swarm.kill_after(writes, line).await;
        let has_finding = swarm.finding(RuleId::UpdatePaused).await.is_some();
        assert!(has_finding || swarm.has_drift().await, "after {writes} writes");
        let is_web_restored = swarm.tag("new_web").await == "1.0";
        swarm.assert_exit(line, 1).await;
        if !is_web_restored {
            swarm.run("service rollback new_web").await;
        }
        assert_eq!(swarm.tag("new_web").await, "1.0", "after {writes} writes");
        swarm.run("stack deploy new -c first.yml").await;
        assert_eq!(swarm.tag("new_api").await, "1.0", "after {writes} writes");
        assert!(!swarm.has_drift().await, "after {writes} writes");
    };
    // Two writes update the services, and two roll them back.
    join_all([1, 2, 3].map(|writes| Box::pin(interrupt(writes)))).await;
}
