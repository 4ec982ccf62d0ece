//! Tests exporting a stack as a Compose file.

use serde_json::{Value, json};
use skep::action::{
    compose::{ConfigFile, ConfigStyle, StackSource},
    spec::Mark,
};

/// Returns a stack with one service, as the engine stores it.
fn stack(name: &str, password: &str) -> StackSource {
    let labels = json!({ "com.docker.stack.namespace": name });
    let file =
        |target: &str, mode: u32| json!({ "Name": target, "UID": "0", "GID": "0", "Mode": mode });
    let spec = json!({
        "Name": format!("{name}_web"),
        "Labels": { "com.docker.stack.namespace": name, "com.docker.stack.image": "web:1" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "web:1@sha256:abc", "Labels": labels, "Args": ["echo", "$HOME"], "Isolation": "default",
                "Env": [format!("DB_HOST={name}_db"), format!("DB_PASSWORD={password}"), "DEBUG=no"],
                "Mounts": [{ "Type": "volume", "Source": format!("{name}_data"), "Target": "/data",
                    "VolumeOptions": { "Labels": labels } }],
                "Secrets": [{ "SecretID": "s", "SecretName": format!("{name}_pw"), "File": file("pw", 0o444) }],
                "Configs": [{ "ConfigID": "c", "ConfigName": format!("{name}_conf"), "File": file("/a.conf", 0o440) }],
                "Healthcheck": { "Test": ["CMD-SHELL", "true"], "Interval": 90_000_000_000_u64 } },
            "Resources": { "Limits": { "MemoryBytes": 128 << 20, "NanoCPUs": 500_000_000 } },
            "RestartPolicy": { "Condition": "any", "Delay": 5_000_000_000_u64 },
            "Networks": [{ "Target": "n1", "Aliases": ["web"] }], "ForceUpdate": 3, "Runtime": "container" },
        "Mode": { "Replicated": { "Replicas": 2 } },
        "UpdateConfig": { "Parallelism": 1, "Order": "start-first", "FailureAction": "pause" },
        "EndpointSpec": { "Mode": "vip", "Ports": [
            { "TargetPort": 22, "PublishedPort": 22, "Protocol": "tcp", "PublishMode": "ingress" }] },
    });
    let network = json!({ "Name": format!("{name}_default"), "Driver": "overlay", "Labels": labels,
        "IPAM": { "Driver": "default", "Config": [{ "Subnet": "10.0.7.0/24", "Gateway": "10.0.7.1" }] } });
    StackSource {
        stack: name.into(),
        services: vec![spec],
        networks: [("n1".into(), network)].into(),
        configs: [(format!("{name}_conf"), json!({ "Labels": labels, "Data": "eA==" }))].into(),
    }
}

fn container(source: &mut StackSource) -> &mut Value {
    &mut source.services[0]["TaskTemplate"]["ContainerSpec"]
}

#[test]
fn export_uses_short_syntax_and_omits_defaults() {
    let export = stack("shop", "hunter2").export(ConfigStyle::Files);
    assert_eq!(export.omissions, []);
    assert_eq!(export.configs, [ConfigFile { name: "conf".into(), content: b"x".to_vec() }]);
    let expected = r#"version: "3.9"

services:
  web:
    image: web:1 # sha256:abc
    command: ["echo", "$$HOME"]
    environment:
      DB_HOST: shop_db
      DB_PASSWORD: hunter2
      DEBUG: "no"
    ports:
      - "22:22"
    volumes:
      - data:/data
    configs:
      - source: conf
        target: /a.conf
        mode: 0440
    secrets:
      - pw
    healthcheck:
      test: "true"
      interval: 1m30s
    deploy:
      replicas: 2
      resources:
        limits:
          cpus: "0.5"
          memory: 128M
      update_config:
        order: start-first

volumes:
  data:

configs:
  conf:
    file: ./configs/conf

secrets:
  pw:
    external: true # the content can't be exported
    name: shop_pw
"#;
    assert_eq!(export.text, expected);
}

#[test]
fn settings_without_a_compose_key_are_listed() {
    let mut source = stack("shop", "x");
    let container = container(&mut source);
    container["Groups"] = json!(["video"]);
    container["Env"] = json!(["A=1", "A=2"]);
    container["Mounts"][0]["VolumeOptions"]["Subpath"] = "a".into();
    container["Future\nservices: {}"] = 1.into();
    source.networks.get_mut("n1").unwrap()["IPAM"]["Config"][0]["Gateway"] = "10.0.7.9".into();
    let export = source.export(ConfigStyle::Files);
    let settings: Vec<&str> = export.omissions.iter().map(|omission| &*omission.setting).collect();
    let expected = [
        "the earlier values of the variable A",
        "gateway",
        "VolumeOptions.Subpath of mount /data",
        "groups",
        "Future\nservices: {}",
    ];
    assert_eq!(settings, expected);
    let comments = export.text.lines().take_while(|line| line.starts_with('#'));
    assert_eq!(comments.count(), expected.len() + 1);
}

#[test]
fn any_text_survives_as_a_string() {
    for text in [
        "",
        "a: b",
        "a #b",
        "1e3",
        "0x1f",
        "~",
        "a\nb",
        "\u{1b}[0m",
        "'\"\\",
        "é\u{2028}",
        "a:",
        "- a",
        " a",
    ] {
        let mut source = stack("shop", "x");
        container(&mut source)["Env"] = json!([format!("A={text}")]);
        let export = source.export(ConfigStyle::External).text;
        let file: serde_norway::Value = serde_norway::from_str(&export).unwrap();
        assert_eq!(file["services"]["web"]["environment"]["A"].as_str(), Some(text));
        assert!(!export.contains('\u{1b}'));
    }
}

#[test]
fn config_name_cannot_leave_the_directory() {
    let mut source = stack("shop", "x");
    container(&mut source)["Configs"][0]["ConfigName"] = "shop_../../a".into();
    let config = source.configs.remove("shop_conf").unwrap();
    source.configs.insert("shop_../../a".into(), config);
    assert_eq!(source.export(ConfigStyle::Files).configs[0].name, "_.._a");
}

#[test]
fn diff_ignores_the_prefix_and_masks_sensitive_values() {
    let staging = stack("staging", "hunter2");
    let mut production = stack("prod", "hunter2");
    let same = staging.diff(&production, false);
    assert!(same.lines.is_empty() && same.changed_configs.is_empty(), "{same:?}");

    container(&mut production)["Env"][1] = "DB_PASSWORD=swordfish".into();
    production.configs.get_mut("prod_conf").unwrap()["Data"] = "eQ==".into();
    for (reveal, value) in [(false, "\"<hidden> (changed)\""), (true, "swordfish")] {
        let diff = staging.diff(&production, reveal);
        let added = diff.lines.iter().filter(|line| line.mark == Mark::New);
        assert_eq!(
            added.map(|line| line.text.trim()).collect::<Vec<_>>(),
            [format!("DB_PASSWORD: {value}")]
        );
        assert_eq!(format!("{diff:?}").contains("hunter2"), reveal);
        assert_eq!(diff.changed_configs, ["conf"]);
        assert!(diff.lines[0].mark == Mark::Gap && diff.lines[0].text.starts_with("services."));
    }
}
