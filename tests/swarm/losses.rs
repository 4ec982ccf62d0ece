//! Checks that `--yes` stops before a loss and applies what was asked for. skep has only the
//! manager's socket.

use std::fs;

use super::{lab::Lab, support::skep_with_env};

const PIN: &str = "node.hostname==node1";

#[track_caller]
fn expect(lab: &Lab, expected: i32, line: &str) -> String {
    let args = Vec::from_iter(line.split_whitespace().chain(["--yes"]));
    let (code, text) = lab.skep(1, &args);
    assert_eq!(code, expected, "{line}: {text}");
    text
}

/// Checks that the command fails, and that `service` has not been written. Returns the output.
#[track_caller]
fn expect_stop(lab: &Lab, service: &str, command: impl FnOnce() -> String) -> String {
    let spec = || lab.inspect(service, "{{json .Spec}}");
    let before = spec();
    let text = command();
    assert_eq!(spec(), before, "{text}");
    assert!(text.contains("--fail-on never"), "{text}");
    text
}

/// Writes a row to `/data` in each container of `service` on the manager.
fn write_rows(lab: &Lab, service: &str) {
    for container in containers_of(lab, service) {
        lab.docker(1, &["exec", &container, "sh", "-c", "echo 1 >/data/row"]);
    }
}

fn containers_of(lab: &Lab, service: &str) -> Vec<String> {
    let ids = lab.docker(1, &["ps", "--quiet", "--filter", &format!("name={service}")]);
    ids.lines().map(str::to_owned).collect()
}

pub fn yes_keeps_the_data_of_a_service(lab: &Lab) {
    lab.service("ledger", 1, &["--mount", "src=ledger,dst=/data", "--constraint", PIN]);
    // An empty volume has nothing to lose.
    expect(lab, 0, &format!("service update ledger --constraint-rm {PIN} --dry-run"));
    write_rows(lab, "ledger");

    let stops = |line: &str| expect_stop(lab, "ledger", || expect(lab, 1, line));
    stops(&format!("service update ledger --constraint-rm {PIN}"));
    stops("service update ledger --update-order start-first --env-add A=1");
    stops("service scale ledger=2");
    expect(lab, 0, "service update ledger --env-add A=1");

    // Without its pin, the service stays where it is until something replaces its task.
    expect(lab, 0, &format!("service update ledger --constraint-rm {PIN} --fail-on never"));
    for line in ["service update ledger --force", "task restart ledger.1", "node drain node1"] {
        let text = stops(line);
        assert!(text.contains(PIN), "{line}: {text}");
    }
    expect(lab, 0, &format!("service update ledger --constraint-add {PIN} --force"));
    expect(lab, 0, "service update ledger --mount-rm /data");

    lab.service("scratch", 2, &["--mount", "type=volume,dst=/data", "--constraint", PIN]);
    expect(lab, 0, "service update scratch --force --dry-run");
    write_rows(lab, "scratch");
    expect_stop(lab, "scratch", || expect(lab, 1, "service update scratch --force"));
    expect(lab, 0, "service scale scratch=1");

    // The advice is a command that copies the data, and flags that mount the copy.
    let refusal = expect_stop(lab, "scratch", || expect(lab, 1, "service update scratch --force"));
    let pasted = |start: &str| {
        let line = refusal.lines().rfind(|line| line.contains(start)).unwrap();
        line[line.find(start).unwrap()..].to_owned()
    };
    let archive = lab.path("scratch.tgz").display().to_string();
    for command in pasted("skep volume backup").split(" | ") {
        let words = shlex::split(command).unwrap();
        let args = words[1..].iter().map(|word| if word == "-" { &*archive } else { word });
        let (code, text) = lab.skep(1, &Vec::from_iter(args));
        assert_eq!(code, 0, "{command}: {text}");
    }
    let flags = shlex::split(&pasted("--mount-add")).unwrap().join(" ");
    expect(lab, 0, &format!("service update scratch {flags}"));
    assert_eq!(
        lab.docker(1, &["exec", &containers_of(lab, "scratch")[0], "cat", "/data/row"]),
        "1"
    );

    expect(lab, 0, "service rm ledger scratch");
}

