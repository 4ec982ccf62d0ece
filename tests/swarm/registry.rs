//! Lists tags and updates images with real registries.

use std::{
    fs,
    net::TcpStream,
    path::PathBuf,
    process::{Child, Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::json;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, skep_with_env, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// One node for each engine version.
const NODES: [u32; 3] = [1, 2, 3];
const USERS: [&str; 2] = ["lab", "ci"];
const PASSWORD: &str = "lab-password";
/// The bcrypt hash of [`PASSWORD`].
const PASSWORD_HASH: &str = "$2b$04$VZe.SLWy98C22NKugRKCaOohUkMmg6ZRM2VF0iQzFf1FEdFDCG9C.";

/// A registry that listens only on the lab's bridge, and that [`NODES`] trust.
pub struct Registry<'l> {
    lab: &'l Lab,
    pub address: String,
    dir: tempfile::TempDir,
    process: Child,
}

impl<'l> Registry<'l> {
    pub fn start(lab: &'l Lab) -> Self {
        let host = lab.address(254);
        let dir = tempfile::tempdir().unwrap();
        let address = format!("{host}:5443");
        let write = |name: &str, text: &str| {
            fs::write(dir.path().join(name), text).unwrap();
            dir.path().join(name).display().to_string()
        };
        let tls = rcgen::generate_simple_self_signed([host]).unwrap();
        let certificate = write("ca.crt", &tls.cert.pem());
        let key = write("key.pem", &tls.signing_key.serialize_pem());
        let htpasswd = USERS.map(|user| format!("{user}:{PASSWORD_HASH}\n")).concat();
        let settings = json!({
            "version": "0.1",
            "storage": { "filesystem": { "rootdirectory": dir.path().join("data") } },
            "http": { "addr": address, "tls": { "certificate": certificate, "key": key } },
            "auth": { "htpasswd": { "realm": "lab", "path": write("htpasswd", &htpasswd) } },
        });
        let process = Command::new(crate::tools::program("docker-registry"))
            .args(["serve", &write("registry.yml", &settings.to_string())])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("failed to start docker-registry");
        let registry = Self { lab, address, dir, process };
        fs::write(registry.login_file(), registry.docker_config(0)).unwrap();
        // The mount is private to the node, so the host doesn't trust the certificate.
        let trusted = format!("/etc/docker/certs.d/{}", registry.address);
        let script = format!(
            "mkdir -p /etc/docker && mount -t tmpfs none /etc/docker && mkdir -p {trusted} && cp \
             {certificate} {trusted}"
        );
        for node in NODES {
            assert!(lab.run_on_node(node, &script), "node{node} should trust the registry");
        }
        wait(SHORT_TIMEOUT, "the registry listens", || {
            TcpStream::connect(&registry.address).is_ok()
        });
        registry
    }

    /// Returns the content of a Docker config file with the login of one of [`USERS`].
    pub fn docker_config(&self, user: usize) -> String {
        let auth = STANDARD.encode(format!("{}:{PASSWORD}", USERS[user]));
        json!({ "auths": { &self.address: { "auth": auth } } }).to_string()
    }

    /// Returns the Docker config file that holds the login.
    fn login_file(&self) -> PathBuf {
        self.dir.path().join("config.json")
    }

    /// Returns the directory to pass to `docker --config` for the login.
    pub fn config_dir(&self) -> String {
        self.dir.path().display().to_string()
    }

    /// Pushes a new build as `image`, and leaves no copy on the node. Returns its digest.
    pub fn push(&self, image: &str, build: &str) -> String {
        import(self.lab, image, build);
        let output = self.lab.docker(1, &["--config", &self.config_dir(), "push", image]);
        self.lab.docker(1, &["image", "rm", image]);
        output.split_whitespace().rfind(|word| word.starts_with("sha256:")).unwrap().to_owned()
    }
}

impl Drop for Registry<'_> {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        for node in NODES {
            self.lab.run_on_node(node, "umount /etc/docker");
        }
    }
}

/// Creates an image on the first node, and returns its ID.
fn import(lab: &Lab, image: &str, build: &str) -> String {
    let archive = lab.path("img.tar").display().to_string();
    lab.docker(1, &["import", "--change", &format!("ENV BUILD={build}"), &archive, image])
}

fn create(lab: &Lab, name: &str, flags: &str, image: &str) {
    let line = format!(
        "service create --detach --no-resolve-image --name {name} --stop-grace-period 1s \
         --update-parallelism 0 --update-monitor 1s {flags} {image} sleep 100000"
    );
    lab.docker(1, &line.split_whitespace().collect::<Vec<_>>());
}

/// Waits until every one of [`NODES`] runs a task with `image`.
fn wait_for_tasks(lab: &Lab, image: &str) {
    let format = "{{.Image}} {{.CurrentState}}";
    wait(LONG_TIMEOUT, "the nodes run the private image", || {
        let tasks = lab.docker(1, &["service", "ps", "--no-trunc", "--format", format, "private"]);
        tasks.matches(&format!("{image} Running")).count() == NODES.len()
    });
}

