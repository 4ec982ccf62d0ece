//! `skep task restart`, `skep run`, `skep exec` and `skep cp`, against the simulated Swarm.

use std::{fs, process::Stdio};

use serde_json::Value;
use skep::demo::Demo;

use crate::{
    host,
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep_at,
    support::skep_command,
    tui::{LONG_TIMEOUT, Tui},
};

/// Returns the last path segment of each write, or `delete`.
fn writes(demo: &Demo) -> Vec<String> {
    let writes = demo.requests().into_iter().filter(|request| !request.starts_with("GET "));
    let shorten = |request: String| {
        if request.starts_with("DELETE ") {
            "delete".to_owned()
        } else {
            request.rsplit('/').next().unwrap().to_owned()
        }
    };
    writes.map(shorten).collect()
}

/// Returns the ID of a running task on the manager, which is the only node with an engine.
async fn local_task(demo: &Demo) -> String {
    let body = MockProxy::new(demo.socket()).get_body("/containers/json").await;
    let containers: Vec<Value> = serde_json::from_str(&body).unwrap();
    let mut ids =
        containers.iter().filter_map(|c| c["Labels"]["com.docker.swarm.task.id"].as_str());
    ids.next().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn run_prints_the_output_once_and_removes_its_service() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, out, err) = skep_at(&host(&demo), "run shop_api --yes -- false").await;
    assert_eq!((code, out.lines().count()), (1, 1), "{out}{err}");
    assert_eq!(writes(&demo), ["create", "delete"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn run_warns_only_if_input_is_waiting() {
    let (demo, dir) = serve("calm", &[]);
    for (input, warns) in [("ALTER TABLE", true), ("", false)] {
        let file = dir.path().join("input");
        fs::write(&file, input).unwrap();
        let mut command = tokio::process::Command::from(skep_command());
        command.args(["-H", &host(&demo), "run", "shop_api", "--yes", "--", "true"]);
        command.env("XDG_STATE_HOME", dir.path()).env("XDG_CONFIG_HOME", dir.path());
        let child = command.stdin(fs::File::open(file).unwrap()).stderr(Stdio::piped());
        let out = child.stdout(Stdio::null()).spawn().unwrap().wait_with_output().await.unwrap();
        let err = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.success() && err.contains("piped input") == warns, "{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_containers_run_simple_commands() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let task = local_task(&demo).await;
    let (code, out, err) = skep_at(&host, &format!("exec {task} -- ls /etc")).await;
    assert_eq!((code, &*out), (0, "hostname\nhosts\n"), "{err}");
    let (code, out, err) = skep_at(&host, &format!("exec {task} -- cat /missing")).await;
    assert!(code == 1 && out.is_empty() && err.contains("No such file"), "{code} {out}{err}");
    let (code, _, err) = skep_at(&host, &format!("exec {task} -- reboot")).await;
    assert!(code == 126 && err.contains("can run only"), "{code} {err}");
    let (_, out, err) = skep_at(&host, "exec edge_proxy --all -- echo hello").await;
    assert!(out.contains("edge_proxy.mgr-1 | hello"), "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn run_does_not_repeat_a_request_whose_response_was_lost() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let engine = demo.socket().to_owned();
    let (sent, creations) = std::sync::mpsc::channel();
    proxy.handler(move |line| {
        if line.contains("/services/create") {
            sent.send(()).unwrap();
            ProxyAction::Respond(String::new())
        } else {
            ProxyAction::Forward(engine.clone())
        }
    });
    let (code, _, err) = skep_at(&proxy.endpoint().to_string(), "run shop_api -y -- true").await;
    assert_eq!((code, creations.try_iter().count()), (125, 1), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn task_commands_write_nothing_unless_they_are_allowed_and_confirmed() {
    let (demo, _dir) = serve("calm", &[]);
    for (line, expected) in [
        ("run shop_api --dry-run --read-only -- true", 0),
        ("run shop_api --yes --read-only -- true", 4),
        ("run nothing --yes -- true", 126),
        ("run shop_api --yes", 64),
        ("exec shop_api --all --dry-run -- true", 0),
        ("exec shop_api --all --read-only -- true", 4),
        ("exec shop_api --all", 64),
        ("task restart shop_api.1 --dry-run --yes", 0),
        ("task restart shop_api.1 --yes --read-only", 4),
        ("task restart shop_api --yes", 1),
        ("cp shop_api.1:/etc/hosts . --read-only", 4),
        ("cp a b", 64),
    ] {
        let (code, out, err) = skep_at(&host(&demo), line).await;
        assert_eq!(code, expected, "{line}: {out}{err}");
    }
    assert_eq!(writes(&demo), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn task_restart_stops_one_container_and_waits_for_the_new_task() {
    let (demo, _dir) = serve("calm", &[]);
    let line = format!("task restart {} --yes", local_task(&demo).await);
    let (code, _, err) = skep_at(&host(&demo), &line).await;
    assert_eq!(code, 0, "{err}");
    assert_eq!(writes(&demo), ["stop"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn cp_follows_the_path_rules_of_docker_in_both_directions() {
    let (demo, dir) = serve("calm", &[]);
    let task = local_task(&demo).await;
    let local = dir.path().display();
    fs::create_dir_all(dir.path().join("in/sub")).unwrap();
    fs::write(dir.path().join("in/sub/a"), "a".repeat(300_000)).unwrap();
    for (paths, expected) in [
        (format!("{local}/in {task}:/tmp"), 0),
        (format!("{local}/in/sub/. {task}:/tmp/in"), 0),
        (format!("{local}/in/sub/a {task}:/tmp/in/renamed"), 0),
        (format!("{local}/in/sub/a {task}:/missing/"), 1),
        (format!("{local}/in {task}:/etc/hosts"), 1),
        (format!("{local}/missing {task}:/tmp"), 1),
        (format!("{task}:/tmp/in {local}/out"), 0),
        (format!("{task}:/tmp/in {local}/out"), 0),
        (format!("{task}:/etc/. {local}/out"), 0),
        (format!("{task}:/tmp/in {local}/out/a"), 1),
        (format!("{task}:/missing {local}/out"), 1),
    ] {
        let (code, _, err) = skep_at(&host(&demo), &format!("cp --yes {paths}")).await;
        assert_eq!(code, expected, "{paths}: {err}");
    }
    for name in ["sub/a", "a", "renamed", "in/sub/a"] {
        assert_eq!(fs::read(dir.path().join("out").join(name)).unwrap().len(), 300_000, "{name}");
    }
    assert!(dir.path().join("out/hosts").is_file());
}

#[tokio::test(flavor = "multi_thread")]
async fn cp_delivers_the_content_of_a_secret_or_leaves_the_local_file_alone() {
    let (demo, dir) = serve("calm", &[]);
    let key = dir.path().join("shop_db_password");
    fs::write(&key, "local").unwrap();
    let local = dir.path().display();
    let direct = host(&demo);
    let update = "service update shop_worker --constraint-add node.hostname==mgr-1 --yes";
    for line in [
        update.to_owned(),
        format!("cp shop_worker.1:/run/secrets {local}/all --yes"),
        format!("cp shop_worker.1:/run/secrets/shop_db_password {local}/single --yes"),
    ] {
        let (code, _, err) = skep_at(&direct, &line).await;
        assert_eq!(code, 0, "{line}: {err}");
    }
    for name in ["all/shop_db_password", "single"] {
        let content = fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!(content, "simulated content of shop_db_password\n");
    }
    let upload = format!("cp {local}/shop_db_password shop_worker.1:/run/secrets --yes");
    assert_eq!(skep_at(&direct, &upload).await.0, 1);

    let proxy = MockProxy::new(demo.socket());
    proxy.deny(&["/exec"]);
    let without_exec = proxy.endpoint().to_string();
    for (source, expected) in
        [("/run/secrets/shop_db_password", 1), ("/run/secrets/.", 1), ("/etc/hosts", 0)]
    {
        let line = format!("cp shop_worker.1:{source} {local} --yes");
        let (code, _, err) = skep_at(&without_exec, &line).await;
        assert_eq!(code, expected, "{line}: {err}");
        assert_eq!(fs::read_to_string(&key).unwrap(), "local");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn run_takes_over_the_terminal_of_the_ui_and_returns_it() {
    let (demo, _dir) = serve("calm", &[]);
    let mut tui = Tui::start(80, 24, &["-H", &host(&demo)]);
    tui.wait_for_text(LONG_TIMEOUT, "edge_proxy");
    tui.keys(":run shop_api ./migrate \"a\\.b\"\r");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: run once in shop_api");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "Press any key");
    assert!(
        !tui.in_alternate_screen()
            && tui.screen().contains("\nsimulated output of: ./migrate a\\.b")
    );
    tui.keys(" ");
    tui.wait_for_text(LONG_TIMEOUT, "edge_proxy");
    assert!(tui.in_alternate_screen());
    assert_eq!(writes(&demo), ["create", "delete"]);
    tui.quit();
}
