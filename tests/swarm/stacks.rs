//! Deploys of stacks: planned, carried out, and compared with what docker does.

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

/// Files that are deployed by both in every run; the full one takes all.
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

/// Files that the docker CLI 20.10 refuses itself, or merges into what the engine refuses: global jobs, none
/// of a version, mounts in two files.
const NEWER: [&str; 3] = ["jobs", "minimal", "several"];

/// Whether the CLI here is as old as that.
pub fn is_old_cli() -> bool {
    let said = std::process::Command::new("docker").arg("--version").output().unwrap();
    String::from_utf8_lossy(&said.stdout).contains("version 20.")
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/compose")
}

/// Names of the corpus, each with its files.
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

/// The specs of a stack's services and the networks, secrets and configs it has, ids replaced by names.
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
        // The CLI sends two references to one secret in any order.
        for list in ["Secrets", "Configs"] {
            let list = spec.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
            if let Some(Value::Array(items)) = list {
                items.sort_by_key(|one| one["File"]["Name"].to_string());
            }
        }
        found.insert(format!("service {}", spec["Name"].as_str().unwrap()), spec);
    }
    // Stacks of two names are compared.
    let text = serde_json::to_string(&found).unwrap().replace(name, "STACK");
    serde_json::from_str(&text).unwrap()
}

