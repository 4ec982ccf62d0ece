//! Rotates a join token and unlocks a manager of an autolocked Swarm.

use super::{
    lab::Lab,
    support::{state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// A well-formed key of another Swarm.
const WRONG_KEY: &str = "SWMKEY-1-AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

fn open_page(lab: &Lab, status: &str) -> Tui {
    let mut tui = Tui::start(80, 24, &["-H", &lab.endpoint(1)]);
    tui.wait_for_text(LONG_TIMEOUT, status);
    tui.keys(":swarm\r");
    tui
}

pub fn rotates_token_and_unlocks() {
    let lab = Lab::with_one_engine([1, 0]);
    lab.docker(1, &["swarm", "update", "--autolock", "--task-history-limit", "7"]);
    let token = |role: &str| lab.docker(1, &["swarm", "join-token", "--quiet", role]);
    let spec = || lab.docker(1, &["info", "--format", "{{json .Swarm.Cluster.Spec}}"]);
    let key = lab.docker(1, &["swarm", "unlock-key", "--quiet"]);
    let worker = token("worker");
    let manager = token("manager");
    let before = spec();

    let mut tui = open_page(&lab, "● live");
    tui.wait_for_line(SHORT_TIMEOUT, &["Task history", "7"]);
    tui.keys("W");
    tui.wait_for_text(SHORT_TIMEOUT, "docker swarm join-token --rotate worker");
    tui.keys("y");
    tui.wait_for_text(LONG_TIMEOUT, "Rotated");
    assert_ne!(token("worker"), worker);
    assert_eq!((token("manager"), spec()), (manager, before));
    tui.quit();

    lab.crash(1);
    lab.start(1);
    let mut tui = open_page(&lab, "locked");
    tui.wait_for_text(SHORT_TIMEOUT, "u unlock");
    tui.keys(&format!("u{WRONG_KEY}\r"));
    tui.wait_for_text(LONG_TIMEOUT, "Can't unlock");
    tui.keys(&format!("u{key}\r"));
    tui.wait_for_line(LONG_TIMEOUT, &["Autolock", "on"]);
    wait(LONG_TIMEOUT, "the manager is active", || {
        lab.docker(1, &["info", "--format", "{{.Swarm.LocalNodeState}}"]) == "active"
    });
    let audit = std::fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    let output = String::from_utf8_lossy(&tui.raw()).into_owned();
    assert!(!audit.contains("SWM") && !output.contains("SWM"), "a key or token was exposed");
    tui.quit();
}
