//! The service form against a real engine.

use serde_json::{Value, json};

use super::{
    lab::Lab,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// Shows the plan, applies it and waits until the service has converged.
fn apply(tui: &mut Tui, title: &str) {
    tui.keys("\x13");
    tui.wait_for_text(SHORT_TIMEOUT, &format!("Plan: {title}"));
    tui.confirm_plan();
    tui.wait_for_line(LONG_TIMEOUT, &["✓", title, "converged"]);
    tui.keys("x");
}

pub fn creates_and_updates(lab: &Lab) {
    lab.create_web_service();
    let network = lab.docker(1, &["network", "create", "--driver", "overlay", "form-net"]);
    let file = lab.path("form-key");
    std::fs::write(&file, "hush").unwrap();
    let secret = lab.docker(1, &["secret", "create", "form-key", file.to_str().unwrap()]);
    let spec = |name| serde_json::from_str::<Value>(&lab.inspect(name, "{{json .Spec}}")).unwrap();
    let mut tui = Tui::start(80, 24, &["-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // The form accepts only the secrets and networks that have been loaded.
    for (view, object) in [("secrets", "form-key"), ("networks", "form-net")] {
        tui.keys(&format!(":{view}\r"));
        tui.wait_for_text(SHORT_TIMEOUT, object);
    }
    tui.select_service("web");
    tui.keys("a\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Update policy");
    // Each Tab moves on to the next section. The command exits as soon as it is asked to.
    tui.keys("formed\rlab/app:1.0\r\x1b[Bsh -c 'trap exit TERM; sleep 100000 & wait'");
    tui.keys("\tLOG=info\t8471:80/udp\t64M\tform-key\t\tform-net\ttype=tmpfs,dst=/scratch");
    tui.keys("\tnode.role==manager\ttier=back\ttest -d /scratch\r1s");
    tui.keys("\t\x1b[B1s\r\x1b[B\x1b[B1s");
    apply(&mut tui, "create service formed");
    let mut expected = spec("formed");
    let template = &expected["TaskTemplate"];
    assert_eq!(template["Networks"], json!([{ "Target": network }]));
    assert_eq!(template["ContainerSpec"]["Secrets"][0]["SecretID"], secret);
    let check = json!({ "Test": ["CMD-SHELL", "test -d /scratch"], "Interval": 1_000_000_000 });
    assert_eq!(template["ContainerSpec"]["Healthcheck"], check);
    assert_eq!(expected["UpdateConfig"]["Parallelism"], 1);

    tui.select_service("formed");
    tui.keys("u\t");
    tui.wait_for_text(SHORT_TIMEOUT, "LOG=info");
    tui.keys("LOG=debug\t8472:80/udp\t128M");
    apply(&mut tui, "update formed");
    expected["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["LOG=debug"]);
    expected["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"] = json!(128 << 20);
    expected["EndpointSpec"]["Ports"][0]["PublishedPort"] = json!(8472);
    assert_eq!(spec("formed"), expected);

    tui.keys("aj\r");
    tui.wait_for_text(SHORT_TIMEOUT, "formed-copy");
    apply(&mut tui, "create service formed-copy");
    assert_eq!(spec("formed-copy")["TaskTemplate"], expected["TaskTemplate"]);
    tui.quit();
}
