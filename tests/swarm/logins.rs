//! The daily loop over each kind of SSH login, against a second sshd with ordinary users.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    process::{Command, Stdio},
};

use super::{
    lab::Lab,
    logs::create_logging_service,
    reach::{Ssh, keygen},
    report_time,
    tui::{LONG_TIMEOUT, Tui},
};

const SECRET: &str = "sesame";
/// The output of `openssl passwd -6 -salt lab sesame`.
const SECRET_HASH: &str =
    "$6$lab$qVQQme0hX9zb4KuSr6yQUgFdJRllnIbyt2e2NXqLKz.J79iItuJxaJ9BTL7JWEpsANAQvEJHHgf1b6XNY45FT.";
/// More logs than `MaxSessions 4` allows on one connection.
const REPLICAS: u32 = 5;
const FEW_SESSIONS: &str = "AllowTcpForwarding no\nMaxSessions 4";
const PASSWORD_LOGIN: &str = "User ops\nPubkeyAuthentication no";

/// An sshd on port 2222 of a node. `ops` may use Docker, and `admin` may do so only through sudo.
struct Sshd<'a> {
    lab: &'a Lab,
    node: u32,
    dir: tempfile::TempDir,
}

impl<'a> Sshd<'a> {
    fn start(lab: &'a Lab, node: u32, settings: &str) -> Self {
        let sshd = Self { lab, node, dir: tempfile::tempdir().unwrap() };
        let dir = sshd.dir.path();
        fs::set_permissions(dir, fs::Permissions::from_mode(0o755)).unwrap();
        let home = dir.display();
        let lab_dir = lab.path("").display().to_string();
        let config = format!(
            "{settings}\nPort 2222\nHostKey {lab_dir}hostkey\nAuthorizedKeysFile {home}/keys\n\
             PidFile {home}/pid\nStrictModes no\nUsePAM no\nKexAlgorithms curve25519-sha256\n"
        );
        fs::write(dir.join("config"), config).unwrap();
        // The accounts and the default socket exist only in this sshd's mount namespace.
        let script = format!(
            "socket={lab_dir}n{node}/docker.sock
             cp {lab_dir}key.pub keys; cp /etc/passwd passwd
             echo 'ops:{SECRET_HASH}':4001:$(stat -c %g $socket)::{home}:/bin/bash >>passwd
             echo 'admin:{SECRET_HASH}':4002:4002::{home}:/bin/bash >>passwd
             echo \"admin ALL=NOPASSWD: $(command -v docker)\" >sudoers
             echo '127.0.0.1 localhost node{node}' >hosts
             for file in passwd sudoers hosts; do mount --bind $file /etc/$file; done
             mount -t tmpfs -o mode=755 none /run; mkdir /run/sshd
             touch /run/docker.sock; mount --bind $socket /run/docker.sock
             /usr/sbin/sshd -f {home}/config -E {home}/log
             timeout 30 sh -c 'until [ -s pid ]; do sleep .05; done'"
        );
        fs::write(dir.join("start"), script).unwrap();
        assert!(sshd.run("nsenter -t 1 -n -u unshare -m --propagation private sh -e start"));
        sshd
    }

    fn run(&self, script: &str) -> bool {
        self.lab
            .run_on_node(self.node, &format!("cd {} || exit; {script}", self.dir.path().display()))
    }

    fn drop_connections(&self) {
        self.signal_connections("TERM");
    }

    fn signal_connections(&self, signal: &str) {
        let kill = format!("kill -{signal} $(pgrep -P $p) $p");
        self.run(&format!("for p in $(pgrep -P $(cat pid)); do {kill}; done 2>/dev/null"));
    }
}

impl Drop for Sshd<'_> {
    fn drop(&mut self) {
        self.drop_connections();
        self.run("kill $(cat pid) && timeout 30 sh -c 'while [ -e pid ]; do sleep .05; done'");
    }
}

