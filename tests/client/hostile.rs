//! A Swarm in which every string contains malicious control sequences. None of them may reach a
//! terminal, a report or a file that someone might view.

use std::{fs, io::Read, os::unix::fs::PermissionsExt, path::Path};

use flate2::read::MultiGzDecoder;
use skep::demo::{Demo, hostile::NAME};

use crate::{
    harm::{find_unsafe_output, strip_allowed_sequences},
    host, serve,
    support::skep_command,
    tui::{LONG_TIMEOUT, Tui},
};

/// Runs skep to completion on a terminal and returns the raw output.
fn run_on_terminal(args: &[&str], env: &[(String, String)]) -> String {
    let mut tui = Tui::start_with_env(200, 50, args, env);
    tui.wait_for_exit(LONG_TIMEOUT);
    let output =
        String::from_utf8(tui.raw()).unwrap_or_else(|e| panic!("{args:?}: invalid UTF-8: {e}"));
    // The progress line is redrawn in place, and has no text from the cluster.
    let progress =
        regex::Regex::new(r"(\rReading logs and nodes: \d+ of \d+\x1b\[K)*\r\x1b\[K").unwrap();
    progress.replace(&output, "").into_owned()
}

/// Runs skep and asserts that its output includes hostile text, but only in sanitized form.
fn assert_sanitized(args: &[&str], env: &[(String, String)]) -> String {
    let text = run_on_terminal(args, env);
    assert_eq!(find_unsafe_output(&text), None, "{args:?}");
    assert!(text.contains("pwned"), "{args:?} showed nothing hostile:\n{text}");
    text
}

fn serve_hostile(extra_faults: &[&str]) -> (Demo, tempfile::TempDir, String) {
    let faults: Vec<&str> =
        std::iter::once("hostile").chain(extra_faults.iter().copied()).collect();
    let (demo, dir) = serve("incidents", &faults);
    let host = host(&demo);
    (demo, dir, host)
}

