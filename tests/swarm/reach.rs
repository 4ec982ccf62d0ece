//! Connectivity scenarios: SSH, TLS, Docker contexts, failover and multiple clusters.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SanType};

use super::{
    lab::Lab,
    logs::{COUNTER_SCRIPT, assert_consecutive_lines, create_logging_service},
    nodes::wait_for_managers,
    support::{skep_with_env, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// Wraps the system's `ssh` with a temporary config that stands in for `~/.ssh`.
pub struct Ssh {
    dir: tempfile::TempDir,
}

impl Ssh {
    pub fn new(labs: &[&Lab]) -> Self {
        use std::os::unix::fs::PermissionsExt;
        let ssh = Self { dir: tempfile::TempDir::with_prefix("skep-ssh-").unwrap() };
        let program = ssh.path("ssh");
        let config = ssh.path("config");
        fs::write(
            &program,
            format!("#!/bin/sh\nexec /usr/bin/ssh -F {} \"$@\"\n", config.display()),
        )
        .unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
        let mut text = String::new();
        for lab in labs {
            let key = lab.path("key");
            text += &format!(
                "Host {}\n  IdentityFile {}\n",
                lab.address(0).replace(".0", ".*"),
                key.display()
            );
        }
        let first = labs[0];
        text += &format!(
            "Host behind\n  HostName {}\n  User root\n  ProxyJump root@{}\n",
            first.address(3),
            first.address(4)
        );
        text += &format!(
            "Host *\n  IdentityFile {}\n  IdentitiesOnly yes\n  UserKnownHostsFile {}\n  \
             GlobalKnownHostsFile /dev/null\n",
            first.path("key").display(),
            ssh.path("known").display()
        );
        fs::write(&config, text).unwrap();
        let mut known_hosts = String::new();
        for lab in labs {
            let key = fs::read_to_string(lab.path("hostkey.pub")).unwrap();
            for node in 1..=5 {
                known_hosts += &format!("{} {key}", lab.address(node));
            }
        }
        fs::write(ssh.path("known"), known_hosts).unwrap();
        ssh
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub fn env(&self) -> Vec<(String, String)> {
        let path = std::env::var("PATH").unwrap_or_default();
        vec![
            ("PATH".into(), format!("{}:{path}", self.dir.path().display())),
            ("XDG_RUNTIME_DIR".into(), self.dir.path().display().to_string()),
        ]
    }

    pub fn skep(&self, args: &[&str]) -> (i32, String) {
        skep_with_env(args, &self.env())
    }

    pub fn open(&self, args: &[&str]) -> Tui {
        Tui::start_with_env(120, 40, args, &self.env())
    }

    /// Asserts that skep left no SSH process or runtime directory behind.
    pub fn assert_no_leftovers(&self) {
        let leftovers = || {
            let pattern = format!("{}/skep-", self.dir.path().display());
            let running = Command::new("pgrep").args(["-a", "-f", &pattern]).output().unwrap();
            let mut leftovers = String::from_utf8_lossy(&running.stdout).into_owned();
            for entry in fs::read_dir(self.dir.path()).unwrap().flatten() {
                let name = entry.file_name().to_string_lossy().into_owned();
                if name.starts_with("skep-") {
                    leftovers += &name;
                }
            }
            leftovers
        };
        let started_at = Instant::now();
        while !leftovers().is_empty() {
            let timed_out = started_at.elapsed() > Duration::from_secs(3);
            assert!(!timed_out, "skep left processes or files behind: {}", leftovers());
            std::thread::sleep(Duration::from_millis(50));
        }
    }
}

pub fn keygen(args: &[&str]) {
    let status = Command::new("ssh-keygen").arg("-q").args(args).status();
    assert!(status.expect("failed to run ssh-keygen").success());
}

pub fn connects_over_ssh(lab: &Lab) {
    lab.create_web_service();
    let ssh = Ssh::new(&[lab]);
    let socket = |n: u32| lab.path(&format!("n{n}/docker.sock")).display().to_string();
    let (code, text) = ssh.skep(&["-H", &lab.ssh_endpoint(1), "snapshot"]);
    assert!(code == 0 && text.contains("node5"), "{text}");
    let (code, text) = ssh.skep(&["-H", &format!("ssh://behind{}", socket(3)), "snapshot"]);
    assert!(code == 0 && text.contains("node5"), "connecting via a jump host failed: {text}");
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("8");
    tui.wait_for_text(SHORT_TIMEOUT, "ssh, forwarded socket");
    // Managers without a configured endpoint are listed too.
    tui.wait_for_line(SHORT_TIMEOUT, &["node2", "not configured"]);
    tui.quit();
    // With a key that forbids forwarding, skep falls back to dial-stdio.
    let restricted_key = ssh.path("plain");
    keygen(&["-t", "ed25519", "-N", "", "-f", &restricted_key.display().to_string()]);
    let authorized = lab.path("authorized_keys");
    let original_keys = fs::read_to_string(&authorized).unwrap();
    let public_key = fs::read_to_string(ssh.path("plain.pub")).unwrap();
    fs::write(&authorized, format!("{original_keys}no-port-forwarding {public_key}")).unwrap();
    let config = fs::read_to_string(ssh.path("config")).unwrap();
    let restricted_config = format!(
        "Host {}\n  HostName {}\n  User root\n  IdentityFile {}\n  IdentitiesOnly yes\n  \
         UserKnownHostsFile {}\n",
        "nofwd",
        lab.address(2),
        restricted_key.display(),
        ssh.path("known").display()
    );
    fs::write(ssh.path("config"), restricted_config).unwrap();
    let mut tui = ssh.open(&["-H", &format!("ssh://nofwd{}", socket(2))]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("8");
    tui.wait_for_text(SHORT_TIMEOUT, "ssh, dial-stdio");
    tui.keys("2");
    lab.docker(
        1,
        &["service", "update", "--detach", "--no-resolve-image", "--label-add", "over=ssh", "web"],
    );
    tui.keys("5");
    tui.wait_for_text(SHORT_TIMEOUT, "label over=ssh added");
    tui.quit();
    fs::write(&authorized, original_keys).unwrap();
    fs::write(ssh.path("config"), config).unwrap();
    ssh.assert_no_leftovers();
    // Nothing is left behind after SIGKILL either.
    let tui = ssh.open(&["-H", &lab.ssh_endpoint(1), "-H", &lab.ssh_endpoint(2)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    let killed = Command::new("kill").args(["-9", &tui.pid().to_string()]).status();
    assert!(killed.unwrap().success());
    ssh.assert_no_leftovers();
}

pub fn ssh_prompts_before_tui_starts(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let known_hosts = fs::read_to_string(ssh.path("known")).unwrap();
    // Without a terminal, an unknown host key is rejected with a hint on how to accept it.
    fs::write(ssh.path("known"), "").unwrap();
    let (code, text) = ssh.skep(&["-H", &lab.ssh_endpoint(1), "snapshot"]);
    let hint = format!("Run 'ssh root@{}' once", lab.address(1));
    assert!(code != 0 && text.contains("unknown host key") && text.contains(&hint), "{text}");
    // On a terminal, ssh prompts before skep enters the alternate screen.
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "Are you sure you want to continue connecting");
    assert!(!tui.in_alternate_screen());
    tui.keys("no\r");
    assert_ne!(tui.wait_for_exit(SHORT_TIMEOUT), 0);
    assert!(tui.screen().contains("unknown host key"), "{}", tui.screen());
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "Are you sure you want to continue connecting");
    tui.keys("yes\r");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.quit();
    // A changed host key is rejected without a prompt.
    let other_key = ssh.path("other");
    keygen(&["-t", "ed25519", "-N", "", "-f", &other_key.display().to_string()]);
    let public_key = fs::read_to_string(ssh.path("other.pub")).unwrap();
    fs::write(ssh.path("known"), format!("{} {public_key}", lab.address(1))).unwrap();
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    assert_ne!(tui.wait_for_exit(SHORT_TIMEOUT), 0);
    let output = tui.screen().replace(['\n', '\r'], "");
    assert!(output.contains("HAS CHANGED") && output.contains("ssh-keygen -f"), "{output}");
    fs::write(ssh.path("known"), known_hosts).unwrap();
    // An encrypted key needs either an agent or a passphrase prompt.
    let encrypted_key = ssh.path("locked");
    fs::copy(lab.path("key"), &encrypted_key).unwrap();
    keygen(&["-p", "-N", "open sesame", "-f", &encrypted_key.display().to_string()]);
    let config = fs::read_to_string(ssh.path("config")).unwrap();
    let encrypted_config = config
        .replace(&lab.path("key").display().to_string(), &encrypted_key.display().to_string());
    fs::write(ssh.path("config"), encrypted_config).unwrap();
    let (code, text) = ssh.skep(&["-H", &lab.ssh_endpoint(1), "snapshot"]);
    assert!(code != 0 && text.contains("ssh-add"), "{text}");
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "Enter passphrase");
    assert!(!tui.in_alternate_screen());
    tui.keys("open sesame\r");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.quit();
    ssh.assert_no_leftovers();
}

pub fn reconnects_after_network_loss(lab: &Lab) {
    lab.create_web_service();
    let ssh = Ssh::new(&[lab]);
    let logins_before = lab.login_count(2);
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(2)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    for key in ["1", "2", "3", "4", "5", "6", "7", "8"] {
        tui.keys(key);
        tui.wait_until_idle();
    }
    tui.keys("2");
    assert_eq!(lab.login_count(2), logins_before + 1, "all requests should share one login");
    lab.run(&["cut", "2"]);
    let started_at = Instant::now();
    tui.wait_until(Duration::from_secs(16), "a header that is no longer live", |screen| {
        screen.contains("silent") || screen.contains("✗ lost")
    });
    let silence = started_at.elapsed().as_secs_f64();
    tui.wait_for_text(LONG_TIMEOUT, "✗ lost");
    let loss = started_at.elapsed().as_secs_f64();
    println!("        silence reported after {silence:.1} s, connection loss after {loss:.1} s");
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "app:1"]);
    lab.run(&["heal", "2"]);
    let recovery_time = tui.wait_for_text(LONG_TIMEOUT, "● live");
    println!(
        "        reconnected {:.1} s after the network was restored",
        recovery_time.as_secs_f64()
    );
    assert!(
        lab.login_count(2) <= logins_before + 2,
        "{} logins",
        lab.login_count(2) - logins_before
    );
    tui.quit();
    ssh.assert_no_leftovers();
}

pub fn reports_invalid_endpoints(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let dir = ssh.path("docker");
    for name in ["broken", "gone"] {
        fs::create_dir_all(dir.join("contexts/meta").join(name)).unwrap();
    }
    fs::write(dir.join("contexts/meta/broken/meta.json"), "{\"Name\": ").unwrap();
    let mut env = ssh.env();
    env.push(("DOCKER_CONFIG".into(), dir.display().to_string()));
    let good = lab.endpoint(1);
    // This host accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("tcp://{}", silent.local_addr().unwrap());
    let dir_path = format!("unix://{}", dir.display());
    let unreachable_host = format!("ssh://root@{}", lab.address(99));
    let unreachable_error = format!("ssh: connect to host {}", lab.address(99));
    for (bad, expected) in [
        (vec!["-c", "nothere"], "context 'nothere' not found"),
        (vec!["-c", "broken"], "meta.json: invalid context file"),
        (vec!["-c", "gone"], "meta.json: No such file"),
        (vec!["-H", &dir_path], "not a socket"),
        (vec!["-H", &unreachable_host], &unreachable_error),
        (vec!["-H", &silent], "no response to GET /_ping"),
        (vec!["-H", "tcp://[::1]:1"], "tcp://[::1]:1"),
    ] {
        let mut args = vec!["snapshot", "-H", &good];
        args.extend(&bad);
        let (code, text) = skep_with_env(&args, &env);
        // A context is a separate cluster, so its failure fails the command. An extra endpoint is
        // only an alternative route to the same cluster.
        let expected_code = if bad[0] == "-c" { 3 } else { 0 };
        assert!(
            code == expected_code && text.contains(expected) && text.contains("node5"),
            "{bad:?}: {code}\n{text}"
        );
    }
    let (code, text) = skep_with_env(&["snapshot", "-H", &good, "-H", &good], &env);
    assert!(
        code == 3 && text.contains("duplicate endpoint") && text.contains("node5"),
        "{code} {text}"
    );
    for invalid_endpoint in ["tcp://::1:2375", "ssh://u:secret@h", "ssh://-oProxyCommand=x"] {
        let (code, text) = skep_with_env(&["snapshot", "-H", invalid_endpoint], &env);
        assert!(code == 64 && !text.contains("secret"), "{code} {text}");
    }
    let (code, text) = ssh.skep(&["-H", &lab.ssh_endpoint(4), "check"]);
    let suggestion = format!("skep -H ssh://root@{}", lab.address(1));
    assert!(
        code == 3 && text.contains("is a worker") && text.contains(&suggestion),
        "{code} {text}"
    );
    // If two clusters have the same name, the first one is used.
    let config = ssh.path("config.toml");
    let cluster =
        |endpoint: &str| format!("[[cluster]]\nname = \"prod\"\nendpoints = [\"{endpoint}\"]\n");
    fs::write(&config, cluster(&good) + &cluster("tcp://127.0.0.1:1")).unwrap();
    let (code, text) =
        skep_with_env(&["--config", &config.display().to_string(), "snapshot"], &env);
    assert!(
        code == 3 && text.contains("duplicate cluster 'prod'") && text.contains("node5"),
        "{text}"
    );
}

/// A certificate authority like the one that a Docker operator creates with OpenSSL.
struct Pki {
    dir: PathBuf,
    issuer: Issuer<'static, KeyPair>,
}

impl Pki {
    fn new(dir: PathBuf) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, format!("CA {}", dir.display()));
        let key = KeyPair::generate().unwrap();
        let cert = params.self_signed(&key).unwrap();
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("ca.pem"), cert.pem()).unwrap();
        Self { dir, issuer: Issuer::new(params, key) }
    }

    /// Writes `<name>cert.pem` and `<name>key.pem`.
    fn sign(&self, name: &str, address: &str, expired: bool) {
        let mut params = CertificateParams::default();
        params.subject_alt_names = vec![SanType::IpAddress(address.parse().unwrap())];
        if expired {
            params.not_before = rcgen::date_time_ymd(2020, 1, 1);
            params.not_after = rcgen::date_time_ymd(2021, 1, 1);
        }
        let key = KeyPair::generate().unwrap();
        let cert = params.signed_by(&key, &self.issuer).unwrap();
        fs::write(self.dir.join(format!("{name}cert.pem")), cert.pem()).unwrap();
        fs::write(self.dir.join(format!("{name}key.pem")), key.serialize_pem()).unwrap();
    }

    fn engine_args(&self, name: &str) -> String {
        let d = self.dir.display();
        format!(
            "-H tcp://0.0.0.0:2376 --tlsverify --tlscacert={d}/ca.pem --tlscert={d}/{name}cert.pem \
             --tlskey={d}/{name}key.pem"
        )
    }
}

