//! Tests backups, restores, moves and image copies across engine versions.

use std::{
    fs,
    io::{BufRead, BufReader},
    process::{Child, Stdio},
};

use rustix::fs::{XattrFlags, getxattr, setxattr};

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{skep_command, wait},
    tui::LONG_TIMEOUT,
};

/// Creates what a copy must preserve.
const FILL: &str = "cd /v; busybox mkdir -m 2750 dir; seq 1 50000 >dir/$(busybox printf %0120d 1); \
    echo a >'new\nline'; busybox ln dir/0* hard; busybox ln -s ../../outside link; \
    busybox mkfifo fifo; busybox chown -R 3000000:999 dir; busybox chown 70:70 .";
const DESCRIBE: &str = "cd /v; busybox find . -exec busybox stat -c '%N %F %u %g %a %h' {} + \
    | busybox sort; busybox find . -type f -exec busybox md5sum {} + | busybox sort";

struct Session<'l> {
    lab: &'l Lab,
    ssh: Ssh,
    options: [String; 4],
}

impl<'l> Session<'l> {
    fn new(lab: &'l Lab) -> Self {
        let ssh = Ssh::new(&[lab]);
        let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
        Self { lab, ssh, options: ["--config".into(), config, "-H".into(), lab.endpoint(1)] }
    }

    fn args<'a>(&'a self, line: &'a str) -> Vec<&'a str> {
        self.options.iter().map(String::as_str).chain(line.split(' ')).chain(["--yes"]).collect()
    }

    #[track_caller]
    fn expect(&self, expected: i32, line: &str) {
        let (code, text) = self.ssh.skep(&self.args(line));
        assert_eq!(code, expected, "{line}: {text}");
    }

    /// Starts skep, and returns once it has reported `step`.
    fn start_until(&self, line: &str, step: &str) -> Child {
        let mut command = skep_command();
        command.envs(self.ssh.env());
        let mut child = command.args(self.args(line)).stderr(Stdio::piped()).spawn().unwrap();
        let mut errors = BufReader::new(child.stderr.as_mut().unwrap());
        let mut text = String::new();
        while !text.contains(&format!("skep: {step}")) {
            assert!(errors.read_line(&mut text).unwrap() > 0, "{line}: {text}");
        }
        child
    }

    fn kill_at(&self, line: &str, step: &str) {
        let mut child = self.start_until(line, step);
        child.kill().unwrap();
        child.wait().unwrap();
    }

    fn shell(&self, node: u32, volume: &str, script: &str) -> String {
        let mount = format!("{volume}:/v");
        let run =
            ["run", "--rm", "--network=none", "-v", &mount, "lab/app:1.0", "sh", "-c", script];
        self.lab.docker(node, &run)
    }

    /// Starts a service on `node` with a filled volume of the same name, and describes the volume.
    fn service(&self, name: &str, node: u32, extra: &str) -> String {
        let original = self.shell(node, name, &format!("{FILL}; {extra}; {DESCRIBE}"));
        let mount = format!("src={name},dst=/v");
        let pin = format!("node.hostname==node{node}");
        self.lab.service(name, 1, &["--mount", &mount, "--constraint", &pin]);
        original
    }

    #[track_caller]
    fn assert_runs_with(&self, name: &str, node: u32, data: &str) {
        let filter = format!("volume={name}");
        wait(LONG_TIMEOUT, "the task runs", || {
            !self.lab.docker(node, &["ps", "--quiet", "--filter", &filter]).is_empty()
        });
        assert_eq!(self.shell(node, name, DESCRIBE), data);
    }

    /// Checks that no helper is left, and removes the service with its volumes and records.
    fn finish(&self, name: &str, nodes: &[u32]) {
        let lab = self.lab;
        lab.docker(1, &["service", "rm", name]);
        for node in nodes {
            assert_eq!(lab.docker(*node, &["ps", "-aqf", "label=skep.helper"]), "");
            assert_eq!(lab.docker(*node, &["images", "--quiet", "skep-helper"]), "");
            for volume in
                lab.docker(*node, &["volume", "ls", "-qf", &format!("name={name}")]).lines()
            {
                wait(LONG_TIMEOUT, "the volume is removed", || {
                    lab.try_docker(*node, &["volume", "rm", volume]).status.success()
                });
            }
        }
        for record in lab.docker(1, &["config", "ls", "-qf", "label=skep.stale"]).lines() {
            lab.docker(1, &["config", "rm", record]);
        }
    }
}

