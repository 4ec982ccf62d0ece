//! Tests `skep service` and `skep network create|rm`, and compares them with the Docker CLI.

use fastrand::Rng;
use serde_json::Value;
use skep::{action::plan::UpdateFlag, cluster::spec::differences};

use super::{
    lab::{Lab, MONITOR_UNTIL_FAILURE},
    registry::Registry,
    support::skep_with_env,
};

/// The manager with the newest engine, which supports the most flags.
const MANAGER: u32 = 3;

/// Updates that build on each other. Flags are separated by ` --`.
const UPDATES: [&str; 4] = [
    "--image=lab/app:1.1 --hostname=box --workdir=/tmp --user=7:8 --stop-signal=SIGINT \
     --stop-grace-period=1m30s --isolation=process --oom-score-adj=-500 --read-only --tty --init \
     --env-add=B=2 --env-add=A=x=y --env-add=INHERITED --env-add=UNSET \
     --mount-add=type=volume,src=data,dst=/data,readonly \
     --mount-add=type=tmpfs,dst=/t,tmpfs-size=1m --ulimit-add=nproc=9 --ulimit-add=nofile=10:20 \
     --secret-add=flag_secret --config-add=source=flag_config,target=/c,mode=0400 \
     --host-add=b:10.0.0.2 --host-add=a:10.0.0.1 --group-add=wheel --group-add=audio \
     --cap-add=net_admin --cap-add=CAP_CHOWN --cap-drop=KILL --dns-add=10.0.0.9 --dns-add=10.0.0.1 \
     --dns-search-add=b.test --dns-search-add=a.test --dns-option-add=ndots:2 \
     --container-label-add=k=v --sysctl-add=net.core.somaxconn=99 --args=sleep '1 2' \
     --entrypoint=sh -c --health-cmd=true && true --health-interval=7s --health-timeout=3s \
     --health-start-period=2s --health-retries=4 --limit-memory=128M --limit-cpu=0.5 \
     --limit-pids=50 --reserve-memory=1g --reserve-cpu=0.25 --generic-resource-add=gpu=2 \
     --restart-condition=on-failure --restart-max-attempts=3 --restart-delay=2s \
     --restart-window=1m --constraint-add=node.labels.none==true \
     --constraint-add=node.role==worker --placement-pref-add=spread=node.labels.zone \
     --replicas-max-per-node=2 --network-add=name=flag_net,alias=other --log-driver=json-file \
     --force --update-delay=3s --update-parallelism=2 --update-failure-action=rollback \
     --update-max-failure-ratio=0.5 --update-order=start-first --update-monitor=9s \
     --rollback-delay=3s --rollback-parallelism=0 --rollback-failure-action=continue \
     --rollback-max-failure-ratio=0.25 --rollback-order=start-first --rollback-monitor=8s \
     --publish-add=mode=host,published=18700,target=80 \
     --publish-add=mode=host,published=18701,target=53,protocol=udp --label-add=a=1 \
     --label-add=empty",
    "--env-add=B=3 --mount-add=type=volume,src=other,dst=/data --ulimit-add=nofile=30 \
     --cap-drop=NET_ADMIN --cap-add=KILL --no-healthcheck --log-driver=local --log-opt=max-file=2 \
     --endpoint-mode=dnsrr --replicas=2 --read-only=false --tty=false --init=false \
     --limit-memory=0",
    "--env-rm=A --mount-rm=/t --ulimit-rm=nproc --secret-rm=flag_secret --config-rm=flag_config \
     --host-rm=b --group-rm=wheel --dns-rm=10.0.0.9 --dns-search-rm=a.test --dns-option-rm=ndots:2 \
     --container-label-rm=k --sysctl-rm=net.core.somaxconn --generic-resource-rm=gpu \
     --constraint-rm=node.role==worker --placement-pref-rm=spread=node.labels.zone \
     --network-rm=flag_net --publish-rm=mode=host,target=53,protocol=udp --label-rm=a \
     --health-interval=9s --cap-drop=ALL",
    "--host-rm=a:10.0.0.1 --args= --hostname= --cap-add=RESET --update-parallelism=0 \
     --limit-pids=0",
];

/// The flags that Docker accepts but ignores in an update.
const IGNORED_BY_DOCKER: [&str; 2] = ["health-start-interval", "max-concurrent"];