pub fn verifies_tls_connections(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let pki = Pki::new(ssh.path("pki"));
    let address = lab.address(3);
    pki.sign("server-", &address, false);
    pki.sign("late-", &address, true);
    pki.sign("", &address, false);
    lab.crash(3);
    lab.start_with(3, &pki.engine_args("server-"));
    wait_for_managers(lab);
    let endpoint = format!("tcp://{address}:2376");
    let tls_env = |dir: &Path| {
        vec![
            ("DOCKER_HOST".to_owned(), endpoint.clone()),
            ("DOCKER_TLS_VERIFY".to_owned(), "1".to_owned()),
            ("DOCKER_CERT_PATH".to_owned(), dir.display().to_string()),
        ]
    };
    let (code, text) = skep_with_env(&["snapshot"], &tls_env(&pki.dir));
    assert!(code == 0 && text.contains("node5"), "{text}");
    let mut tui = Tui::start_with_env(120, 40, &[], &tls_env(&pki.dir));
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("8");
    tui.wait_for_line(SHORT_TIMEOUT, &["in use", "TLS"]);
    tui.quit();
    let variant = |name: &str, change: &dyn Fn(&Path)| {
        let dir = ssh.path(name);
        fs::create_dir_all(&dir).unwrap();
        for file in ["ca.pem", "cert.pem", "key.pem"] {
            fs::copy(pki.dir.join(file), dir.join(file)).unwrap();
        }
        change(&dir);
        dir
    };
    let other = Pki::new(ssh.path("other-pki"));
    pki.sign("old-", &address, true);
    let cases: [(PathBuf, &str); 4] = [
        (
            variant("wrong-ca", &|d| drop(fs::copy(other.dir.join("ca.pem"), d.join("ca.pem")))),
            "signed by an unknown CA",
        ),
        (variant("no-key", &|d| fs::remove_file(d.join("key.pem")).unwrap()), "key.pem is missing"),
        (
            variant("expired", &|d| {
                fs::copy(pki.dir.join("old-cert.pem"), d.join("cert.pem")).unwrap();
                fs::copy(pki.dir.join("old-key.pem"), d.join("key.pem")).unwrap();
            }),
            "certificate",
        ),
        (
            variant("none", &|d| {
                fs::remove_file(d.join("cert.pem")).unwrap();
                fs::remove_file(d.join("key.pem")).unwrap();
            }),
            "certificate",
        ),
    ];
    for (dir, expected) in cases {
        // Repeat the check, because the engine's TLS alert races with the first request.
        let (explained, unexplained): (Vec<_>, Vec<_>) = (0..if crate::is_full() { 20 } else { 3 })
            .map(|_| skep_with_env(&["snapshot"], &tls_env(&dir)))
            .inspect(|(code, text)| assert_eq!(*code, 3, "{text}"))
            .map(|(_, text)| text)
            .partition(|text| text.contains("TLS:") && text.contains(expected));
        // On rare occasions, hyper loses a request whose connection is closing, and it
        // times out (https://github.com/hyperium/hyper/issues/4122).
        let timed_out = matches!(&unexplained[..], [text] if text.contains("no response to"));
        assert!(unexplained.is_empty() || timed_out, "{}: {unexplained:?}", dir.display());
        print!("        {}{}", explained[0], unexplained.concat());
    }
    // Connect to the TLS port without TLS, then to an engine whose certificate has expired.
    let (code, text) = skep_with_env(&["-H", &format!("tcp://{address}:2376"), "snapshot"], &[]);
    assert!(code == 3 && text.contains("the engine requires TLS"), "{text}");
    lab.crash(3);
    lab.start_with(3, &pki.engine_args("late-"));
    let (code, text) = skep_with_env(&["snapshot"], &tls_env(&pki.dir));
    assert!(code == 3 && text.contains("the engine's certificate has expired"), "{text}");
    // Plain TCP works, but the header shows a permanent warning.
    lab.crash(3);
    lab.start_with(3, "-H tcp://0.0.0.0:2375 --tls=false");
    wait_for_managers(lab);
    let mut tui = Tui::start(80, 24, &["-H", &format!("tcp://{address}")]);
    tui.wait_for_text(SHORT_TIMEOUT, "PLAIN TCP");
    tui.keys("8");
    tui.wait_for_text(SHORT_TIMEOUT, "in use");
    tui.quit();
}

