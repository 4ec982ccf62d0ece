//! Tests decoding and storing networks, secrets, configs, volumes and stacks, and finding the
//! services that use them.

use std::sync::Arc;

use skep::{
    cluster::{
        Attachment, DataKind, Delta, EndpointMode, Mount, NetworkId, Port, PublishMode, Reference,
        Service, ServiceId, StatePart, Store, TaskState,
    },
    commands::ClusterSnapshot,
    engine::{
        ServiceReader, TaskReader, decode_configs, decode_networks, decode_secrets, decode_service,
    },
    triage::Thresholds,
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster, listed},
    state::decoding::fixture,
};

const ENGINES: [&str; 3] = ["20.10", "26.1", "28.5"];

#[test]
fn recorded_lists_are_decoded() {
    for engine in ENGINES {
        let networks = decode_networks(fixture(engine, "networks").as_bytes()).unwrap();
        let names: Vec<&str> = networks.iter().map(|n| &*n.name).collect();
        assert_eq!(names, ["back", "ingress"], "{engine}: node-local networks should be excluded");
        let back = &networks[0];
        let ingress = &networks[1];
        assert_eq!((&*back.driver, &*back.scope), ("overlay", "swarm"));
        assert_eq!((&*back.subnets[0].gateway, back.address_capacity()), ("10.0.1.1", Some(253)));
        assert!(back.created.is_some() && !back.is_encrypted() && !back.is_predefined());
        assert!(ingress.ingress && !back.ingress && !back.internal && !back.attachable);

        let secrets = decode_secrets(fixture(engine, "secrets").as_bytes()).unwrap();
        assert_eq!((&*secrets[0].name, secrets[0].version), ("dbpw", 35));
        assert!(secrets[0].created.is_some() && secrets[0].updated.is_some());
        let configs = decode_configs(fixture(engine, "configs").as_bytes()).unwrap();
        assert_eq!((&*configs[0].name, configs[0].size), ("appcfg", "cfg\n".len() as u64));

        let mut reader = ServiceReader::default();
        let services = reader.read(fixture(engine, "services").as_bytes()).unwrap();
        let web = services.iter().find(|s| &*s.name == "web").unwrap();
        assert_eq!((&web.secrets[0].id, &web.configs[0].id), (&secrets[0].id, &configs[0].id));
        assert_eq!(web.networks, std::slice::from_ref(&back.id));
        assert_eq!(web.endpoint_mode, EndpointMode::Vip);
        let vips: Vec<(&NetworkId, &str)> = web.vips.iter().map(|(n, a)| (n, &**a)).collect();
        assert_eq!(vips, [(&ingress.id, "10.0.0.7/24"), (&back.id, "10.0.1.2/24")]);

        let mut reader = TaskReader::default();
        let tasks = reader.feed(fixture(engine, "tasks").as_bytes()).unwrap();
        let web_tasks = || tasks.iter().filter(|t| t.service == web.id);
        for task in web_tasks().filter(|t| t.state == TaskState::Running) {
            let networks: Vec<&NetworkId> = task.attachments.iter().map(|a| &a.network).collect();
            assert_eq!(networks, [&ingress.id, &back.id], "{engine}");
        }
        let ended = web_tasks().filter(|t| t.state.is_terminal());
        assert!(
            ended.into_iter().all(|t| t.held_addresses().is_empty()),
            "finished tasks release their addresses"
        );
    }
}

#[test]
fn invalid_element_does_not_affect_the_rest_of_the_list() {
    let json = r#"[{"Id":"a","Name":"a","Scope":"swarm"},{"Id":"b","Name":["b"],"Scope":"swarm"},
        {"Id":"","Name":"c","Scope":"swarm"},{"Id":"d","Name":"d","Scope":"swarm","IPAM":null,
        "Options":null,"Labels":null,"Created":"no time"},7]"#;
    let networks = decode_networks(json.as_bytes()).unwrap();
    let ids: Vec<&str> = networks.iter().map(|n| n.id.as_str()).collect();
    assert_eq!((ids, networks.gaps.count), (vec!["a", "d"], 3));
    let json = r#"[{"ID":"a","Spec":{"Name":"a","Labels":null,"Driver":null}},{"ID":"b"},
        {"ID":"c","Spec":{"Name":"c","Data":7}},
        {"ID":"e","Spec":{"Name":"e","Data":null,"Driver":{"Name":"vault"}}}]"#;
    let secrets = decode_secrets(json.as_bytes()).unwrap();
    let decoded: Vec<(&str, Option<&str>)> =
        secrets.iter().map(|s| (s.id.as_str(), s.driver.as_deref())).collect();
    assert_eq!((decoded, secrets.gaps.count), (vec![("a", None), ("e", Some("vault"))], 2));
    let configs = decode_configs(json.as_bytes()).unwrap();
    assert_eq!((configs.len(), configs.gaps.count), (2, 2));
}

