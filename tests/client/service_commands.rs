//! `skep service`, `skep network` and their completions, against the simulated Swarm.

use std::os::unix::net::UnixListener;

use serde_json::{Value, json};
use skep::demo::Demo;

use crate::{host, run, serve, skep, skep_at, support::binary};

async fn json(demo: &Demo, line: &str) -> Value {
    let (code, out, err) = skep_at(&host(demo), &format!("{line} --json")).await;
    assert_eq!(code, 0, "{line}: {err}");
    serde_json::from_str(&out).unwrap()
}

async fn spec(demo: &Demo, name: &str) -> Value {
    json(demo, &format!("service inspect {name} --reveal")).await[0]["Spec"].take()
}

async fn succeed(demo: &Demo, line: &str) {
    let (code, out, err) = skep_at(&host(demo), line).await;
    assert_eq!(code, 0, "{line}: {out}{err}");
}

fn count_writes(demo: &Demo) -> usize {
    demo.requests().iter().filter(|request| !request.starts_with("GET ")).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn listings_apply_filters() {
    let (demo, _dir) = serve("calm", &[]);
    let listed =
        json(&demo, "service ls -f name=shop_web -f name=shop_api -f mode=replicated").await;
    let names: Vec<_> = listed["services"].as_array().unwrap().iter().map(|s| &s["name"]).collect();
    assert_eq!(names, ["shop_api", "shop_web"]);
    let (_, ids, _) = skep_at(
        &host(&demo),
        "service ls -q -f name=shop_api -f label=com.docker.stack.namespace=shop",
    )
    .await;
    assert_eq!(ids.trim(), listed["services"][0]["id"]);
    assert_eq!(
        skep_at(&host(&demo), "service ls -q -f label=com.docker.stack.namespace -f label=x")
            .await
            .1,
        ""
    );
    let tasks = json(&demo, &format!("service ps {} -f desired-state=running", &ids[..12])).await;
    assert_eq!(tasks["tasks"].as_array().unwrap().len() as u64, listed["services"][0]["desired"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn scale_waits_for_each_service() {
    let (demo, _dir) = serve("calm", &[]);
    succeed(&demo, "service scale --yes shop_api=1 shop_web=5").await;
    let listed = json(&demo, "service ls -f name=shop_api -f name=shop_web").await;
    assert_eq!(
        [0, 1].map(|index| listed["services"][index]["running"].as_u64()),
        [Some(1), Some(5)]
    );
    succeed(&demo, "service scale --yes shop_api=1 shop_web=5").await;
    assert_eq!(count_writes(&demo), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn update_masks_secrets_and_rollback_undoes_it() {
    let (demo, _dir) = serve("calm", &[]);
    let before = spec(&demo, "shop_api").await;
    let update = "service update -yd --env-add DB_PASSWORD=hunter22 --limit-memory 1G shop_api";
    let (code, out, err) = skep_at(&host(&demo), update).await;
    assert!(code == 0 && !format!("{out}{err}").contains("hunter22"), "{out}{err}");
    let after = spec(&demo, "shop_api").await;
    assert_eq!(after["TaskTemplate"]["Resources"]["Limits"]["MemoryBytes"], 1 << 30);
    assert!(after.to_string().contains("hunter22"));
    assert!(!skep_at(&host(&demo), "service inspect shop_api").await.1.contains("hunter22"));
    succeed(&demo, update).await;
    assert_eq!(count_writes(&demo), 1, "a repeated update must keep the previous spec");
    succeed(&demo, "service rollback -yd shop_api").await;
    assert_eq!(spec(&demo, "shop_api").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_or_unconfirmed_commands_write_nothing() {
    let (demo, _dir) = serve("calm", &[]);
    for (line, expected) in [
        ("service update -y shop_api", 64),
        ("service update -y --credential-spec x shop_api", 64),
        ("service update -y --limit-memory lots shop_api", 64),
        ("service update -y --rollback --force shop_api", 64),
        ("service update -y --max-concurrent 2 shop_api", 1),
        ("service update -y --mount-add src=a,dst=/d --mount-add src=b,dst=/d shop_api", 64),
        ("service update -y --with-registry-auth shop_api", 0),
        ("service update -y --no-healthcheck --health-retries 2 shop_api", 64),
        ("service update -y --force --canary --detach shop_api", 64),
        ("service update -y --secret-add missing shop_api", 1),
        ("service update -y --force --read-only shop_api", 4),
        ("service update --force --dry-run --read-only shop_api", 0),
        ("service update --force shop_api", 1),
        ("service scale -y shop_api", 64),
        ("service scale -y shop_api=1 shop_api=2", 64),
        ("service scale -y shop_api=1 missing=2", 1),
        ("service scale -y shop_api=1 shop_web=-99", 1),
        ("service rm -y --fail-on warning shop_api", 1),
        ("service ls -f color=red", 64),
        ("network create -y shop_net", 1),
        ("network create -y --gateway 10.9.9.1 new", 1),
        ("network create -y --subnet 10.0.0.0/16 --fail-on warning new", 1),
        ("network create -y --driver bridge new", 64),
        ("network rm -y shop_net", 1),
    ] {
        let (code, out, err) = skep_at(&host(&demo), line).await;
        assert_eq!((code, count_writes(&demo)), (expected, 0), "{line}: {out}{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn network_is_created_attached_and_removed() {
    let (demo, _dir) = serve("calm", &[]);
    let create = "network create -y --fail-on warning --subnet 10.200.0.0/24 -o encrypted new";
    succeed(&demo, create).await;
    succeed(&demo, "service update -yd --network-add new shop_api").await;
    let snapshot = json(&demo, "snapshot").await;
    let networks = snapshot["clusters"][0]["networks"].as_array().unwrap();
    let new = networks.iter().find(|network| network["name"] == "new").unwrap();
    assert_eq!(new["subnets"][0], "10.200.0.0/24");
    assert_eq!((&new["encrypted"], &new["services"][0]), (&true.into(), &"shop_api".into()));
    succeed(&demo, "network create -y spare").await;
    succeed(&demo, "network rm -y spare").await;
    assert_eq!(skep_at(&host(&demo), "network rm -y spare").await.0, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn completions_offer_the_names_that_fit_the_argument() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    for (line, expected) in [
        ("service update --env-add A=1 shop_a", "shop_api\n"),
        ("service ps shop_web shop_a", "shop_api\n"),
        ("port-forward shop_a", "shop_api\n"),
        ("port-forward shop_api ", ""),
        ("stack rm sh", "shop\n"),
        ("silence add --stack sh", "shop\n"),
        ("network rm shop_n", "shop_net\n"),
        ("network create shop_n", ""),
        ("service update --image ", ""),
        ("service ", ""),
    ] {
        let (code, out, _) = skep(&["__complete", &format!("skep -H {host} {line}")]).await;
        assert_eq!((code, out.as_str()), (0, expected), "{line}");
    }
    let nodes = skep(&["__complete", &format!("skep node drain -H{host} ")]).await.1;
    let snapshot = json(&demo, "snapshot").await;
    assert_eq!(nodes.lines().count(), snapshot["clusters"][0]["nodes"].as_array().unwrap().len());

    let script = r#"source <("$0" completions bash); COMP_LINE=$1; COMP_POINT=${#1}; _skep "$0"; echo $COMPREPLY"#;
    let line = format!("skep -H {host} logs shop_a");
    assert_eq!(run("bash", &["-c", script, binary(), &line]).await.1, "shop_api\n");

    let silent = dir.path().join("silent.sock");
    let _listener = UnixListener::bind(&silent).unwrap();
    let line = format!("skep -H unix://{} logs ", silent.display());
    assert_eq!(skep(&["__complete", &line]).await, (0, String::new(), String::new()));
}

#[tokio::test(flavor = "multi_thread")]
async fn image_that_a_node_cannot_download_changes_nothing() {
    let (demo, _dir) = serve("calm", &[]);
    let update = "service update -y --json --no-resolve-image --image shop/api:missing shop_api";
    let (code, out, err) = skep_at(&host(&demo), update).await;
    assert!(code == 1 && err.contains("can't download") && err.contains("--no-pre-pull"), "{err}");
    assert_eq!(serde_json::from_str::<serde_json::Value>(&out).unwrap()["exit_code"], 1);

    let requests = demo.requests();
    let count = |text| requests.iter().filter(|request| request.contains(text)).count();
    assert_eq!((count("/services/create"), count("DELETE "), count("/update")), (1, 1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_of_a_failed_update_fails_without_a_write() {
    let (demo, _dir) = serve("calm", &[]);
    let update =
        "service update -y --no-pre-pull --no-resolve-image --image shop/api:missing shop_api";
    for _ in 0..2 {
        let (code, out, err) = skep_at(&host(&demo), update).await;
        assert_eq!((code, count_writes(&demo)), (1, 1), "{out}{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn current_tag_is_resolved_whenever_the_image_is_given() {
    for flags in ["", "--force ", "--with-registry-auth "] {
        let (demo, _dir) = serve("calm", &[]);
        let update = format!("service update -yd {flags}--image edge/proxy:1.27 edge_proxy");
        let image = async || {
            spec(&demo, "edge_proxy").await["TaskTemplate"]["ContainerSpec"]["Image"].take()
        };
        succeed(&demo, &format!("{update} --no-resolve-image")).await;
        assert_eq!(image().await, "edge/proxy:1.27");
        succeed(&demo, &update).await;
        assert!(image().await.as_str().unwrap().starts_with("edge/proxy:1.27@sha256:"), "{flags}");
        let writes = count_writes(&demo);
        succeed(&demo, &update.replace("--force ", "")).await;
        assert_eq!(count_writes(&demo), writes, "the tag has not moved");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn current_tag_that_cannot_be_resolved_counts_as_a_warning() {
    let (demo, _dir) = serve("calm", &["deny=distribution"]);
    let update = "service update -yd --image edge/proxy:1.27 edge_proxy";
    succeed(&demo, update).await;
    let writes = count_writes(&demo);
    succeed(&demo, update).await;
    let code = skep_at(&host(&demo), &format!("{update} --fail-on warning")).await.0;
    assert_eq!((code, count_writes(&demo)), (1, writes));
}

#[tokio::test(flavor = "multi_thread")]
async fn login_is_renewed_without_changing_the_spec() {
    let (demo, _dir) = serve("calm", &[]);
    let before = spec(&demo, "shop_api").await;
    let host = host(&demo);
    let image = before["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap();
    for (auth, flags, expected) in [
        ("not-base64", vec![], (1, 0)),
        ("YTpi", vec![], (0, 1)),
        ("YTpi", vec!["--no-resolve-image", "--image", image], (0, 2)),
    ] {
        let config = json!({ "auths": { "https://index.docker.io/v1/": { "auth": auth } } });
        let config = format!("DOCKER_AUTH_CONFIG={config}");
        let mut args = vec![config.as_str(), binary(), "-H", &host];
        args.extend("service update -yd --with-registry-auth shop_api".split(' ').chain(flags));
        let (code, out, err) = run("env", &args).await;
        assert_eq!((code, count_writes(&demo)), expected, "{out}{err}");
    }
    assert_eq!(spec(&demo, "shop_api").await, before);
    assert_eq!(skep_at(&host, "service rollback -yd shop_api").await.0, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_error_does_not_unpin_the_current_tag() {
    let (demo, _dir) = serve("calm", &[]);
    let update = "service update -yd shop_api --image unreachable/api:latest";
    succeed(&demo, &format!("{update}@sha256:{}", "a".repeat(64))).await;
    let writes = count_writes(&demo);
    assert_eq!((skep_at(&host(&demo), update).await.0, count_writes(&demo)), (1, writes));

    // The first rollout still changes the service's version, so this write may need a second try.
    succeed(&demo, &format!("{update} --no-resolve-image")).await;
    let spec = spec(&demo, "shop_api").await;
    assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Image"], "unreachable/api:latest");
}

#[tokio::test(flavor = "multi_thread")]
async fn flags_that_docker_ignores_are_applied_and_can_be_rolled_back() {
    let (demo, _dir) = serve("calm", &[]);
    succeed(&demo, "service update -yd --log-driver local --log-opt max-file=2 shop_api").await;
    let before = spec(&demo, "shop_api").await;
    succeed(&demo, "service update -yd --log-opt max-size=1m --health-start-interval 2s shop_api")
        .await;
    let task = spec(&demo, "shop_api").await["TaskTemplate"].take();
    let options = json!({ "max-file": "2", "max-size": "1m" });
    assert_eq!(task["LogDriver"], json!({ "Name": "local", "Options": options }));
    assert_eq!(task["ContainerSpec"]["Healthcheck"]["StartInterval"], 2_000_000_000);
    succeed(&demo, "service update -yd --rollback shop_api").await;
    assert_eq!(spec(&demo, "shop_api").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn format_json_has_the_field_names_of_docker() {
    let (demo, _dir) = serve("calm", &[]);
    for (line, path, expected) in [
        ("service ls -f name=shop_api", "/Name", "shop_api"),
        ("service ps shop_api --no-trunc -f desired-state=running", "/DesiredState", "Running"),
        ("service inspect shop_api", "/0/Spec/Name", "shop_api"),
        ("network ls -f name=op_net -f driver=overlay", "/Name", "shop_net"),
    ] {
        let (_, out, err) = skep_at(&host(&demo), &format!("{line} --format json")).await;
        let mut values = serde_json::Deserializer::from_str(&out).into_iter::<Value>();
        assert_eq!(values.next().expect(&err).unwrap().pointer(path).unwrap(), expected);
    }
    assert_eq!(json(&demo, "network ls -f name=shop_net").await["networks"][0]["name"], "shop_net");
    succeed(&demo, "service logs -n 1 shop_api").await;
}

#[tokio::test]
async fn go_template_is_rejected_with_its_jq_equivalent() {
    let mut text = String::new();
    for (command, template) in [("ps", "table {{.Node}}"), ("inspect", "{{json .Spec.Labels}}")] {
        let (code, _, err) = skep(&["--demo", "service", command, "a", "--format", template]).await;
        assert_eq!(code, 64);
        text += &err;
    }
    insta::assert_snapshot!("go_template_errors", text);
}