pub fn uses_docker_contexts(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let dir = ssh.path("docker").display().to_string();
    let mut env = ssh.env();
    env.push(("DOCKER_CONFIG".into(), dir));
    let create = |name: &str, host: &str| {
        let out = Command::new("docker")
            .envs(env.iter().cloned())
            .env_remove("DOCKER_HOST")
            .args(["context", "create", name, "--docker", host])
            .output()
            .unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    };
    create("one", &format!("host={}", lab.endpoint(1)));
    create("two", &format!("host={}", lab.ssh_endpoint(2)));
    create("four", &format!("host={}", lab.ssh_endpoint(4)));
    let pki = Pki::new(ssh.path("pki"));
    pki.sign("", &lab.address(1), false);
    let d = pki.dir.display();
    create(
        "tls",
        &format!("host=tcp://127.0.0.1:1,ca={d}/ca.pem,cert={d}/cert.pem,key={d}/key.pem"),
    );
    let (code, text) = skep_with_env(&["-c", "one", "-c", "two", "snapshot"], &env);
    assert!(
        code == 0 && text.matches("NODES").count() == 1,
        "two contexts for the same Swarm should print it once: {text}"
    );
    let (code, text) = skep_with_env(&["contexts"], &env);
    assert!(code == 0, "{text}");
    println!("{}", text.trim_end());
    let line = |name: &str| {
        text.lines().find(|l| l.contains(&format!(" {name} "))).unwrap_or("").to_owned()
    };
    assert!(line("one").contains("manager node1 of Swarm"), "{text}");
    assert!(line("two").contains("forwarded socket"), "{text}");
    assert!(line("four").contains("is a worker"), "{text}");
    assert!(line("tls").contains("connection refused"), "{text}");
    env.push(("DOCKER_CONTEXT".into(), "two".into()));
    let (code, text) = skep_with_env(&["snapshot"], &env);
    assert!(code == 0 && text.contains("node5"), "{text}");
    env.pop();
    let used =
        Command::new("docker").envs(env.iter().cloned()).args(["context", "use", "one"]).output();
    assert!(used.unwrap().status.success());
    let (code, text) = skep_with_env(&["check", "--json"], &env);
    assert!(code <= 2 && text.contains("\"status\""), "{code} {text}");
    ssh.assert_no_leftovers();
}

