//! Finds the sites of hosting panels, whose routes are not in labels, behind a real
//! Traefik and nginx.

use std::{fs, process::Command};

use serde_json::{Value, json};

use super::{
    FAILURE_TIMEOUT,
    site::{build_images, traefik_program},
};
use crate::{
    lab::Lab,
    node_reach,
    reach::Ssh,
    support::{leading_json, poll},
};

const CREATE: &str = "service create -d --no-resolve-image --network panel --endpoint-mode dnsrr \
    --stop-grace-period 0s";

/// A Swarm with the applications `shop` and `crm`, and no proxy yet.
struct Panel {
    ssh: Ssh,
    lab: Lab,
}

impl Panel {
    fn new() -> Self {
        let lab = Lab::with_size([1, 1]);
        build_images(&lab);
        let panel = Self { ssh: Ssh::new(&[&lab]), lab };
        panel.docker("network create --driver=overlay --attachable panel");
        for name in ["shop", "crm"] {
            panel.docker(&format!("{CREATE} --name {name} app httpd -f -p 3000 -h /www"));
        }
        panel
    }

    fn docker(&self, line: &str) {
        self.lab.docker(1, &Vec::from_iter(line.split_whitespace()));
    }

    fn write(&self, name: &str, content: &str) -> String {
        let path = self.lab.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    fn skep(&self, line: &str) -> (i32, String) {
        let config = node_reach::config(&self.ssh, &self.lab, "", &[]);
        let endpoint = self.lab.ssh_endpoint(1);
        self.ssh.skep(&Vec::from_iter(
            ["--config", &config, "-H", &endpoint].into_iter().chain(line.split(' ')),
        ))
    }

    fn visit(&self, host: &str) {
        let url = format!("http://{}/", self.lab.address(1));
        Command::new("curl")
            .args(["--noproxy", "*", "-m", "3", "-H", &format!("Host: {host}"), &url])
            .output()
            .unwrap();
    }

    /// Visits both sites until `why` lists exactly the `expected` sites, services and states.
    fn wait_for_sites(&self, expected: &Value) -> Value {
        poll(FAILURE_TIMEOUT, || {
            ["shop.test", "crm.test"].into_iter().for_each(|host| self.visit(host));
            let why = leading_json(&self.skep("why --json").1);
            let sites = why["sites"].as_array().unwrap().iter();
            let sites = Value::from_iter(
                sites.map(|site| json!([site["site"], site["service"], site["state"]])),
            );
            if sites == *expected { Ok(why) } else { Err(format!("for {expected}: {why:#}")) }
        })
    }

    /// Moves `crm` to another port, which `--verify` must notice.
    fn break_crm(&self) {
        let config = node_reach::config(&self.ssh, &self.lab, "", &[]);
        let endpoint = self.lab.ssh_endpoint(1);
        let update = [
            "service",
            "update",
            "crm",
            "--no-resolve-image",
            "--args",
            "httpd -f -p 3001",
            "--verify",
            "10s",
            "--yes",
        ];
        let (code, text) =
            self.ssh.skep(&[&["--config", &config, "-H", &endpoint], &update[..]].concat());
        assert!(code == 1 && text.contains("crm.test"), "{text}");
    }

    fn assert_only_crm_fails(&self, why: &Value) {
        assert_eq!(why["problems"][0]["object"], "crm", "{why:#}");
        assert_eq!(leading_json(&self.skep("why shop.test --json").1)["problems"], json!([]));
        assert_eq!([self.skep("check").0, self.skep("routes").0], [0, 0], "they send no request");
    }
}

pub fn dokploy() {
    let panel = Panel::new();
    let route = |name: &str| {
        let router = json!({ "rule": format!("Host(`{name}.test`)"), "service": name, "entryPoints": ["web"] });
        let service =
            json!({ "loadBalancer": { "servers": [{ "url": format!("http://{name}:3000") }] } });
        json!({ "http": { "routers": { name: router }, "services": { name: service } } })
            .to_string()
    };
    for name in ["shop", "crm"] {
        panel.write(&format!("dynamic/{name}.yml"), &route(name));
    }
    // If skep read this file, it would find a third site.
    panel.write("dynamic/acme.json", &route("shop").replace("shop.test", "key.test"));
    let settings = "{global: {checkNewVersion: false}, entryPoints: {web: {address: ':80'}}, \
        providers: {file: {directory: /etc/dokploy/traefik/dynamic}}}";
    panel.docker(&format!(
        "run -d --name dokploy-traefik --restart always --network panel -p 80:80 -v {}:/traefik:ro \
         -v {}:/etc/traefik/traefik.yml -v {}:/etc/dokploy/traefik/dynamic traefik:v3.7.1",
        traefik_program().display(),
        panel.write("traefik.yml", settings),
        panel.lab.path("dynamic").display(),
    ));
    let sites = |state| json!([["crm.test", "crm", state], ["shop.test", "shop", "works"]]);
    assert_eq!(panel.wait_for_sites(&sites("works"))["problems"], json!([]));
    assert_eq!(panel.skep("reach http://crm.test").0, 0);
    let warns = |change| {
        panel
            .skep(&format!("service update crm --no-resolve-image --dry-run {change}"))
            .1
            .contains("crm.test")
    };
    assert_eq!(["--network-rm panel", "--label-add a=b"].map(warns), [true, false]);
    panel.break_crm();
    panel.assert_only_crm_fails(&panel.wait_for_sites(&sites("fails")));
}

pub fn caprover() {
    let panel = Panel::new();
    let servers = ["shop", "crm"].map(|name| {
        format!(
            "server {{ server_name {name}.test; set $app http://{name}:3000; location / {{ \
             proxy_pass $app; }} }}"
        )
    });
    let config = format!(
        r#"daemon off; user app; pid /tmp/pid; error_log stderr; events {{}} http {{ resolver 127.0.0.11 valid=1s ipv6=off;
        log_format main '$remote_addr - - [$time_local] "$host" "$request" $status $body_bytes_sent "-" "$http_user_agent" "-"';
        access_log /dev/stdout main; server {{ return 200 default; }} {} }}"#,
        servers.concat()
    );
    panel.docker(&format!(
        "{CREATE} --name captain-nginx --constraint node.role==manager -p \
         mode=host,target=80,published=80 --mount type=bind,src={},dst=/etc/nginx.conf web /start",
        panel.write("nginx.conf", &config)
    ));
    let sites = |service, state| {
        json!([
            ["captain-nginx:80", "captain-nginx", "untested"],
            ["crm.test", service, state],
            ["shop.test", "captain-nginx", "works"]
        ])
    };
    panel.wait_for_sites(&sites("captain-nginx", "works"));
    (0..20).for_each(|number| panel.visit(&format!("scanner{number}.test")));
    panel.break_crm();
    panel.assert_only_crm_fails(&panel.wait_for_sites(&sites("crm", "fails")));
}
