//! Compares the requests that Docker and skep send for a deploy, and tests port and name conflicts.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::Shutdown,
    os::unix::net::{UnixListener, UnixStream},
    process::Command,
    sync::{Arc, Mutex},
};

use serde_json::Value;

use super::{
    lab::Lab,
    stacks::{corpus, file_args, is_old_cli, skep_stack, write_compose_file},
    support::skep,
};

/// A proxy for a manager's socket that records the path and body of each write.
struct RecordingProxy {
    endpoint: String,
    writes: Arc<Mutex<Vec<(String, Value)>>>,
}

impl RecordingProxy {
    /// Starts the proxy, which keeps listening until the suite exits.
    fn start(lab: &Lab) -> Self {
        let path = lab.path("noting.sock");
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path).unwrap();
        let writes = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&writes);
        let manager = lab.endpoint(1).replace("unix://", "");
        std::thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let recorded = Arc::clone(&recorded);
                let manager = manager.clone();
                std::thread::spawn(move || forward_request(client, &manager, &recorded));
            }
        });
        Self { endpoint: format!("unix://{}", path.display()), writes }
    }

    /// Returns the objects sent since the last call, keyed by request path and name. IDs are
    /// replaced with names.
    fn take_objects(&self, lab: &Lab, stack: &str) -> BTreeMap<String, Value> {
        let writes = std::mem::take(&mut *self.writes.lock().unwrap());
        let mut ids = Vec::new();
        for kind in ["network", "secret", "config"] {
            let mut args = vec![kind, "ls", "--format", "{{.ID}} {{.Name}}"];
            args.extend((kind == "network").then_some("--no-trunc"));
            let output = lab.docker(1, &args);
            ids.extend(
                output
                    .lines()
                    .filter_map(|line| line.split_once(' '))
                    .map(|(id, name)| (id.to_owned(), name.to_owned())),
            );
        }
        let objects = writes.into_iter().map(|(path, body)| {
            let mut text = body.to_string();
            for (id, name) in &ids {
                text = text.replace(id.as_str(), name);
            }
            let mut body: Value = serde_json::from_str(&text.replace(stack, "STACK")).unwrap();
            // The Docker CLI sends multiple references to the same secret in arbitrary order.
            for list in ["Secrets", "Configs"] {
                let list = body.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
                if let Some(Value::Array(items)) = list {
                    items.sort_by_key(|reference| reference["File"]["Name"].to_string());
                }
            }
            let path = path.split('?').next().unwrap_or_default();
            let path = path.split('/').filter(|part| !part.starts_with("v1."));
            (format!("{} {}", path.collect::<Vec<_>>().join("/"), body["Name"]), body)
        });
        objects.collect()
    }
}

/// Forwards a single request and streams the response back.
fn forward_request(client: UnixStream, manager: &str, recorded: &Mutex<Vec<(String, Value)>>) {
    let Ok(mut server) = UnixStream::connect(manager) else { return };
    let mut reader = BufReader::new(client.try_clone().unwrap());
    let mut head = Vec::new();
    let mut length = 0;
    loop {
        let mut line = String::new();
        if reader.read_line(&mut line).unwrap_or(0) == 0 {
            return;
        }
        if line == "\r\n" {
            break;
        }
        let lower = line.to_lowercase();
        if let Some(value) = lower.strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
        assert!(!lower.starts_with("transfer-encoding:"), "the proxy requires a Content-Length");
        if !lower.starts_with("connection:") {
            head.push(line);
        }
    }
    let mut body = vec![0; length];
    reader.read_exact(&mut body).unwrap();
    let mut request_line = head[0].split(' ');
    if let (Some("POST"), Some(path)) = (request_line.next(), request_line.next())
        && let Ok(body) = serde_json::from_slice(&body)
    {
        recorded.lock().unwrap().push((path.to_owned(), body));
    }
    let request = [head.concat().as_bytes(), b"Connection: close\r\n\r\n", &body].concat();
    if server.write_all(&request).is_ok() {
        let _ = std::io::copy(&mut server, &mut &client);
    }
    let _ = client.shutdown(Shutdown::Both);
}