pub fn slow_stop_never_overlaps_its_replacement(lab: &Lab) {
    // Each container notes its start and its end. Each takes longer than Swarm waits.
    let script = "echo start$A >>/data/log; trap 'sleep 63; echo stop >>/data/log; exit' TERM; \
        while :; do sleep 1; done";
    let create = format!(
        "service create --detach --no-resolve-image --name slowdb --stop-grace-period 2m \
         --mount src=slowdb,dst=/data --constraint {PIN} lab/app:1.0 sh -c"
    );
    lab.docker(1, &Vec::from_iter(create.split_whitespace().chain([script])));
    lab.wait_for_replicas("slowdb", "1");

    expect_stop(lab, "slowdb", || expect(lab, 1, "service update slowdb --env-add A=0 --detach"));
    expect(lab, 0, "service update slowdb --env-add A=0");

    let log = lab.docker(1, &["exec", &containers_of(lab, "slowdb")[0], "cat", "/data/log"]);
    assert_eq!(log, "start\nstop\nstart0");
    let previous = lab.inspect("slowdb", "{{json .PreviousSpec}}");
    let is_original = previous.contains(r#""Replicas":1"#) && !previous.contains("A=0");
    assert!(is_original && !previous.contains("skep."), "{previous}");

    expect(lab, 0, "service rollback slowdb");
    let container = &containers_of(lab, "slowdb")[0];
    let log = lab.docker(1, &["exec", container, "cat", "/data/log"]);
    assert_eq!(log, "start\nstop\nstart0\nstop\nstart");

    expect(lab, 0, "service rm slowdb");
    lab.try_docker(1, &["kill", container]);
}

pub fn yes_keeps_the_files_of_a_bind_mount(lab: &Lab) {
    // The lab's nodes share this directory, which their sockets don't reveal.
    let source = lab.path("journal");
    fs::create_dir_all(&source).unwrap();
    fs::write(source.join("row"), "1").unwrap();
    let mount = format!("type=bind,src={},dst=/data", source.display());
    lab.service("journal", 1, &["--mount", &mount, "--constraint", PIN]);
    let stops = |line: &str| expect_stop(lab, "journal", || expect(lab, 1, line));
    expect(lab, 0, "service update journal --force");
    stops(&format!("service update journal --constraint-rm {PIN}"));

    expect(lab, 0, &format!("service update journal --constraint-rm {PIN} --fail-on never"));
    for line in ["service update journal --force", "task restart journal.1", "node drain node1"] {
        let text = stops(line);
        assert!(text.contains("skep.storage=shared"), "{line}: {text}");
    }

    expect(lab, 0, "service stop journal");
    expect(lab, 0, "service start journal");
    assert!(lab.inspect("journal", "{{.Spec.TaskTemplate.Placement.Constraints}}").contains(PIN));

    let shared = format!("--label-add skep.storage=shared --constraint-rm {PIN}");
    expect(lab, 0, &format!("service update journal {shared} --force"));
    stops("service update journal --update-order start-first --force");
    expect(lab, 0, "service rm journal");
}

pub fn yes_keeps_the_values_and_ports_of_a_stack(lab: &Lab) {
    let dir = tempfile::tempdir().unwrap();
    let (file, secret) = (dir.path().join("stack.yml"), dir.path().join("token"));
    let endpoint = lab.endpoint(1);
    let deploy = |expected: i32, settings: &str, password: Option<&str>, flags: &str| {
        let text = format!(
            "version: '3.8'\nservices:\n  api:\n    image: lab/app:1.0\n    secrets: [token]\n    \
             deploy: {{ replicas: 0 }}\n    {settings}\nsecrets: {{ token: {{ file: token }} }}\n"
        );
        fs::write(&file, text).unwrap();
        let line = format!(
            "-H {endpoint} stack deploy vault -c {} --resolve-image never --yes {flags}",
            file.display()
        );
        let env = Vec::from_iter(password.map(|value| ("PASSWORT".to_owned(), value.to_owned())));
        let (code, text) = skep_with_env(&Vec::from_iter(line.split_whitespace()), &env);
        assert_eq!(code, expected, "{settings} {flags}: {text}");
        assert!(!text.contains("quince"), "{text}");
        text
    };
    fs::write(&secret, "first").unwrap();

    for settings in [
        "environment: { PASSWORT: '${PASSWORT}' }",
        "environment: { DSN: 'postgres://app:${PASSWORT}@db/app' }",
        "environment: [PASSWORT]",
    ] {
        deploy(0, settings, Some("quince"), "");
        let text = expect_stop(lab, "vault_api", || deploy(1, settings, None, ""));
        assert!(text.contains("--env-file"), "{text}");
    }
    // An empty default is deliberate, and a value that is empty already is not lost.
    deploy(0, "environment: { PASSWORT: '${PASSWORT:-}' }", None, "");
    deploy(0, "environment: { PASSWORT: '${PASSWORT}', A: b }", None, "");

    let loopback = "ports: ['127.0.0.1:15432:5432']";
    expect_stop(lab, "vault_api", || deploy(1, loopback, None, ""));
    deploy(0, loopback, None, "--fail-on never");
    // The port is open already.
    let settings = format!("{loopback}\n    hostname: api");
    deploy(0, &settings, None, "");

    fs::write(&secret, "second").unwrap();
    assert!(deploy(1, &settings, None, "").contains("vault_token"));
    deploy(0, &settings, None, "--check-secrets=false");
    expect(lab, 0, "stack rm vault");
}

pub fn unresolved_tag_of_a_pinned_service_is_no_success(lab: &Lab) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("stack.yml");
    // Nothing listens on this port of the manager.
    let tag = "127.0.0.1:1/team/app:1";
    let pinned = format!("{tag}@sha256:{}", "a".repeat(64));
    let deploy = |expected: i32, release: u32, flags: &str| {
        let text = format!(
            "version: '3.8'\nservices:\n  api:\n    image: {tag}\n    deploy: {{ replicas: 0 }}\n    \
             environment: {{ RELEASE: '{release}' }}\n"
        );
        fs::write(&file, text).unwrap();
        expect(lab, expected, &format!("stack deploy built -c {} {flags}", file.display()))
    };

    // A service without a digest may run a local image.
    deploy(0, 1, "");
    expect(lab, 0, &format!("service update built_api --no-resolve-image --image {pinned}"));
    assert!(deploy(1, 2, "").contains("built_api"));
    let spec = lab.inspect("built_api", "{{json .Spec.TaskTemplate.ContainerSpec}}");
    assert!(spec.contains(&pinned) && spec.contains("RELEASE=2"), "{spec}");

    deploy(0, 3, "--resolve-image changed");
    expect(lab, 1, &format!("service update built_api --image {tag} --env-add RELEASE=4"));
    assert!(lab.inspect("built_api", "{{json .Spec}}").contains("RELEASE=3"));
    expect(lab, 0, "stack rm built");
}