#[tokio::test(flavor = "multi_thread")]
async fn command_output_is_sanitized() {
    let (_demo, _dir, host) = serve_hostile(&[]);
    let service = format!("shop_web{NAME}");
    let missing_service = format!("nothing{NAME}");
    for args in [
        &["snapshot"][..],
        &["snapshot", "--json"],
        &["report"],
        &["logs", &service, "--tail", "20"],
        &["logs", &service, "--tail", "20", "--timestamps"],
        &["logs", &service, "--tail", "20", "--json"],
        &["logs", &missing_service],
    ] {
        let args: Vec<&str> = [&["-H", &host], args].concat();
        let text = tokio::task::block_in_place(|| assert_sanitized(&args, &[]));
        if args.contains(&"--json") && !args.contains(&"logs") {
            serde_json::from_str::<serde_json::Value>(&text).unwrap();
        }
    }
    // The `story` scenario takes a few seconds to develop problems.
    let started_at = std::time::Instant::now();
    for args in [&["-H", &host, "check"][..], &["-H", &host, "check", "--json"]] {
        loop {
            let text = tokio::task::block_in_place(|| run_on_terminal(args, &[]));
            assert_eq!(find_unsafe_output(&text), None, "{args:?}");
            if text.contains("pwned") {
                break;
            }
            assert!(started_at.elapsed() < LONG_TIMEOUT, "no problem was reported: {text}");
            tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn engine_errors_are_sanitized() {
    let faults =
        ["no-leader", "worker", "locked", "expired", "no-swarm", "error", "garbage", "cut"];
    let engines = faults.map(|fault| (fault, serve_hostile(&[fault])));
    let commands: [&[&str]; 5] = [
        &["check"],
        &["check", "--json"],
        &["snapshot"],
        &["report", "--since=10s"],
        &["logs", "shop_web"],
    ];
    // Test the faults in parallel, because the commands spend most of their time waiting.
    tokio::task::block_in_place(|| {
        std::thread::scope(|scope| {
            for (fault, (_, _, host)) in &engines {
                let commands = crate::support::Sweep::Essential.one_in(5, commands);
                scope.spawn(move || {
                    for command in commands {
                        let args = [&["-H", host], command].concat();
                        assert_eq!(
                            find_unsafe_output(&run_on_terminal(&args, &[])),
                            None,
                            "{fault} {args:?}"
                        );
                    }
                });
            }
        });
    });
}

/// Arguments may come from scripts that pass on untrusted names.
#[tokio::test(flavor = "multi_thread")]
async fn command_line_arguments_are_sanitized_in_errors() {
    let flag = format!("--{NAME}");
    for args in [
        &["-H", NAME, "check"][..],
        &["-H", "unix:///tmp/\u{202e}\u{200b}pwned", "check"],
        &["-c", NAME, "check"],
        &["--config", NAME, "check"],
        &["--theme", NAME, "--demo"],
        &["--view", NAME, "--demo"],
        &["--demo", NAME],
        &["check", "--only", NAME],
        &["logs", "x", "--since", NAME],
        &["logs", "x", "--tail", NAME],
        &["report", "--out", NAME, "--since", NAME],
        &["demo-serve", "--socket", "/tmp/none", "--fault", NAME],
        &["completions", NAME],
        &[&flag],
        &[NAME],
        &["--budget", NAME],
    ] {
        // clap colors its errors.
        let raw = tokio::task::block_in_place(|| run_on_terminal(args, &[]));
        let text = strip_allowed_sequences(&raw);
        assert_eq!(find_unsafe_output(&text), None, "{args:?}");
        assert!(text.contains("pwned"), "{args:?}: {text}");
    }
}

/// Contexts and config files may have been written by someone else.
#[tokio::test(flavor = "multi_thread")]
async fn context_and_cluster_names_are_sanitized() {
    let (_demo, dir, host) = serve_hostile(&[]);
    let meta = dir.path().join("docker/contexts/meta");
    for (n, endpoint) in [host.as_str(), NAME].into_iter().enumerate() {
        let dir = meta.join(n.to_string());
        fs::create_dir_all(&dir).unwrap();
        let meta = serde_json::json!({
            "Name": format!("c{n}{NAME}"),
            "Metadata": { "Description": NAME },
            "Endpoints": { "docker": { "Host": endpoint } },
        });
        fs::write(dir.join("meta.json"), meta.to_string()).unwrap();
    }
    let config = dir.path().join("config.toml");
    let name = serde_json::to_string(NAME).unwrap().replace('\u{7f}', "\\u007f");
    let clusters = format!("[[cluster]]\nname = {name}\nendpoints = [{host:?}]\n");
    fs::write(&config, clusters).unwrap();
    let config = config.to_str().unwrap();
    let docker = dir.path().join("docker").display().to_string();
    let env = [("DOCKER_CONFIG".to_owned(), docker)];
    let context = format!("c0{NAME}");
    tokio::task::block_in_place(|| {
        assert_sanitized(&["contexts"], &env);
        assert_sanitized(&["--config", config, "contexts"], &env);
        assert_sanitized(&["--config", config, "report", "--since=10s"], &env);
        assert_sanitized(&["-c", &context, "report", "--since=10s"], &env);
        assert_sanitized(&["-c", NAME, "check"], &env);
    });
}

/// Like docker, skep passes log messages to a pipe byte for byte. The prefix that skep adds is
/// still sanitized.
#[tokio::test(flavor = "multi_thread")]
async fn piped_logs_have_raw_messages_and_sanitized_names() {
    let (_demo, _dir, host) = serve_hostile(&[]);
    let service = format!("shop_web{NAME}");
    let run = async |args: &[&str]| {
        let out =
            tokio::process::Command::from(skep_command()).args(["-H", &host]).args(args).output();
        out.await.unwrap().stdout
    };
    let raw = run(&["logs", &service, "--tail", "5"]).await;
    let lines: Vec<&[u8]> = raw.split(|b| *b == b'\n').filter(|line| !line.is_empty()).collect();
    assert!(lines.len() >= 5, "{}", String::from_utf8_lossy(&raw));
    for line in lines {
        let separator = line.windows(3).position(|w| w == b" | ").unwrap();
        let prefix = std::str::from_utf8(&line[..separator]).unwrap();
        assert_eq!(find_unsafe_output(prefix), None, "{prefix:?}");
        assert!(prefix.starts_with("shop_web") && prefix.contains("pwned"), "{prefix:?}");
        let suffix = b"\xff\rpwned~";
        assert!(
            line.ends_with(suffix) && line.contains(&0x9b),
            "{:?}",
            String::from_utf8_lossy(line)
        );
    }
    for args in [&["snapshot", "--json"][..], &["check", "--json"]] {
        let json = String::from_utf8(run(args).await).unwrap();
        assert_eq!(find_unsafe_output(&json), None, "{args:?}");
        let value: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert!(
            value.to_string().contains('\u{202e}'),
            "{args:?}: the JSON should decode to the original name"
        );
    }
    let json = String::from_utf8(run(&["logs", &service, "--tail", "5", "--json"]).await).unwrap();
    assert_eq!(find_unsafe_output(&json), None);
    for line in json.lines() {
        let value: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(value["service"], service.as_str());
    }
}

/// Asserts that every file under `dir` is private and safe to display. Returns the number of files
/// that contain sanitized hostile text.
fn assert_files_sanitized(dir: &Path) -> usize {
    let mut files = 0;
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let mode = entry.metadata().unwrap().permissions().mode() & 0o777;
        let private = if entry.path().is_dir() { 0o700 } else { 0o600 };
        assert_eq!(mode, private, "{}: {mode:o}", entry.path().display());
        if entry.path().is_dir() {
            files += assert_files_sanitized(&entry.path());
        } else {
            let mut bytes = fs::read(entry.path()).unwrap();
            if entry.path().extension().is_some_and(|e| e == "gz") {
                let deflated = std::mem::take(&mut bytes);
                MultiGzDecoder::new(&*deflated).read_to_end(&mut bytes).unwrap();
            }
            let text = String::from_utf8(bytes).unwrap();
            assert_eq!(find_unsafe_output(&text), None, "{}", entry.path().display());
            files += usize::from(text.contains("pwned"));
        }
    }
    files
}

/// Visits every view, page, dialog and plan, then checks the files that were written meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn screens_and_state_files_are_sanitized() {
    let (_demo, dir, host) = serve_hostile(&[]);
    let state = dir.path().join("state");
    let work = dir.path().join("work");
    fs::create_dir_all(&work).unwrap();
    let env = [
        ("XDG_STATE_HOME".to_owned(), state.display().to_string()),
        ("XDG_CONFIG_HOME".to_owned(), state.display().to_string()),
        ("HOME".to_owned(), work.display().to_string()),
    ];
    let args = ["-H", &host, "--log-level", "trace"];
    tokio::task::block_in_place(|| {
        let mut tui = Tui::start_with_env(140, 40, &args, &env);
        tui.wait_for_text(LONG_TIMEOUT, "live");
        tui.wait_for_text(LONG_TIMEOUT, "pwned");
        let mut press = |keys: &str, expected: &str| {
            match keys {
                "y" if tui.screen().contains("y apply") => tui.confirm_plan(),
                _ => tui.keys(keys),
            }
            tui.wait_for_text(LONG_TIMEOUT, expected);
        };
        press("2", " Services ");
        // The story never updates this service, so its plan doesn't depend on the test's timing.
        press("/shop_cache\r", "›");
        press("d", "Esc back");
        press("\x1b", " Services ");
        press("y", "TaskTemplate");
        press("\x1b", " Services ");
        press("s2\r", "docker service scale");
        press("", "y apply");
        press("y", " Actions ");
        press("\x1b", " Services ");
        press("u", "image");
        press("\x05", "TaskTemplate");
        press("\x1b", "Enter show plan");
        press("\x1b", " Services ");
        press("l", " Logs of ");
        press("\x1b", " Services ");
        press("3", " Nodes ");
        press("d", "Esc back");
        press("\x1b", " Nodes ");
        press("y", "Description");
        press("\x1b", " Nodes ");
        press("i", "standalone container");
        press("d", "Esc back");
        press("\x1b", "Containers on");
        press("y", "HostConfig");
        press("\x1b", "Containers on");
        press("l", " Logs of ");
        press("\x1b", "Containers on");
        press("\x1b", " Nodes ");
        press("V", "ENGINE");
        press("\x1b", " Nodes ");
        press("4", " Tasks ");
        press("d", "pwned");
        press("\x1b", " Tasks ");
        press("5", " Events ");
        press("7", " Problems ");
        press("8", " Clusters ");
        press("1", " Services ");
        press(":tasks shop", "shop_web");
        press("\x1b", " Services ");
        let text = strip_allowed_sequences(&tui.output_so_far());
        tui.quit();
        // Frames aren't separated by newlines, so the check for text at the start of a line doesn't
        // apply here.
        let text = text.replace("pwned", "");
        assert_eq!(find_unsafe_output(&text), None);
    });
    assert!(
        assert_files_sanitized(&state) >= 1,
        "at least the audit log should contain hostile text"
    );
}