pub fn data_survives_backup_move_and_restore(lab: &Lab) {
    let session = Session::new(lab);
    let original = session.service("kept", 1, "true");
    let file = session.ssh.path("kept.tar.gz").display().to_string();
    session.expect(1, &format!("volume backup kept -o {file}"));
    session.expect(0, &format!("volume backup kept --stop -o {file}"));
    let archive = fs::read(&file).unwrap();
    let truncated = format!("{file}.cut");
    fs::write(&truncated, &archive[..archive.len() / 2]).unwrap();
    for (code, input) in [(0, &file), (1, &truncated), (1, &format!("{file}.missing"))] {
        session.expect(code, &format!("volume restore kept --replace --dry-run {input}"));
    }
    session.expect(0, "service move kept --to node3");
    session.assert_runs_with("kept", 3, &original);

    // Neither removing the old copy nor restoring a backup there lets the service return.
    session.expect(1, "volume rm kept --node node3");
    session.expect(0, "volume rm kept --node node1");
    assert_eq!(lab.docker(1, &["volume", "ls", "-qf", "name=kept"]), "");
    session.expect(0, &format!("volume restore kept --node node1 {file}"));
    let repin = "--constraint-rm node.hostname==node3 --constraint-add node.hostname==node1";
    session.expect(1, &format!("service update kept {repin}"));

    let changed = session.shell(3, "kept", &format!("echo new >/v/new; {DESCRIBE}"));
    session.expect(0, &format!("volume restore kept --replace {file}"));
    session.assert_runs_with("kept", 3, &original);
    let safety = lab.docker(3, &["volume", "ls", "-qf", "label=skep.safety-copy=kept"]);
    assert_eq!(session.shell(3, &safety, DESCRIBE), changed);

    session.expect(1, &format!("volume backup kept --node node1 -o {file}"));
    session.expect(0, &format!("volume backup kept --node node1 --stale -o {file}"));

    // This archive is valid, but the node can't create a file with such a long name.
    let mut archive = tar::Builder::new(fs::File::create(&file).unwrap());
    archive.append_path_with_name("/etc/hostname", "n".repeat(300)).unwrap();
    archive.finish().unwrap();
    session.expect(1, &format!("volume restore kept --node node3 --replace {file}"));
    session.assert_runs_with("kept", 3, &original);
    let safety = lab.docker(3, &["volume", "ls", "-qf", "label=skep.safety-copy=kept"]);
    assert_eq!(safety.lines().count(), 2, "the restore failed after it had replaced the volume");
    assert_eq!(lab.docker(1, &["config", "ls", "-qf", "label=skep.stale=incomplete"]), "");
    session.finish("kept", &[1, 3]);
}

/// Returns an ACL in the kernel's format that also lets the user 1234 read.
fn acl() -> Vec<u8> {
    const NO_ID: u32 = u32::MAX;
    let entries =
        [(1_u16, 7_u16, NO_ID), (2, 4, 1234), (4, 5, NO_ID), (16, 5, NO_ID), (32, 0, NO_ID)];
    let mut bytes = 2_u32.to_le_bytes().to_vec();
    for (tag, permissions, id) in entries {
        bytes.extend(tag.to_le_bytes());
        bytes.extend(permissions.to_le_bytes());
        bytes.extend(id.to_le_bytes());
    }
    bytes
}

pub fn attributes_survive_every_transfer(lab: &Lab) {
    let session = Session::new(lab);
    session.service("tagged", 1, "echo a >object");
    let path = |node: u32, name| lab.path(&format!("n{node}/data/volumes/tagged/_data/{name}"));
    let attributes = [
        ("object", "user.meta", b"owner=7".to_vec()),
        ("object", "trusted.id", vec![0, 255, 10]),
        ("object", "system.posix_acl_access", acl()),
        ("dir", "system.posix_acl_default", acl()),
    ];
    for (name, key, value) in &attributes {
        setxattr(path(1, name), *key, value, XattrFlags::empty()).unwrap();
    }
    let assert_kept = |node: u32| {
        for (name, key, value) in &attributes {
            let mut found = [0; 64];
            let len = getxattr(path(node, name), *key, &mut found).expect(key);
            assert_eq!(&found[..len], value, "{key} on node{node}");
        }
    };

    // The manager's socket is enough for a volume on the manager.
    let file = session.ssh.path("tagged.tgz").display().to_string();
    let backup = ["volume", "backup", "tagged", "--stop", "--yes", "-o", &file];
    let (code, text) = lab.skep(1, &backup);
    assert_eq!(code, 0, "{text}");
    session.expect(0, &format!("volume restore tagged --replace {file}"));
    assert_kept(1);
    session.expect(0, "service move tagged --to node3");
    assert_kept(3);
    session.finish("tagged", &[1, 3]);
}