/// What docker deployed needs no change, whatever the file; what skep deploys is what docker deploys.
pub fn as_docker_deploys(lab: &Lab) {
    let mut all = corpus();
    assert!(all.len() >= 43, "{}", all.len());
    if is_old_cli() {
        println!("        left out, since the docker CLI here is 20.10: {}", NEWER.join(", "));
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
        // A removed job leaves its tasks, and so its network, behind.
        let both = (is_full() && name != "jobs") || DOZEN.contains(&name.as_str());
        let theirs = both.then(|| objects(lab, &stack));
        if theirs.is_none() {
            lab.try_docker(1, &["stack", "rm", &stack]);
            continue;
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
        // Under a name of its own: a 20.10 manager lists networks that are gone for a while. It need not
        // converge: some of the images exist nowhere.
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

/// An equal deploy leaves the way back, a change writes one service, a failure stops and says where.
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
    assert_eq!(version("twice_api"), api, "it was not written");

    // Once more, and docker's way back is still there.
    let web = version("twice_web");
    let (code, said) = skep_stack(lab, "deploy", "twice", &second, &["--yes"]);
    assert!(code == 0 && said.contains("nothing to change"), "{code} {said}");
    assert_eq!(version("twice_web"), web);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    // Docker itself loses it.
    docker_deploys(lab, "twice", &second);
    docker_deploys(lab, "twice", &second);
    lab.docker(1, &["service", "rollback", "-d", "twice_web"]);
    assert!(image().ends_with(":1.1"), "docker keeps the way back by now: {}", image());

    // What was changed by hand shows, and is reset as docker would.
    lab.docker(1, &["service", "scale", "-d", "twice_web=4"]);
    let (code, said) = skep_stack(lab, "plan", "twice", &second, &[]);
    assert!(code == 2 && said.contains("replicas 4 → 2"), "{code} {said}");

    // The third of four fails: what is before it stands, what comes after is not sent.
    let more = "  b-refused: { image: \"lab/app:1.0\", command: sleep 100000, hostname: \"{{.No}}\" }\n  z-last: { image: \"lab/app:1.0\", command: sleep 100000 }\n";
    let third = written(&dir, "third.yml", &text("1.1", more));
    let (code, said) = skep_stack(lab, "deploy", "twice", &third, &["--yes"]);
    assert_eq!(code, 1, "{said}");
    assert!(
        said.contains("✗ create service twice_b-refused")
            && said.contains("expanding hostname failed"),
        "{said}"
    );
    assert!(
        said.contains("not written:") && said.contains("create service twice_z-last"),
        "{said}"
    );
    let there = listed(lab, "service", "twice").len();
    assert_eq!(there, 2);

    // Without a word about the others, pruning takes the typed name or --yes.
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
    // It ends when all is gone, networks as well.
    let (code, said) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 0 && said.contains("✓ remove network twice_default"), "{code} {said}");
    assert!(listed(lab, "network", "twice").is_empty());
    let (code, said) = skep_stack(lab, "rm", "twice", &[], &["--yes"]);
    assert!(code == 1 && said.contains("there is nothing of a stack twice"), "{code} {said}");

    // Docker's own removal ends before its tasks do, and until then there is a network that nobody can join.
    let (code, said) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert_eq!(code, 0, "{said}");
    lab.docker(1, &["stack", "rm", "twice"]);
    let (code, said) = skep_stack(lab, "deploy", "twice", &first, &["--yes"]);
    assert!(code == 0 && said.contains("✓ create network twice_default"), "{code} {said}");
    skep_stack(lab, "rm", "twice", &[], &["--yes"]);
}

/// The leader is powered off under a deploy: what is told is true, nothing is sent twice, and the same command
/// completes it.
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
    let leader = (1..=3).find(is_leader).expect("a leader");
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
        wait(LATER, "the Swarm answers", || {
            let list = lab.try_docker(witness, &format);
            names =
                list.status.success().then(|| String::from_utf8_lossy(&list.stdout).into_owned());
            names.is_some()
        });
        names.unwrap().lines().map(str::to_owned).collect()
    };

    let off = lab.power_off(leader);
    let mut first = deploy().spawn().expect("skep runs");
    let mut said = BufReader::new(first.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut lines: Vec<String> = Vec::new();
    while lines.iter().filter(|line| line.starts_with("✓ create service")).count() < 5 {
        lines.push(said.next().expect("it writes"));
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
    let not = told.lines().find_map(|line| line.split_once("not written: ")).map(|(_, rest)| rest);
    let not: Vec<&str> = not.map_or(Vec::new(), |names| names.split(", ").collect());
    let is_there = |title: &&str| after.iter().any(|name| title.ends_with(name));
    assert!(!not.iter().any(is_there), "{after:?}\n{text}");
    assert_eq!(code, Some(if written.len() == 20 { 0 } else { 1 }), "{text}");
    println!("        {} written, {} not, the leader lost between", written.len(), not.len());

    let again = deploy().output().expect("skep runs");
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

/// The keys of a person: files, plan, answer, the way back as a whole, and the end.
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

    // A new one, with its name.
    tui.keys(&format!(":stack deploy '{first}' keyed\r"));
    tui.shows(LATER, "Plan: deploy keyed");
    tui.shows(SOON, "create");
    tui.keys("y");
    tui.line(LATER, &["✓", "deploy keyed", "2 of 2 services converged"]);
    assert!(image().ends_with(":1.0"), "{}", image());
    tui.keys("x");

    // The same files stand there; another one is typed, whose web ends at once: a missing image is
    // asked for again and again by engine 29.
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
    tui.shows(SOON, "undo the deploy");

    // As a whole, by a plan of its own.
    tui.keys("\x12");
    tui.shows(LATER, "Plan: undo the deploy of keyed");
    tui.keys("y");
    tui.line(LATER, &["✓", "undo the deploy of keyed", "converged"]);
    assert!(image().ends_with("lab/app:1.0"), "{}", image());
    tui.keys("x");

    // Docker's own words against a file.
    let bad = written(&dir, "bad.yml", "version: \"3.8\"\nservices: { web: { include: x } }\n");
    tui.keys(&format!("u\x15'{}'\r", bad[0]));
    tui.shows(LATER, "Additional property include is not allowed");
    tui.keys("\x1b");

    // Its name is typed to remove it.
    tui.keys("\x1b[3~");
    tui.shows(LATER, "type \"keyed\" to confirm");
    tui.keys("keyed\r");
    tui.line(LATER, &["✓", "remove stack keyed"]);
    assert!(listed(lab, "service", "keyed").is_empty());
    assert!(listed(lab, "network", "keyed").is_empty());
    tui.quit();
}
