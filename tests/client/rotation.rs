//! Creating and rotating secrets and configs, and stopping services, against the simulated Swarm.

use std::{path::Path, process::Stdio};

use crossterm::event::{KeyCode, KeyModifiers};
use serde_json::Value;
use skep::{
    cluster::grant::ClusterNo,
    demo::Demo,
    ui::{EditorText, Msg},
};
use tokio::io::AsyncWriteExt;

use crate::{host, live::HeadlessUi, serve, support::skep_command};

/// The value of the test secret, as text and in base64.
const VALUE: [&str; 2] = ["tangerine-dream", "dGFuZ2VyaW5lLWRyZWFt"];

/// Runs skep with `input` on stdin and its state in `dir`. Returns the exit code and all output.
async fn run(demo: &Demo, dir: &Path, line: &str, input: &[u8]) -> (i32, String) {
    let mut child = tokio::process::Command::from(skep_command())
        .args(["-H", &host(demo), "--log-level", "trace"])
        .args(line.split(' '))
        .env("XDG_STATE_HOME", dir.join("state"))
        .env("XDG_CONFIG_HOME", dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // skep may exit before it has read everything.
    let _ = child.stdin.take().unwrap().write_all(input).await;
    let out = child.wait_with_output().await.unwrap();
    (out.status.code().unwrap(), String::from_utf8([out.stdout, out.stderr].concat()).unwrap())
}

fn writes(demo: &Demo) -> Vec<String> {
    demo.requests().into_iter().filter(|request| !request.starts_with("GET ")).collect()
}

/// Returns `[action, name]` for each applied write in the audit file at `path`.
fn applied(path: &Path) -> Vec<[String; 2]> {
    let audit = std::fs::read_to_string(path).unwrap();
    let lines = audit.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let summary = |line: Value| {
        let name = ["service", "secret", "config"].iter().find_map(|kind| line[kind].as_str());
        [line["action"].as_str().unwrap().to_owned(), name.unwrap().to_owned()]
    };
    lines.filter(|line| line["result"] == "taken").map(summary).collect()
}

fn assert_value_is_absent(path: &Path) {
    if path.is_dir() {
        let entries = std::fs::read_dir(path).unwrap();
        return entries.for_each(|entry| assert_value_is_absent(&entry.unwrap().path()));
    }
    let text = String::from_utf8_lossy(&std::fs::read(path).unwrap()).into_owned();
    assert!(!VALUE.iter().any(|value| text.contains(value)), "{}", path.display());
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_updates_each_user_once_and_never_reveals_the_value() {
    let (demo, dir) = serve("calm", &[]);
    let line = "secret rotate shop_db_password - --yes";
    let (code, text) = run(&demo, dir.path(), line, VALUE[0].as_bytes()).await;
    assert_eq!(code, 0, "{text}");
    assert!(!VALUE.iter().any(|value| text.contains(value)), "{text}");
    assert_value_is_absent(&dir.path().join("state"));
    let applied = applied(&dir.path().join("state/skep/audit.jsonl"));
    assert!(applied[0][0] == "create" && applied[0][1].starts_with("shop_db_password-"));
    let services = ["shop_api", "shop_db", "shop_worker"].map(|name| ["rotate", name]);
    assert_eq!(applied[1..], services);

    let (code, text) = run(&demo, dir.path(), line, VALUE[0].as_bytes()).await;
    assert_eq!((code, writes(&demo).len()), (0, 4), "a repeat changes nothing: {text}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_and_previewed_commands_write_nothing() {
    let (demo, dir) = serve("calm", &[]);
    let too_large = vec![b'x'; 512_000];
    for (line, input, expected) in [
        ("secret create new - --dry-run --read-only", &b"x"[..], 0),
        ("config rotate mon_agent_conf - --dry-run", b"x", 0),
        ("stack stop shop --dry-run", b"", 0),
        ("service start shop_web --yes", b"", 0),
        ("config --path", b"", 0),
        ("config", b"", 64),
        ("config --path create new - --yes", b"x", 64),
        ("secret create new - --yes --read-only", b"x", 4),
        ("service stop shop_web --yes --read-only", b"", 4),
        ("secret create new -", b"x", 1),
        ("secret create new - --yes", b"", 1),
        ("secret create new - --yes", &too_large, 1),
        ("secret create new /no/such/file --yes", b"", 1),
        ("secret create in/valid - --yes", b"x", 1),
        ("secret create SHOP_DB_PASSWORD - --yes", b"x", 1),
        ("config rotate missing - --yes", b"x", 1),
        ("service stop shop_web missing --yes", b"", 1),
        ("stack stop missing --yes", b"", 1),
    ] {
        let (code, text) = run(&demo, dir.path(), line, input).await;
        assert_eq!(code, expected, "{line}: {text}");
    }
    assert_eq!(writes(&demo), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_services_raise_no_alarm_and_another_user_can_start_them() {
    let (demo, dir) = serve("calm", &[]);
    let colleague = tempfile::tempdir().unwrap();
    let services = async || {
        let (_, text) = run(&demo, dir.path(), "snapshot --json", b"").await;
        let json: Value = serde_json::from_str(&text).unwrap();
        ["mon_agent", "shop_web"].map(|name| {
            let mut all = json["clusters"][0]["services"].as_array().unwrap().iter();
            let service = all.find(|service| service["name"] == name).unwrap();
            (service["running"].as_u64().unwrap(), service["stopped"] == true)
        })
    };
    let before = services().await;
    let (code, text) = run(&demo, dir.path(), "service stop mon_agent shop_web --yes", b"").await;
    assert_eq!((code, services().await), (0, [(0, true); 2]), "{text}");
    let (code, text) = run(&demo, dir.path(), "check --json", b"").await;
    assert!(code == 0 && !text.contains("global-nowhere"), "{text}");
    let line = "service start mon_agent shop_web --yes";
    let (code, text) = run(&demo, colleague.path(), line, b"").await;
    assert_eq!((code, services().await), (0, before), "{text}");
}

/// Opens the UI at 80x24 and selects the row `name` in `view`.
async fn open(demo: &Demo, view: &str, name: &str) -> HeadlessUi {
    let mut ui = HeadlessUi::start(demo, false);
    ui.wait_until_loaded().await;
    ui.resize(80, 24);
    ui.command(&format!("{view} {name}")).await;
    ui.wait_for(" 1/").await;
    ui
}

async fn save_in_editor(ui: &mut HeadlessUi, text: &str) {
    ui.send(Msg::Edited(ClusterNo(0), Ok(EditorText(text.into())))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_created_in_the_editor_without_its_newline() {
    let (demo, _dir) = serve("calm", &[]);
    let mut ui = open(&demo, "secrets", "shop_db_password").await;
    ui.keys("aapi_key\r\r").await;
    save_in_editor(&mut ui, &format!("{}\n", VALUE[0])).await;
    ui.wait_for(&format!("{} bytes", VALUE[0].len())).await;
    assert!(!ui.text().contains(VALUE[0]));
    ui.confirm().await;
    ui.wait_for("✓ create secret api_key").await;
    assert_eq!(applied(&ui.dir.path().join("audit.jsonl")), [["create", "api_key"]]);
}

#[tokio::test(flavor = "multi_thread")]
async fn secret_is_rotated_from_a_file() {
    let (demo, dir) = serve("calm", &[]);
    std::fs::write(dir.path().join("tls.pem"), VALUE[0]).unwrap();
    let mut ui = open(&demo, "secrets", "edge_tls-2").await;
    ui.keys(&format!("u{}/tl\r", dir.path().display())).await;
    ui.wait_for("can't read").await;
    ui.key(KeyCode::Tab, KeyModifiers::NONE).await;
    ui.wait_for("tls.pem").await;
    ui.keys("\r").await;
    ui.wait_for("Plan: rotate secret").await;
    ui.confirm().await;
    ui.wait_for("✓ rotate secret").await;
    assert_eq!(applied(&ui.dir.path().join("audit.jsonl"))[1], ["rotate", "edge_proxy"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn editing_a_config_rotates_it() {
    let (demo, _dir) = serve("calm", &[]);
    let mut ui = open(&demo, "configs", "shop_proxy_conf-2").await;
    ui.keys("e").await;
    ui.wait_for_plans().await;
    save_in_editor(&mut ui, "listen 81;\n").await;
    ui.wait_for("Plan: rotate config").await;
    ui.confirm().await;
    ui.wait_for("✓ rotate config").await;
    assert_eq!(applied(&ui.dir.path().join("audit.jsonl"))[1], ["rotate", "shop_web"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn editing_a_replaced_config_opens_the_version_in_use() {
    let (demo, _dir) = serve("calm", &[]);
    let mut ui = open(&demo, "configs", "shop_proxy_conf-2").await;
    ui.keys("e").await;
    ui.wait_for_plans().await;
    save_in_editor(&mut ui, "listen 81;\n").await;
    ui.wait_for("Plan: rotate config").await;
    ui.confirm().await;
    ui.wait_for("✓ rotate config").await;
    ui.wait_for("unused").await;
    // The cursor is still on the original.
    ui.keys("u").await;
    ui.wait_for("otate config shop_proxy_conf-2-").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn service_is_stopped_and_started_with_one_key_each() {
    let (demo, _dir) = serve("calm", &[]);
    let mut ui = open(&demo, "services", "shop_worker").await;
    ui.keys("Z").await;
    ui.wait_for("Plan: stop").await;
    ui.keys("shop_worker\r").await;
    ui.wait_for("✓ stop shop_worker").await;
    ui.keys("A").await;
    ui.wait_for("Plan: start").await;
    ui.confirm().await;
    ui.wait_for("✓ start shop_worker").await;
    let expected = [["stop", "shop_worker"], ["start", "shop_worker"]];
    assert_eq!(applied(&ui.dir.path().join("audit.jsonl")), expected);
}
