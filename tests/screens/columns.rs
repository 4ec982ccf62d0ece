//! A table's columns depend on the available width, not on the data.

use skep::cluster::TaskState;

use crate::{
    cluster_fixture::{cluster, shop},
    driver::Driver,
};

/// Returns the column headers of the first table on the screen.
fn column_headers(driver: &Driver, width: u16, height: u16) -> Vec<String> {
    let screen = driver.screen(width, height);
    let header_row = screen.lines().find(|l| l.contains(" NAME") || l.contains(" TASK")).unwrap();
    let words = header_row.split_whitespace().filter(|w| w.chars().any(char::is_uppercase));
    words.map(|w| w.trim_matches(['│', '▴', '▾']).to_owned()).collect()
}

#[test]
fn services_table_shows_ports_at_80_columns() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2");
    let screen = driver.screen(80, 24);
    assert!(column_headers(&driver, 80, 24).contains(&"PORTS".to_owned()), "{screen}");
    assert!(screen.contains(":80"), "{screen}");
    for column in ["REPLICAS", "IMAGE", "UPDATE"] {
        assert!(column_headers(&driver, 80, 24).contains(&column.to_owned()), "{screen}");
    }
}

#[test]
fn columns_depend_only_on_which_of_them_are_blank() {
    let healthy = cluster().manager("m1").manager("m2").service("web", 2);
    let mut failing = shop();
    failing.services[0].ports.clear();
    let usual = shop();
    failing = failing.task(9, TaskState::Failed, "a very long error that goes on and on and on", 3);
    for view in ["2", "3", "4"] {
        for (width, height) in [(80, 24), (120, 40), (200, 60)] {
            let headers_for = |c| {
                let mut driver = Driver::new(c, true);
                driver.keys(view);
                column_headers(&driver, width, height)
            };
            assert_eq!(headers_for(&usual), headers_for(&failing), "view {view} at {width}");
            let has_trouble_columns =
                |c| headers_for(c).iter().any(|title| title == "UPDATE" || title == "ERROR");
            assert_eq!([&healthy, &failing].map(has_trouble_columns), [false, view != "3"]);
        }
    }
}

/// The names are as long as those in real Swarms.
#[test]
fn key_values_are_not_truncated_at_80_columns() {
    let mut swarm = cluster()
        .manager("swarm-manager-1")
        .node("swarm-worker-01")
        .node("swarm-worker-02")
        .service("observability_prometheus", 1)
        .service("shop_api", 3)
        .service("shop_mailer", 0)
        .task(1, TaskState::Failed, "non-zero exit (137)", 3)
        .network("ingress", "10.0.0.0/24")
        .network("observability_metrics", "172.20.100.0/24")
        .network("shop_frontend", "192.168.100.0/24")
        .config("observability_prometheus_v12")
        .secret("observability_grafana_password")
        .secret("shop_tls-1")
        .secret("shop_tls-2");
    let stack = |name: &str| {
        let stack = name.split_once('_').map(|(stack, _)| stack.into());
        stack.map(|stack| ("com.docker.stack.namespace".into(), stack)).into_iter().collect()
    };
    swarm.networks[0].ingress = true;
    for network in &mut swarm.networks {
        network.attachable = !network.ingress;
        network.labels = stack(&network.name);
    }
    swarm.networks[2].options = vec![("encrypted".into(), "".into())];
    swarm.configs.iter_mut().for_each(|config| config.labels = stack(&config.name));
    swarm.secrets.iter_mut().for_each(|secret| secret.labels = stack(&secret.name));
    for node in &mut swarm.nodes {
        node.nano_cpus = 16_000_000_000;
        node.memory = 64 << 30;
    }
    for (view, expected) in [
        ("3", &["swarm-manager-1", "swarm-worker-01", "manager"][..]),
        ("4", &["er-01 ", "er-02 ", "137", "non-zero"]),
        (
            ":networks<enter>",
            &[
                "10.0.0.0/24",
                "172.20.100.0/24",
                "192.168.100.0/24",
                "attachable +1",
                "routing-mesh",
            ],
        ),
        (":configs<enter>", &["observability_prometheus_v12"]),
        (":secrets<enter>", &["observability_grafana_password", "+1"]),
        (":volumes<enter>", &["observability_prometheus +2", "swarm-manager-1 +2"]),
    ] {
        let mut driver = Driver::new(&swarm, true);
        driver.keys(view);
        let screen = driver.screen(80, 24);
        for text in expected {
            assert!(screen.contains(text), "{text}\n{screen}");
        }
    }
}

#[test]
fn error_column_takes_priority_over_desired_state_and_image() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("4");
    let screen = driver.screen(80, 24);
    let headers = column_headers(&driver, 80, 24);
    assert!(headers.contains(&"ERROR".to_owned()), "{screen}");
    assert!(!headers.contains(&"DESIRED".to_owned()) && !headers.contains(&"IMAGE".to_owned()));
    assert!(screen.contains("non-zero exit"), "{screen}");
}
