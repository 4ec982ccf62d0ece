//! Follows the requests of a site to a server that no spec names, and that logs nothing.

use std::time::Duration;

use serde_json::Value;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, skep_with_env, wait},
};

const TIMEOUT: Duration = Duration::from_secs(300);

/// Serves the store's only row, or an error page.
const WEB: &str = r#"busybox mkdir -p /www/cgi-bin; cat >/www/cgi-bin/index.cgi <<'END'
#!/bin/sh
row=$(wget -q -O- chain_store/row 2>&-) || echo 'Status: 500 Internal Server Error'
echo Content-Type: text/plain; echo; echo "$row"
END
busybox chmod +x /www/cgi-bin/index.cgi; exec httpd -f -h /www"#;

const STORE: &str = "echo 42 >/${FILE:-row}; httpd -f -h / & echo $! >/pid; sleep 9999";

/// Like [`WEB`], with a timeout, an access log and one visitor a second.
const VISITED_WEB: &str = r#"busybox mkdir -p /www/cgi-bin; cat >/www/cgi-bin/index.cgi <<'END'
#!/bin/sh
row=$(busybox timeout 4 wget -q -O- chain_store/cgi-bin/row 2>&-)
case $? in 0) status=200 ;; 1) status=502 ;; *) status=504 ;; esac
echo "192.0.2.1 - - [01/Jan/2027:00:00:00 +0000] \"GET / HTTP/1.1\" $status 3 \"-\" \"$HTTP_USER_AGENT\"" >/proc/1/fd/1
echo "Status: $status Done"; echo Content-Type: text/plain; echo; echo "$row"
END
busybox chmod +x /www/cgi-bin/index.cgi; httpd -h /www
while sleep 1; do wget -q -U Mozilla/5.0 -O /dev/null 127.0.0.1 2>&- & done"#;

/// Like [`STORE`], but each row takes about a tenth of a second to compute.
const COMPUTING_STORE: &str = r#"busybox mkdir /cgi-bin; cat >/cgi-bin/row <<'END'
#!/bin/sh
i=0; while [ $i -lt 50000 ]; do i=$((i + 1)); done; echo Content-Type: text/plain; echo; echo 42
END
busybox chmod +x /cgi-bin/row; httpd -f -h / & echo $! >/pid; sleep 9999"#;

struct Site<'l> {
    lab: &'l Lab,
    ssh: Ssh,
    config: String,
}

impl<'l> Site<'l> {
    /// Starts the store on node 1 with `endpoint_mode`, and the site on `node`.
    fn start(lab: &'l Lab, node: u32, endpoint_mode: &str, [web, store]: [&str; 2]) -> Self {
        let create = |name: &str, node: u32, flags: &str, script: &str| {
            let line = format!(
                "service create -d --no-resolve-image --name {name} --network chain \
                 --stop-grace-period 0s --update-monitor 1s --label \
                 com.docker.stack.namespace=chain --constraint node.hostname==node{node} {flags} \
                 lab/app:1.0 sh -c"
            );
            lab.docker(1, &Vec::from_iter(line.split_whitespace().chain([script])));
            lab.wait_for_replicas(name, "1");
        };
        create("chain_store", 1, &format!("--endpoint-mode {endpoint_mode}"), store);
        create("chain_web", node, "--endpoint-mode dnsrr -p mode=host,target=80,published=80", web);
        let ssh = Ssh::new(&[lab]);
        let vm_socket =
            (endpoint_mode == "vip").then_some((node, "socket = \"/var/run/docker.sock\""));
        let site = Self { lab, config: config(&ssh, lab, "", vm_socket.as_slice()), ssh };
        site.wait_until_healthy();
        site
    }

    fn skep(&self, line: &str) -> (i32, String) {
        let endpoint = self.lab.ssh_endpoint(1);
        let options = ["--config", &self.config, "-H", &endpoint];
        // An emulated node is too slow for the default time limit.
        let env = [self.ssh.env(), vec![("SKEP_EVIDENCE_TIMEOUT".into(), "3m".into())]].concat();
        skep_with_env(&Vec::from_iter(options.into_iter().chain(line.split(' '))), &env)
    }

    fn why(&self) -> Value {
        leading_json(&self.skep("why chain_web --json").1)
    }

    fn wait_until_healthy(&self) {
        wait(TIMEOUT, "the site works and has no problem", || {
            let answer = self.why();
            answer["sites"][0]["state"] == "works" && answer["problems"][0].is_null()
        });
    }