/// Returns the number of the connected manager, which follows `● live` in the header. Waits for
/// that label, because during a failover the new manager's data arrives just before it.
fn connected_manager(tui: &Tui) -> u32 {
    let mut manager = None;
    wait(SHORT_TIMEOUT, "the header names the connected manager", || {
        let screen = tui.screen();
        manager = (1..=3).find(|node| screen.contains(&format!("● live node{node}")));
        manager.is_some()
    });
    manager.unwrap()
}

fn leader(lab: &Lab) -> u32 {
    for node in 1..=3 {
        let out =
            lab.try_docker(node, &["node", "ls", "--format", "{{.Hostname}} {{.ManagerStatus}}"]);
        let text = String::from_utf8_lossy(&out.stdout).into_owned();
        if let Some(line) = text.lines().find(|l| l.ends_with("Leader")) {
            return line
                .trim_start_matches("node")
                .chars()
                .next()
                .and_then(|c| c.to_digit(10))
                .unwrap();
        }
    }
    panic!("the Swarm has no leader");
}

pub fn fails_over_during_update(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let leader = leader(lab);
    // This service logs numbered lines. It runs on workers, which stay up throughout.
    create_logging_service(
        lab,
        "numbers",
        2,
        COUNTER_SCRIPT,
        &["--constraint", "node.role==worker"],
    );
    lab.wait_for_replicas("numbers", "2");
    // This one also avoids managers, because a new task on the lost manager would pause the update.
    let slow_update_args = ["--constraint", "node.role==worker", "--update-delay", "3s"];
    create_logging_service(lab, "front", 3, "sleep 100000", &slow_update_args);
    lab.wait_for_replicas("front", "3");
    // Use the two followers, since losing one does not interrupt the Swarm.
    let followers: Vec<u32> = (1..=3).filter(|n| *n != leader).collect();
    for failure in ["powered off", "cut off"] {
        let hosts: Vec<String> = followers.iter().map(|n| lab.ssh_endpoint(*n)).collect();
        let mut tui = ssh.open(&["-H", &hosts[0], "-H", &hosts[1]]);
        tui.wait_for_text(SHORT_TIMEOUT, "● live");
        tui.wait_for_line(SHORT_TIMEOUT, &["front", "/3"]);
        let victim = connected_manager(&tui);
        // Write the log to a file during the failover.
        let file = ssh.path(&format!("{}.log", failure.replace(' ', "-")));
        tui.select_service("numbers");
        tui.keys("l");
        tui.wait_for_text(SHORT_TIMEOUT, "n=");
        tui.keys(&format!(":tee {}\r", file.display()));
        tui.wait_for_text(SHORT_TIMEOUT, "writing to a file");
        tui.select_service("front");
        tui.keys("f");
        tui.wait_for_text(SHORT_TIMEOUT, "Plan: restart");
        tui.keys("y");
        tui.wait_for_text(SHORT_TIMEOUT, "converging");
        let started_at = Instant::now();
        if failure == "powered off" {
            lab.crash(victim);
        } else {
            lab.run(&["cut", &victim.to_string()]);
        }
        let other = if victim == followers[0] { followers[1] } else { followers[0] };
        tui.wait_for_text(LONG_TIMEOUT, &format!("● live node{other}"));
        crate::report_time(&format!("failover, manager {failure}"), started_at.elapsed());
        tui.wait_until(SHORT_TIMEOUT, "the cursor and filter are preserved", |s| {
            s.contains("/front") && s.lines().any(|l| l.contains('›') && l.contains("front"))
        });
        tui.keys("8");
        tui.wait_for_line(SHORT_TIMEOUT, &[&lab.address(victim), "unavailable"]);
        tui.keys("5");
        // The event appears once the new connection has been stable for a while.
        tui.wait_for_text(LONG_TIMEOUT, "now connected via");
        tui.keys("2");
        if failure == "powered off" {
            lab.start(victim);
        } else {
            lab.run(&["heal", &victim.to_string()]);
        }
        // The Swarm continues the update, and skep keeps tracking it. The update may have left the
        // panel already, so look at the Actions page.
        tui.keys("X");
        tui.wait_for_text(LONG_TIMEOUT, "converged");
        tui.keys("q");
        tui.keys("8");
        // A returning manager can trigger an election, during which skep may switch back to it.
        let address = lab.address(victim);
        tui.wait_until(LONG_TIMEOUT, "the lost manager is available again", |s| {
            s.lines().any(|l| l.contains(&address) && (l.contains("ready") || l.contains("in use")))
        });
        // The log continued through the other manager without gaps or duplicates.
        let text = fs::read_to_string(&file).unwrap();
        let (total, _) = assert_consecutive_lines(&text);
        println!("        {total} log lines, none lost or duplicated");
        assert!(total > 500, "{total}");
        tui.quit();
        wait_for_managers(lab);
    }
    ssh.assert_no_leftovers();
}

