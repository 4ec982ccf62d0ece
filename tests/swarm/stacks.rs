//! Plans and deploys stacks, and compares the results with Docker's.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::Value;

use super::{
    is_full,
    lab::{Lab, wait},
    nodes::managers_back,
    scenarios::{open, skep},
    tui::{LATER, SOON},
};

/// The Compose files that both Docker and skep deploy in every run. A full run uses all files.
const DOZEN: [&str; 12] = [
    "anchors",
    "commands",
    "configs",
    "container",
    "full",
    "health",
    "labels",
    "networks",
    "ports-mixed",
    "secrets",
    "several",
    "volumes",
];

/// Compose files that Docker CLI 20.10 rejects, or merges into a spec that the engine rejects. They
/// have global jobs, no `version`, and mounts in two files, respectively.
const NEWER: [&str; 3] = ["jobs", "minimal", "several"];

/// Returns true if the installed Docker CLI is version 20.10.
pub fn is_old_cli() -> bool {
    let said = std::process::Command::new("docker").arg("--version").output().unwrap();
    String::from_utf8_lossy(&said.stdout).contains("version 20.")
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/compose")
}

/// Returns the name and Compose files of each stack in the corpus.
pub fn corpus() -> Vec<(String, Vec<String>)> {
    let files = std::fs::read_dir(folder()).unwrap();
    let mut names: Vec<String> = files
        .filter_map(|file| file.unwrap().file_name().into_string().ok())
        .filter_map(|file| file.strip_suffix(".yml").map(str::to_owned))
        .collect();
    names.sort();
    let path = |name: &str| folder().join(format!("{name}.yml")).to_str().unwrap().to_owned();
    let first = names.iter().filter(|name| !name.contains('.'));
    let all = first.map(|name| {
        let mut files = vec![path(name)];
        let second = format!("{name}.2");
        files.extend(names.contains(&second).then(|| path(&second)));
        (name.clone(), files)
    });
    all.collect()
}

pub fn with_files(files: &[String]) -> impl Iterator<Item = &str> {
    files.iter().flat_map(|file| ["-c", file])
}

fn docker_deploys(lab: &Lab, name: &str, files: &[String]) {
    let args: Vec<&str> =
        ["stack", "deploy"].into_iter().chain(with_files(files)).chain([name]).collect();
    lab.docker(1, &args);
}

pub fn skep_stack(
    lab: &Lab,
    sub: &str,
    name: &str,
    files: &[String],
    more: &[&str],
) -> (i32, String) {
    let endpoint = lab.endpoint(1);
    let args: Vec<&str> = ["-H", &endpoint, "stack", sub, name]
        .into_iter()
        .chain(with_files(files))
        .chain(more.iter().copied())
        .collect();
    skep(&args)
}

fn listed(lab: &Lab, kind: &str, name: &str) -> Vec<String> {
    let label = format!("label=com.docker.stack.namespace={name}");
    let said = lab.docker(1, &[kind, "ls", "-q", "--filter", &label]);
    said.split_whitespace().map(str::to_owned).collect()
}

