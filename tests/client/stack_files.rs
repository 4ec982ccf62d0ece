//! Stack files that exceed the limits, or that refer to unset variables.

use std::{fs, path::Path};

use skep::demo::Demo;

use super::{compose::have_compose, docker_cli::have_docker, host, serve, support};

/// Runs `skep stack LINE` on the file `s.yml` in `dir`. Returns the exit code and all output.
pub async fn stack(demo: &Demo, dir: &Path, line: &str) -> (i32, String) {
    let mut command = support::skep_command();
    command.current_dir(dir).args(["-H", &host(demo), "stack"]).args(line.split_whitespace());
    command.args(["t", "--resolve-image=never", "-c", "s.yml"]);
    let (code, out, err) = support::output(command).await;
    (code, Vec::from_iter(format!("{out}{err}").split_whitespace()).join(" "))
}

fn write_service(dir: &Path, settings: &str) {
    fs::write(dir.join("s.yml"), format!("version: '3.9'\nservices:\n  a: {{ {settings} }}\n"))
        .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn file_beyond_a_limit_is_rejected() {
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    let chain = |item: fn(usize) -> String, len| {
        let links = (1..len).map(|i| format!("x-{i}: &a{i} [{}]\n", item(i - 1)));
        format!("x-0: &a0 x\n{}", String::from_iter(links))
    };
    for (text, expected) in [
        (format!("x: {}{}", "[".repeat(200_000), "]".repeat(200_000)), "levels deep"),
        (format!("{}x", "- ".repeat(200_000)), "levels deep"),
        (format!("x: 1\n---\n{}", "{a: ".repeat(300)), "levels deep"),
        ("x: &x [*x]".into(), "levels deep"),
        (chain(|i| format!("*a{i}"), 200), "levels deep"),
        (chain(|i| format!("*a{i}, ").repeat(9), 12), "keys and values"),
        (format!("a: &a {}\nb: [{}]", "x".repeat(1 << 16), "*a, ".repeat(600)), "MiB of text"),
        (
            format!("x: [a]#lenient\n{}", chain(|i| format!("*a{i}, ").repeat(900), 3)),
            "keys and values",
        ),
        (
            format!("x: [a]#lenient\na: &a {}\nb: [{}]", "x".repeat(1 << 16), "*a, ".repeat(600)),
            "MiB of text",
        ),
        ("#".repeat(17 << 20), "larger than 16 MiB"),
    ] {
        fs::write(dir.join("big.yml"), &text).unwrap();
        for (main, line, name) in [
            (text.as_str(), "plan", "s.yml"),
            (&text, "plan --compose-spec", "s.yml"),
            ("include: [big.yml]", "plan --compose-spec", "big.yml"),
            ("services: { a: { extends: { file: big.yml } } }", "plan --compose-spec", "big.yml"),
        ] {
            fs::write(dir.join("s.yml"), main).unwrap();
            let (code, output) = stack(&demo, dir, line).await;
            assert!(code == 1 && output.contains(expected) && output.contains(name), "{output}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_as_people_save_them_are_planned() {
    if !have_compose().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let base = "version: '3.9'\nx-a: &a\n  image: lab/app:1.0\nservices:\n  a:\n    <<: *a\n    tmpfs: /run\n";
    for (text, line) in [
        (format!("\u{feff}{}", base.replace('\n', "\r\n")), "plan"),
        (format!("---\n{base}---\nservices: {{}}\n"), "plan"),
        (format!("{base}    ports: !reset []\n    dns: !override []\n"), "plan --compose-spec"),
        (format!("{base}    command: [\n\ta, -]#comment\n    dns: !override []\n"), "plan"),
        (format!("{base}x-b: {}{}\n", "[".repeat(100), "]".repeat(100)), "plan"),
    ] {
        fs::write(dir.path().join("s.yml"), &text).unwrap();
        let (code, output) = stack(&demo, dir.path(), line).await;
        assert!(code == 2 && output.contains("lab/app:1.0"), "{text}: {output}");
        // Only skep's own parser finds this ignored key.
        if line == "plan" && !text.starts_with("---") {
            assert!(output.contains("Nothing is mounted"), "{text}: {output}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_file_names_its_unset_variables() {
    if !have_compose().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    fs::write(dir.join(".env"), "T_FILED=s3cr3t\n").unwrap();
    let export = "T_UNSET is not set. Export it, or pass --env-file.";
    let dot_env = "T_FILED is not set. .env defines it but is not read. Add --env-file .env.";
    for (settings, line, expected) in [
        ("image: 'app:${T_FILED}'", "plan", dot_env),
        ("image: 'app:${T_FILED}'", "plan --compose-spec --env-file /dev/null", dot_env),
        ("image: 'app:$T_UNSET'", "plan", export),
        ("image: 'app:$T_UNSET'", "plan --compose-spec", export),
        ("image: 'app:${T_UNSET:?}'", "plan", export),
        ("image: app, deploy: { replicas: '${T_UNSET}' }", "plan", export),
        ("image: app, volumes: ['${T_UNSET}:/data']", "plan", export),
    ] {
        write_service(dir, settings);
        let (code, output) = stack(&demo, dir, line).await;
        assert!(code == 1 && output.contains(expected), "{settings}: {output}");
        assert!(!output.contains("s3cr3t"), "{output}");
    }

    write_service(dir, "image: 'app:${T_UNSET:-1}', user: '$T_FILED', typo: $$T_ESCAPED");
    let (code, output) = stack(&demo, dir, "plan --env-file .env").await;
    assert!(code == 1 && !output.contains("T_"), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn yes_does_not_reset_a_password_to_its_default() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    let deploy = async |variables: &str| {
        fs::write(dir.join("vars"), variables).unwrap();
        stack(&demo, dir, "deploy --yes --detach --env-file vars").await
    };
    let variables = "['DB_PASSWORD=${T_PW:-changeme}', 'LEVEL=${T_LEVEL:-info}']";
    write_service(dir, &format!("image: 'lab/app:1.1', environment: {variables}"));
    assert_eq!(deploy("T_PW=plum-7731\nT_LEVEL=debug").await.0, 0);

    let (code, output) = deploy("T_LEVEL=debug").await;
    assert!(code == 1 && output.contains("T_PW is not set"), "{output}");
    assert_eq!(deploy("T_PW=plum-7731").await.0, 0, "another value may fall back");
    assert_eq!(deploy("T_PW=changeme").await.0, 0, "the default can be set on purpose");
}

#[tokio::test(flavor = "multi_thread")]
async fn yes_does_not_reset_a_hidden_value_to_its_default() {
    if !have_docker().await {
        return;
    }
    for (settings, value, expected) in [
        ("environment: ['DB_SENHA=${T_VAR:-troque}']", "quince", 1),
        ("command: 'serve --key ${T_VAR:-changeme}'", "quince", 1),
        ("command: 'serve --password=${T_VAR:-}'", "quince", 1),
        ("labels: { users: '${T_VAR:-admin}' }", "quince", 1),
        ("command: 'serve --port ${T_VAR_PORT:-80}'", "8080", 0),
        ("environment: ['GREETING=${T_VAR:-}']", "hello", 0),
        ("hostname: '${T_VAR:-web}'", "quince", 0),
    ] {
        let (demo, dir) = serve("calm", &[]);
        let dir = dir.path();
        write_service(dir, &format!("image: 'lab/app:1.1', {settings}"));
        fs::write(dir.join("vars"), format!("T_VAR={value}\nT_VAR_PORT={value}")).unwrap();
        assert_eq!(stack(&demo, dir, "deploy --yes --detach --env-file vars").await.0, 0);

        let (code, output) = stack(&demo, dir, "deploy --yes --detach").await;
        assert_eq!(code, expected, "{settings}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn yes_does_not_create_a_service_with_an_empty_password() {
    if !have_docker().await {
        return;
    }
    for (settings, expected) in [
        ("environment: ['ADMIN_PASSWORD=${T_VAR}']", 1),
        ("environment: ['SENHA=${T_PASSWORD}']", 1),
        ("environment: ['DB_URL=postgres://shop:${T_VAR}@db/shop']", 1),
        ("environment: [T_PASSWORD]", 1),
        ("command: [redis-server, --requirepass, '${T_VAR}']", 1),
        ("environment: ['ADMIN_PASSWORD=${T_VAR:-}']", 0),
        ("environment: ['PASSWORD_MIN_LENGTH=${T_VAR}']", 0),
        ("environment: ['GREETING=${T_VAR}', T_DEBUG]", 0),
        ("environment: ['DB_URL=postgres://shop:quince7@db/${T_VAR}']", 0),
        ("command: [serve, --password, quince7, --name, '${T_VAR}']", 0),
    ] {
        let (demo, dir) = serve("calm", &[]);
        write_service(dir.path(), &format!("image: 'lab/app:1.1', {settings}"));
        let (code, output) = stack(&demo, dir.path(), "deploy --yes --detach").await;
        let has_written = demo.requests().iter().any(|request| request.starts_with("POST"));
        assert_eq!((code, has_written), (expected, expected == 0), "{settings}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_content_and_port_ranges_are_rejected_without_the_docker_cli() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    fs::write(dir.join("600k"), vec![b'x'; 600_000]).unwrap();
    for (ports, objects, error) in [
        (
            "80",
            "secrets: { s: { file: '${T_VAR:-600k}' } }",
            Some("600k: the content is too large"),
        ),
        ("80", "configs: { c: { file: /dev/zero } }", Some("/dev/zero: is a device")),
        ("'2000-61999:2000-61999/udp'", "", Some("service a: publishes 60000 ports")),
        ("'30000-30300:30000-30300/udp'", "configs: { c: { file: 600k } }", None),
    ] {
        let text = format!("services: {{ a: {{ image: app, ports: [{ports}] }} }}\n{objects}");
        fs::write(dir.join("s.yml"), text).unwrap();
        let (code, output) = stack(&demo, dir, "plan").await;
        assert_eq!(code, if error.is_some() { 1 } else { 2 }, "{output}");
        assert!(output.contains(error.unwrap_or_default()), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_that_cannot_change_a_network_applies_the_rest_and_fails() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    let run = async |line: &str, tag: &str, network: &str| {
        let service = format!("{{ image: 'lab/app:{tag}', networks: [back] }}");
        let text = format!("services: {{ a: {service} }}\nnetworks: {{ back: {{ {network} }} }}");
        fs::write(dir.join("s.yml"), text).unwrap();
        stack(&demo, dir, line).await
    };
    let deploy = "deploy --yes --detach";
    assert_eq!(run(deploy, "1.0", "").await.0, 0);
    assert_eq!(run("plan", "1.0", "driver: overlay").await.0, 0);

    assert_eq!(run("plan", "1.0", "internal: true").await.0, 2);
    assert_eq!(run(deploy, "1.0", "internal: true").await.0, 1);
    assert_eq!(run(deploy, "1.1", "internal: true").await.0, 1);
    assert_eq!(run("plan", "1.1", "").await.0, 0, "the image was applied");

    let (code, output) = run(deploy, "1.1", "internal: true, name: back2").await;
    assert_eq!(code, 0, "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn default_is_named_only_if_it_changes_a_running_value() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let dir = dir.path();
    let running = "image: 'lab/app:1.1', environment: [URL=db:5432], command: sleep 60, \
                   deploy: { replicas: 2, resources: { limits: { memory: 64M } } }";
    write_service(dir, running);
    let (code, output) = stack(&demo, dir, "deploy --yes --detach").await;
    assert_eq!(code, 0, "{output}");

    for (from, to, setting) in [
        ("1.1", "${T_VAR:-1.0}", Some("image")),
        ("1.1", "${T_VAR-1}", Some("image")),
        ("lab/app:1.1", "${T_OTHER:-lab}/app:${T_VAR:-1.0}", Some("image")),
        ("replicas: 2", "replicas: '${T_VAR:-1}'", Some("deploy.replicas")),
        ("64M", "'${T_VAR:-32M}'", Some("deploy.resources.limits.memory")),
        ("URL=db:5432", "'URL=${T_VAR:-db}'", Some("env URL")),
        ("sleep 60", "'sleep ${T_VAR:-6}'", Some("command")),
        ("1.1", "${T_VAR:-1.1}", None),
        ("lab/app:1.1", "lab/other:${T_VAR:-1.1}", None),
        ("replicas: 2", "replicas: '${T_VAR:-2}'", None),
        ("URL=db:5432", "'URL=${T_VAR:-db}:6432', 'NEW=${T_VAR:-1}'", None),
        ("sleep 60", "'sleep ${T_VAR:-60} 5'", None),
    ] {
        write_service(dir, &running.replace(from, to));
        let (code, output) = stack(&demo, dir, "plan").await;
        assert_ne!(code, 1, "{to}: {output}");
        let expected = setting.map(|name| format!("value of {name}, because T_VAR is not set"));
        assert_eq!(output.contains("A default replaces"), setting.is_some(), "{to}: {output}");
        assert!(output.contains(&expected.unwrap_or_default()), "{to}: {output}");
    }

    fs::write(dir.join("vars"), "T_VAR=1.0").unwrap();
    write_service(dir, &running.replace("1.1", "${T_VAR:-1.0}"));
    let (_, output) = stack(&demo, dir, "plan --env-file vars").await;
    assert!(output.contains("1.0") && !output.contains("T_VAR is not set"), "{output}");
}
