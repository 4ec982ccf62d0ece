//! Plans and deploys stacks, and compares the results with Docker's.

use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read},
    path::{Path, PathBuf},
    process::Stdio,
};

use serde_json::Value;

use super::{
    is_full,
    lab::{Lab, open_tui},
    support::{skep, skep_command, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

/// The Compose files that both Docker and skep deploy in every run. A full run uses all files.
const ALWAYS_COMPARED: [&str; 12] = [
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
const NEEDS_NEWER_CLI: [&str; 3] = ["jobs", "minimal", "several"];

/// Returns true if the installed Docker CLI is version 20.10.
pub fn is_old_cli() -> bool {
    let output = std::process::Command::new("docker").arg("--version").output().unwrap();
    String::from_utf8_lossy(&output.stdout).contains("version 20.")
}

fn corpus_dir() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/compose")
}

/// Returns the name and Compose files of each stack in the corpus.
pub fn corpus() -> Vec<(String, Vec<String>)> {
    let files = std::fs::read_dir(corpus_dir()).unwrap();
    let mut names: Vec<String> = files
        .filter_map(|file| file.unwrap().file_name().into_string().ok())
        .filter_map(|file| file.strip_suffix(".yml").map(str::to_owned))
        .collect();
    names.sort();
    let path = |name: &str| corpus_dir().join(format!("{name}.yml")).to_str().unwrap().to_owned();
    let base_names = names.iter().filter(|name| !name.contains('.'));
    let all = base_names.map(|name| {
        let mut files = vec![path(name)];
        let second = format!("{name}.2");
        files.extend(names.contains(&second).then(|| path(&second)));
        (name.clone(), files)
    });
    all.collect()
}

pub fn file_args(files: &[String]) -> impl Iterator<Item = &str> {
    files.iter().flat_map(|file| ["-c", file])
}

fn deploy_with_docker(lab: &Lab, name: &str, files: &[String]) {
    let args: Vec<&str> =
        ["stack", "deploy"].into_iter().chain(file_args(files)).chain([name]).collect();
    lab.docker(1, &args);
}

pub fn skep_stack(
    lab: &Lab,
    subcommand: &str,
    name: &str,
    files: &[String],
    extra_args: &[&str],
) -> (i32, String) {
    let endpoint = lab.endpoint(1);
    let args: Vec<&str> = ["-H", &endpoint, "stack", subcommand, name]
        .into_iter()
        .chain(file_args(files))
        .chain(extra_args.iter().copied())
        .collect();
    skep(&args)
}

fn list_ids(lab: &Lab, kind: &str, name: &str) -> Vec<String> {
    let label = format!("label=com.docker.stack.namespace={name}");
    let output = lab.docker(1, &[kind, "ls", "-q", "--filter", &label]);
    output.split_whitespace().map(str::to_owned).collect()
}

/// Returns the specs of a stack's services, networks, secrets and configs, with IDs
/// replaced by names.
fn objects(lab: &Lab, name: &str) -> BTreeMap<String, Value> {
    let mut specs = BTreeMap::new();
    let mut names = Vec::new();
    let inspect = |kind: &str, id: &str| -> Value {
        let output = lab.docker(1, &[kind, "inspect", id]);
        serde_json::from_str::<Value>(&output).unwrap()[0].clone()
    };
    for kind in ["network", "secret", "config"] {
        for id in list_ids(lab, kind, name) {
            let object = inspect(kind, &id);
            let spec = if kind == "network" {
                let mut part = serde_json::Map::new();
                for key in ["Name", "Driver", "Attachable", "Internal", "Labels", "EnableIPv6"] {
                    part.insert(key.into(), object[key].clone());
                }
                Value::Object(part)
            } else {
                // Only skep records the hash of a secret.
                let mut spec = object["Spec"].clone();
                spec["Labels"].as_object_mut().unwrap().shift_remove("skep.secret.hash");
                spec
            };
            let id = object["ID"].as_str().or(object["Id"].as_str()).unwrap().to_owned();
            let title = format!("{kind} {}", spec["Name"].as_str().unwrap());
            names.push((id, title.clone()));
            specs.insert(title, spec);
        }
    }
    for id in list_ids(lab, "service", name) {
        let mut text = inspect("service", &id)["Spec"].to_string();
        for (id, title) in &names {
            text = text.replace(id.as_str(), title);
        }
        let mut spec: Value = serde_json::from_str(&text).unwrap();
        // The Docker CLI sends multiple references to the same secret in arbitrary order.
        for list in ["Secrets", "Configs"] {
            let list = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
            if let Some(Value::Array(items)) = list {
                items.sort_by_key(|reference| reference["File"]["Name"].to_string());
            }
        }
        specs.insert(format!("service {}", spec["Name"].as_str().unwrap()), spec);
    }
    // Replace the stack name so that differently named stacks can be compared.
    let text = serde_json::to_string(&specs).unwrap().replace(name, "STACK");
    serde_json::from_str(&text).unwrap()
}

/// For every file in the corpus, the plan is empty after a deploy by Docker, and a deploy by skep
/// creates the same objects as Docker.
pub fn deploys_same_objects_as_docker(lab: &Lab) {
    let mut all = corpus();
    assert!(all.len() >= 43, "{}", all.len());
    if is_old_cli() {
        println!("        skipped with Docker CLI 20.10: {}", NEEDS_NEWER_CLI.join(", "));
        all.retain(|(name, _)| !NEEDS_NEWER_CLI.contains(&name.as_str()));
    }
    let mut mismatches = Vec::new();
    for (name, files) in &all {
        let stack = format!("c-{name}");
        deploy_with_docker(lab, &stack, files);
        let (code, output) = skep_stack(lab, "plan", &stack, files, &[]);
        if code != 0 {
            mismatches.push(format!("{name}: exit {code}\n{output}"));
        }
        // A removed job leaves its tasks behind, and therefore its network.
        let is_compared = (is_full() && name != "jobs") || ALWAYS_COMPARED.contains(&name.as_str());
        let docker_objects = is_compared.then(|| objects(lab, &stack));
        if docker_objects.is_none() {
            lab.try_docker(1, &["stack", "rm", &stack]);
            continue;
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
        // Use a new name, because a 20.10 manager lists removed networks for a while. Don't wait
        // for convergence, because some of the images don't exist.
        let stack = format!("s-{name}");
        let (code, output) =
            skep_stack(lab, "deploy", &stack, files, &["--yes", "--timeout", "0s"]);
        if output.contains('✗') {
            mismatches.push(format!("{name}: deploy {code}\n{output}"));
        }
        let skep_objects = objects(lab, &stack);
        for (title, spec) in docker_objects.into_iter().flatten() {
            if skep_objects.get(&title) != Some(&spec) {
                mismatches.push(format!(
                    "{title}:\ndocker {spec}\nskep   {:?}",
                    skep_objects.get(&title)
                ));
            }
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n\n"));
}

pub fn write_compose_file(dir: &Path, file: &str, text: &str) -> Vec<String> {
    let path = dir.join(file);
    std::fs::write(&path, text).unwrap();
    vec![path.to_str().unwrap().to_owned()]
}

/// An identical deploy preserves the rollback target, a change updates only the affected service,
/// and a failure stops the deploy and names the failed step.
pub fn deploy_applies_only_changes(lab: &Lab) {
    let dir = lab.path("stack");
    std::fs::create_dir_all(&dir).unwrap();
    let text = |image: &str, extra_services: &str| {
        format!(
            "version: \"3.8\"\nservices:\n  web: {{ image: \"lab/app:{image}\", command: sleep \
             100000, stop_grace_period: 1s, deploy: {{ replicas: 2, update_config: {{ monitor: 1s \
             }} }} }}\n  api: {{ image: \"lab/app:1.0\", command: sleep 100000, stop_grace_period: \
             1s, deploy: {{ update_config: {{ monitor: 1s }} }} }}\n{extra_services}"
        )
    };
    let first = write_compose_file(&dir, "first.yml", &text("1.0", ""));
    let second = write_compose_file(&dir, "second.yml", &text("1.1", ""));
    let image = || lab.inspect("twice_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let version = |name: &str| lab.inspect(name, "{{.Version.Index}}");
    let (code, output) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert!(code == 0 && output.contains("✓ twice_web: converged, 2/2 tasks"), "{code} {output}");
    let api = version("twice_api");
    let (code, output) = skep_stack(lab, "deploy", "twice", &second, &["--yes"]);
    assert!(code == 0 && output.contains("2 running tasks restart"), "{code} {output}");
    assert_eq!(version("twice_api"), api, "an unchanged service should not be updated");

    // After an identical deploy, `docker service rollback` still restores the old image.
    let web = version("twice_web");
    let (code, output) = skep_stack(lab, "deploy", "twice", &second, &["--yes"]);
    assert!(code == 0 && output.contains("nothing to change"), "{code} {output}");
    assert_eq!(version("twice_web"), web);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    // An identical deploy by Docker overwrites the rollback target.
    deploy_with_docker(lab, "twice", &second);
    deploy_with_docker(lab, "twice", &second);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(
        image().ends_with(":1.1"),
        "Docker should overwrite the previous spec on a no-op deploy: {}",
        image()
    );

    // The plan shows a manual change and reverts it, as Docker would.
    lab.docker(1, &["service", "scale", "-d", "twice_web=4"]);
    let (code, output) = skep_stack(lab, "plan", "twice", &second, &[]);
    assert!(code == 2 && output.contains("replicas 4 → 2"), "{code} {output}");

    // When the engine rejects a step, the later steps are not sent. The invalid template field is
    // inside a block, where skep's own validation leaves it to the engine.
    let extra_services = "  b-refused: { image: \"lab/app:1.0\", command: sleep 100000, hostname: \
        \"{{if true}}{{.No}}{{end}}\" }\n  z-last: { image: \"lab/app:1.0\", command: sleep 100000 \
        }\n";
    let third = write_compose_file(&dir, "third.yml", &text("1.1", extra_services));
    let (code, output) = skep_stack(lab, "deploy", "twice", &third, &["--yes"]);
    assert_eq!(code, 1, "{output}");
    assert!(
        output.contains("✗ create service twice_b-refused")
            && output.contains("expanding hostname failed"),
        "{output}"
    );
    assert!(
        output.contains("not applied:") && output.contains("create service twice_z-last"),
        "{output}"
    );
    let service_count = list_ids(lab, "service", "twice").len();
    assert_eq!(service_count, 2);

    // Services that are missing from the files are removed only with `--prune`.
    let only = write_compose_file(
        &dir,
        "only.yml",
        "version: \"3.8\"\nservices:\n  api: { image: \"lab/app:1.0\", command: sleep 100000, \
         stop_grace_period: 1s, deploy: { update_config: { monitor: 1s } } }\n",
    );
    let (code, output) = skep_stack(lab, "plan", "twice", &only, &[]);
    assert!(
        code == 0 && output.contains("Service web is not in the Compose files"),
        "{code} {output}"
    );
    let (code, output) = skep_stack(lab, "deploy", "twice", &only, &["--prune", "--yes"]);
    assert!(code == 0 && output.contains("✓ remove twice_web"), "{code} {output}");
    assert_eq!(list_ids(lab, "service", "twice").len(), 1);
    // `stack rm` waits until everything is removed, including the networks.
    let (code, output) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 0 && output.contains("✓ remove network twice_default"), "{code} {output}");
    assert!(list_ids(lab, "network", "twice").is_empty());
    let (code, output) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 1 && output.contains("no such stack: twice"), "{code} {output}");

    // `docker stack rm` returns before the tasks stop. Until they do, the network is still listed
    // but can't be joined.
    let (code, output) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert_eq!(code, 0, "{output}");
    lab.docker(1, &["stack", "rm", "twice"]);
    let (code, output) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert!(code == 0 && output.contains("✓ create network twice_default"), "{code} {output}");
}

/// Swarm rejects the removal of a network until it has marked every task of a removed service,
/// which takes long enough to observe with this many tasks.
/// Both skep and [`Lab::docker`] must wait.
pub fn removes_a_stack_with_many_tasks(lab: &Lab) {
    const REPLICAS: usize = 240;
    let deploy =
        format!("{{ replicas: {REPLICAS}, placement: {{ constraints: [node.hostname==none] }} }}");
    let service = format!("{{ image: \"lab/app:1.0\", deploy: {deploy} }}");
    let file = lab.path("crowd.yml").display().to_string();
    std::fs::write(&file, format!("version: \"3.8\"\nservices:\n  web: {service}\n")).unwrap();
    for stack in ["crowd-skep", "crowd-docker"] {
        lab.docker(1, &["stack", "deploy", "--resolve-image=never", "-c", &file, stack]);
        wait(LONG_TIMEOUT, "every task is pending", || {
            let states = lab.try_docker(1, &["stack", "ps", "--format={{.CurrentState}}", stack]);
            String::from_utf8_lossy(&states.stdout).matches("Pending").count() == REPLICAS
        });
    }

    lab.docker(1, &["stack", "rm", "crowd-docker"]);
    assert!(list_ids(lab, "network", "crowd-docker").is_empty());
    let (code, output) = skep_stack(lab, "rm", "crowd-skep", &[], &["--yes"]);
    assert_eq!(code, 0, "{output}");
    assert!(list_ids(lab, "network", "crowd-skep").is_empty());
}

/// Powers off the leader during a deploy. skep must report each step correctly and send nothing
/// twice, and running the same command again must complete the deploy.
pub fn survives_leader_loss(lab: &Lab) {
    let dir = lab.path("stack");
    std::fs::create_dir_all(&dir).unwrap();
    let service = |n| {
        format!(
            "  s{n:02}: {{ image: \"lab/app:1.0\", command: sleep 100000, stop_grace_period: 1s, \
             deploy: {{ update_config: {{ monitor: 1s }} }} }}\n"
        )
    };
    let services: String = (0..20).map(service).collect();
    let files =
        write_compose_file(&dir, "many.yml", &format!("version: \"3.8\"\nservices:\n{services}"));
    let is_leader = |node: &u32| {
        let args = ["node", "inspect", "self", "--format", "{{.ManagerStatus.Leader}}"];
        lab.docker(*node, &args) == "true"
    };
    let leader = (1..=3).find(is_leader).expect("the Swarm has no leader");
    let witness = leader % 3 + 1;
    let hosts: Vec<String> = (1..=3).flat_map(|n| ["-H".into(), lab.endpoint(n)]).collect();
    let deploy = || {
        let mut command = skep_command();
        command
            .args(&hosts)
            .args(["stack", "deploy", "many", "-c", &files[0], "--yes"])
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    };
    let list_services = || -> Vec<String> {
        let format = ["service", "ls", "--filter", "name=many_", "--format", "{{.Name}}"];
        let mut names = None;
        wait(LONG_TIMEOUT, "the Swarm responds", || {
            let list = lab.try_docker(witness, &format);
            names =
                list.status.success().then(|| String::from_utf8_lossy(&list.stdout).into_owned());
            names.is_some()
        });
        names.unwrap().lines().map(str::to_owned).collect()
    };

    let power_off = lab.power_off(leader);
    let mut first = deploy().spawn().expect("failed to start skep");
    let mut output = BufReader::new(first.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut lines: Vec<String> = Vec::new();
    while lines.iter().filter(|line| line.starts_with("✓ create service")).count() < 5 {
        lines.push(output.next().expect("skep exited before creating five services"));
    }
    power_off();
    lines.extend(output);
    let mut stderr = String::new();
    first.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
    let code = first.wait().unwrap().code();
    let after = list_services();
    let text = format!("{}\n{stderr}", lines.join("\n"));
    let names_with_prefix = |prefix: &str| -> Vec<String> {
        let names = lines.iter().filter_map(|line| line.strip_prefix(prefix));
        names.map(|rest| rest.split(':').next().unwrap().trim().to_owned()).collect()
    };
    let created = names_with_prefix("✓ create service ");
    assert!(created.iter().all(|name| after.contains(name)), "{after:?}\n{text}");
    let not_applied =
        stderr.lines().find_map(|line| line.split_once("not applied: ")).map(|(_, rest)| rest);
    let not_applied: Vec<&str> =
        not_applied.map_or(Vec::new(), |names| names.split(", ").collect());
    let exists = |title: &&str| after.iter().any(|name| title.ends_with(name));
    assert!(!not_applied.iter().any(exists), "{after:?}\n{text}");
    assert_eq!(code, Some(if created.len() == 20 { 0 } else { 1 }), "{text}");
    println!(
        "        {} applied, {} not applied after losing the leader",
        created.len(),
        not_applied.len()
    );

    let retry = deploy().output().expect("failed to run skep");
    let text = String::from_utf8_lossy(&retry.stdout) + String::from_utf8_lossy(&retry.stderr);
    assert!(retry.status.success(), "{text}");
    assert!(created.iter().all(|name| !text.contains(&format!("create service {name}"))), "{text}");
    assert_eq!(list_services().len(), 20);
    let audit = std::fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    let sent = |name: &str| {
        let lines = audit.lines().filter(|line| line.contains(&format!("\"service\":\"{name}\"")));
        lines.filter(|line| line.contains("\"result\":\"sent\"")).count()
    };
    assert!(created.iter().all(|name| sent(name) == 1), "{audit}");
}

/// Deploys a stack from the TUI, undoes a failed deploy, and removes the stack.
pub fn deploys_from_tui(lab: &Lab) {
    let dir = lab.path("screen stack");
    std::fs::create_dir_all(&dir).unwrap();
    let service = |image: &str, command: &str| {
        format!(
            "{{ image: \"{image}\", command: \"{command}\", stop_grace_period: 1s, deploy: {{ \
             replicas: 2, restart_policy: {{ delay: 1s }}, update_config: {{ monitor: 2s }} }} }}"
        )
    };
    let sleep_command = "sleep 100000";
    let file = |name: &str, image: &str, command: &str| {
        let text = format!(
            "version: \"3.8\"\nservices:\n  api: {}\n  web: {}\n",
            service("lab/app:1.0", sleep_command),
            service(image, command)
        );
        write_compose_file(&dir, name, &text).remove(0)
    };
    let image = || lab.inspect("keyed_web", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    let first = file("first.yml", "lab/app:1.0", sleep_command);
    let mut tui = open_tui(lab, 1);

    // Deploy a new stack by name.
    tui.keys(&format!(":stack deploy '{first}' keyed\r"));
    tui.wait_for_text(LONG_TIMEOUT, "Plan: deploy keyed");
    tui.wait_for_text(SHORT_TIMEOUT, "create");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "deploy keyed", "2 of 2 services converged"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    tui.keys("x");

    // The prompt offers the previous file. Replace it with one whose `web` exits immediately. A
    // missing image would not fail, because Engine 29 retries the pull forever.
    let second = file("second.yml", "lab/app:1.1", "false");
    tui.keys("9/\x15keyed\r");
    tui.wait_for_line(SHORT_TIMEOUT, &["›", "keyed"]);
    tui.keys("u");
    tui.wait_for_text(SHORT_TIMEOUT, "first.yml");
    tui.keys(&format!("\x15'{second}'\r"));
    tui.wait_for_text(LONG_TIMEOUT, "image 1.0 → 1.1");
    tui.wait_for_text(SHORT_TIMEOUT, "1 to update");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✗", "deploy keyed"]);
    tui.wait_for_text(SHORT_TIMEOUT, "roll back deploy");

    // Undo the whole deploy with a single plan.
    tui.keys("\x12");
    tui.wait_for_text(LONG_TIMEOUT, "Plan: undo deploy keyed");
    tui.keys("y");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "undo deploy keyed", "converged"]);
    assert!(image().ends_with("lab/app:1.0"), "{}", image());
    tui.keys("x");

    // Docker's own error is shown for an invalid file. It follows the path and may wrap anywhere.
    let bad = write_compose_file(
        &dir,
        "bad.yml",
        "version: \"3.8\"\nservices: { web: { include: x } }\n",
    );
    tui.keys(&format!("u\x15'{}'\r", bad[0]));
    tui.wait_until(LONG_TIMEOUT, "Docker's error is shown", |screen| {
        screen.split_once("bad.yml:").is_some_and(|(_, error)| {
            // The CLI's wording has changed in 29.8.
            "property include is not allowed".split(' ').all(|word| error.contains(word))
        })
    });
    tui.keys("\x1b");

    // Removing a stack requires typing its name.
    tui.keys("\x1b[3~");
    tui.wait_for_text(LONG_TIMEOUT, "type \"keyed\" to confirm");
    tui.keys("keyed\r");
    tui.wait_for_line(LONG_TIMEOUT, &["✓", "remove stack keyed"]);
    assert!(list_ids(lab, "service", "keyed").is_empty());
    assert!(list_ids(lab, "network", "keyed").is_empty());
    tui.quit();
}