/// Returns a client whose alias `prod` leads to the second sshd of node 1, with `settings`.
fn client(lab: &Lab, settings: &str) -> Ssh {
    let ssh = Ssh::new(&[lab]);
    let manager = lab.address(1);
    let known = ssh.path("known");
    let config = format!(
        "Host prod\nHostName {manager}\nPort 2222\n{settings}\n\
         Host bastion\nHostName {}\nUser root\nIdentityFile {}\n\
         Host *\nIdentityAgent none\nUserKnownHostsFile {}\n",
        lab.address(2),
        lab.path("key").display(),
        known.display()
    );
    fs::write(ssh.path("config"), config).unwrap();
    fs::write(known, format!("* {}", fs::read_to_string(lab.path("hostkey.pub")).unwrap()))
        .unwrap();
    ssh
}

/// Waits until skep has named `host` and ssh waits for input.
fn wait_for_prompt(tui: &Tui, host: &str) {
    tui.wait_until(LONG_TIMEOUT, &format!("a prompt for {host}"), |_| {
        // The screen still shows earlier prompts, but in the output, a frame follows each of them.
        let output = String::from_utf8_lossy(&tui.raw()).into_owned();
        let last_login = output.rsplit_once("logging in to ").unwrap_or_default().1;
        last_login.starts_with(host) && last_login.ends_with(": ") && !last_login.contains('\x1b')
    });
}

fn answer_prompt(tui: &mut Tui, host: &str) {
    wait_for_prompt(tui, host);
    tui.keys(&format!("{SECRET}\r"));
}

/// Returns the slot and the time of each log line on `screen`.
fn log_lines(screen: &str) -> impl Iterator<Item = (u32, i64)> {
    screen.split_whitespace().filter_map(|word| {
        let (slot, time) = word.strip_prefix("slot-")?.split_once('@')?;
        Some((slot.parse().ok()?, time.parse().ok()?))
    })
}

fn wait_for_new_lines(tui: &Tui) {
    let now = jiff::Timestamp::now().as_second();
    tui.wait_until(LONG_TIMEOUT, "a new line from every replica", |screen| {
        (1..=REPLICAS)
            .all(|expected| log_lines(screen).any(|(slot, at)| slot == expected && at > now))
    });
}

/// Adds a replica to `idle` while the log stays open.
fn scale(lab: &Lab, tui: &mut Tui) {
    let replicas =
        || lab.inspect("idle", "{{.Spec.Mode.Replicated.Replicas}}").parse::<u32>().unwrap();
    let desired = replicas() + 1;
    tui.keys(&format!(":scale idle {desired}\r"));
    tui.confirm_plan();
    tui.wait_until(LONG_TIMEOUT, "the new replica count", |_| replicas() == desired);
}

/// Connects, follows a log, scales, loses the connection and continues.
fn daily_loop(sshd: &Sshd, ssh: &Ssh, options: &[&str], needs_prompt: bool) -> Tui {
    let mut tui = ssh.open(&[&["-H", "ssh://prod"], options].concat());
    if needs_prompt {
        answer_prompt(&mut tui, "prod");
    }
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.select_service("chatty");
    tui.keys("l");
    wait_for_new_lines(&tui);
    scale(sshd.lab, &mut tui);
    assert!(!String::from_utf8_lossy(&tui.raw()).contains("lost,"), "{}", tui.screen());
    sshd.drop_connections();
    if needs_prompt {
        tui.wait_for_line(LONG_TIMEOUT, &["press C to log in", "Permission denied"]);
        tui.keys("C");
        answer_prompt(&mut tui, "prod");
    }
    wait_for_new_lines(&tui);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui
}