/// A random update takes at most one alternative from each group. Alternatives are separated by
/// ` | `. The deliberate differences that the manual lists are left out.
const ALTERNATIVES: [&str; 14] = [
    "--cap-add=KILL | --cap-drop=kill | --cap-add=KILL --cap-add=cap_kill | --cap-drop=KILL \
     --cap-drop=KILL",
    "--cap-add=CHOWN | --cap-drop=CHOWN | --cap-drop=ALL",
    "--cap-add=RESET | --cap-drop=RESET",
    "--env-add=A=1 | --env-rm=A | --env-add=A=2 --env-rm=A | --env-add=A=3 --env-add=A=4",
    "--label-add=a=1 --label-rm=a | --label-rm=a | --container-label-add=a --container-label-rm=a",
    "--mount-add=src=a,dst=/a | --mount-add=type=tmpfs,dst=/a | --mount-rm=/a",
    "--mount-add=src=b,dst=/b,ro | --mount-rm=/b",
    "--ulimit-add=core=0 | --ulimit-add=core=1:2 --ulimit-rm=core | --ulimit-rm=core",
    "--host-add=a:10.0.0.1 | --host-rm=a:10.0.0.1 | --host-add=b:10.0.0.2 --host-rm=b | \
     --host-add=b:10.0.0.3 --host-rm=b",
    "--secret-rm=flag_secret | --secret-rm=flag_secret \
     --secret-add=source=flag_secret,target=s,mode=0400",
    "--no-healthcheck | --health-cmd=true | --health-retries=2 | --health-cmd= --health-timeout=1s",
    "--log-driver=local --log-opt=max-file=3 | --log-driver=json-file | --log-driver=",
    "--limit-memory=64M | --limit-memory=0 --reserve-cpu=0.1 | --limit-cpu=1 --limit-cpu=2",
    "--force | --update-delay=0s | --restart-delay=0s | --restart-max-attempts=0 | --init",
];

fn random_update(rng: &mut Rng) -> Vec<String> {
    let mut groups = ALTERNATIVES;
    rng.shuffle(&mut groups);
    let choose = |group: &&'static str| rng.choice(Vec::from_iter(group.split(" | "))).unwrap();
    groups[..7].iter().map(choose).flat_map(words).map(str::to_owned).collect()
}

