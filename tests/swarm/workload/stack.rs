//! Deploys the service of one cell with the Docker CLI, and reads its state.

use std::{fs, net::SocketAddr, path::PathBuf, time::Duration};

use serde_json::{Value, json};

use super::{
    Route,
    site::{HOME, MESH_NODE, NODES, Site},
    table::{Cell, Image, Operation, Storage},
};
use crate::support::wait;

const FIRST_HOST_PORT: usize = 20_000;
const FIRST_MESH_PORT: usize = 21_000;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(300);

/// A task that is running and is meant to.
#[derive(Clone, Debug)]
pub struct RunningTask {
    pub id: String,
    pub node: u32,
    pub address: SocketAddr,
}

/// A stack with one service. It is removed on drop.
pub struct Stack<'s> {
    pub site: &'s Site<'s>,
    pub cell: &'s Cell,
    pub name: String,
    pub service: String,
}

impl<'s> Stack<'s> {
    /// Creates the cell's images and directories, but does not deploy it.
    pub fn new(site: &'s Site<'s>, cell: &'s Cell) -> Self {
        let name = format!("c{:03}", cell.number);
        let stack = Self { site, cell, service: format!("{name}_app"), name };
        fs::create_dir_all(stack.dir()).unwrap();
        stack.log_in(0);
        let base = match cell.shape.storage {
            None => "web",
            Some(Storage::ImageVolume) => "db-with-volume",
            Some(_) => "db",
        };
        for image in stack.images() {
            if stack.is_pulled() {
                stack.docker(&["tag", base, &image]);
                stack.docker(&["push", &image]);
                stack.docker(&["image", "rm", &image]);
            } else {
                NODES.iter().for_each(|node| drop(site.lab.docker(*node, &["tag", base, &image])));
            }
        }
        if let Some(source) = stack.bind_source() {
            let script = format!("install -d -m 777 {}", source.display());
            assert!(NODES.iter().all(|node| site.lab.run_on_node(*node, &script)));
        }
        stack
    }

    /// Returns the directory of the cell's Compose file, its Docker login and skep's state.
    pub fn dir(&self) -> PathBuf {
        self.site.lab.path(&format!("cells/{}", self.name))
    }

    fn docker(&self, args: &[&str]) -> String {
        self.site.lab.docker(1, &[&["--config", self.dir().to_str().unwrap()], args].concat())
    }

    fn log_in(&self, user: usize) {
        fs::write(self.dir().join("config.json"), self.site.registry.docker_config(user)).unwrap();
    }

    fn is_pulled(&self) -> bool {
        matches!(self.cell.shape.image, Image::Pulled | Image::PulledWithOldToken)
    }

    /// Returns the name of one of the two versions of the image. They use their data alike, so they
    /// are minor versions. A new major version would rightly be a danger.
    pub fn image(&self, version: u32) -> String {
        let owner = if self.is_pulled() { &self.site.registry.address } else { "local" };
        format!("{owner}/{}:1.{version}", self.name)
    }

    fn images(&self) -> Vec<String> {
        let needs_two = matches!(self.cell.operation, Operation::ImageUpdate | Operation::Rollback);
        (1..=1 + u32::from(needs_two)).map(|version| self.image(version)).collect()
    }

    fn bind_source(&self) -> Option<PathBuf> {
        match self.cell.shape.storage? {
            Storage::Bind => Some(self.site.local_dir().join(&self.name).join("data")),
            Storage::Shared => Some(self.dir().join("data")),
            Storage::Named | Storage::Anonymous | Storage::ImageVolume => None,
        }
    }

    /// Writes the Compose file with the changes in `edit` to its service, and returns its path.
    pub fn write_file(&self, edit: impl FnOnce(&mut Value)) -> String {
        let shape = &self.cell.shape;
        let order = if shape.starts_first { "start-first" } else { "stop-first" };
        let policy = json!({ "order": order, "monitor": "1s" });
        let mut service = json!({
            "image": self.image(1),
            "networks": ["bridge"],
            "ports": [{ "mode": "host", "target": if shape.storage.is_some() { 5432 } else { 80 } }],
            // Both servers then stop without waiting for their clients.
            "stop_signal": "SIGINT",
            "deploy": {
                "replicas": shape.replicas,
                "update_config": policy,
                "rollback_config": policy,
                "restart_policy": { "condition": if shape.restarts { "any" } else { "none" } },
            },
        });
        let mount = match (shape.storage, self.bind_source()) {
            (_, Some(source)) => {
                Some(json!({ "type": "bind", "source": source, "target": "/data" }))
            }
            (Some(Storage::Named), _) => Some(json!("data:/data")),
            (Some(Storage::Anonymous), _) => Some(json!("/data")),
            _ => None,
        };
        service["volumes"] = mount.into_iter().collect();
        if shape.storage == Some(Storage::Shared) {
            service["deploy"]["labels"] = json!({ "skep.storage": "shared" });
        }
        if shape.is_pinned {
            let constraint = format!("node.hostname==node{HOME}");
            service["deploy"]["placement"] = json!({ "constraints": [constraint] });
        }
        if shape.has_health_check {
            let test = ["CMD", "wget", "-qO-", "http://127.0.0.1"];
            service["healthcheck"] =
                json!({ "test": test, "interval": "3s", "start_period": "5m" });
        }
        if shape.has_host_port {
            service["ports"][0]["published"] = (FIRST_HOST_PORT + self.cell.number).into();
        }
        if let Some(address) = self.mesh_address() {
            let port = json!({ "mode": "ingress", "target": 80, "published": address.port() });
            service["ports"].as_array_mut().unwrap().push(port);
        }
        if shape.fills_node {
            let memory = (self.site.memory / 3 * 2).to_string();
            service["deploy"]["resources"] = json!({ "reservations": { "memory": memory } });
        }
        edit(&mut service);
        // An overlay network for each cell would cost more CPU than its containers.
        let file = json!({
            "version": "3.9",
            "services": { "app": service },
            "networks": { "bridge": { "external": true } },
            "volumes": { "data": {} },
        });
        let path = self.dir().join("compose.yml");
        fs::write(&path, file.to_string()).unwrap();
        path.display().to_string()
    }