fn password(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, "");
    let _worker = Sshd::start(lab, 4, "");
    let ssh = client(lab, PASSWORD_LOGIN);
    let mut tui = daily_loop(&sshd, &ssh, &[], true);
    // Ctrl-c cancels only the worker's login, which then still has the manager as its jump host.
    tui.keys(":containers node4\r");
    wait_for_prompt(&tui, "node4");
    tui.keys("\x03");
    tui.wait_for_text(LONG_TIMEOUT, "cannot list containers on node4");
    tui.keys(":containers node4\r");
    answer_prompt(&mut tui, "node4");
    tui.wait_for_line(LONG_TIMEOUT, &["chatty.1", "Up "]);
    // This connection has no keepalives, so skep itself has to notice that it has died.
    sshd.signal_connections("STOP");
    let elapsed = tui.wait_for_text(LONG_TIMEOUT, "press C to log in");
    report_time("dead password connection", elapsed);
    sshd.signal_connections("CONT");
    tui.quit();

    let mut command =
        ssh.open(&["-H", "ssh://prod", "exec", "chatty.1", "--", "sh", "-c", "exit 7"]);
    answer_prompt(&mut command, "prod");
    answer_prompt(&mut command, "node4");
    assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 7, "{}", command.screen());
    ssh.assert_no_leftovers();
}

fn passphrase(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, "");
    let key = sshd.dir.path().join("locked").display().to_string();
    fs::copy(lab.path("key"), &key).unwrap();
    keygen(&["-p", "-N", SECRET, "-f", &key]);
    daily_loop(&sshd, &client(lab, &format!("User ops\nIdentityFile {key}")), &[], true).quit();
}

fn key_login(lab: &Lab, user: &str) -> String {
    format!("User {user}\nIdentityFile {}", lab.path("key").display())
}

fn jump_host(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, &format!("AllowUsers ops@{}", lab.address(2)));
    let ssh = client(lab, &format!("{}\nProxyJump bastion", key_login(lab, "ops")));
    daily_loop(&sshd, &ssh, &[], false).quit();

    // Without a terminal, a jump host that needs a password must not be sent an empty one.
    let bastion = Sshd::start(lab, 2, "");
    let hop = format!("ops@{}:2222", lab.address(2));
    for proxy in [
        format!("ProxyJump {hop}"),
        format!("ProxyJump {hop},bastion"),
        format!("ProxyCommand ssh -W %h:%p ssh://{hop}"),
    ] {
        let (code, text) = client(lab, &proxy).skep(&["-H", "ssh://prod", "check"]);
        assert!(code == 3 && text.contains("Permission denied"), "{text}");
        assert!(bastion.run("! grep Failed log"), "{proxy}");
    }

    // Nothing listens on this port behind the jump host.
    let (_, text) = client(lab, "ProxyJump bastion").skep(&["-H", "ssh://prod:2", "check"]);
    assert!(text.contains("Connection refused"), "{text}");
}

/// The bastion's prompt and the manager's approval both outlast the limits of an unattended login.
fn slow_user(lab: &Lab) {
    let approve = "AuthorizedKeysFile none\nAuthorizedKeysCommandUser root\n\
                   AuthorizedKeysCommand /bin/sh -c 'mkdir %h/waited && sleep 9; cat %h/keys'";
    let _manager = Sshd::start(lab, 1, approve);
    let _bastion = Sshd::start(lab, 2, "");
    let login = key_login(lab, "ops");
    let ssh =
        client(lab, &format!("{login}\nLogLevel QUIET\nProxyJump ops@{}:2222", lab.address(2)));
    let mut command = ssh.open(&["-H", "ssh://prod", "service", "ls"]);
    wait_for_prompt(&command, "prod");
    std::thread::sleep(std::time::Duration::from_secs(11));
    answer_prompt(&mut command, "prod");
    assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 0, "{}", command.screen());
    assert!(command.screen().contains("chatty"), "{}", command.screen());
}

/// The server prints a URL and holds the login until the user has opened it.
fn login_url(lab: &Lab) {
    const URL: &str = "https://login.invalid/a/4711";
    let dir = tempfile::tempdir().unwrap();
    let banner = dir.path().join("banner");
    fs::write(&banner, format!("To authenticate, visit: {URL}\n")).unwrap();
    let settings = format!(
        "Banner {}\nAuthorizedKeysFile none\nAuthorizedKeysCommandUser root\n\
         AuthorizedKeysCommand /bin/sh -c \
         'while [ -d %h -a ! -e %h/approved ]; do sleep .2; done; cat %h/keys'",
        banner.display()
    );
    let sshd = Sshd::start(lab, 1, &settings);
    let ssh = client(lab, &key_login(lab, "ops"));
    let mut command = ssh.open(&["-H", "ssh://prod", "service", "ls"]);
    command.wait_for_text(LONG_TIMEOUT, URL);
    fs::write(sshd.dir.path().join("approved"), "").unwrap();
    assert_eq!(command.wait_for_exit(LONG_TIMEOUT), 0, "{}", command.screen());
    assert!(command.screen().contains("chatty"), "{}", command.screen());
}

