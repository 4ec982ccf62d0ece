//! Text that is stored or passed on shows only those values of variables that are harmless.

use std::{fs, path::Path};

use crate::{
    host, serve,
    support::{output, skep_command, wait},
    tui::{LONG_TIMEOUT, Tui},
};

/// Neither the name nor the value looks like a secret.
const VARIABLE: &str = "DB_PASSWORT=quince";

/// Runs skep with its state in `state`, and returns all of its output.
async fn skep_in(state: &Path, host: &str, line: &str) -> String {
    let mut command = skep_command();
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