pub fn backup_of_a_stray_keeps_the_archive(lab: &Lab) {
    let session = Session::new(lab);
    let original = session.service("stray", 1, "true");
    let [file, second] = ["n.tgz", "n.node3.tgz"].map(|name| session.ssh.path(name));
    let nightly = format!("volume backup stray --live --fail-on danger -o {}", file.display());
    let repin = |from: u32, to: u32| {
        let flags = format!(
            "--constraint-rm node.hostname==node{from} --constraint-add node.hostname==node{to}"
        );
        session.expect(0, &format!("service update stray {flags} --fail-on never"));
    };
    session.expect(0, &nightly);
    let good = fs::read(&file).unwrap();

    repin(1, 3);
    session.shell(3, "stray", "echo new >/v/new");
    let (code, text) = session.ssh.skep(&session.args(&nightly));
    assert!(fs::read(&file).unwrap() == good, "the good archive should be kept: {text}");
    assert!(code == 1 && second.exists(), "{code}: {text}");

    // Doubt about the copy fails the command, but only after the backup.
    let dated = session.ssh.path("dated.tgz");
    fs::remove_file(&second).unwrap();
    for (output, written) in [(&file, &second), (&dated, &dated)] {
        let flags = format!("--stop --fail-on warning -o {}", output.display());
        session.expect(1, &format!("volume backup stray {flags}"));
        assert!(written.exists());
    }

    repin(3, 1);
    session.assert_runs_with("stray", 1, &original);
    session.expect(0, &nightly);
    session.expect(0, "volume rm stray --node node3");

    // A restored copy counts as the archive's source, even on another node.
    session.expect(0, &format!("volume restore stray --node node3 {}", file.display()));
    repin(1, 3);
    session.expect(0, &nightly);
    session.finish("stray", &[1, 3]);
}

pub fn archive_without_a_root_keeps_the_owner(lab: &Lab) {
    let session = Session::new(lab);
    session.service("owned", 1, "busybox chmod 750 .");
    let file = session.ssh.path("owned.tar").display().to_string();
    let mut archive = tar::Builder::new(fs::File::create(&file).unwrap());
    archive.append_pax_extensions([("SCHILY.xattr.com.apple.provenance", &b"1"[..])]).unwrap();
    archive.append_path_with_name("/etc/hostname", "data/table").unwrap();
    archive.finish().unwrap();
    session.expect(1, &format!("volume restore owned --replace {file}"));
    session.expect(0, &format!("volume restore owned --replace --strip-components 1 {file}"));
    let found = session.shell(1, "owned", "busybox stat -c '%u %g %a' /v; busybox ls /v");
    assert_eq!(found, "70 70 750\ntable");
    session.finish("owned", &[1]);
}