/// The manager's URL has a user whom the worker rejects, and the worker has an entry with another.
fn entry_for_a_node(lab: &Lab) {
    let _manager = Sshd::start(lab, 1, "");
    let _worker = Sshd::start(lab, 4, "AllowUsers root");
    let identity = format!("IdentityFile {}", lab.path("key").display());
    let entry = format!("Host {}\nUser root\nPort 2222\n{identity}", lab.address(4));
    let ssh = client(lab, &format!("{identity}\n{entry}"));
    let exec = ["-H", "ssh://ops@prod:2222", "exec", "chatty.1", "--", "sh", "-c", "exit 7"];
    let (code, text) = ssh.skep(&exec);
    assert_eq!(code, 7, "{text}");
}

/// The worker has a changed key on the manager's port, and an unknown one on the default port.
fn changed_key_of_a_node(lab: &Lab) {
    let _manager = Sshd::start(lab, 1, "");
    let _worker = Sshd::start(lab, 4, "");
    let ssh = client(lab, &key_login(lab, "ops"));
    let [host_key, other_key] =
        ["hostkey.pub", "key.pub"].map(|name| fs::read_to_string(lab.path(name)).unwrap());
    let known =
        format!("[{}]:2222 {host_key}[{}]:2222 {other_key}", lab.address(1), lab.address(4));
    fs::write(ssh.path("known"), known).unwrap();
    let (code, text) = ssh.skep(&["-H", "ssh://prod", "exec", "chatty.1", "--", "true"]);
    assert!(code == 125 && text.contains("HAS CHANGED"), "{text}");
}

/// Commands that outlive their password connection prompt once, and then finish their work.
fn dropped_password_connection(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, "");
    // Only the manager has a password. A backup also logs in to the other nodes.
    let nodes = [2, 3, 4, 5].map(|node| lab.address(node)).join(" ");
    let ssh = client(lab, &format!("{PASSWORD_LOGIN}\nHost {nodes}\n{}", key_login(lab, "root")));
    // The shell ignores SIGTERM, so the connection can be dropped while the service stops.
    let options = [
        "--constraint=node.hostname==node1",
        "--mount=source=kept,target=/data",
        "--stop-grace-period=5s",
    ];
    create_logging_service(lab, "store", 1, "httpd -h /data; while :; do sleep 1; done", &options);
    lab.wait_for_replicas("store", "1");

    let mut forward = ssh.open(&["-H", "ssh://prod", "port-forward", "store", ":80"]);
    answer_prompt(&mut forward, "prod");
    forward.wait_for_text(LONG_TIMEOUT, "Forwarding 127.0.0.1:");
    let screen = forward.screen();
    let address = screen.split_whitespace().find(|word| word.starts_with("127.0.0.1:")).unwrap();
    let is_answered = || {
        let curl = Command::new("curl").args(["-s", "-m", "2", address]).output().unwrap();
        curl.status.success()
    };
    let logins = |tui: &Tui| String::from_utf8_lossy(&tui.raw()).matches("logging in to").count();
    sshd.drop_connections();
    forward.wait_until(LONG_TIMEOUT, "a second login", |_| !is_answered() && logins(&forward) > 1);
    wait_for_prompt(&forward, "prod");
    // A connection pool keeps retrying while the user types.
    for character in format!("{SECRET}\r").chars() {
        is_answered();
        forward.keys(&character.to_string());
    }
    forward.wait_until(LONG_TIMEOUT, "a response", |_| is_answered());
    assert_eq!(logins(&forward), 2, "{}", forward.screen());
    drop(forward);

    let archive = ssh.path("kept.tgz").display().to_string();
    let line = format!("-H ssh://prod volume backup kept --node node1 --stop -y -o {archive}");
    let mut backup = ssh.open(&Vec::from_iter(line.split(' ')));
    answer_prompt(&mut backup, "prod");
    let replicas = || lab.inspect("store", "{{.Spec.Mode.Replicated.Replicas}}");
    backup.wait_until(LONG_TIMEOUT, "a stopped service", |_| replicas() == "0");
    sshd.drop_connections();
    backup.wait_until(LONG_TIMEOUT, "a second login", |_| logins(&backup) > 1);
    answer_prompt(&mut backup, "prod");
    backup.wait_for_exit(LONG_TIMEOUT);
    assert_eq!(replicas(), "1", "{}", backup.screen());
}

