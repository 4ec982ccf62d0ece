//! Text that is stored or passed on shows only those values of a spec that are harmless.

use std::{fs, path::Path};

use crate::{
    host,
    monitor_process::{MonitorProcess, Receiver},
    serve,
    support::{output, patient_skep_command, wait},
    tui::{LONG_TIMEOUT, Tui},
};

/// Neither the name nor the value looks like a secret.
const VARIABLE: &str = "DB_PASSWORT=quince";

/// A part of the error with which `shop_worker` crashes in the demo.
const LOGGED: &str = "panic:";

/// Runs skep with its state in `state`, and returns all of its output.
async fn skep_in(state: &Path, host: &str, line: &str) -> String {
    let mut command = patient_skep_command();
    command.env("XDG_STATE_HOME", state).args(["-H", host]).args(line.split_whitespace());
    let (code, out, err) = output(command).await;
    assert!(code <= 2, "{line}: {out}{err}");
    out + &err
}

/// Concatenates the files below `path`, if it exists.
fn read_all(path: &Path) -> String {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| read_all(&entry.unwrap().path())).collect(),
        Err(_) => String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_value_is_in_no_output_or_record_and_survives_a_rollback() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let run = async |line: &str| skep_in(dir.path(), &host, line).await;
    // The UI records the timeline.
    let env = [("XDG_STATE_HOME".to_owned(), dir.path().display().to_string())];
    let tui = Tui::start_with_env(120, 40, &["-H", &host], &env);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    let update = format!("service update shop_web --env-add {VARIABLE} --env-add LOG_LEVEL=warn");

    let plan = run(&format!("{update} --dry-run")).await;
    assert!(plan.contains("DB_PASSWORT") && plan.contains("warn"), "{plan}");
    assert!(!plan.contains("quince"), "{plan}");
    assert!(run(&format!("{update} --yes --reveal")).await.contains("quince"));

    for line in [
        "service update shop_web --env-add DB_PASSWORT=medlar --yes",
        "report",
        "events --changes",
        "events --changes --json",
        "why shop_web",
        "why --json",
        "check --json",
        "snapshot --json",
        "stack drift shop --json",
        "service rollback shop_web --yes",
    ] {
        let text = run(line).await;
        assert!(!text.contains("quince") && !text.contains("medlar"), "{line}: {text}");
    }
    assert!(run("service inspect shop_web --json").await.contains(VARIABLE));

    tui.quit();
    for name in ["audit.jsonl", "timeline"] {
        let stored = read_all(&dir.path().join("skep").join(name));
        assert!(stored.contains("DB_PASSWORT"), "{name}: {stored}");
        assert!(!stored.contains("quince") && !stored.contains("medlar"), "{name}: {stored}");
    }
}

/// The start of every marker. No marker looks like a secret.
const MARKER: &str = "winter-";

