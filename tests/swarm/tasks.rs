//! Tests one-off commands, task restarts, `skep exec --all` and `skep cp` on all engine versions.

use std::fs;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    tui::{LONG_TIMEOUT, Tui},
};

fn one_off_services(lab: &Lab) -> String {
    lab.docker(1, &["service", "ls", "--quiet", "--filter", "label=skep.run"])
}

pub fn run_executes_once_and_cleans_up(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    lab.service("once", 0, &["--env", "GREETING=inherited", "--publish", "18642:80"]);
    let endpoint = lab.endpoint(1);
    let run = ["-H", endpoint.as_str(), "run", "once", "--yes", "--"];
    let script = "seq 1 2000; sleep 2; seq 2001 4000; echo $GREETING; exit 3";
    let (code, text) = ssh.skep(&[&run[..], &["sh", "-c", script]].concat());
    assert_eq!(code, 3, "{text}");
    let numbers = text.lines().filter_map(|line| line.parse::<u32>().ok());
    assert!(numbers.eq(1..=4000), "each line should appear once: {text}");
    assert_eq!(text.lines().filter(|line| *line == "inherited").count(), 1, "{text}");
    let (code, text) = ssh.skep(&[&run[..], &["/no/such/program"]].concat());
    assert_eq!((code, one_off_services(lab)), (126, String::new()), "{text}");

    let command = ["sh", "-c", "echo $GREETING; sleep 1000"];
    let mut terminal = Tui::start(80, 24, &[&run[..], &command].concat());
    terminal.wait_for_text(LONG_TIMEOUT, "inherited");
    assert_eq!(one_off_services(lab).lines().count(), 1);
    terminal.keys("\x03");
    assert_eq!(terminal.wait_for_exit(LONG_TIMEOUT), 130);
    assert_eq!(one_off_services(lab), "");
    lab.docker(1, &["service", "rm", "once"]);
}

pub fn run_sees_what_the_task_sees(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let endpoint = lab.endpoint(1);
    let mut create = vec!["service", "create", "--detach", "--no-resolve-image", "--name", "same"];
    create.extend(["--stop-grace-period", "1s", "--entrypoint", "sh -c"]);
    create.extend(["--mount", "source={{.Service.Name}}-{{.Task.Slot}},target=/volume"]);
    create.extend(["--mount", "type=bind,source=/run/lock,target=/bind"]);
    create.extend(["lab/app:1.0", "echo one >/volume/same; echo two >/bind/same; sleep 100000"]);
    lab.docker(1, &create);
    lab.wait_for_replicas("same", "1");
    let run = ["-H", &endpoint, "run", "same", "--yes", "--", "cat", "/volume/same", "/bind/same"];
    let (code, text) = ssh.skep(&run);
    assert!(code == 0 && text.contains("one\ntwo\n"), "{text}");
    lab.docker(1, &["service", "rm", "same"]);
}

pub fn restart_exec_all_and_copy(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let endpoint = lab.endpoint(1);
    let skep = |args: &[&str]| {
        ssh.skep(&[&["--config", config.as_str(), "-H", endpoint.as_str()][..], args].concat())
    };
    lab.service(
        "each",
        5,
        &[
            "--env",
            "SLOT={{.Task.Slot}}",
            "--mount",
            "type=tmpfs,target=/memory",
            "--mount",
            "type=tmpfs,target=/mnt/nested",
        ],
    );
    let (code, text) =
        skep(&["exec", "each", "--all", "--", "sh", "-c", "printf $SLOT; exit $SLOT"]);
    assert_eq!(code, 5, "{text}");

    let source = ssh.path("upload");
    let data = "0123456789".repeat(100_000);
    fs::create_dir_all(source.join("sub")).unwrap();
    fs::write(source.join("sub/data"), &data).unwrap();
    std::os::unix::fs::symlink("/copied/sub", source.join("link")).unwrap();
    for slot in 1..=5 {
        let line = format!("each.{slot} | {slot}");
        assert!(text.lines().any(|actual| actual == line), "{text}");
        let remote = format!("each.{slot}:/copied");
        let back = ssh.path(&format!("back{slot}"));
        let (code, text) = skep(&["cp", "--yes", source.to_str().unwrap(), &remote]);
        assert_eq!(code, 0, "{text}");
        let (code, text) = skep(&["cp", &format!("{remote}/link"), back.to_str().unwrap()]);
        assert_eq!(code, 0, "{text}");
        assert!(fs::read_to_string(back.join("data")).unwrap() == data, "slot {slot}");

        let task = format!("each.{slot}");
        let exec = |script: &str| skep(&["exec", &task, "--", "sh", "-c", script]).1;
        exec("busybox chown -R 7:8 /copied/sub; busybox ln -s /memory /alias");
        let (code, text) = skep(&["cp", "--yes", &format!("{}/.", source.display()), &remote]);
        assert_eq!(code, 0, "{text}");
        let owners = exec("busybox stat -c %u:%g /copied /copied/sub /copied/sub/data");
        assert!(owners.contains("0:0\n7:8\n7:8\n"), "{owners}");
        let (code, text) =
            skep(&["cp", "--yes", source.to_str().unwrap(), &format!("{task}:/alias/new")]);
        assert!(code == 1 && text.contains("tmpfs"), "{text}");
    }
    let download = ssh.path("download");
    let (code, text) = skep(&["cp", "--yes", "each.1:/mnt", download.to_str().unwrap()]);
    assert!(code == 1 && text.contains("/mnt/nested") && download.is_dir(), "{text}");

    let running = || lab.docker(1, &["service", "ps", "-qf", "desired-state=running", "each"]);
    let before = running();
    let (code, text) = skep(&["task", "restart", "each.2", "--yes"]);
    assert_eq!(code, 0, "{text}");
    let after = running();
    let kept = after.lines().filter(|id| before.contains(id)).count();
    assert_eq!((kept, after.lines().count()), (4, 5));
    lab.docker(1, &["service", "rm", "each"]);
    ssh.assert_no_leftovers();
}