/// The user's own master stands in for a login that skep could not repeat.
fn open_control_master(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, "");
    let socket = sshd.dir.path().join("master");
    let ssh = client(lab, &format!("{PASSWORD_LOGIN}\nControlPath {}", socket.display()));
    let run = |args: &[&str]| {
        let mut command = Command::new(ssh.path("ssh"));
        command.args(args).arg("prod").stdout(Stdio::null()).stderr(Stdio::null());
        command.status().unwrap().success()
    };
    let key = lab.path("key").display().to_string();
    assert!(run(&["-fNM", "-oPubkeyAuthentication=yes", "-i", &key]));
    let (code, text) = ssh.skep(&["-H", "ssh://prod", "service", "ls"]);
    let is_still_open = run(&["-O", "exit"]);
    assert!(code == 0 && text.contains("chatty"), "{text}");
    assert!(is_still_open);
}

fn few_sessions(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, FEW_SESSIONS);
    let ssh = client(lab, &key_login(lab, "ops"));
    daily_loop(&sshd, &ssh, &[], false).quit();
    ssh.assert_no_leftovers();

    // A password rules out further connections. Some logs are missing then, but writes still work.
    let with_password = client(lab, PASSWORD_LOGIN);
    let mut tui = with_password.open(&["-H", "ssh://prod"]);
    answer_prompt(&mut tui, "prod");
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.select_service("chatty");
    tui.keys("l");
    tui.wait_for_text(LONG_TIMEOUT, "no SSH session is free");
    scale(lab, &mut tui);
    assert!(!String::from_utf8_lossy(&tui.raw()).contains("open failed"), "ssh wrote over the UI");
    tui.quit();

    assert!(sshd.run("echo 'echo Welcome' >.bashrc"));
    let (code, text) = ssh.skep(&["-H", "ssh://prod", "check"]);
    assert!(code == 3 && text.contains("login script") && text.contains("Welcome"), "{text}");
}

fn sudo(lab: &Lab) {
    let sshd = Sshd::start(lab, 1, "");
    let ssh = client(lab, &key_login(lab, "admin"));
    let (code, text) = ssh.skep(&["-H", "ssh://prod", "check"]);
    assert!(code == 3 && text.contains("sudo = true"), "{text}");
    let config = ssh.path("skep.toml").display().to_string();
    fs::write(&config, "[nodes]\nsudo = true\n").unwrap();
    daily_loop(&sshd, &ssh, &["--config", &config], false).quit();
}

pub fn daily_loop_works_with_every_login(lab: &Lab) {
    let script = "while :; do echo slot-$SLOT@$(date +%s); sleep 1; done";
    let options = ["--env=SLOT={{.Task.Slot}}", "--constraint=node.hostname==node4"];
    create_logging_service(lab, "chatty", REPLICAS, script, &options);
    create_logging_service(lab, "idle", 0, "sleep 999", &[]);
    lab.wait_for_replicas("chatty", &REPLICAS.to_string());
    for login in [
        password,
        passphrase,
        jump_host,
        slow_user,
        login_url,
        entry_for_a_node,
        changed_key_of_a_node,
        dropped_password_connection,
        open_control_master,
        few_sessions,
        sudo,
    ] {
        login(lab);
    }
}
