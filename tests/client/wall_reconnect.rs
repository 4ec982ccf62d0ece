//! Wall mode on a pseudo-terminal while its manager goes down and comes back.

use std::time::{Duration, Instant};

use crate::{
    serve,
    tui::{LONG_TIMEOUT, Tui},
};

fn restart(dir: &tempfile::TempDir) -> skep::demo::Demo {
    let options = skep::demo::Options {
        scenario: "calm".into(),
        size: None,
        seed: 7,
        faults: skep::demo::Faults::default(),
    };
    skep::demo::Demo::start(&dir.path().join("docker.sock"), options).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn wall_mode_survives_reconnects_and_resizes() {
    let (demo, dir) = serve("calm", &[]);
    let config = dir.path().join("config.toml");
    std::fs::write(&config, "[wall]\nturn = \"2s\"\n").unwrap();
    let host = crate::host(&demo);
    let args = ["--wall", "-H", &host, "--config", config.to_str().unwrap()];
    let mut tui = tokio::task::block_in_place(|| {
        let tui = Tui::start(100, 30, &args);
        tui.wait_for_text(LONG_TIMEOUT, " live ");
        tui
    });
    let mut demo = Some(demo);
    for (cols, rows) in [(80, 24), (160, 50), (40, 12)] {
        drop(demo.take());
        tokio::task::block_in_place(|| {
            tui.wait_for_text(LONG_TIMEOUT, "retry in");
            tui.resize(cols, rows);
        });
        demo = Some(restart(&dir));
        tokio::task::block_in_place(|| {
            tui.wait_until(LONG_TIMEOUT, "the connection is restored", |s| s.contains("live"));
        });
    }
    tokio::task::block_in_place(|| {
        // Action keys have no effect in wall mode, but `q` quits.
        tui.keys("srufDy\r");
        tui.keys("q");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 0);
        assert!(!tui.in_alternate_screen());
    });
    let posts = demo.unwrap().requests().into_iter().filter(|r| !r.starts_with("GET")).count();
    assert_eq!(posts, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_connection_runs_on_critical_once() {
    let (demo, dir) = serve("calm", &[]);
    let marker = dir.path().join("called");
    let config = dir.path().join("config.toml");
    std::fs::write(&config, format!("[wall]\non_critical = [\"touch\", {marker:?}]\n")).unwrap();
    let host = crate::host(&demo);
    tokio::task::block_in_place(|| {
        let args = ["--wall", "-H", &host, "--config", config.to_str().unwrap()];
        let tui = Tui::start(100, 30, &args);
        tui.wait_for_text(LONG_TIMEOUT, " live ");
        drop(demo);
        let started_at = Instant::now();
        while !marker.exists() {
            assert!(started_at.elapsed() < LONG_TIMEOUT, "on_critical was not run");
            std::thread::sleep(Duration::from_millis(50));
        }
        std::fs::remove_file(&marker).unwrap();
        // By now the UI has been notified of the lost connection and of each reconnect attempt.
        tui.wait_for_text(LONG_TIMEOUT, "retry in");
        tui.resize(80, 24);
        tui.wait_for_text(LONG_TIMEOUT, "retry in");
        assert!(!marker.exists(), "on_critical ran a second time");
        tui.quit();
    });
}