pub fn updates_private_image(lab: &Lab) {
    lab.create_web_service();
    let registry = Registry::start(lab);
    let image = format!("{}/team/app:1", registry.address);
    let first = registry.push(&image, "first");
    create(lab, "private", "--mode global --constraint node.role==manager", "lab/app:1.0");
    import(lab, "rebuilt/app:1", "old");
    create(lab, "rebuilt", "--constraint node.hostname==node1", "rebuilt/app:1");
    lab.wait_for_replicas("private", "3");
    lab.wait_for_replicas("rebuilt", "1");

    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let endpoint = lab.endpoint(1);
    let args = ["--config", config.as_str(), "-H", endpoint.as_str()];
    let docker_home = tempfile::tempdir().unwrap();
    let mut env = ssh.env();
    env.push(("DOCKER_CONFIG".into(), docker_home.path().display().to_string()));
    env.push(("SSL_CERT_FILE".into(), format!("{}/ca.crt", registry.config_dir())));
    let mut tui = Tui::start_with_env(80, 24, &args, &env);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.select_service("private");
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "image:");
    tui.keys(&format!("\x15{image}\r"));
    tui.wait_for_text(LONG_TIMEOUT, "docker login");
    tui.keys("\x1b");
    fs::copy(registry.login_file(), docker_home.path().join("config.json")).unwrap();
    tui.keys("\r");
    tui.wait_for_text(LONG_TIMEOUT, "The nodes can't pull");
    tui.keys("\x12");
    tui.wait_for_text(LONG_TIMEOUT, "stores your login");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "private"]);
    wait_for_tasks(lab, &format!("{image}@{first}"));
    let platforms = lab.inspect("private", "{{json .Spec.TaskTemplate.Placement.Platforms}}");
    // The containerd image store pushes an OCI manifest, for which Docker reports no platform.
    let store = lab.docker(1, &["info", "--format", "{{json .DriverStatus}}"]);
    assert!(platforms.contains("linux") || store.contains("containerd"), "{platforms}");

    let second = registry.push(&image, "second");
    import(lab, "rebuilt/app:1", "new");
    let (code, text) =
        skep_with_env(&[&args[..], &["images", "--outdated", "--json"]].concat(), &env);
    assert_eq!(code, 0, "{text}");
    let json = leading_json(&text);
    let service =
        |name: &str| json["services"].as_array().unwrap().iter().find(|s| s["name"] == name);
    assert_eq!(service("private").unwrap()["status"], "outdated", "{text}");
    assert_eq!(service("private").unwrap()["latest_digest"], second, "{text}");
    assert_eq!(service("rebuilt").unwrap()["stale_tasks"], json!(["rebuilt.1"]), "{text}");
    // The nodes have no route out of the lab, so Docker Hub is unreachable.
    let error = service("web").unwrap()["error"].as_str().unwrap();
    assert!(error.contains("the registry is unreachable"), "{text}");

    tui.keys("U");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "private", "outdated"]);
    tui.keys("\r");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: update image of private");
    tui.keys("y");
    wait_for_tasks(lab, &format!("{image}@{second}"));

    // The next version is released from the list of tags, which needs the login.
    let next = format!("{}/team/app:2", registry.address);
    let third = registry.push(&next, "third");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "private"]);
    tui.keys("u");
    tui.wait_for_text(LONG_TIMEOUT, "2 tags");
    tui.keys("\x1b[A\r");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: update image of private");
    tui.keys("y");
    wait_for_tasks(lab, &format!("{next}@{third}"));
    tui.quit();
    let audit = fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    assert!(audit.contains(&second) && !audit.contains("lab-password"));
    ssh.assert_no_leftovers();
}

/// A registry without TLS or a login listens on the manager's loopback, and skep connects over SSH.
pub fn lists_tags_on_the_managers_loopback(lab: &Lab) {
    struct Running(Child);
    impl Drop for Running {
        fn drop(&mut self) {
            let _ = self.0.kill();
            let _ = self.0.wait();
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let settings = json!({
        "version": "0.1",
        "storage": { "filesystem": { "rootdirectory": dir.path().join("data") } },
        "http": { "addr": "127.0.0.1:5055" },
    });
    fs::write(dir.path().join("registry.yml"), settings.to_string()).unwrap();
    let mut command = lab.command_in_network(1);
    command.arg(crate::tools::program("docker-registry")).arg("serve");
    command.arg(dir.path().join("registry.yml")).stdout(Stdio::null()).stderr(Stdio::null());
    let _registry = Running(command.spawn().expect("failed to start docker-registry"));
    let push = |tag: &str, build: &str| {
        let image = format!("127.0.0.1:5055/team/app:{tag}");
        import(lab, &image, build);
        wait(SHORT_TIMEOUT, "the push succeeds", || {
            lab.try_docker(1, &["push", &image]).status.success()
        });
        lab.docker(1, &["image", "inspect", "--format", "{{index .RepoDigests 0}}", &image])
    };
    let digest = |reference: &str| reference.trim().split_once('@').unwrap().1.to_owned();
    push("1.10", "newer");
    let first = digest(&push("1.9", "first"));
    let image = format!("127.0.0.1:5055/team/app:1.9@{first}");
    create(lab, "local", "--constraint node.hostname==node1", &image);
    lab.wait_for_replicas("local", "1");
    let second = digest(&push("1.9", "second"));

    let ssh = Ssh::new(&[lab]);
    let mut tui = ssh.open(&["-H", &lab.ssh_endpoint(1)]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.select_service("local");
    tui.keys("u");
    tui.wait_for_text(LONG_TIMEOUT, "2 tags");
    tui.wait_for_text(LONG_TIMEOUT, "1.10");
    // The unchanged tag stands for the build that was pushed again.
    tui.keys("\r");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: update image of local");
    tui.keys("y");
    wait(LONG_TIMEOUT, "the service has the new build", || {
        lab.inspect("local", "{{.Spec.TaskTemplate.ContainerSpec.Image}}").contains(&second)
    });
    tui.quit();
    ssh.assert_no_leftovers();
}