/// Different client versions write references in different fields.
#[test]
fn legacy_and_current_reference_formats_are_decoded() {
    let json = r#"{"ID":"s","Spec":{"Name":"web","Networks":[{"Target":"old","Aliases":["www"]}],
        "EndpointSpec":{"Mode":"dnsrr"},"TaskTemplate":{"ContainerSpec":{
        "Configs":[{"ConfigID":"c1","ConfigName":"conf"}],
        "Secrets":[{"SecretID":"s1","SecretName":"key"},{"SecretName":"without an id"}],
        "Privileges":{"CredentialSpec":{"Config":"c2"}}}}}}"#;
    let service = decode_service(json.as_bytes()).unwrap();
    assert_eq!(service.networks, [NetworkId::from("old")]);
    assert_eq!(service.aliases, [(NetworkId::from("old"), Arc::from("www"))]);
    assert_eq!(service.endpoint_mode, EndpointMode::RoundRobin);
    let configs: Vec<&str> = service.configs.iter().map(|c| c.id.as_str()).collect();
    assert_eq!(configs, ["c1", "c2"]);
    let secrets: Vec<&str> = service.secrets.iter().map(|s| s.id.as_str()).collect();
    assert_eq!(secrets, ["s1"]);
}

fn volume(source: &str, driver: &str) -> Mount {
    Mount {
        kind: "volume".into(),
        source: source.into(),
        target: "/data".into(),
        read_only: false,
        driver: driver.into(),
        filesystem: "".into(),
        ..Default::default()
    }
}

