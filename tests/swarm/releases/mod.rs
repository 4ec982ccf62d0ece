//! Judges `--verify` and `skep errors` by releases of real programs in Python, JavaScript and Perl.
//!
//! The programs are in this directory, and run with the host's interpreters.

use std::{fs, process::Command, thread, time::Duration};

use serde_json::{Value, json};

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, wait},
};

const PYTHON: &str = "/usr/bin/python3 /app/shop.py";
const NODE: &str = "/usr/bin/node /app/cart.js";
const PERL: &str = "/usr/bin/perl /app/feed.pl";
const SITE: &str = "/usr/bin/python3 -I /app/site.py";
const TIMEOUT: Duration = Duration::from_secs(120);

/// Each bad release with its program, and the text that identifies its fault.
const BAD: [(&str, &str, &str); 5] = [
    ("tenth-fails", PYTHON, "KeyError: 'price'"),
    ("undefined-cart", NODE, "TypeError: Cannot read properties of undefined"),
    ("feed-fails", PERL, "GET /feed"),
    ("loopback", NODE, "127.0.0.1:8080"),
    ("dies-later", PERL, "lost the queue"),
];

/// The harmless releases, apart from those that involve PostgreSQL.
/// Each program always logs errors.
const HARMLESS: [(&str, &str); 8] = [
    ("same-python", PYTHON),
    ("same-node", NODE),
    ("same-perl", PERL),
    ("warms-up", PYTHON),
    ("mentions-errors", NODE),
    ("slow-start", PERL),
    ("one-error", PERL),
    ("stack", PERL),
];

struct Site<'l> {
    lab: &'l Lab,
    ssh: Ssh,
    config: String,
}

impl<'l> Site<'l> {
    fn new(lab: &'l Lab) -> Self {
        let ssh = Ssh::new(&[lab]);
        Self { lab, config: config(&ssh, lab, "", &[]), ssh }
    }

    fn skep(&self, line: &str) -> (i32, String) {
        let endpoint = self.lab.ssh_endpoint(1);
        let options = ["--config", &self.config, "-H", &endpoint];
        self.ssh.skep(&Vec::from_iter(options.into_iter().chain(line.split(' '))))
    }

    /// Writes the Compose file of a stack with one service, `app`, and returns its path.
    fn compose_file(&self, stack: &str, program: &str, port: u16, env: Value) -> String {
        let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm/releases");
        let system = ["/usr", "/lib", "/lib64"].into_iter().filter(|dir| fs::exists(dir).unwrap());
        let volumes =
            system.map(|dir| format!("{dir}:{dir}:ro")).chain([format!("{source}:/app:ro")]);
        // The nodes have no IPVS.
        let mut app = json!({
            "image": "lab/app:1.0", "command": program, "environment": env,
            "volumes": Vec::from_iter(volumes), "stop_grace_period": "0s",
            "ports": [{ "target": 8080, "published": port, "mode": "host" }],
            "deploy": { "endpoint_mode": "dnsrr", "update_config": { "monitor": "1s" } },
        });
        if program == SITE {
            app["deploy"]["labels"] = json!({ "skep.probe": "/" });
        }
        let mut networks = json!({ "default": { "name": "bridge", "external": true } });
        if !app["environment"]["DB_HOST"].is_null() {
            (app["networks"], networks) =
                (json!(["back"]), json!({ "back": { "external": true } }));
        }
        let file = self.ssh.path(&format!("{stack}.yml"));
        let content = json!({ "version": "3.9", "services": { "app": app }, "networks": networks });
        fs::write(&file, content.to_string()).unwrap();
        file.display().to_string()
    }

    /// Deploys the first version of a program.
    fn start(&self, stack: &str, program: &str, port: u16, env: Value) {
        let file = self.compose_file(stack, program, port, env);
        self.lab.docker(1, &["stack", "deploy", "--resolve-image=never", "-c", &file, stack]);
    }

    /// Waits until a first version has logged enough to show what is normal.
    fn wait_for_baseline(&self, stack: &str, lines: usize) {
        wait(TIMEOUT, &format!("{stack} has logged {lines} lines"), || {
            let log = self.lab.try_docker(1, &["service", "logs", &format!("{stack}_app")]);
            log.stdout.iter().chain(&log.stderr).filter(|byte| **byte == b'\n').count() >= lines
        });
    }

    /// Updates a stack's service to the release of the same name.
    fn update(&self, name: &str, period: &str) -> (i32, String) {
        self.skep(&format!(
            "service update {name}_app --env-add RELEASE={name} --yes --verify {period} \
             --rollback-on-failure"
        ))
    }

    fn deploy(&self, stack: &str, file: &str, period: &str) -> (i32, String) {
        self.skep(&format!(
            "stack deploy {stack} -c {file} --resolve-image never --yes --verify {period} \
             --rollback-on-failure"
        ))
    }

    fn runs_first_version(&self, stack: &str) -> bool {
        let format = "{{.Spec.TaskTemplate.ContainerSpec.Env}}";
        self.lab.inspect(&format!("{stack}_app"), format).contains("RELEASE=first")
    }

    fn errors(&self, stack: &str) -> Vec<Value> {
        let (code, text) = self.skep(&format!("errors {stack} --json"));
        assert_eq!(code, 0, "{text}");
        leading_json(&text)["errors"].as_array().unwrap().clone()
    }

    /// Asserts that a release passed, and not merely because something could not be checked.
    fn assert_passed(&self, name: &str, (code, text): (i32, String)) {
        assert!(code == 0 && !text.contains("not checked"), "{name}: {text}");
    }
}