/// Returns the specs of a stack's services, networks, secrets and configs, with IDs replaced by
/// names.
fn objects(lab: &Lab, name: &str) -> BTreeMap<String, Value> {
    let mut found = BTreeMap::new();
    let mut names = Vec::new();
    let inspect = |kind: &str, id: &str| -> Value {
        let said = lab.docker(1, &[kind, "inspect", id]);
        serde_json::from_str::<Value>(&said).unwrap()[0].clone()
    };
    for kind in ["network", "secret", "config"] {
        for id in listed(lab, kind, name) {
            let object = inspect(kind, &id);
            let spec = if kind == "network" {
                let mut part = serde_json::Map::new();
                for key in ["Name", "Driver", "Attachable", "Internal", "Labels", "EnableIPv6"] {
                    part.insert(key.into(), object[key].clone());
                }
                Value::Object(part)
            } else {
                object["Spec"].clone()
            };
            let id = object["ID"].as_str().or(object["Id"].as_str()).unwrap().to_owned();
            let title = format!("{kind} {}", spec["Name"].as_str().unwrap());
            names.push((id, title.clone()));
            found.insert(title, spec);
        }
    }
    for id in listed(lab, "service", name) {
        let mut text = inspect("service", &id)["Spec"].to_string();
        for (id, title) in &names {
            text = text.replace(id.as_str(), title);
        }
        let mut spec: Value = serde_json::from_str(&text).unwrap();
        // The Docker CLI sends multiple references to the same secret in arbitrary order.
        for list in ["Secrets", "Configs"] {
            let list = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
            if let Some(Value::Array(items)) = list {
                items.sort_by_key(|one| one["File"]["Name"].to_string());
            }
        }
        found.insert(format!("service {}", spec["Name"].as_str().unwrap()), spec);
    }
    // Replace the stack name so that differently named stacks can be compared.
    let text = serde_json::to_string(&found).unwrap().replace(name, "STACK");
    serde_json::from_str(&text).unwrap()
}

