//! A shop behind Traefik, as three Compose files that a mutation can edit.

use std::{fs, process::Command, time::Duration};

use serde_json::{Value, json};

use crate::{
    lab::Lab,
    node_reach,
    reach::Ssh,
    support::{leading_json, wait},
};

const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, PartialEq)]
pub struct Stacks {
    /// Traefik.
    pub edge: Value,
    /// The application and its database.
    pub shop: Value,
    /// Another team's stack, or null.
    pub other: Value,
    /// The URL that must respond with the shop's page.
    pub url: String,
}

/// Returns a service with the settings that make it quick to replace. The nodes have no IPVS.
pub fn service(image: &str, networks: &[&str]) -> Value {
    json!({
        "image": image, "networks": networks, "stop_grace_period": "0s", "environment": {},
        "deploy": {
            "endpoint_mode": "dnsrr", "labels": {},
            "update_config": { "monitor": "1s", "parallelism": 0 },
            "restart_policy": { "delay": "1s" },
        },
    })
}

/// Returns an application whose router and Traefik service are both called `name`.
pub fn app(stack: &str, name: &str) -> Value {
    let mut app = service("app", &["edge", "back"]);
    app["command"] = json!(["sh", "-c", "echo starting; exec httpd -f -p 8080 -h /www"]);
    app["environment"] = json!({ "STACK": stack, "DB_HOST": "db" });
    app["deploy"]["labels"] = json!({
        "traefik.enable": "true",
        "traefik.swarm.network": "edge",
        format!("traefik.http.routers.{name}.rule"): format!("Host(`{stack}.test`)"),
        format!("traefik.http.services.{name}.loadbalancer.server.port"): "8080",
    });
    app
}

pub fn stack(services: Value) -> Value {
    let networks = json!({ "edge": { "external": true }, "back": {} });
    json!({ "version": "3.9", "services": services, "networks": networks })
}

pub fn traefik_program() -> std::path::PathBuf {
    crate::tools::program("traefik")
}

impl Stacks {
    fn new(lab: &Lab) -> Self {
        let program = traefik_program();
        let port = |port: u16| json!({ "target": port, "published": port, "mode": "host" });
        let mut traefik = service("traefik:v3.7.1", &["edge"]);
        traefik["command"] = json!([
            "--providers.swarm.exposedByDefault=false",
            "--providers.swarm.refreshSeconds=1",
            "--providers.providersThrottleDuration=100ms",
            "--serversTransport.forwardingTimeouts.dialTimeout=1s",
            "--entryPoints.web.address=:80",
            "--entryPoints.websecure.address=:443",
            "--global.checkNewVersion=false",
            "--api.insecure",
        ]);
        traefik["ports"] = json!([port(80), port(443), port(8080)]);
        traefik["volumes"] = json!([
            format!("{}:/var/run/docker.sock:ro", lab.path("{{.Node.Hostname}}.sock").display()),
            format!("{}:/traefik:ro", program.display()),
        ]);
        traefik["deploy"]["placement"] = json!({ "constraints": ["node.role==manager"] });
        // The database gets its row whenever it starts.
        let mut db = service("db", &["back"]);
        db["command"] = json!(["sh", "-c", format!("{SEED}; exec /start")]);
        let mut app = app("shop", "shop");
        app["deploy"]["placement"] = json!({ "constraints": ["node.role==worker"] });
        app["deploy"]["labels"]["skep.probe"] = "/cgi-bin/page".into();
        Self {
            edge: stack(json!({ "traefik": traefik })),
            shop: stack(json!({ "app": app, "db": db })),
            other: Value::Null,
            url: "http://shop.test/cgi-bin/page".into(),
        }
    }

    /// Returns the full names of the services that are added, removed or different in `new`.
    pub fn services_that_differ(&self, new: &Self) -> Vec<String> {
        let mut names = Vec::new();
        for (stack, old, new) in [
            ("edge", &self.edge, &new.edge),
            ("shop", &self.shop, &new.shop),
            ("other", &self.other, &new.other),
        ] {
            let old = &old["services"];
            let new = &new["services"];
            let all =
                [old, new].into_iter().filter_map(Value::as_object).flat_map(|map| map.keys());
            let changed = all.filter(|name| old[name] != new[name]);
            names.extend(changed.map(|name| format!("{stack}_{name}")));
        }
        names.sort();
        names.dedup();
        names
    }

    /// Returns the host and the port that the application connects to.
    pub fn database(&self) -> String {
        let env = &self.shop["services"]["app"]["environment"];
        format!(
            "{}:{}",
            env["DB_HOST"].as_str().unwrap(),
            env["DB_PORT"].as_str().unwrap_or("5432")
        )
    }
}

/// Inserts the shop's row into a new database, and adds a user that may not connect.
const SEED: &str = "echo 'INSERT INTO rows VALUES (42); CREATE ROLE batch LOGIN CONNECTION LIMIT \
    0' | /usr/lib/postgresql/*/bin/postgres --single -D /seed postgres";

pub struct Site<'l> {
    pub lab: &'l Lab,
    ssh: Ssh,
    original: Stacks,
    pub stacks: Stacks,
    /// The number of times that Traefik was waited for.
    polls: u32,
}

impl<'l> Site<'l> {
    pub fn start(lab: &'l Lab) -> Self {
        build_images(lab);
        for node in [1, 2] {
            let socket = lab.path(&format!("n{node}/docker.sock"));
            std::os::unix::fs::symlink(socket, lab.path(&format!("node{node}.sock"))).unwrap();
        }
        lab.docker(1, &["network", "create", "--driver=overlay", "edge"]);
        let marker = "service create -d --no-resolve-image --name marker --network edge \
                      --endpoint-mode dnsrr app httpd -f -p 8080 -h /www";
        lab.docker(1, &Vec::from_iter(marker.split_whitespace()));
        let original = Stacks::new(lab);
        let stacks = Stacks { edge: Value::Null, shop: Value::Null, ..original.clone() };
        Self { lab, ssh: Ssh::new(&[lab]), original, stacks, polls: 0 }
    }