/// Returns the flags that put a marker into every field of a spec that can hold a secret.
fn marked_flags(version: &str) -> Vec<String> {
    let flags = [
        ("--env-add", "KENNWORT=%env"),
        ("--env-add", "UPSTREAM=amqp://app:%url@queue"),
        ("--entrypoint", "start %entrypoint"),
        ("--args", "%first --kennwort %option --pin=%assigned -p%attached 'login %script'"),
        ("--health-cmd", "probe %health"),
        ("--label-add", "backup.password=%label"),
        ("--container-label-add", "copy=%env"),
        ("--log-driver", "json-file"),
        ("--log-opt", "tag=%log"),
        (
            "--mount-add",
            "type=volume,src=media,dst=/media,volume-opt=type=cifs,volume-opt=device=//nas/media,\
             \"volume-opt=o=password=%share,kennwort=%unnamed\"",
        ),
    ];
    let mark = |value: &str| value.replace('%', &format!("{MARKER}{version}-"));
    flags.into_iter().map(|(flag, value)| format!("{flag}={}", mark(value))).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn marker_in_any_field_of_a_spec_reaches_only_the_outputs_that_keep_real_values() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let env = [("XDG_STATE_HOME".to_owned(), dir.path().display().to_string())];
    let tui = Tui::start_with_env(120, 40, &["-H", &host], &env);
    tui.wait_for_text(LONG_TIMEOUT, "● live");

    for version in ["old", "new"] {
        let mut command = patient_skep_command();
        command.env("XDG_STATE_HOME", dir.path()).args(["-H", &host]);
        command.args(["service", "update", "shop_web", "--yes", "-d"]).args(marked_flags(version));
        let (code, out, err) = output(command).await;
        assert_eq!(code, 0, "{out}{err}");
        assert!(out.contains("--kennwort") && !(out.clone() + &err).contains(MARKER), "{out}{err}");
    }

    let run = async |line: &str| skep_in(dir.path(), &host, line).await;
    for line in ["stack export shop --reveal", "service inspect shop_web --reveal"] {
        assert!(run(line).await.contains("winter-new-option"), "{line}");
    }
    for line in [
        "report",
        "events",
        "why shop_web",
        "check",
        "snapshot",
        "errors shop_web",
        "service ls",
        "service ps shop_web",
        "stack drift shop",
        "routes",
        "sites",
        "volume ls",
        "doctor",
    ] {
        let json = if line == "report" { line.to_owned() } else { format!("{line} --json") };
        let text = run(line).await + &run(&json).await;
        assert!(!text.contains(MARKER), "{line}: {text}");
    }
    for line in [
        "run shop_web --dry-run -- login winter-new-env",
        "service rollback shop_web --yes -d",
        "service rm shop_web --yes",
    ] {
        let text = run(line).await;
        assert!(!text.contains(MARKER), "{line}: {text}");
    }

    tui.quit();
    for name in ["audit.jsonl", "timeline"] {
        let stored = read_all(&dir.path().join("skep").join(name));
        assert!(stored.contains("KENNWORT") && !stored.contains(MARKER), "{name}: {stored}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_value_is_removed_from_a_quoted_log_line() {
    let (demo, dir) = serve("incidents", &[]);
    let host = host(&demo);
    let run = async |line: &str| skep_in(dir.path(), &host, line).await;
    let config = |receiver: &Receiver| {
        let target = format!("[[notify]]\ntype = 'webhook'\nlogs = true\nurl = '{}'", receiver.url);
        format!("[monitor]\nopen_after = '0s'\n{target}")
    };
    let outputs = async || {
        let receiver = Receiver::start(&[]);
        // A monitor with stored state would not send the alert again.
        let state = tempfile::tempdir().unwrap();
        let _monitor =
            MonitorProcess::start(state.path(), std::slice::from_ref(&host), &config(&receiver));
        let alert = receiver.wait_for_alert("open", "shop_worker").to_string();
        [alert, run("report").await, run("check --json").await, run("why shop_worker").await]
    };
    for text in outputs().await {
        assert!(text.contains(LOGGED), "{text}");
    }

    run(&format!("service update shop_web --env-add KENNWORT={LOGGED} --yes -d")).await;
    for text in outputs().await {
        assert!(!text.contains(LOGGED) && text.contains("<hidden>"), "{text}");
    }
    assert!(run("logs shop_worker").await.contains(LOGGED));
}

#[tokio::test(flavor = "multi_thread")]
async fn redirected_plan_shows_only_the_harmless_values_of_a_config() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = dir.path().join("app.yml");
    let mut plan = String::new();
    for (verb, level) in [("create", "info"), ("rotate", "debug")] {
        fs::write(&file, format!("log_level: {level}\nkennwort: {MARKER}{level}\n")).unwrap();
        let line = format!("config {verb} app {} --yes", file.display());
        plan = skep_in(dir.path(), &host, &line).await;
    }
    assert!(plan.contains("log_level: debug") && plan.contains("kennwort"), "{plan}");
    assert!(!plan.contains(MARKER), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn terminal_shows_the_value_except_in_a_ci_job() {
    let (demo, _dir) = serve("calm", &[]);
    let run = move || {
        let host = host(&demo);
        let args = ["-H", &host, "service", "update", "shop_web", "--env-add", VARIABLE];
        for (ci, is_shown) in [("", true), ("true", false)] {
            let command = Tui::start_with_env(120, 40, &args, &[("CI".into(), ci.into())]);
            command.wait_for_text(LONG_TIMEOUT, "[y/N]");
            assert_eq!(command.screen().contains("quince"), is_shown, "{}", command.screen());
        }
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_run_stores_specs_only_if_the_config_file_asks_for_them() {
    let (demo, dir) = serve("calm", &[]);
    let run = move || {
        let config = dir.path().join("config.toml");
        let args = ["--config", config.to_str().unwrap(), "-H", &host(&demo), "--read-only"];
        let env = [("XDG_STATE_HOME".to_owned(), dir.path().display().to_string())];
        let has_specs = || !read_all(&dir.path().join("skep/versions")).is_empty();

        for settings in ["", "[history]\nspecs = true\n"] {
            assert!(!has_specs());
            fs::write(&config, settings).unwrap();
            let tui = Tui::start_with_env(120, 40, &args, &env);
            tui.wait_for_text(LONG_TIMEOUT, "● live");
            if !settings.is_empty() {
                wait(LONG_TIMEOUT, "the specs are stored", has_specs);
            }
            tui.quit();
        }
    };
    tokio::task::spawn_blocking(run).await.unwrap();
}
