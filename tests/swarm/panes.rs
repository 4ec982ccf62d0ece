//! The daily loop on one small screen, with only a manager's socket.

use crate::{
    lab::Lab,
    support::wait,
    tui::{LONG_TIMEOUT, Tui},
};

fn create(lab: &Lab, name: &str, replicas: &str, script: &str) {
    let flags = "service create -d --no-resolve-image --stop-grace-period=1s --update-delay=10m \
        --rollback-monitor=1s";
    let args = ["--name", name, "--replicas", replicas, "lab/app:1.0", "sh", "-c", script];
    lab.docker(1, &Vec::from_iter(flags.split(' ').chain(args)));
    lab.wait_for_replicas(name, replicas);
}

pub fn bad_release_is_seen_and_rolled_back(lab: &Lab) {
    let server =
        r#"s=200; [ $VERSION = 1.2 ] && s=500; while sleep .3; do echo "GET /cart $s 4ms"; done"#;
    create(lab, "cart", "2", server);
    let mut tui = Tui::start(80, 24, &["-H", &lab.endpoint(1), "--view", "services"]);
    tui.wait_for_text(LONG_TIMEOUT, "GET /cart 200");
    lab.docker(
        1,
        &["service", "update", "-d", "--no-resolve-image", "--image=lab/app:1.2", "cart"],
    );
    tui.wait_for_line(LONG_TIMEOUT, &["1.2", "1 task", "100% failed"]);
    tui.wait_for_line(LONG_TIMEOUT, &["1.0", "1 task", " 0% failed"]);
    tui.wait_for_line(LONG_TIMEOUT, &[" 1.2 ", "GET /cart 500"]);
    tui.keys("r");
    tui.confirm_plan();
    tui.wait_for_line(LONG_TIMEOUT, &["1.0", "2 tasks", " 0% failed"]);
    wait(LONG_TIMEOUT, "the image is restored", || {
        lab.inspect("cart", "{{.Spec.TaskTemplate.ContainerSpec.Image}}") == "lab/app:1.0"
    });
    tui.keys("l");

    let command = Tui::start(80, 24, &["-H", &lab.endpoint(1), "logs", "--follow", "cart"]);
    command.wait_for_text(LONG_TIMEOUT, "GET /cart 200");
    lab.docker(1, &["service", "rm", "cart"]);
    create(lab, "cart", "1", "while sleep 1; do echo second life; done");
    command.wait_for_text(LONG_TIMEOUT, "second life");
    tui.wait_for_text(LONG_TIMEOUT, "second life");
}