/// A partitioned leader answers from memory and reports the other managers as unreachable. It
/// responds faster than they do while they elect a new leader, but skep must not trust it.
pub fn ignores_partitioned_leader(lab: &Lab) {
    let leader = leader(lab);
    let hosts: Vec<String> = (1..=3).map(|n| lab.endpoint(n)).collect();
    let tui = Tui::start(120, 40, &["-H", &hosts[0], "-H", &hosts[1], "-H", &hosts[2]]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.wait_for_text(SHORT_TIMEOUT, "managers 3/3");
    let from_leader = connected_manager(&tui) == leader;
    lab.run(&["cut", &leader.to_string()]);
    let elapsed = tui.wait_until(LONG_TIMEOUT, "the majority's view is shown", |s| {
        assert!(
            from_leader || !s.contains("managers 1/3"),
            "skep trusted the partitioned leader:\n{s}"
        );
        s.contains("managers 2/3")
    });
    println!("        majority's view shown after {:.1} s", elapsed.as_secs_f64());
    assert_ne!(connected_manager(&tui), leader);
    lab.run(&["heal", &leader.to_string()]);
    tui.wait_for_text(LONG_TIMEOUT, "managers 3/3");
    tui.quit();
}

pub fn reports_interrupted_writes(lab: &Lab) {
    lab.create_web_service();
    // Twenty attempts take three minutes.
    let attempts = if crate::is_full() { 20 } else { 3 };
    let ssh = Ssh::new(&[lab]);
    let hosts: Vec<String> = (1..=3).map(|n| lab.ssh_endpoint(n)).collect();
    let mut applied = 0;
    let mut not_applied = 0;
    for attempt in 0..attempts {
        let mut tui = ssh.open(&["-H", &hosts[0], "-H", &hosts[1], "-H", &hosts[2]]);
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        tui.wait_for_line(LONG_TIMEOUT, &["web", "3/3"]);
        let victim = connected_manager(&tui);
        let witness = victim % 3 + 1;
        let force_update_count = || {
            let format = "{{.Spec.TaskTemplate.ForceUpdate}}";
            let out = lab.try_docker(witness, &["service", "inspect", "web", "--format", format]);
            String::from_utf8_lossy(&out.stdout).trim().parse::<u64>().ok()
        };
        let before = force_update_count().expect("failed to inspect the service");
        tui.select_service("web");
        tui.keys("f");
        tui.wait_for_text(SHORT_TIMEOUT, "Plan: restart");
        let power_off = lab.power_off(victim);
        tui.keys("y");
        // Vary the delay so that the power-off ranges from before the plan is checked again to
        // after the request is applied.
        std::thread::sleep(Duration::from_millis(attempt * attempt));
        power_off();
        let successes = ["converging", "verifying, ", "converged"];
        // The manager can be down before skep has connected for the write, or has checked the plan.
        let failures = ["not applied", "✗ restart web", "Nothing was sent"];
        tui.wait_until(LONG_TIMEOUT, "skep connects to another manager", |s| {
            [witness, witness % 3 + 1].iter().any(|node| {
                s.contains(&format!("● live node{node}"))
                    || s.contains(&format!("● live root@{}", lab.address(*node)))
            })
        });
        tui.wait_until(LONG_TIMEOUT, "the outcome is shown", |s| {
            successes.iter().chain(&failures).any(|t| s.contains(t)) && !s.contains("sending")
        });
        let mut after = None;
        wait(LONG_TIMEOUT, "the Swarm responds", || {
            after = force_update_count();
            after.is_some()
        });
        let screen = tui.screen();
        let shows_not_applied = failures.iter().any(|text| screen.contains(text));
        let after = after.unwrap();
        assert!(
            after == before + u64::from(!shows_not_applied),
            "attempt {attempt}: ForceUpdate {before} → {after} contradicts the screen\n{screen}"
        );
        if shows_not_applied {
            not_applied += 1
        } else {
            applied += 1
        }
        tui.quit();
        lab.start(victim);
        wait_for_managers(lab);
        lab.wait_for_replicas("web", "3");
    }
    println!("        {attempts} interrupted writes: {applied} applied, {not_applied} not applied");
    ssh.assert_no_leftovers();
}

pub fn clusters_fail_independently(lab: &Lab) {
    lab.create_web_service();
    let second = Lab::with_one_engine([1, 1]);
    second.service("shop", 2, &[]);
    let ssh = Ssh::new(&[lab, &second]);
    let config = ssh.path("skep.toml");
    fs::write(
        &config,
        format!(
            "[[cluster]]\nname = \"main\"\nendpoints = [\"{}\", \"{}\"]\n[[cluster]]\nname = \
             \"live\"\nendpoints = [\"{}\"]\nproduction = true\ncolor = \"red\"\n",
            lab.ssh_endpoint(1),
            lab.ssh_endpoint(2),
            second.ssh_endpoint(1)
        ),
    )
    .unwrap();
    let mut tui = ssh.open(&["--config", &config.display().to_string()]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("8");
    tui.wait_for_line(SHORT_TIMEOUT, &["main", "5/5", "RW"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["live", "2/2", "PROD RW"]);
    tui.keys(":cluster live\r");
    tui.wait_for_text(SHORT_TIMEOUT, "PRODUCTION live");
    tui.select_service("shop");
    // On a production cluster, even a plan that normally takes `y` requires typing the name.
    tui.keys("s3\r");
    tui.wait_for_text(SHORT_TIMEOUT, "type \"shop\" to confirm");
    tui.keys("y");
    tui.keys("\x15shop\r");
    tui.wait_for_text(LONG_TIMEOUT, "converged");
    tui.keys("[");
    tui.wait_for_line(SHORT_TIMEOUT, &["main", "● live"]);
    tui.keys("2");
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    second.crash(1);
    tui.wait_for_text(SHORT_TIMEOUT, "✗ live");
    tui.wait_for_line(SHORT_TIMEOUT, &["main", "● live"]);
    tui.keys("8");
    tui.wait_for_line(SHORT_TIMEOUT, &["live", "lost"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["main", "5/5"]);
    second.start(1);
    tui.wait_for_line(LONG_TIMEOUT, &["live", "PROD RW", "2/2"]);
    tui.keys("\x1b");
    tui.keys("]");
    tui.wait_for_text(SHORT_TIMEOUT, "PRODUCTION live");
    tui.wait_until(SHORT_TIMEOUT, "the cursor is preserved", |s| {
        s.contains("/shop") && s.lines().any(|l| l.contains('›') && l.contains("shop"))
    });
    tui.quit();
    let (code, text) = ssh.skep(&["--config", &config.display().to_string(), "snapshot"]);
    assert!(code == 0 && text.contains("CLUSTER main") && text.contains("CLUSTER live"), "{text}");
    ssh.assert_no_leftovers();
}

pub fn measures_ssh_overhead(lab: &Lab) {
    lab.create_web_service();
    let ssh = Ssh::new(&[lab]);
    let host = lab.ssh_endpoint(2);
    let median = |mut run: Box<dyn FnMut() -> Duration + '_>| {
        let mut times: Vec<Duration> = (0..5).map(|_| run()).collect();
        times.sort();
        times[2]
    };
    let skep = median(Box::new(|| {
        let tui = ssh.open(&["-H", &host]);
        let started_at = Instant::now();
        tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
        let elapsed = started_at.elapsed();
        tui.quit();
        elapsed
    }));
    let docker = median(Box::new(|| {
        let started_at = Instant::now();
        let out = Command::new("docker")
            .envs(ssh.env())
            .env("DOCKER_HOST", &host)
            .args(["service", "ls"])
            .output()
            .unwrap();
        assert!(out.status.success());
        started_at.elapsed()
    }));
    println!(
        "        first full frame over ssh {} ms, docker service ls {} ms: {:.2}x",
        skep.as_millis(),
        docker.as_millis(),
        skep.as_secs_f64() / docker.as_secs_f64()
    );
    // Measure the node's traffic at the bridge end of its veth pair.
    let total_bytes = || -> u64 {
        let read = |label: &str| -> u64 {
            let path = format!("/sys/class/net/{}/statistics/{label}_bytes", lab.host_interface(2));
            fs::read_to_string(path).unwrap().trim().parse().unwrap()
        };
        read("rx") + read("tx")
    };
    let bytes_per_minute = |label: &str| {
        let before = total_bytes();
        std::thread::sleep(Duration::from_secs(20));
        let bytes = (total_bytes() - before) * 3;
        println!("        traffic per minute, {label}: {} KB", bytes / 1_000);
        bytes
    };
    let baseline = bytes_per_minute("without skep");
    let tui = ssh.open(&["-H", &host]);
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    let idle = bytes_per_minute("idle");
    lab.docker(1, &["service", "update", "--detach", "--force", "web"]);
    let busy = bytes_per_minute("busy");
    // Traffic between managers varies by more than an idle skep adds, so don't compare the totals.
    assert!(baseline > 0 && idle > 0 && busy > 0);
    tui.quit();
}