    fn signal_store(&self, signal: &str) {
        let container = self.lab.docker(1, &["ps", "-q", "--filter=name=chain_store.1"]);
        self.lab
            .docker(1, &["exec", &container, "sh", "-c", &format!("kill -{signal} $(cat /pid)")]);
    }

    /// Waits until the failing requests have a cause, and returns that problem. The store must be
    /// the cause.
    fn traced_problem(&self) -> Value {
        let mut problem = Value::Null;
        wait(TIMEOUT, "the failing requests have a cause", || {
            problem = self.why()["problems"][0].clone();
            println!("        {}", problem["message"]);
            problem["certainty"] == "cause" && problem["chain"][0]["object"] == "chain_web:80"
        });
        assert_eq!(problem["object"], "chain_store", "{problem:#}");
        problem
    }

    fn update_store(&self, flag: &str) {
        self.lab.docker(1, &["service", "update", "-q", "--no-resolve-image", flag, "chain_store"]);
    }

    /// Lets the site work for so long that the last fault and its fix can't coincide with
    /// the next one.
    fn recover(&self) {
        self.wait_until_healthy();
        std::thread::sleep(Duration::from_secs(60));
    }

    fn assert_hang_is_traced(&self) {
        self.signal_store("STOP");
        let mut problems = Vec::new();
        // A timeout is excused just after the tasks have started.
        wait(TIMEOUT, "the failing site leads to the store", || {
            problems.clone_from(self.why()["problems"].as_array().unwrap());
            problems.iter().for_each(|problem| println!("        {}", problem["message"]));
            problems.iter().any(|p| p["rule"] == "site-failing" && p["object"] == "chain_store")
        });
        assert_eq!(problems.len(), 1, "{problems:?}");
        let chain = problems[0]["chain"].as_array().unwrap().iter().map(|link| &link["object"]);
        assert_eq!(Vec::from_iter(chain), ["chain_web:80", "chain_web", "chain_store"]);
        self.signal_store("CONT");
        self.wait_until_healthy();
    }
}

pub fn bad_release_and_hang_of_a_server_are_found_by_its_site(lab: &Lab) {
    lab.docker(1, &["network", "create", "--driver=overlay", "chain"]);
    let site = Site::start(lab, 1, "dnsrr", [WEB, STORE]);
    let release = |variable| {
        site.skep(&format!(
            "service update chain_store --env-add {variable} --yes --verify 4s \
             --rollback-on-failure"
        ))
    };
    let (code, text) = release("TZ=UTC");
    assert_eq!(code, 0, "{text}");
    let (code, text) = release("FILE=other");
    assert_eq!(code, 1, "{text}");
    assert_eq!(lab.inspect("chain_store", "{{.Spec.TaskTemplate.ContainerSpec.Env}}"), "[TZ=UTC]");
    site.wait_until_healthy();
    site.assert_hang_is_traced();
}

/// Runs the site on the virtual machine `node`, whose sockets show only the store's virtual IP.
pub fn faults_are_traced_through_a_virtual_ip(lab: &Lab, node: u32) {
    lab.docker(1, &["node", "update", "--availability=active", &format!("node{node}")]);
    lab.docker(1, &["network", "create", "--driver=overlay", "chain"]);
    Site::start(lab, node, "vip", [WEB, STORE]).assert_hang_is_traced();
    lab.docker(1, &["service", "rm", "chain_web", "chain_store"]);

    let site = Site::start(lab, node, "vip", [VISITED_WEB, COMPUTING_STORE]);
    site.recover();
    site.update_store("--replicas=0");
    // No spec, log or open socket names the store now, so only the timing points to it.
    wait(TIMEOUT, "the stopped store is a lead", || {
        let problem = site.why()["problems"][0].clone();
        println!("        {} {}", problem["message"], problem["leads"]);
        problem["certainty"] == "lead" && problem["leads"][0]["object"] == "chain_store"
    });
    site.update_store("--replicas=2");
    site.recover();
    site.signal_store("STOP");
    site.traced_problem();
    site.signal_store("CONT");
    site.recover();
    site.update_store("--limit-cpu=0.02");
    let problem = site.traced_problem();
    assert!(problem["next_steps"].to_string().contains("--limit-cpu"), "{problem:#}");

    site.update_store("--limit-cpu=0");
    let variable = "--env-add=STORE_URL=http://chain_store";
    lab.docker(1, &["service", "update", "-q", "--no-resolve-image", variable, "chain_web"]);
    site.recover();
    site.update_store("--replicas=0");
    let problem = site.traced_problem();
    assert!(problem["next_steps"].to_string().contains("scale chain_store=2"), "{problem:#}");
}