    /// Returns the arguments with which both Docker and skep deploy `file`.
    pub fn deploy_args<'a>(&'a self, file: &'a str) -> Vec<&'a str> {
        let mut args = vec!["stack", "deploy", "--resolve-image=never", "-c", file, &self.name];
        args.extend(self.is_pulled().then_some("--with-registry-auth"));
        args
    }

    /// Deploys the file without waiting. Returns false if another write came in between.
    pub fn try_deploy(&self, edit: impl FnOnce(&mut Value)) -> bool {
        let dir = self.dir();
        let file = self.write_file(edit);
        let args = [vec!["--config", dir.to_str().unwrap()], self.deploy_args(&file)].concat();
        let output = self.site.lab.try_docker(1, &args);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || errors.contains("out of sequence"), "{errors}");
        output.status.success()
    }

    /// Deploys the file, and waits until the service has converged.
    pub fn deploy(&self, edit: impl FnOnce(&mut Value)) {
        assert!(self.try_deploy(edit));
        let description = format!("{} has converged", self.cell.name);
        wait(SETTLE_TIMEOUT, &description, || self.has_converged());
    }

    /// Makes the changes that the shape requires once the tasks are running.
    pub fn age(&self) {
        if self.cell.shape.image == Image::PulledWithOldToken {
            self.log_in(1);
            self.deploy(|_| {});
        }
        if self.cell.shape.image == Image::Removed {
            for image in self.images() {
                for node in NODES {
                    self.site.lab.docker(node, &["image", "rm", &image]);
                }
            }
        }
    }

    pub fn inspect(&self) -> Value {
        self.site.get(&format!("/services/{}", self.service))
    }

    pub fn desired(&self) -> usize {
        self.inspect()["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64().unwrap() as usize
    }

    fn tasks(&self) -> Vec<Value> {
        let filters = json!({ "service": [self.service] });
        let tasks = self.site.get(&format!("/tasks?filters={filters}"));
        tasks.as_array().cloned().unwrap_or_default()
    }

    /// Returns the service's address in the routing mesh, if the requests take that route.
    pub fn mesh_address(&self) -> Option<SocketAddr> {
        let host = self.site.lab.address(MESH_NODE);
        let port = FIRST_MESH_PORT + self.cell.number;
        (self.site.route == Route::Mesh).then(|| format!("{host}:{port}").parse().unwrap())
    }

    pub fn running(&self) -> Vec<RunningTask> {
        let running = |task: &Value| {
            let node = self.site.node_number(task["NodeID"].as_str()?)?;
            let port = task["Status"]["PortStatus"]["Ports"][0]["PublishedPort"].as_u64()?;
            let address = format!("{}:{port}", self.site.lab.address(node)).parse().ok()?;
            let id = task["ID"].as_str()?.to_owned();
            let is_running =
                task["DesiredState"] == "running" && task["Status"]["State"] == "running";
            is_running.then_some(RunningTask { id, node, address })
        };
        self.tasks().iter().filter_map(running).collect()
    }

    /// Returns true if exactly the desired tasks are running, with the current image.
    fn has_converged(&self) -> bool {
        let service = self.inspect();
        let tasks = self.tasks();
        let image = &service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"];
        let running = || tasks.iter().filter(|task| task["Status"]["State"] == "running");
        service["UpdateStatus"]["State"] != "updating"
            && running().all(|task| task["Spec"]["ContainerSpec"]["Image"] == *image)
            && running().count() == self.desired()
            && self.running().len() == self.desired()
    }

    /// Returns true if two servers have ever had the same storage at once.
    pub fn has_overlapped(&self) -> bool {
        let has_evidence = |node: &u32| {
            let volume = format!("n{node}/data/volumes/{}_data/_data", self.name);
            let storage = self.bind_source().unwrap_or_else(|| self.site.lab.path(&volume));
            self.site.lab.run_on_node(*node, &format!("test -e {}/overlap", storage.display()))
        };
        self.cell.shape.storage.is_some() && NODES.iter().any(has_evidence)
    }

    /// Lists the tasks for the report of a failed cell.
    pub fn describe(&self) -> String {
        self.docker(&["service", "ps", &self.service])
    }
}

impl Drop for Stack<'_> {
    fn drop(&mut self) {
        self.site.lab.try_docker(1, &["service", "rm", &self.service]);
    }
}