fn first_version() -> Value {
    json!({ "RELEASE": "first" })
}

/// Returns the number of lines that a program logs in about seven seconds.
fn baseline_lines(program: &str) -> usize {
    match program {
        PYTHON => 48,
        NODE => 8,
        _ => 16,
    }
}

pub fn bad_deploy_is_rolled_back(lab: &Lab) {
    let site = Site::new(lab);
    site.start("feed", PERL, 9100, first_version());
    site.wait_for_baseline("feed", baseline_lines(PERL));
    let file = site.compose_file("feed", PERL, 9100, json!({ "RELEASE": "feed-fails" }));
    let (code, text) = site.deploy("feed", &file, "6s");
    assert!(code == 1 && text.contains("GET /feed") && !text.contains("GET /legacy"), "{text}");
    assert!(site.runs_first_version("feed"), "{text}");
    let mut patterns = Vec::from_iter(site.errors("feed").iter().map(|e| e["pattern"].to_string()));
    patterns.sort();
    assert_eq!(patterns, [r#""500 GET /feed""#, r#""503 GET /legacy""#]);
}

pub fn bad_releases_fail_and_harmless_ones_pass() {
    let lab = Lab::with_size([1, 1]);
    let site = &Site::new(&lab);
    start_database(&lab);
    let releases = BAD.map(|(name, program, _)| (name, program)).into_iter().chain(HARMLESS);
    for ((name, program), port) in releases.clone().zip(9100..) {
        site.start(name, program, port, first_version());
    }
    site.start("client", PYTHON, 9099, json!({ "RELEASE": "first", "DB_HOST": "db" }));
    for (name, program) in releases.chain([("client", PYTHON)]) {
        site.wait_for_baseline(name, baseline_lines(program));
    }
    thread::scope(|scope| {
        for (name, _, fault) in BAD {
            scope.spawn(move || {
                let (code, text) = site.update(name, "30s");
                assert!(code == 1 && text.contains(fault), "{name}: {text}");
                assert!(site.runs_first_version(name), "{name}: {text}");
            });
        }
        for ((name, program), port) in HARMLESS.into_iter().zip(9100 + BAD.len() as u16..) {
            scope.spawn(move || {
                let file = site.compose_file(name, program, port, json!({ "RELEASE": name }));
                let result = match name {
                    "stack" => site.deploy(name, &file, "30s"),
                    _ => site.update(name, "30s"),
                };
                site.assert_passed(name, result);
                assert!(!site.runs_first_version(name), "{name}");
            });
        }
        scope.spawn(|| restart_database_during_a_release(site));
    });
}

/// Releases each quirk of `site.py` twice: alone, and together with a real outage.
pub fn quirks_of_sites_pass_and_hide_no_outage(lab: &Lab) {
    let site = &Site::new(lab);
    let releases =
        ["api", "limited", "streamed"].into_iter().flat_map(|kind| [(kind, false), (kind, true)]);
    thread::scope(|scope| {
        for ((kind, is_broken), port) in releases.zip(9100..) {
            scope.spawn(move || {
                let name = format!("{kind}{}", if is_broken { "-broken" } else { "" });
                site.start(&name, SITE, port, json!({ "RELEASE": "first", "KIND": kind }));
                site.wait_for_baseline(&name, 10);
                let (code, text) = site.update(&name, "20s");
                assert_eq!(
                    (code, site.runs_first_version(&name)),
                    (is_broken.into(), is_broken),
                    "{name}: {text}"
                );
                if !is_broken {
                    let (_, text) = site.skep(&format!("why {name} --json"));
                    assert_eq!(leading_json(&text)["problems"], json!([]), "{name}");
                }
            });
        }
    });
}

/// Verifies two releases: a restart of PostgreSQL, and an update of a client that the restart hits.
fn restart_database_during_a_release(site: &Site<'_>) {
    thread::scope(|scope| {
        scope.spawn(|| site.assert_passed("client", site.update("client", "80s")));
        wait(TIMEOUT, "the client's new task has started", || {
            let log = site.lab.try_docker(1, &["service", "logs", "client_app"]);
            String::from_utf8_lossy(&log.stderr).matches("INFO - starting").count() == 2
        });
        site.assert_passed("db", site.skep("service update db --force --yes --verify 30s"));
    });
    let errors = site.errors("client");
    let is_new = |error: &Value| error["new"] == true;
    assert!(errors.iter().any(is_new), "the client should have noticed the restart: {errors:?}");
}

fn start_database(lab: &Lab) {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm/workload/images");
    let built = Command::new(script).arg(lab.path("images")).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    let archive = lab.path("images/db.tar").display().to_string();
    lab.docker(2, &["import", "-c", "USER app", &archive, "db"]);
    lab.docker(1, &["network", "create", "--driver=overlay", "back"]);
    let create = "service create -d --no-resolve-image --name db --network back --endpoint-mode \
        dnsrr --constraint node.role==worker --mount source=db,target=/data --stop-signal INT \
        --publish mode=host,target=5432,published=5432 --update-monitor 1s db sh -c";
    // Without the pause, a restart can fit between two queries of the client.
    lab.docker(1, &Vec::from_iter(create.split_whitespace().chain(["sleep 4; exec /start"])));
    wait(TIMEOUT, "PostgreSQL is ready", || {
        let log = lab.try_docker(1, &["service", "logs", "db"]);
        String::from_utf8_lossy(&log.stderr).contains("ready to accept connections")
    });
}
