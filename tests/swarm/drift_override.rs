//! `skep stack drift --yaml` against the Docker CLI's rules for merging files.

use crate::{
    lab::Lab,
    stacks::{skep_stack, write_compose_file},
    support::skep_command,
};

const STACK: &str = r#"version: "3.8"
services:
  web:
    image: lab/app:1.0
    command: sleep 100000
    stop_grace_period: 1s
    environment: { LEVEL: info, OLD: "1" }
    secrets: [key]
    deploy: { replicas: 2, update_config: { monitor: 1s }, restart_policy: { delay: 1s } }
  idle:
    image: lab/app:1.0
    deploy: { replicas: 0 }
secrets:
  key: { file: ./key }
"#;

pub fn override_makes_the_plan_empty(lab: &Lab) {
    let dir = lab.path("drift-override");
    std::fs::create_dir_all(&dir).unwrap();
    std::fs::write(dir.join("key"), "one").unwrap();
    std::fs::write(dir.join("new-key"), "two").unwrap();
    let mut files = write_compose_file(&dir, "stack.yml", STACK);
    let stack = |command: &str, files: &[String], args: &[&str]| {
        let args = [args, &["--resolve-image=never"]].concat();
        skep_stack(lab, command, "edited", files, &args)
    };
    let (code, output) = stack("deploy", &files, &["--yes"]);
    assert_eq!(code, 0, "{output}");

    let endpoint = lab.endpoint(1);
    let skep = |args: &str| {
        let mut command = skep_command();
        let output =
            command.args(["-H", &endpoint]).args(args.split(' ')).current_dir(&dir).output();
        let output = output.unwrap();
        (output.status.code().unwrap(), String::from_utf8(output.stdout).unwrap())
    };
    lab.docker(1, &["network", "create", "--driver=overlay", "edited-outside"]);
    for change in [
        "service update edited_web --yes --image=lab/app:1.1 --no-resolve-image --replicas=1 \
         --env-add=LEVEL=a$b --limit-memory=64M --constraint-add=node.role==manager \
         --label-add=a.b=c --network-add=name=edited-outside,alias=web",
        "secret rotate edited_key new-key --yes",
    ] {
        let (code, output) = skep(change);
        assert_eq!(code, 0, "{output}");
    }
    let (code, text) = skep("stack drift edited --yaml");
    assert_eq!(code, 2, "{text}");
    let fragment: serde_json::Value = serde_norway::from_str(&text).unwrap();
    assert!(
        fragment["services"]["idle"].is_null() && fragment["services"]["web"]["command"].is_null()
    );
    files.extend(write_compose_file(&dir, "override.yml", &text));
    let (code, output) = stack("plan", &files, &[]);
    assert_eq!(code, 0, "{text}\n{output}");

    assert_eq!(stack("deploy", &files, &["--yes"]).0, 0);
    let label = lab.inspect("edited_web", r#"{{index .Spec.Labels "com.docker.stack.image"}}"#);
    assert_eq!(label.trim(), "lab/app:1.1");

    assert_eq!(skep("service update edited_web --yes --env-rm=OLD").0, 0);
    let (_, text) = skep("stack drift edited --yaml");
    assert!(text.lines().any(|line| line.starts_with('#') && line.contains("OLD")), "{text}");
    assert_eq!(skep("stack rm edited --yes").0, 0);
    lab.docker(1, &["network", "rm", "edited-outside"]);
}