/// The `local` driver can also mount network file systems and tmpfs.
#[test]
fn network_and_tmpfs_mounts_are_not_local_volumes() {
    let is_local = |options: &str| {
        let json = format!(
            r#"{{"ID":"s","Spec":{{"Name":"web","TaskTemplate":{{"ContainerSpec":{{"Mounts":[{{
            "Type":"volume","Source":"data","Target":"/data","VolumeOptions":{options}}}]}}}}}}}}"#
        );
        let mut service = decode_service(json.as_bytes()).unwrap();
        let is_local = service.mounts[0].is_local_volume();
        let mut c = shop();
        c.last().mounts = std::mem::take(&mut service.mounts);
        c.services.retain(|s| &*s.name == "alone");
        let store = c.store();
        assert_eq!(store.relations().volume("data").unwrap().is_local(), is_local, "{options}");
        is_local
    };
    let is_local_with = |options: &str| {
        is_local(&format!(r#"{{"DriverConfig":{{"Name":"local","Options":{options}}}}}"#))
    };
    assert!(is_local("null") && is_local(r#"{"DriverConfig":null}"#));
    assert!(
        is_local_with("null")
            && is_local_with("{}")
            && !is_local_with(r#"{"type":"none","o":"bind","device":"/srv"}"#)
    );
    assert!(is_local_with(r#"{"type":"ext4","device":"/dev/sdb"}"#));
    for remote in [
        r#"{"type":"nfs","o":"addr=10.0.0.99,rw","device":":/x"}"#,
        r#"{"type":"nfs4","device":":/x"}"#,
        r#"{"type":"CIFS","device":"//nas/x"}"#,
        r#"{"type":"glusterfs","device":"nas:/x"}"#,
        r#"{"type":"tmpfs","device":"tmpfs"}"#,
    ] {
        assert!(!is_local_with(remote), "{remote}");
    }
}

/// Builds a cluster with two stacks and one standalone service.
fn shop() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").node("n3");
    c = c.network("back", "10.0.1.0/24").network("front", "10.0.2.0/29");
    c = c.secret("key-1").secret("key-2").config("conf");
    c = c.service("shop_web", 2).port(80);
    c.last().networks.push("id-of-front".into());
    c.last().secrets = vec![Reference { id: "id-of-key-2".into(), name: "key-2".into() }];
    c.last().configs = vec![Reference { id: "id-of-conf".into(), name: "conf".into() }];
    c.last().mounts = vec![];
    c = c.service("shop_api", 2);
    c.last().secrets = vec![Reference { id: "id-of-key-2".into(), name: "key-2".into() }];
    c.last().mounts = vec![volume("data", ""), volume("", "")];
    c = c.service("edge_proxy", 1).port(80).port(443);
    c.last().networks.clear();
    c.last().secrets.clear();
    c.last().image = "proxy:2".into();
    c.last().mounts = vec![volume("data", "nfs")];
    c = c.service("alone", 1);
    c.last().secrets.clear();
    c.last().mounts = vec![];
    c
}

fn names<'s>(store: &'s Store, ids: &'s [ServiceId]) -> Vec<&'s str> {
    ids.iter().map(|id| &*store.service(id).unwrap().name).collect()
}

#[test]
fn relations_are_derived_from_service_specs() {
    let store = shop().store();
    let relations = store.relations();
    let network_users = |id: &str| names(&store, relations.on_network(&id.into()));
    assert_eq!(network_users("id-of-back"), ["alone", "shop_api", "shop_web"]);
    assert_eq!(network_users("id-of-front"), ["shop_web"]);
    assert_eq!(network_users("id-of-nothing"), [""; 0]);
    let secret_users = |id: &str| names(&store, relations.with_secret(&id.into()));
    assert_eq!(
        (secret_users("id-of-key-1").len(), secret_users("id-of-key-2")),
        (0, vec!["shop_api", "shop_web"])
    );
    assert_eq!(names(&store, relations.with_config(&"id-of-conf".into())), ["shop_web"]);
    let publishers = |port: u32| -> Vec<&str> {
        relations.publishers(port).map(|p| &*store.service(&p.service).unwrap().name).collect()
    };
    assert_eq!(publishers(80), ["edge_proxy", "shop_web"]);
    assert_eq!((publishers(443), publishers(8080).len()), (vec!["edge_proxy"], 0));
    let images: Vec<(&str, &str, usize)> = relations
        .images()
        .iter()
        .map(|i| (&*i.repository, &*i.version, i.services.len()))
        .collect();
    assert_eq!(images, [("proxy", "2", 1), ("shop/api", "1.8", 3)]);
    let volumes: Vec<(&str, &str)> =
        relations.volumes().iter().map(|v| (&*v.name, &*v.driver)).collect();
    assert_eq!(volumes, [("data", "nfs")], "anonymous volumes should be excluded");
    assert_eq!(
        names(&store, &relations.volume("data").unwrap().services),
        ["edge_proxy", "shop_api"]
    );
}

#[test]
fn stack_aggregates_health_images_and_shared_objects() {
    let mut c = shop();
    // One of the API's two tasks has failed.
    let api = ServiceId::from("id-of-shop_api");
    c.tasks.iter_mut().find(|t| t.service == api).unwrap().state = TaskState::Failed;
    let store = c.store();
    let stacks: Vec<&str> = store.relations().stacks().iter().map(|s| &*s.name).collect();
    assert_eq!(stacks, ["", "edge", "shop"]);
    let shop = store.relations().stack("shop").unwrap();
    assert_eq!(names(&store, &shop.services), ["shop_api", "shop_web"]);
    let progress = store.progress(shop);
    assert_eq!((progress.services, progress.converged), (2, 1));
    assert_eq!((progress.running, progress.desired), (3, 4));
    assert_eq!((shop.networks.len(), shop.secrets.len(), shop.configs.len()), (2, 1, 1));
    assert_eq!(shop.volumes.iter().map(|v| &**v).collect::<Vec<_>>(), ["data"]);
    let images: Vec<&str> = shop.images.iter().map(|i| &*i.version).collect();
    assert_eq!(images, ["1.8"]);
    assert!(store.relations().stack("nowhere").is_none());
}

/// Old tasks count too, because the volumes that they created still exist.
#[test]
fn volume_is_listed_on_nodes_where_tasks_had_containers() {
    let mut c = shop();
    let mounts: Arc<[Mount]> = vec![volume("data", "")].into();
    let api = ServiceId::from("id-of-shop_api");
    c.tasks.retain(|t| t.service != api || t.slot == 1);
    let mut old = c.tasks.iter().find(|t| t.service == api).unwrap().clone();
    let mount_error = "starting container failed: error while mounting volume";
    for (id, node, container, err) in
        [("t1", "n3", true, ""), ("t2", "m1", false, ""), ("t3", "m1", true, mount_error)]
    {
        old.id = id.into();
        old.err = err.into();
        old.node = Some(format!("id-of-{node}").as_str().into());
        old.container = container.then(|| "c0ffee".into());
        old.state = TaskState::Failed;
        c.tasks.push(old.clone());
    }
    for (index, task) in c.tasks.iter_mut().filter(|t| t.service == api).enumerate() {
        if index == 0 {
            task.node = Some("id-of-n2".into());
        }
        let mut spec = (*task.spec).clone();
        spec.mounts = mounts.to_vec();
        task.spec = Arc::new(spec);
    }
    let store = c.store();
    let data = store.relations().volume("data").unwrap();
    let hostnames: Vec<&str> =
        store.nodes_with_volume(data).into_iter().map(|id| store.hostname(id)).collect();
    assert_eq!(hostnames, ["n2", "n3"]);
}

fn attach(c: &mut Cluster, network: &str) {
    for (index, task) in (10_u8..).zip(&mut c.tasks) {
        let address = [10, 0, 2, index].into();
        task.attachments = [Attachment { network: network.into(), address }].into();
    }
}

/// Tasks, virtual IPs and nodes with tasks each use an address. On the ingress network, every node
/// uses one.
#[test]
fn address_usage_counts_tasks_vips_and_nodes() {
    let mut c = shop();
    attach(&mut c, "id-of-front");
    c.services[0].vips = vec![("id-of-front".into(), "10.0.2.2/29".into())];
    let store = c.store();
    let front = store.network("id-of-front").unwrap();
    let usage = store.address_usage(front);
    assert_eq!((usage.tasks, usage.vips, usage.nodes, usage.capacity), (2, 1, 2, Some(5)));
    assert_eq!((usage.used(), usage.percent()), (5, Some(100)));
    assert!(store.max_address_usage(front) >= usage.used());
    c.networks[1].ingress = true;
    let nodes = |c: &Cluster| {
        let store = c.store();
        store.address_usage(store.network("id-of-front").unwrap()).nodes
    };
    assert_eq!(nodes(&c), 2, "only two addresses are left, so the third node gets none");
    c.networks[1].subnets[0].subnet = "10.0.2.0/28".into();
    assert_eq!(nodes(&c), 3);
}

#[test]
fn referenced_object_is_absent_only_after_a_lookup_confirms_it() {
    let c = shop();
    let mut store = c.store();
    let is_absent = |store: &Store| store.absent_since(StatePart::Secrets, "id-of-key-2").is_some();
    store.take_dirty();
    store.apply(Delta::Secrets(vec![]), NOW);
    assert!(!is_absent(&store), "the secret list may be older than the service");
    store.take_dirty();
    store.apply(Delta::Absent(StatePart::Secrets, "id-of-key-2".into()), NOW);
    assert!(is_absent(&store));
    let touched: Vec<ServiceId> = store.take_dirty().services.into_iter().collect();
    assert_eq!(touched.len(), 2, "both services reference the secret: {touched:?}");
    // If the list is unavailable, the secret's existence is unknown.
    let mut unavailable = store.clone();
    unavailable.apply(Delta::Unavailable(StatePart::Secrets, "refused".into()), NOW);
    assert!(
        !is_absent(&unavailable)
            && !unavailable.has_list(StatePart::Secrets)
            && unavailable.has_list(StatePart::Configs)
    );
    // The secret reappears with the same ID, as it would after a restore.
    store.apply(Delta::Secrets(c.secrets.clone()), NOW);
    assert!(!is_absent(&store));
    assert_eq!(store.take_dirty().services.len(), 2);
    // A network that is built into every node exists even though it is never listed.
    let mut host = c.networks[0].clone();
    (host.id, host.name) = ("host".into(), "host".into());
    store.apply(Delta::UnlistedNetwork(host), NOW);
    assert_eq!(store.network("host").map(|n| &*n.name), Some("host"));
    store.apply(Delta::Networks(c.networks.clone()), NOW);
    assert!(store.network("host").is_some() && store.networks().len() == 2);
}

/// An identical list changes no revision, and a change bumps only the revision of its own kind.
#[test]
fn revisions_advance_only_for_what_changed() {
    let c = shop();
    let mut store = c.store();
    let before = store.revision();
    let apply_same_lists = |store: &mut Store| {
        store.apply(Delta::Networks(c.networks.clone()), NOW);
        store.apply(Delta::Secrets(c.secrets.clone()), NOW);
        store.apply(Delta::Configs(c.configs.clone()), NOW);
    };
    apply_same_lists(&mut store);
    assert_eq!(store.revision(), before);
    let mut secrets = c.secrets.clone();
    secrets[0].labels.push(("team".into(), "hive".into()));
    store.apply(Delta::Secrets(secrets), NOW);
    assert_eq!(store.revision_of(DataKind::Secrets), store.revision());
    assert!(store.revision_of(DataKind::Configs) <= before);
    assert!(store.revision_of(DataKind::Services) <= before);
    // Changing a service's references updates the relations.
    let mut services: Vec<Service> = c.services.clone();
    services[0].secrets.clear();
    services[0].version += 1;
    store.apply(listed(&services), NOW);
    let secret_users = store.relations().with_secret(&"id-of-key-2".into());
    assert_eq!(names(&store, secret_users), ["shop_api"]);
    // Switching to a different swarm clears all objects.
    let mut other = c.info();
    other.id = "another".into();
    store.apply(Delta::Cluster(other), NOW);
    assert_eq!((store.networks().len(), store.secrets().len()), (0, 0));
    assert!(!store.has_list(StatePart::Networks) && store.relations().stacks().is_empty());
}

/// Uses 5,000 services, about 300 stacks and 200 networks.
#[test]
fn relations_are_correct_for_a_large_swarm() {
    let mut c = cluster().manager("m1");
    for index in 0..5_000 {
        c = c.service(&format!("stack{}_svc{index}", index / 17), 0).port(20_000 + index as u32);
        c.last().networks = vec![format!("id-of-net{}", index % 200).as_str().into()];
        c.last().mounts = vec![volume(&format!("data{}", index % 500), "")];
        let mode = PublishMode::Ingress;
        c.last().ports.push(Port { protocol: "udp".into(), target: 1, published: 7, mode });
    }
    let store = c.store();
    let relations = store.relations();
    for index in 0..200 {
        let users = relations.on_network(&format!("id-of-net{index}").as_str().into());
        assert_eq!(users.len(), 25);
    }
    assert_eq!((relations.stacks().len(), relations.volumes().len()), (295, 500));
    let services: usize = relations.stacks().iter().map(|s| store.progress(s).services).sum();
    assert_eq!(services, 5_000);
    assert_eq!((relations.publishers(7).count(), relations.publishers(20_017).count()), (5_000, 1));
}

/// An unavailable list is null in a snapshot, as is anything derived from it.
/// Other lists are unaffected.
#[test]
fn snapshot_distinguishes_unknown_from_empty() {
    let snapshot = |store: Store| -> serde_json::Value {
        let name = "prod".to_owned();
        let endpoint = "unix:///run/docker.sock".to_owned();
        let age = std::time::Duration::ZERO;
        let captured =
            ClusterSnapshot::new(store, NOW, name, endpoint, age, &Thresholds::default());
        let json: serde_json::Value =
            serde_json::from_str(&crate::cluster_fixture::snapshot_json(&[captured])).unwrap();
        json["clusters"][0].clone()
    };
    let output = snapshot(shop().store());
    assert_eq!(output["stacks"][1]["services"], 2);
    assert_eq!(
        output["networks"][0]["services"],
        serde_json::json!(["alone", "shop_api", "shop_web"])
    );
    assert_eq!(output["secrets"][0]["services"], serde_json::json!([]));
    assert_eq!(output["volumes"][0]["nodes"], serde_json::json!(["m1", "n2"]));
    let empty = snapshot(cluster().manager("m1").store());
    for array in ["stacks", "networks", "secrets", "configs", "volumes"] {
        assert_eq!(empty[array], serde_json::json!([]), "{array}");
    }
    for (part, nulls) in [
        (StatePart::Networks, vec!["networks"]),
        (StatePart::Secrets, vec!["secrets"]),
        (StatePart::Configs, vec!["configs"]),
        (StatePart::Services, vec!["stacks", "volumes"]),
    ] {
        let mut store = shop().store();
        store.apply(Delta::Unavailable(part, "refused".into()), NOW);
        let output = snapshot(store);
        for array in ["stacks", "networks", "secrets", "configs", "volumes"] {
            assert_eq!(output[array].is_null(), nulls.contains(&array), "{part:?} {array}");
        }
    }
    let mut store = shop().store();
    store.apply(Delta::Unavailable(StatePart::Tasks, "refused".into()), NOW);
    assert!(snapshot(store)["volumes"][0]["nodes"].is_null());
}
