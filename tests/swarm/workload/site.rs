//! The Swarm that the cells run on, with its images, its registry and its storage.

use std::{
    fs,
    io::{Read, Write},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::Command,
    thread,
};

use serde_json::Value;

use super::Route;
use crate::{lab::Lab, reach::Ssh, registry::Registry};

pub const NODES: [u32; 3] = [1, 2, 3];
/// The node that pinned services run on, and that the drains empty.
pub const HOME: u32 = 3;
/// The virtual machine through which requests enter the routing mesh.
pub const MESH_NODE: u32 = 4;

pub struct Site<'l> {
    pub lab: &'l Lab,
    pub route: Route,
    pub registry: Registry<'l>,
    pub ssh: Ssh,
    /// The memory of one node, in bytes.
    pub memory: u64,
    /// The ID of each of [`NODES`].
    node_ids: Vec<String>,
}

impl<'l> Site<'l> {
    pub fn prepare(lab: &'l Lab, route: Route) -> Self {
        let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/swarm/workload/images");
        let built = Command::new(script).arg(lab.path("images")).output().unwrap();
        let errors = String::from_utf8_lossy(&built.stderr);
        assert!(built.status.success(), "failed to build the images:\n{errors}");
        let node_id = |node| lab.docker(node, &["info", "--format", "{{.Swarm.NodeID}}"]);
        let site = Self {
            lab,
            route,
            registry: Registry::start(lab),
            ssh: Ssh::new(&[lab]),
            memory: lab.docker(1, &["info", "--format", "{{.MemTotal}}"]).parse().unwrap(),
            node_ids: NODES.map(node_id).into(),
        };
        fs::create_dir_all(site.local_dir()).unwrap();
        thread::scope(|scope| {
            for node in NODES {
                let site = &site;
                scope.spawn(move || site.prepare_node(node));
            }
        });
        let endpoint =
            |node| format!("[nodes.node{node}]\nendpoint = \"{}\"\n", lab.endpoint(node));
        let mut config = NODES.map(endpoint).concat();
        if route == Route::Mesh {
            site.set_availability(&[MESH_NODE], "drain");
            config += &endpoint(MESH_NODE);
        }
        fs::write(site.config_file(), config).unwrap();
        let over_ssh =
            |node| format!("[nodes.node{node}]\nendpoint = \"{}\"\n", lab.ssh_endpoint(node));
        fs::write(site.ssh_config_file(), NODES.map(over_ssh).concat()).unwrap();
        site
    }

    /// Loads the images, and gives the node its own [`Self::local_dir`].
    fn prepare_node(&self, node: u32) {
        let docker = |args: &[&str]| self.lab.docker(node, args);
        for (image, user) in [("db", "USER app"), ("web", "USER root")] {
            let archive = self.lab.path(&format!("images/{image}.tar")).display().to_string();
            docker(&["import", "-c", r#"CMD ["/start"]"#, "-c", user, &archive, image]);
        }
        let container = docker(&["create", "db"]);
        docker(&["commit", "--change", "VOLUME /data", &container, "db-with-volume"]);
        docker(&["rm", &container]);
        let mount = format!("mount -t tmpfs none {}", self.local_dir().display());
        assert!(self.lab.run_on_node(node, &mount));
    }

    /// Returns a directory whose content is different on each node.
    pub fn local_dir(&self) -> PathBuf {
        self.lab.path("local")
    }

    /// Returns skep's config file, which lets it read every node.
    pub fn config_file(&self) -> PathBuf {
        self.lab.path("workload.toml")
    }

    /// Returns a config file that also gives skep a shell on every node.
    pub fn ssh_config_file(&self) -> PathBuf {
        self.lab.path("workload-ssh.toml")
    }

    pub fn set_availability(&self, nodes: &[u32], availability: &str) {
        for node in nodes {
            let name = format!("node{node}");
            self.lab.docker(1, &["node", "update", "--availability", availability, &name]);
        }
    }

    /// Returns the number of the node with this ID.
    pub fn node_number(&self, id: &str) -> Option<u32> {
        self.node_ids.iter().position(|known| known == id).map(|index| NODES[index])
    }

    /// Reads from the manager's API. The clients poll too often to start the Docker CLI each time.
    pub fn get(&self, path: &str) -> Value {
        let mut socket = UnixStream::connect(self.lab.path("n1/docker.sock")).unwrap();
        socket.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut response = String::new();
        socket.read_to_string(&mut response).unwrap();
        serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
    }
}
