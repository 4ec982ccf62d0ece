//! Deploys of secrets that have changed or have been rotated, using the real docker CLI.

use std::fs;

use serde_json::Value;
use skep::demo::Demo;
use tempfile::TempDir;

use super::{docker_cli::have_docker, host, run, serve, skep, stack_files::stack};

const FROM_FILE: &str = "{ file: pw.txt }";

/// The stack `t`, whose services all use the secret `pw`.
struct Stack {
    demo: Demo,
    dir: TempDir,
}

impl Stack {
    fn new(services: &[&str], secret: &str) -> Self {
        let (demo, dir) = serve("calm", &[]);
        let stack = Self { demo, dir };
        stack.write_file(services, secret);
        stack.write_secret("leaked");
        stack
    }

    fn write_file(&self, services: &[&str], secret: &str) {
        let settings =
            "image: 'lab/app:1.0', secrets: [pw], deploy: { update_config: { monitor: 1ms } }";
        let services = services.iter().map(|name| format!("  {name}: {{ {settings} }}\n"));
        let text = format!("services:\n{}secrets: {{ pw: {secret} }}", String::from_iter(services));
        fs::write(self.dir.path().join("s.yml"), text).unwrap();
    }

    fn write_secret(&self, content: &str) {
        fs::write(self.dir.path().join("pw.txt"), content).unwrap();
    }

    async fn expect(&self, line: &str, expected: i32) -> String {
        let (code, output) = stack(&self.demo, self.dir.path(), line).await;
        assert_eq!(code, expected, "{line}: {output}");
        output
    }

    /// Creates or rotates the secret `name`.
    async fn secret(&self, verb: &str, name: &str, content: &str) {
        let file = self.dir.path().join("new.txt");
        fs::write(&file, content).unwrap();
        let host = host(&self.demo);
        let args = ["-H", &host, "secret", verb, name, file.to_str().unwrap(), "--yes"];
        let (code, out, err) = skep(&args).await;
        assert_eq!(code, 0, "{out}{err}");
    }

    async fn docker(&self, args: &[&str]) -> String {
        let (code, out, err) = run("docker", &[&["-H", &host(&self.demo)], args].concat()).await;
        assert_eq!(code, 0, "{err}");
        out
    }

    async fn deploy_with_docker(&self) {
        let file = self.dir.path().join("s.yml");
        let file = file.to_str().unwrap();
        self.docker(&["stack", "deploy", "--resolve-image=never", "-c", file, "t"]).await;
    }

    async fn secret_of(&self, service: &str) -> String {
        let inspected = self.docker(&["service", "inspect", service]).await;
        let inspected: Value = serde_json::from_str(&inspected).unwrap();
        let secret = &inspected[0]["Spec"]["TaskTemplate"]["ContainerSpec"]["Secrets"][0];
        secret["SecretName"].as_str().unwrap().to_owned()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_compares_a_secret_only_if_it_has_a_hash() {
    if !have_docker().await {
        return;
    }
    let stack = Stack::new(&["a"], FROM_FILE);
    stack.deploy_with_docker().await;
    assert!(stack.expect("plan", 0).await.contains("Not compared"));

    stack.expect("deploy --yes", 0).await;
    assert!(!stack.expect("plan --read-only", 0).await.contains("Not compared"));
    stack.write_secret("other");
    stack.expect("plan --read-only", 1).await;

    // A user who answers the prompt is offered the new version.
    assert!(stack.expect("deploy --dry-run", 0).await.contains("replaces secret"));
    stack.expect("deploy --yes", 1).await;
    stack.expect("deploy --yes --rotate-secret pw", 0).await;
    stack.expect("plan --read-only", 0).await;
    stack.write_secret("third");
    stack.expect("plan --read-only", 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_keeps_a_rotated_secret_unless_the_flag_restores_the_file() {
    if !have_docker().await {
        return;
    }
    let stack = Stack::new(&["a"], FROM_FILE);
    stack.expect("deploy --yes", 0).await;
    stack.secret("rotate", "t_pw", "first").await;
    let first = stack.secret_of("t_a").await;
    assert!(stack.expect("plan", 0).await.contains(&first));

    stack.write_file(&["a", "b"], FROM_FILE);
    stack.expect("deploy --yes", 0).await;
    assert_eq!([stack.secret_of("t_a").await, stack.secret_of("t_b").await], [&*first; 2]);

    // The file may have an earlier version, or one whose rotation has been undone.
    stack.secret("rotate", "t_pw", "second").await;
    stack.write_secret("first");
    stack.expect("plan", 0).await;
    stack.secret("rotate", "t_pw", "first").await;
    stack.write_secret("second");
    stack.expect("plan", 0).await;

    stack.write_secret("leaked");
    stack.expect("deploy --yes --rotate-secret pw", 0).await;
    assert_eq!(stack.secret_of("t_a").await, "t_pw");
    stack.expect("plan", 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_does_not_recreate_a_secret_that_was_removed_after_its_rotation() {
    if !have_docker().await {
        return;
    }
    for has_hash in [true, false] {
        let stack = Stack::new(&["a"], FROM_FILE);
        stack.deploy_with_docker().await;
        if has_hash {
            stack.expect("deploy --yes", 0).await;
        }
        stack.secret("rotate", "t_pw", "fresh").await;
        let fresh = stack.secret_of("t_a").await;
        stack.docker(&["secret", "rm", "t_pw"]).await;

        stack.expect("deploy --yes", if has_hash { 0 } else { 1 }).await;
        stack.write_secret("unknown");
        stack.expect("deploy --yes", 1).await;
        stack.write_secret("fresh");
        stack.expect("deploy --yes", 0).await;
        assert_eq!(stack.secret_of("t_a").await, fresh);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_keeps_the_rotation_of_an_external_secret() {
    if !have_docker().await {
        return;
    }
    let stack = Stack::new(&["a"], "{ external: true }");
    stack.secret("create", "pw", "leaked").await;
    stack.expect("deploy --yes", 0).await;
    stack.secret("rotate", "pw", "first").await;
    let first = stack.secret_of("t_a").await;
    stack.expect("plan", 0).await;
    stack.docker(&["secret", "rm", "pw"]).await;
    stack.expect("plan", 0).await;

    stack.secret("rotate", "pw", "second").await;
    stack.write_file(&["a"], &format!("{{ external: true, name: {first} }}"));
    stack.expect("plan", 0).await;
    stack.expect("deploy --yes --rotate-secret pw", 0).await;
    assert_eq!(stack.secret_of("t_a").await, first);
}

#[tokio::test(flavor = "multi_thread")]
async fn deploy_follows_the_file_between_secrets_that_were_named_by_hand() {
    if !have_docker().await {
        return;
    }
    let stack = Stack::new(&["a"], FROM_FILE);
    for name in ["pw-aaaa1111", "pw-bbbb2222", "pw-aaaa1111"] {
        stack.write_file(&["a"], &format!("{{ file: pw.txt, name: {name} }}"));
        stack.write_secret(name);
        stack.expect("deploy --yes", 0).await;
        assert_eq!(stack.secret_of("t_a").await, name);
    }
}