    /// Undoes the last mutation, and waits until the shop works.
    pub fn restore(&mut self) {
        self.deploy(self.original.clone());
        wait(TIMEOUT, "the shop works", || (0..3).all(|_| self.request_succeeds()));
    }

    /// Deploys the stacks that have changed, and returns the warnings of their plans about routes
    /// and names.
    pub fn deploy(&mut self, stacks: Stacks) -> Vec<String> {
        let old = std::mem::replace(&mut self.stacks, stacks.clone());
        let mut warnings = Vec::new();
        for (name, old, new) in [
            ("edge", old.edge, stacks.edge),
            ("shop", old.shop, stacks.shop),
            ("other", old.other, stacks.other),
        ] {
            if new == old {
                continue;
            }
            let file = self.lab.path(&format!("{name}.yml")).display().to_string();
            fs::write(&file, new.to_string()).unwrap();
            let options = [name, "--resolve-image=never", "--prune", "-c", &file];
            let (code, output) = if new.is_null() {
                self.run(&["stack", "rm", "--yes", name])
            } else {
                let (_, plan) = self.skep_json(&[&["stack", "plan"], &options[..]].concat());
                let texts = plan["warnings"].as_array().unwrap().iter().filter_map(Value::as_str);
                let is_routine = |text: &&str| {
                    ["No digest", "Networks that"].iter().any(|t| text.starts_with(t))
                };
                warnings.extend(texts.filter(|text| !is_routine(text)).map(str::to_owned));
                self.run(&[&["stack", "deploy", "--yes"], &options[..]].concat())
            };
            assert_eq!(code, 0, "{output}");
        }
        self.wait_for_traefik();
        warnings
    }

    /// Waits until Traefik has read the current labels. A mutation of Traefik may prevent that.
    pub fn wait_for_traefik(&mut self) {
        if self.stacks.edge != self.original.edge && self.stacks.shop == self.original.shop {
            let has_started = || {
                ["http", "https"].iter().any(|s| !self.get(&format!("{s}://none.test/")).is_empty())
            };
            return wait(TIMEOUT, "Traefik responds", has_started);
        }
        self.polls += 1;
        let host = format!("poll{}.test", self.polls);
        let labels = [
            "enable=true".to_owned(),
            "http.services.marker.loadbalancer.server.port=8080".to_owned(),
            format!("http.routers.marker.rule=Host(`{host}`)"),
        ];
        let [a, b, c] = labels.map(|label| format!("--label-add=traefik.{label}"));
        self.lab
            .docker(1, &["service", "update", "-d", "--no-resolve-image", &a, &b, &c, "marker"]);
        wait(TIMEOUT, "Traefik has polled", || self.get(&format!("http://{host}/")) == "ready");
    }

    pub fn request_succeeds(&self) -> bool {
        self.get(&self.stacks.url) == "shop"
    }

    /// Returns the body of the response from the node that runs Traefik.
    pub fn get(&self, url: &str) -> String {
        let constraint =
            &self.stacks.edge["services"]["traefik"]["deploy"]["placement"]["constraints"][0];
        let node = self.lab.address(if constraint == "node.role==worker" { 2 } else { 1 });
        let mut curl = Command::new("curl");
        curl.args([
            "-sLk",
            "--noproxy",
            "*",
            "-m",
            "10",
            "--connect-to",
            &format!("::{node}:"),
            url,
        ]);
        String::from_utf8_lossy(&curl.output().unwrap().stdout).into_owned()
    }

    pub fn run(&self, args: &[&str]) -> (i32, String) {
        self.run_as_given(&[&["-H", &self.lab.ssh_endpoint(1)], args].concat())
    }

    /// Runs skep with arguments that have to name the cluster themselves.
    pub fn run_as_given(&self, args: &[&str]) -> (i32, String) {
        assert_eq!(args[..2], ["-H", &self.lab.ssh_endpoint(1)]);
        let config = node_reach::config(&self.ssh, self.lab, "", &[]);
        self.ssh.skep(&[&["--config", &config], args].concat())
    }

    pub fn skep_json(&self, args: &[&str]) -> (i32, Value) {
        let (code, text) = self.run(&[args, &["--json"]].concat());
        (code, leading_json(&text))
    }
}

/// Imports the images `db`, `app`, `web` and `traefik` on both nodes. Traefik's program is mounted.
pub fn build_images(lab: &Lab) {
    let dir = lab.path("images");
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm");
    let script = r#""$0/workload/images" "$1" && cd "$1" && mkdir -p app/bin app/www/cgi-bin &&
        cp /bin/busybox app/bin && cp "$0/wiring/page" app/www/cgi-bin && printf ready >app/www/index.html &&
        for applet in sh httpd nc nslookup grep printf sleep; do ln -s busybox app/bin/$applet; done &&
        tar -c -C app -f app.tar ."#;
    let built = Command::new("sh").args(["-c", script, source]).arg(&dir).output().unwrap();
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    for node in [1, 2] {
        for (archive, change, image) in [
            ("db.tar", "USER app", "db"),
            ("app.tar", "USER 0", "app"),
            ("web.tar", "USER 0", "web"),
            // Traefik needs the dynamic loader, which this archive has.
            ("db.tar", r#"ENTRYPOINT ["/traefik"]"#, "traefik:v3.7.1"),
        ] {
            lab.docker(
                node,
                &["import", "-c", change, &dir.join(archive).display().to_string(), image],
            );
        }
    }
}