/// Returns the specs of the services that Docker and skep have updated, without their names.
fn specs(lab: &Lab) -> [Value; 2] {
    ["by_docker", "by_skep"].map(|name| {
        let spec = lab.docker(MANAGER, &["service", "inspect", "--format", "{{json .Spec}}", name]);
        let mut spec: Value = serde_json::from_str(&spec).unwrap();
        spec["Name"].take();
        spec
    })
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn flag_name(flag: &str) -> &str {
    flag.trim_start_matches('-').split('=').next().unwrap()
}

pub fn update_flags_match_docker(lab: &Lab) {
    let split = |line: &str| line[2..].split(" --").map(|flag| format!("--{flag}")).collect();
    let mut updates: Vec<Vec<String>> = UPDATES.into_iter().map(split).collect();
    for flag in UpdateFlag::all() {
        let is_covered = updates.iter().flatten().any(|used| flag_name(used) == flag.name);
        assert!(
            is_covered || IGNORED_BY_DOCKER.contains(&flag.name),
            "--{} has no test",
            flag.name
        );
    }
    // An older CLI or engine lacks some flags.
    let help = lab.docker(MANAGER, &words("service update --help"));
    for flags in &mut updates {
        flags.retain(|flag| help.contains(&format!("--{} ", flag_name(flag))));
    }
    if crate::is_full() {
        let one_by_one =
            updates.iter().flat_map(|flags| flags.chunk_by(|_, b| flag_name(b) == "log-opt"));
        updates = one_by_one.map(<[String]>::to_vec).collect();
    }
    let seed = crate::seed();
    let mut rng = Rng::with_seed(seed);
    updates.extend((0..if crate::is_full() { 100 } else { 12 }).map(|_| random_update(&mut rng)));

    let file = lab.path("key.pub").display().to_string();
    lab.docker(1, &["secret", "create", "flag_secret", &file]);
    lab.docker(1, &["config", "create", "flag_config", &file]);
    assert_eq!(
        lab.skep(MANAGER, &words("network create -y -d overlay --subnet 10.201.0.0/24 flag_net")).0,
        0
    );
    for name in ["by_docker", "by_skep"] {
        let create = "service create --detach --no-resolve-image --replicas 0 --name";
        lab.docker(MANAGER, &[words(create), vec![name, "lab/app:1.0"]].concat());
    }
    let endpoint = lab.endpoint(MANAGER);
    let inherited = [("INHERITED".to_owned(), "yes".to_owned())];
    for flags in updates {
        let update = |name| ["service", "update", "--detach", "--no-resolve-image", name];
        let for_docker = flags.iter().map(|flag| flag.replace("INHERITED", "INHERITED=yes"));
        let for_docker: Vec<String> = for_docker.collect();
        lab.docker(
            MANAGER,
            &Vec::from_iter(update("by_docker").into_iter().chain(for_docker.iter().map(|f| &**f))),
        );
        let for_skep: Vec<_> =
            flags.iter().map(|f| f.replace("read-only", "read-only-rootfs")).collect();
        let args =
            update("by_skep").into_iter().chain(["--yes"]).chain(for_skep.iter().map(|f| &**f));
        let (code, text) =
            skep_with_env(&[vec!["-H", &endpoint], args.collect()].concat(), &inherited);
        let [docker, skep] = specs(lab);
        assert!(
            differences(&docker, &skep).is_empty(),
            "seed {seed}, {flags:?}: {code} {text}\n{docker}\n{skep}"
        );
    }
    assert_eq!(lab.skep(MANAGER, &words("service rm -y by_docker by_skep")).0, 0);
    assert_eq!(lab.skep(MANAGER, &words("network rm -y flag_net")).0, 0);
    lab.docker(1, &words("secret rm flag_secret"));
    lab.docker(1, &words("config rm flag_config"));
}

pub fn moved_tag_and_renewed_login_match_docker(lab: &Lab) {
    let registry = Registry::start(lab);
    let image = format!("{}/team/moving:latest", registry.address);
    let config = registry.config_dir();
    let endpoint = lab.endpoint(MANAGER);
    let skep = |line: &str| {
        let args = [vec!["-H", &endpoint, "service"], words(line), vec!["--yes"]].concat();
        let (code, text) = skep_with_env(&args, &[("DOCKER_CONFIG".into(), config.clone())]);
        assert_eq!(code, 0, "{line}: {text}");
    };
    for name in ["by_docker", "by_skep", "renewed"] {
        let create = format!(
            "service create --detach --no-resolve-image --replicas 0 --stop-grace-period 1s \
             --update-monitor 1s --constraint node.hostname==node2 --name {name} {image} sleep 999"
        );
        lab.docker(MANAGER, &words(&create));
    }
    for build in ["first", "second"] {
        let digest = registry.push(&image, build);
        let update = format!("update --detach --with-registry-auth --image {image}");
        lab.docker(
            MANAGER,
            &[vec!["--config", &config, "service"], words(&update), vec!["by_docker"]].concat(),
        );
        skep(&format!("{update} by_skep"));
        let [docker, skep] = specs(lab);
        assert_eq!(skep["TaskTemplate"]["ContainerSpec"]["Image"], format!("{image}@{digest}"));
        assert!(differences(&docker, &skep).is_empty(), "{docker}\n{skep}");
    }
    // The node can pull the image only if the update has stored the login.
    skep("update --with-registry-auth renewed");
    // A login that the registry rejects must not replace the stored one.
    let expired = serde_json::json!({ "auths": { &registry.address: { "auth": "YTpi" } } });
    let args = [vec!["-H", &endpoint], words("service update -y --with-registry-auth renewed")];
    let env = [("DOCKER_AUTH_CONFIG".into(), expired.to_string())];
    let (code, text) = skep_with_env(&args.concat(), &env);
    assert_eq!(code, 1, "{text}");
    skep("scale renewed=1");
}

pub fn failed_update_shows_the_log_and_exits_with_one(lab: &Lab) {
    lab.service("script", 1, &["--update-failure-action", "rollback"]);
    let crash = "sh -c 'echo last-$((6*7)); exit 3'";
    let update = ["service", "update", "--yes", MONITOR_UNTIL_FAILURE, "--args", crash, "script"];
    let (code, text) = lab.skep(MANAGER, &update);
    assert!(code == 1 && text.contains("last-42"), "{code}: {text}");
    let (code, text) = lab.skep(MANAGER, &words("service scale --yes script=2"));
    assert_eq!(code, 0, "{text}");
    let running = lab.docker(1, &words("service ps script --format {{.CurrentState}}"));
    assert_eq!(running.matches("Running").count(), 2, "{text}");
    lab.docker(1, &words("service rm script"));
}