/// For every Compose file in the corpus, skep sends the same objects as Docker.
pub fn sends_same_requests_as_docker(lab: &Lab) {
    if is_old_cli() {
        println!("        skipped: Docker CLI 20.10 rejects some of the files");
        return;
    }
    let proxy = RecordingProxy::start(lab);
    let mut mismatches = Vec::new();
    for (name, files) in corpus() {
        let docker_stack = format!("d-{name}");
        let sent = Command::new("docker")
            .env("DOCKER_HOST", &proxy.endpoint)
            .args(["stack", "deploy", "--resolve-image", "never"])
            .args(file_args(&files))
            .arg(&docker_stack)
            .output()
            .unwrap();
        assert!(sent.status.success(), "{name}: {}", String::from_utf8_lossy(&sent.stderr));
        let docker = proxy.take_objects(lab, &docker_stack);
        lab.try_docker(1, &["stack", "rm", &docker_stack]);

        // Use another name, because a removed network can linger.
        let skep_stack_name = format!("w-{name}");
        let mut args = vec!["-H", &proxy.endpoint, "stack", "deploy", &skep_stack_name, "--yes"];
        args.extend(["--resolve-image", "never", "--timeout", "0s"]);
        args.extend(file_args(&files));
        let (_, output) = skep(&args);
        let skep = proxy.take_objects(lab, &skep_stack_name);
        lab.try_docker(1, &["stack", "rm", &skep_stack_name]);
        assert!(!docker.is_empty(), "{name}");
        if docker != skep {
            let differences = docker.iter().filter(|(title, body)| skep.get(*title) != Some(body));
            let differences: Vec<String> = differences
                .map(|(title, body)| {
                    format!("{title}\ndocker {body}\nskep   {:?}", skep.get(title))
                })
                .collect();
            mismatches.push(format!("{name}: {}\n{output}", differences.join("\n")));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n\n"));
}

/// A renamed service keeps its port, and a port can move between services. Docker can do neither in
/// a single deploy. Swapping two ports is impossible and is rejected before any write.
pub fn moves_ports_between_services(lab: &Lab) {
    let dir = lab.path("ports");
    std::fs::create_dir_all(&dir).unwrap();
    let file = |name: &str, services: &[(&str, u32)]| {
        let services = services.iter().map(|(name, port)| {
            format!(
                "  {name}: {{ image: \"lab/app:1.0\", command: sleep 100000, \
                stop_grace_period: 1s, ports: [\"{port}:80\"], deploy: {{ update_config: {{ \
                monitor: 1s }} }} }}\n"
            )
        });
        let text = format!("version: \"3.8\"\nservices:\n{}", services.collect::<String>());
        write_compose_file(&dir, name, &text)
    };
    let deploy =
        |files: &[String]| skep_stack(lab, "deploy", "hands", files, &["--prune", "--yes"]);
    let (code, output) = deploy(&file("1.yml", &[("old", 18201), ("other", 18202)]));
    assert_eq!(code, 0, "{output}");
    let (code, output) = deploy(&file("2.yml", &[("new", 18201), ("other", 18202)]));
    assert!(
        code == 0 && output.contains("Port 18201 is down until new takes it over"),
        "{code} {output}"
    );
    let (code, output) =
        deploy(&file("3.yml", &[("another", 18202), ("new", 18201), ("other", 18203)]));
    assert_eq!(code, 0, "{output}");
    let swap = file("4.yml", &[("another", 18201), ("new", 18202), ("other", 18203)]);
    let (code, output) = deploy(&swap);
    assert!(
        code == 1 && output.contains("nothing was applied. Deploy blocked: service"),
        "{code} {output}"
    );
}

/// A network or service name that is already taken blocks the deploy before any write. A removed
/// stack's network name becomes available once its last task has stopped.
pub fn name_conflicts_block_deploy(lab: &Lab) {
    let dir = lab.path("names");
    std::fs::create_dir_all(&dir).unwrap();
    let service = "{ image: \"lab/app:1.0\", command: sleep 100000, networks: [n] }";
    let text = format!(
        "version: \"3.8\"\nservices:\n  web: {service}\nnetworks: {{ n: {{ name: foreign-net }} \
         }}\n"
    );
    let files = write_compose_file(&dir, "names.yml", &text);
    let deploy = || skep_stack(lab, "deploy", "second", &files, &["--yes"]);
    assert_eq!(skep_stack(lab, "deploy", "first", &files, &["--yes"]).0, 0);
    let create_args =
        ["service", "create", "-d", "--name", "second_web", "lab/app:1.0", "sleep", "9999"];
    lab.docker(1, &create_args);
    let (code, output) = skep_stack(lab, "plan", "second", &files, &[]);
    assert!(
        code == 1 && output.contains("network foreign-net already exists in stack first"),
        "{code} {output}"
    );
    assert!(output.contains("service second_web already exists outside any stack"), "{output}");
    let (code, output) = deploy();
    assert!(code == 1 && output.contains("nothing was applied"), "{code} {output}");

    lab.docker(1, &["service", "rm", "second_web"]);
    // The stack's task takes ten seconds to stop.
    lab.docker(1, &["stack", "rm", "first"]);
    let (code, output) = deploy();
    assert!(code == 0 && output.contains("✓ create network foreign-net"), "{code} {output}");
}