pub fn outcome_reflects_what_the_service_does(lab: &Lab) {
    let session = Session::new(lab);
    let original = session.service("judged", 1, "true");
    let file = session.ssh.path("judged.tar").display().to_string();
    let reports_kill = || {
        let line = format!("volume backup judged --stop -o {file}");
        let (code, text) = session.ssh.skep(&session.args(&line));
        assert_eq!(code, 0, "{text}");
        text.contains("was killed")
    };
    // As PID 1, `sleep` ignores SIGTERM. Under an init process, it exits.
    assert!(reports_kill());
    session.expect(0, "service update judged --init");
    assert!(!reports_kill());

    session.expect(0, "service rollback judged");
    let init = "{{json .Spec.TaskTemplate.ContainerSpec.Init}}";
    assert_ne!(lab.docker(1, &["service", "inspect", "judged", "--format", init]), "true");

    let script = "sh -c 'sleep 2; test -e /v/hard && sleep 100000'";
    lab.docker(
        1,
        &["service", "update", "-d", "--update-monitor", "8s", "--args", script, "judged"],
    );
    wait(LONG_TIMEOUT, "the update has finished", || {
        let state = ["service", "inspect", "judged", "--format", "{{json .UpdateStatus}}"];
        lab.docker(1, &state).contains(r#""completed""#)
    });
    let damaged = format!("{file}.damaged");
    let mut archive = tar::Builder::new(fs::File::create(&damaged).unwrap());
    archive.append_path_with_name("/etc/hostname", "other").unwrap();
    archive.finish().unwrap();
    session.expect(1, &format!("volume restore judged --replace {damaged}"));
    session.expect(0, &format!("volume restore judged --replace {file}"));
    session.assert_runs_with("judged", 1, &original);

    // A periodic task exits with code 0 during the monitor period, which is no failure.
    let periodic = ["--restart-delay", "1h", "--args", "sleep 1", "judged"];
    lab.docker(
        1,
        &[&["service", "update", "-d", "--update-monitor", "1ms"], &periodic[..]].concat(),
    );
    wait(LONG_TIMEOUT, "the next run is scheduled", || {
        let states = lab.docker(1, &["service", "ps", "judged", "--format", "{{.CurrentState}}"]);
        states.starts_with("Ready") && states.contains("Complete")
    });
    lab.docker(1, &["service", "update", "-d", "--update-monitor", "8s", "judged"]);
    session.expect(0, &format!("volume backup judged --stop -o {file}"));
    session.finish("judged", &[1]);
}

pub fn image_reaches_other_engines(lab: &Lab) {
    let session = Session::new(lab);
    let container = lab.docker(1, &["create", "lab/app:1.0", "true"]);
    lab.docker(1, &["commit", "--change", "ENV COPIED=yes", &container, "lab/copied:1"]);
    lab.docker(1, &["rm", &container]);
    session.expect(0, "image copy lab/copied:1 --to node3");
    session.expect(0, "image copy lab/copied:1 --from node3 --to node2");
    for node in 1..=3 {
        let run = ["run", "--rm", "--network=none", "lab/copied:1", "sh", "-c", "echo $COPIED"];
        assert_eq!(lab.docker(node, &run), "yes");
        lab.docker(node, &["image", "rm", "lab/copied:1"]);
    }
}

/// Uses two workers, because cutting off a manager can cause an election.
pub fn failed_transfers_lose_nothing(lab: &Lab) {
    let session = Session::new(lab);
    // The file makes each copy last long enough to be interrupted.
    let size = if crate::is_full() { "400M" } else { "32M" };
    let original = session.service("safe", 4, &format!("busybox truncate -s {size} large"));
    let to_node5 = "service move safe --to node5";
    let file = session.ssh.path("safe.tar.gz");

    // The check of the free space does not see this small file system.
    let volumes = lab.path("n5/data/volumes").display().to_string();
    assert!(lab.run_on_node(5, &format!("mount -t tmpfs -o size=8m none {volumes}")));
    session.expect(1, to_node5);
    assert!(lab.run_on_node(5, &format!("test ! -e {volumes}/safe && umount {volumes}")));
    session.assert_runs_with("safe", 4, &original);

    let mut child = session.start_until(to_node5, "copying");
    lab.run(&["cut", "5"]);
    assert_eq!(child.wait().unwrap().code(), Some(1));
    lab.run(&["heal", "5"]);
    // The interrupted upload locks its helper until the node's SSH session ends. If the node has
    // missed the client's last packets, that can take until TCP's keepalive expires.
    lab.run_on_node(5, "pkill -f '^sshd(-session)?: root'");
    session.assert_runs_with("safe", 4, &original);
    wait(LONG_TIMEOUT, "the node is back", || {
        lab.docker(1, &["node", "inspect", "-f", "{{.Status.State}}", "node5"]) == "ready"
    });

    session.kill_at(to_node5, "copying safe on node4");
    session.expect(0, "service move safe --undo");
    session.assert_runs_with("safe", 4, &original);
    session.expect(0, "service stop safe");
    session.kill_at(to_node5, "copying safe on node4");
    session.expect(0, "service move safe --undo");
    assert_eq!(lab.inspect("safe", "{{.Spec.Mode.Replicated.Replicas}}"), "0");
    session.expect(0, "service start safe");
    session.assert_runs_with("safe", 4, &original);
    session.kill_at(to_node5, "copying");
    session.expect(0, to_node5);
    session.assert_runs_with("safe", 5, &original);

    let backup = format!("volume backup safe --node node5 --stop -o {}", file.display());
    session.kill_at(&backup, "reading");
    assert!(!file.exists());
    session.expect(0, &backup);
    let restore = format!("volume restore safe --node node5 --replace {}", file.display());
    session.kill_at(&restore, "writing");
    session.expect(1, "service start safe");
    session.expect(0, &restore);
    let archive = fs::read(&file).unwrap();
    fs::write(&file, &archive[..archive.len() / 2]).unwrap();
    session.expect(1, &restore);
    session.assert_runs_with("safe", 5, &original);

    // Only the current node has this directory, so Swarm rejects the task after a move back.
    let only = lab.path("only").display().to_string();
    let create = format!("mkdir -p {only} && mount -t tmpfs none {only} && mkdir {only}/here");
    assert!(lab.run_on_node(5, &create));
    let mount = format!("type=bind,src={only}/here,dst=/here,ro");
    lab.docker(1, &["service", "update", "--quiet", "--mount-add", &mount, "safe"]);
    session.expect(1, "service move safe --to node4");
    session.assert_runs_with("safe", 5, &original);
    assert_ne!(lab.docker(1, &["config", "ls", "-qf", "label=skep.stale=superseded"]), "");
    session.finish("safe", &[4, 5]);
}