/// For every file in the corpus, the plan is empty after a deploy by Docker, and a deploy by skep
/// creates the same objects as Docker.
pub fn as_docker_deploys(lab: &Lab) {
    let mut all = corpus();
    assert!(all.len() >= 43, "{}", all.len());
    if is_old_cli() {
        println!("        skipped with Docker CLI 20.10: {}", NEWER.join(", "));
        all.retain(|(name, _)| !NEWER.contains(&name.as_str()));
    }
    let mut wrong = Vec::new();
    for (name, files) in &all {
        let stack = format!("c-{name}");
        docker_deploys(lab, &stack, files);
        let (code, said) = skep_stack(lab, "plan", &stack, files, &[]);
        if code != 0 {
            wrong.push(format!("{name}: exit {code}\n{said}"));
        }
        // A removed job leaves its tasks behind, and therefore its network.
        let both = (is_full() && name != "jobs") || DOZEN.contains(&name.as_str());
        let theirs = both.then(|| objects(lab, &stack));
        if theirs.is_none() {
            lab.try_docker(1, &["stack", "rm", &stack]);
            continue;
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
        // Use a new name, because a 20.10 manager lists removed networks for a while. Don't wait
        // for convergence, because some of the images don't exist.
        let stack = format!("s-{name}");
        let (code, said) = skep_stack(lab, "deploy", &stack, files, &["--yes", "--timeout", "0s"]);
        if said.contains('✗') {
            wrong.push(format!("{name}: deploy {code}\n{said}"));
        }
        let ours = objects(lab, &stack);
        for (title, spec) in theirs.into_iter().flatten() {
            if ours.get(&title) != Some(&spec) {
                wrong.push(format!("{title}:\ndocker {spec}\nskep   {:?}", ours.get(&title)));
            }
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
}

pub fn written(dir: &Path, file: &str, text: &str) -> Vec<String> {
    let path = dir.join(file);
    std::fs::write(&path, text).unwrap();
    vec![path.to_str().unwrap().to_owned()]
}

/// An identical deploy preserves the rollback target, a change updates only the affected service,
/// and a failure stops the deploy and names the failed step.
pub fn only_differences(lab: &Lab) {
    let dir = lab.path("stack");
    std::fs::create_dir_all(&dir).unwrap();
    let text = |image: &str, more: &str| {
        format!(
            "version: \"3.8\"\nservices:\n  web: {{ image: \"lab/app:{image}\", command: sleep 100000, stop_grace_period: 1s, deploy: {{ replicas: 2, update_config: {{ monitor: 1s }} }} }}\n  api: {{ image: \"lab/app:1.0\", command: sleep 100000, stop_grace_period: 1s, deploy: {{ update_config: {{ monitor: 1s }} }} }}\n{more}"
        )
    };
    let first = written(&dir, "first.yml", &text("1.0", ""));
    let second = written(&dir, "second.yml", &text("1.1", ""));
    let image = || lab.inspect("twice_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let version = |name: &str| lab.inspect(name, "{{.Version.Index}}");
    let (code, said) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert!(code == 0 && said.contains("✓ twice_web: converged, 2 of 2 tasks"), "{code} {said}");
    let api = version("twice_api");
    let (code, said) = skep_stack(lab, "deploy", "twice", &second, &["--yes"]);
    assert!(code == 0 && said.contains("2 running tasks restart"), "{code} {said}");
    assert_eq!(version("twice_api"), api, "an unchanged service should not be updated");

    // After an identical deploy, `docker service rollback` still restores the old image.
    let web = version("twice_web");
    let (code, said) = skep_stack(lab, "deploy", "twice", &second, &["--yes"]);
    assert!(code == 0 && said.contains("nothing to change"), "{code} {said}");
    assert_eq!(version("twice_web"), web);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    // An identical deploy by Docker overwrites the rollback target.
    docker_deploys(lab, "twice", &second);
    docker_deploys(lab, "twice", &second);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(
        image().ends_with(":1.1"),
        "Docker should overwrite the previous spec on a no-op deploy: {}",
        image()
    );

    // The plan shows a manual change and reverts it, as Docker would.
    lab.docker(1, &["service", "scale", "-d", "twice_web=4"]);
    let (code, said) = skep_stack(lab, "plan", "twice", &second, &[]);
    assert!(code == 2 && said.contains("replicas 4 → 2"), "{code} {said}");

    // When the engine rejects a step, the later steps are not sent. The invalid template field is
    // inside a block, where skep's own validation leaves it to the engine.
    let more = "  b-refused: { image: \"lab/app:1.0\", command: sleep 100000, hostname: \"{{if true}}{{.No}}{{end}}\" }\n  z-last: { image: \"lab/app:1.0\", command: sleep 100000 }\n";
    let third = written(&dir, "third.yml", &text("1.1", more));
    let (code, said) = skep_stack(lab, "deploy", "twice", &third, &["--yes"]);
    assert_eq!(code, 1, "{said}");
    assert!(
        said.contains("✗ create service twice_b-refused")
            && said.contains("expanding hostname failed"),
        "{said}"
    );
    assert!(
        said.contains("not applied:") && said.contains("create service twice_z-last"),
        "{said}"
    );
    let there = listed(lab, "service", "twice").len();
    assert_eq!(there, 2);

    // Services that are missing from the files are removed only with `--prune`.
    let only = written(
        &dir,
        "only.yml",
        "version: \"3.8\"\nservices:\n  api: { image: \"lab/app:1.0\", command: sleep 100000, stop_grace_period: 1s, deploy: { update_config: { monitor: 1s } } }\n",
    );
    let (code, said) = skep_stack(lab, "plan", "twice", &only, &[]);
    assert!(code == 0 && said.contains("twice_web is not in the Compose files"), "{code} {said}");
    let (code, said) = skep_stack(lab, "deploy", "twice", &only, &["--prune", "--yes"]);
    assert!(code == 0 && said.contains("✓ remove twice_web"), "{code} {said}");
    assert_eq!(listed(lab, "service", "twice").len(), 1);
    // `stack rm` waits until everything is removed, including the networks.
    let (code, said) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 0 && said.contains("✓ remove network twice_default"), "{code} {said}");
    assert!(listed(lab, "network", "twice").is_empty());
    let (code, said) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 1 && said.contains("no such stack: twice"), "{code} {said}");

    // `docker stack rm` returns before the tasks stop. Until they do, the network is still listed
    // but can't be joined.
    let (code, said) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert_eq!(code, 0, "{said}");
    lab.docker(1, &["stack", "rm", "twice"]);
    let (code, said) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert!(code == 0 && said.contains("✓ create network twice_default"), "{code} {said}");
    skep_stack(lab, "rm", "twice", &[], &["--yes"]);
}

/// Powers off the leader during a deploy. skep must report each step correctly and send nothing
/// twice, and running the same command again must complete the deploy.
pub fn leader_lost(lab: &Lab) {
    let dir = lab.path("stack");
    std::fs::create_dir_all(&dir).unwrap();
    let service = |n| {
        format!(
            "  s{n:02}: {{ image: \"lab/app:1.0\", command: sleep 100000, stop_grace_period: 1s, deploy: {{ update_config: {{ monitor: 1s }} }} }}\n"
        )
    };
    let services: String = (0..20).map(service).collect();
    let files = written(&dir, "many.yml", &format!("version: \"3.8\"\nservices:\n{services}"));
    let is_leader = |node: &u32| {
        let asked = ["node", "inspect", "self", "--format", "{{.ManagerStatus.Leader}}"];
        lab.docker(*node, &asked) == "true"
    };
    let leader = (1..=3).find(is_leader).expect("the Swarm has no leader");
    let witness = leader % 3 + 1;
    let hosts: Vec<String> = (1..=3).flat_map(|n| ["-H".into(), lab.endpoint(n)]).collect();
    let deploy = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
        command
            .env("XDG_STATE_HOME", crate::state_home())
            .env("XDG_CONFIG_HOME", crate::state_home())
            .args(&hosts)
            .args(["stack", "deploy", "many", "-c", &files[0], "--yes"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    };
    let there = || -> Vec<String> {
        let format = ["service", "ls", "--filter", "name=many_", "--format", "{{.Name}}"];
        let mut names = None;
        wait(LATER, "the Swarm responds", || {
            let list = lab.try_docker(witness, &format);
            names =
                list.status.success().then(|| String::from_utf8_lossy(&list.stdout).into_owned());
            names.is_some()
        });
        names.unwrap().lines().map(str::to_owned).collect()
    };

    let off = lab.power_off(leader);
    let mut first = deploy().spawn().expect("failed to start skep");
    let mut said = BufReader::new(first.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut lines: Vec<String> = Vec::new();
    while lines.iter().filter(|line| line.starts_with("✓ create service")).count() < 5 {
        lines.push(said.next().expect("skep exited before creating five services"));
    }
    off();
    lines.extend(said);
    let mut told = String::new();
    first.stderr.take().unwrap().read_to_string(&mut told).unwrap();
    let code = first.wait().unwrap().code();
    let after = there();
    let text = format!("{}\n{told}", lines.join("\n"));
    let of = |mark: &str| -> Vec<String> {
        let names = lines.iter().filter_map(|line| line.strip_prefix(mark));
        names.map(|rest| rest.split(':').next().unwrap().trim().to_owned()).collect()
    };
    let written = of("✓ create service ");
    assert!(written.iter().all(|name| after.contains(name)), "{after:?}\n{text}");
    let not = told.lines().find_map(|line| line.split_once("not applied: ")).map(|(_, rest)| rest);
    let not: Vec<&str> = not.map_or(Vec::new(), |names| names.split(", ").collect());
    let is_there = |title: &&str| after.iter().any(|name| title.ends_with(name));
    assert!(!not.iter().any(is_there), "{after:?}\n{text}");
    assert_eq!(code, Some(if written.len() == 20 { 0 } else { 1 }), "{text}");
    println!(
        "        {} applied, {} not applied after losing the leader",
        written.len(),
        not.len()
    );

    let again = deploy().output().expect("failed to run skep");
    let text = String::from_utf8_lossy(&again.stdout) + String::from_utf8_lossy(&again.stderr);
    assert!(again.status.success(), "{text}");
    assert!(written.iter().all(|name| !text.contains(&format!("create service {name}"))), "{text}");
    assert_eq!(there().len(), 20);
    let audit = std::fs::read_to_string(crate::state_home().join("skep/audit.jsonl")).unwrap();
    let sent = |name: &str| {
        let lines = audit.lines().filter(|line| line.contains(&format!("\"service\":\"{name}\"")));
        lines.filter(|line| line.contains("\"result\":\"sent\"")).count()
    };
    assert!(written.iter().all(|name| sent(name) == 1), "{audit}");
    lab.start(leader);
    managers_back(lab);
    let (code, said) = skep_stack(lab, "rm", "many", &[], &["--yes"]);
    assert_eq!(code, 0, "{said}");
}

/// Deploys a stack from the TUI, undoes a failed deploy, and removes the stack.
pub fn on_the_screen(lab: &Lab) {
    let dir = lab.path("screen stack");
    std::fs::create_dir_all(&dir).unwrap();
    let service = |image: &str, command: &str| {
        format!(
            "{{ image: \"{image}\", command: \"{command}\", stop_grace_period: 1s, deploy: {{ replicas: 2, restart_policy: {{ delay: 1s }}, update_config: {{ monitor: 2s }} }} }}"
        )
    };
    let runs = "sleep 100000";
    let file = |name: &str, image: &str, command: &str| {
        let text = format!(
            "version: \"3.8\"\nservices:\n  api: {}\n  web: {}\n",
            service("lab/app:1.0", runs),
            service(image, command)
        );
        written(&dir, name, &text).remove(0)
    };
    let image = || lab.inspect("keyed_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let first = file("first.yml", "lab/app:1.0", runs);
    let mut tui = open(lab, 1);

    // Deploy a new stack by name.
    tui.keys(&format!(":stack deploy '{first}' keyed\r"));
    tui.shows(LATER, "Plan: deploy keyed");
    tui.shows(SOON, "create");
    tui.keys("y");
    tui.line(LATER, &["✓", "deploy keyed", "2 of 2 services converged"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    tui.keys("x");

    // The prompt offers the previous file. Replace it with one whose `web` exits immediately. A
    // missing image would not fail, because Engine 29 retries the pull forever.
    let second = file("second.yml", "lab/app:1.1", "false");
    tui.keys("9/\x15keyed\r");
    tui.line(SOON, &["›", "keyed"]);
    tui.keys("u");
    tui.shows(SOON, "first.yml");
    tui.keys(&format!("\x15'{second}'\r"));
    tui.shows(LATER, "image lab/app:1.0 → lab/app:1.1");
    tui.shows(SOON, "1 to update");
    tui.keys("y");
    tui.line(LATER, &["✗", "deploy keyed"]);
    tui.shows(SOON, "roll back deploy");

    // Undo the whole deploy with a single plan.
    tui.keys("\x12");
    tui.shows(LATER, "Plan: undo the deploy of keyed");
    tui.keys("y");
    tui.line(LATER, &["✓", "undo the deploy of keyed", "converged"]);
    assert!(image().ends_with("lab/app:1.0"), "{}", image());
    tui.keys("x");

    // Docker's own error is shown for an invalid file. It follows the path and may wrap anywhere.
    let bad = written(&dir, "bad.yml", "version: \"3.8\"\nservices: { web: { include: x } }\n");
    tui.keys(&format!("u\x15'{}'\r", bad[0]));
    tui.until(LATER, "Docker's error is shown", |screen| {
        screen.split_once("bad.yml:").is_some_and(|(_, error)| {
            "Additional property include is not allowed".split(' ').all(|word| error.contains(word))
        })
    });
    tui.keys("\x1b");

    // Removing a stack requires typing its name.
    tui.keys("\x1b[3~");
    tui.shows(LATER, "type \"keyed\" to confirm");
    tui.keys("keyed\r");
    tui.line(LATER, &["✓", "remove stack keyed"]);
    assert!(listed(lab, "service", "keyed").is_empty());
    assert!(listed(lab, "network", "keyed").is_empty());
    tui.quit();
}
