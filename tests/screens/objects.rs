//! Views and pages for stacks, networks, secrets, configs and volumes, and how to navigate to them.

use std::sync::Arc;

use skep::{
    cluster::{Delta, ListId, Mount, NetworkId, StatePart, TaskState},
    session::{Command, Event, RawKind, Session},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster, drift, shop},
    driver::Driver,
};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];

fn assert_snapshots(name: &str, driver: &Driver) {
    for (width, height) in SIZES {
        insta::assert_snapshot!(format!("{name}_{width}x{height}"), driver.screen(width, height));
    }
}

/// Returns the shop fixture with the objects that its services use, plus some unused ones.
fn objects() -> Cluster {
    let mut cluster = shop()
        .network("back", "10.0.1.0/24")
        .network("front", "10.0.2.0/29")
        .secret("db_password")
        .secret("tls-1")
        .secret("tls-2")
        .config("proxy_conf");
    let label = |key: &str, value: &str| -> (Arc<str>, Arc<str>) { (key.into(), value.into()) };
    cluster.networks[0].name = "shop_net".into();
    cluster.networks[1].options.push(label("encrypted", ""));
    for secret in &mut cluster.secrets {
        secret.labels = vec![label("com.docker.stack.namespace", "shop"), label("team", "hive")];
    }
    let service = cluster.services.iter_mut().find(|s| &*s.name == "shop_db").unwrap();
    service.mounts.push(Mount {
        kind: "volume".into(),
        source: "db_data".into(),
        target: "/var/lib/data".into(),
        read_only: false,
        driver: "".into(),
        filesystem: "".into(),
        ..Default::default()
    });
    let mounts = service.mounts.clone();
    let id = service.id.clone();
    for task in cluster.tasks.iter_mut().filter(|task| task.service == id) {
        let mut spec = (*task.spec).clone();
        spec.mounts.clone_from(&mounts);
        task.spec = Arc::new(spec);
    }
    let task = cluster.tasks.iter_mut().find(|t| t.state == TaskState::Running).unwrap();
    task.attachments = Box::new([skep::cluster::Attachment {
        network: NetworkId::from("id-of-back"),
        address: "10.0.1.77".parse().unwrap(),
    }]);
    task.container = Some("ab12cd34ef567890".into());
    cluster.port(8080)
}

fn driver() -> Driver {
    Driver::new(&objects(), false)
}

/// Returns the selected row.
fn selected_row(driver: &Driver) -> String {
    let screen = driver.screen(120, 40);
    let line = screen.lines().find(|line| line.contains('›')).unwrap_or_default();
    line.to_owned()
}

#[test]
fn object_views_match_snapshots() {
    for (name, keys) in [
        ("stacks", "9"),
        ("all_kinds", "0"),
        ("networks", ":networks<enter>"),
        ("secrets", ":secrets<enter>"),
        ("configs", ":configs<enter>"),
        ("volumes", ":volumes<enter>"),
    ] {
        let mut driver = driver();
        driver.keys(keys);
        assert_snapshots(name, &driver);
    }
}

#[test]
fn object_pages_match_snapshots() {
    for (name, keys) in [
        ("stack_page", "9jd"),
        ("network_page", ":shop_net<enter>d"),
        ("secret_page", ":db_password<enter>d"),
        ("config_page", ":proxy_conf<enter>d"),
        ("volume_page", ":db_data<enter>d"),
    ] {
        let mut driver = driver();
        driver.keys(keys);
        insta::assert_snapshot!(name, driver.screen(100, 40));
    }
}

/// The row flags the drift at every size, and the page shows the details.
#[test]
fn stack_drift_appears_in_the_row_and_on_the_page() {
    let mut driver = driver();
    driver.keys("9j");
    let image = "TaskTemplate.ContainerSpec.Image";
    driver.send(Event::Drifts(vec![drift(image, ago(7_200))]));
    driver.advance_secs(2);
    let row = |width, height| {
        let screen = driver.screen(width, height);
        screen.lines().find(|line| line.contains('›')).unwrap_or_default().to_owned()
    };
    assert!(row(80, 24).contains(" 1 of 3 "), "{}", row(80, 24));
    assert!(row(160, 40).contains("1 of 3: web: image web:1 → web:2"), "{}", row(160, 40));
    driver.keys("d");
    insta::assert_snapshot!("stack_page_drift", driver.screen(100, 40));
    driver.keys("c");
    let expected = "services:\n  web:\n    image: web:2\n";
    assert!(driver.effects.iter().any(|e| matches!(e, Effect::Copy(text) if text == expected)));
}

/// Each lookup takes the search term and at most six other keystrokes.
#[test]
fn palette_finds_any_object_within_six_keystrokes() {
    for (query, extra_keys, expected) in [
        // Which service publishes port 8080?
        ("8080", "<enter>", "edge_proxy"),
        // Which services mount this secret or volume?
        ("db_password", "<enter><enter>", "Services of secret db_password"),
        ("db_data", "<enter><enter>", "Services of volume db_data"),
        // Which services are on this network?
        ("shop_net", "<enter><enter>", "Services of network shop_net"),
        // What runs on this node?
        ("mgr-2", "<enter><enter>", "Tasks on mgr-2"),
        // Where does this image run?
        ("api:1.8", "<enter><enter>", "Tasks of "),
        // Which task has this address, or this container?
        ("10.0.1.77", "<enter>", "Tasks of "),
        ("ab12", "<enter>", "Tasks of "),
        // Fuzzy matches.
        ("dbpw", "<enter><enter>", "Services of secret db_password"),
        ("shpapi", "<enter><enter>", "Tasks of shop_api"),
        // A stack and its services.
        ("shop", "<enter><enter>", "Services of stack shop"),
    ] {
        let mut driver = driver();
        driver.keys(&format!(":{query}{extra_keys}"));
        let screen = driver.screen(120, 40);
        assert!(screen.contains(expected), "{query}\n{screen}");
        let keys = 1 + extra_keys.matches('<').count();
        assert!(keys <= 6, "{query}: {keys} keys");
    }
    let mut driver = driver();
    driver.keys(":10.0.1.77<enter>");
    assert!(driver.screen(120, 40).contains("Tasks of edge_proxy"));
    assert!(selected_row(&driver).contains(" .1 "), "{}", selected_row(&driver));
}

/// Users usually type a service's name without its stack prefix.
#[test]
fn service_short_name_ranks_above_objects_named_after_it() {
    let mut cluster = objects()
        .service("blog_webhook", 1)
        .service("blog_db", 1)
        .service("db", 1)
        .config("shop_web_conf")
        .config("shop_cache")
        .service("shop_cache-warmer", 1)
        .secret("shop_db_pass")
        .node("web-1");
    let stack = || vec![("com.docker.stack.namespace".into(), "shop".into())];
    cluster.configs.iter_mut().for_each(|config| config.labels = stack());
    cluster.secrets.iter_mut().for_each(|secret| secret.labels = stack());
    for (typed, expected_first) in [
        ("web", "shop_web service"),
        ("WEB", "shop_web service"),
        ("we", "blog_webhook service"),
        // A match on the full name ranks higher still.
        ("db", "db service"),
        ("cache", "shop_cache config"),
        ("shop", "shop stack"),
        ("web-1", "web-1 node"),
        ("logs web", "logs shop_web view the logs"),
    ] {
        let mut driver = Driver::new(&cluster, false);
        driver.keys(&format!(":{typed}"));
        let screen = driver.screen(80, 24);
        let selected =
            screen.lines().find_map(|line| line.split_once("│› ")).map_or("", |(_, rest)| rest);
        let words: Vec<&str> = selected.split_whitespace().collect();
        assert!(words.join(" ").starts_with(expected_first), "{typed}\n{screen}");
    }
}

#[test]
fn stack_drills_down_to_its_services_and_plans_cover_all_of_them() {
    let mut driver = driver();
    driver.keys("9j");
    let stack = selected_row(&driver);
    assert!(stack.contains("shop"), "{stack}");
    driver.keys("<enter>");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Services of stack shop (3)"), "{screen}");
    assert!(!screen.contains("edge_proxy"), "{screen}");
    driver.keys("<esc>");
    assert!(driver.screen(120, 40).contains("Stacks 2"), "{}", driver.screen(120, 40));
    driver.keys("f");
    assert_eq!(driver.documents_request().map(|targets| targets.len()), Some(3));
    // The Services view is no longer limited to the stack.
    driver.keys("<esc>2");
    assert!(driver.screen(120, 40).contains("Services 4"));
}

#[test]
fn zoom_key_does_not_leave_views_that_lack_it() {
    for keys in ["9H", "0", ":networks<enter>H", ":images<enter>"] {
        let mut driver = driver();
        driver.keys(keys);
        let before = driver.screen(120, 40).lines().nth(2).unwrap_or_default().to_owned();
        driver.keys("z");
        let after = driver.screen(120, 40);
        assert_eq!(after.lines().nth(2), Some(before.as_str()), "{keys}");
        assert!(after.contains("Only the preview and Overview panes can be zoomed"), "{after}");
    }
}

#[test]
fn history_opens_the_tasks_from_a_view_that_shows_none() {
    for keys in [":configs<enter>h", ":history<enter>"] {
        let mut driver = driver();
        driver.keys(keys);
        let screen = driver.screen(120, 40);
        assert!(screen.contains("[4 Tasks]") && screen.contains('└'), "{screen}");
    }
}

#[test]
fn leaving_a_stack_clears_the_service_filter() {
    let mut driver = driver();
    driver.keys("9j<enter><esc>1");
    assert!(driver.screen(120, 40).contains("Services 4"), "{}", driver.screen(120, 40));
    let mut driver = self::driver();
    driver.keys(":tls-1<enter><enter>");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("not used by any service"), "{screen}");
}

/// Filters also match attributes that have no column.
#[test]
fn object_filter_matches_any_attribute() {
    for (view, filter, expected) in [
        ("networks", "encrypted", "front"),
        ("networks", "shop_api", "shop_net"),
        ("secrets", "unused", "tls-1"),
        ("secrets", "shop_db", "db_password"),
        ("volumes", "nfs", "data"),
        ("stacks", "edge_proxy", "edge"),
    ] {
        let mut driver = driver();
        driver.keys(&format!(":{view}<enter>/{filter}<enter>"));
        assert!(
            selected_row(&driver).contains(expected),
            "{view}/{filter}: {}",
            driver.screen(120, 40)
        );
    }
}

/// Returns the engine's inspect response for a config with this content.
fn document(content: &str) -> Box<serde_json::Value> {
    use base64::Engine as _;
    let data = base64::engine::general_purpose::STANDARD.encode(content);
    Box::new(serde_json::json!({ "Version": { "Index": 1 }, "Spec": { "Data": data } }))
}

#[test]
fn compare_shows_the_diff_between_two_configs() {
    let mut cluster = objects().config("app-1").config("app-2").config("app-10");
    for (name, days) in [("app-1", 9), ("app-2", 5), ("app-10", 1)] {
        let config = cluster.configs.iter_mut().find(|c| &*c.name == name).unwrap();
        config.created = config.created.map(|at| at.add_nanos(-days * 86_400_000_000_000));
    }
    let requests = |driver: &Driver| {
        let calls = driver.calls(Session::raw_document).into_iter();
        let of_configs = calls.filter(|(_, (kind, _))| *kind == RawKind::Config);
        Vec::from_iter(of_configs.map(|(call, (_, id))| (call, id.clone())))
    };
    let ids = |driver: &Driver| -> Vec<String> {
        requests(driver).into_iter().map(|(_, id)| id).collect()
    };
    // By default, a config is compared with its previous version, chosen by age and not by name.
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":configs<enter>/app-2<enter>=");
    assert_eq!(ids(&driver), ["id-of-app-1", "id-of-app-2"]);
    let contents = ["a = 1\npassword = old\n", "a = 1\npassword = new\nb = 2\n"];
    for ((call, _), content) in requests(&driver).into_iter().zip(contents) {
        driver.send(call.reply(Ok(document(content))));
    }
    let hidden = driver.screen(80, 24);
    assert!(hidden.contains("1 line removed, 2 added"), "{hidden}");
    assert!(!hidden.contains("password = "), "{hidden}");
    driver.keys("x");
    insta::assert_snapshot!("configs_compared", driver.screen(80, 24));
    // Comparing also works from a config's page, on two marked rows and by name. The older config
    // always comes first.
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":configs<enter>/app<enter>:app-10<enter>d=");
    assert_eq!(ids(&driver)[1..], ["id-of-app-2", "id-of-app-10"]);
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":configs<enter>/app-1<enter>g<space>j<space>=");
    assert_eq!(ids(&driver), ["id-of-app-1", "id-of-app-10"]);
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":compare app-10 app-1<enter>");
    assert_eq!(ids(&driver), ["id-of-app-1", "id-of-app-10"]);
    // The name is completed, and a config with no other version is reported.
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":compare proxy<enter>");
    assert!(driver.screen(120, 40).contains("proxy_conf has no earlier version"));
    // If one config is unreadable, the reason appears instead of a diff.
    let mut driver = Driver::new(&cluster, false);
    driver.keys(":compare app-1 app-2<enter>x");
    let [old, new] = requests(&driver).try_into().unwrap();
    driver.send(old.0.reply(Err("gone \u{1b}[31m".into())));
    driver.send(new.0.reply(Ok(document("a"))));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("cannot load config: gone") && !screen.contains("removed"), "{screen}");
}

#[test]
fn logs_of_marked_configs_cover_all_services_that_use_them() {
    let mut cluster = objects();
    for (service, config) in [("shop_web", "proxy_conf"), ("shop_db", "other_conf")] {
        let service = cluster.services.iter_mut().find(|s| &*s.name == service).unwrap();
        service.configs.push(skep::cluster::Reference {
            id: format!("id-of-{config}").as_str().into(),
            name: config.into(),
        });
    }
    let mut driver = Driver::new(&cluster.config("other_conf"), false);
    driver.keys(":configs<enter><space><space>l");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("services of 2 marked configs"), "{screen}");
    let requests = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Logs(_, tasks)) if !tasks.is_empty() => Some(tasks.len()),
        _ => None,
    });
    assert_eq!(requests, Some(7), "expected the tasks of shop_web and shop_db");
}

#[test]
fn unreadable_lists_are_shown_as_unknown_not_empty() {
    let reason = "2 of 2 can't be read (it has no ID)";
    let mut driver = Driver::unconnected(false);
    driver.connect(0);
    let empty = cluster();
    let mut deltas = vec![Delta::Cluster(empty.info())];
    for part in [
        StatePart::Nodes,
        StatePart::Services,
        StatePart::Networks,
        StatePart::Secrets,
        StatePart::Configs,
    ] {
        deltas.push(Delta::Incomplete(part, reason.into()));
    }
    for delta in empty.deltas(1) {
        if matches!(delta, Delta::TasksEnd(_)) {
            deltas.push(Delta::TasksIncomplete(ListId(1), reason.into()));
        }
        deltas.push(delta);
    }
    driver.send_deltas(deltas);
    for (keys, title) in [
        ("1", "Services"),
        ("2", "Services"),
        ("3", "Nodes"),
        ("4", "Tasks"),
        ("9", "Stacks"),
        (":networks<enter>", "Networks"),
        (":secrets<enter>", "Secrets"),
        (":configs<enter>", "Configs"),
        (":volumes<enter>", "Volumes"),
    ] {
        driver.keys(keys);
        driver.advance_secs(1);
        let screen = driver.screen(160, 40);
        assert!(screen.contains(&format!(" {title} ? ")), "{title}\n{screen}");
        assert!(screen.contains(&format!("unavailable: {reason}")), "{title}\n{screen}");
        assert!(screen.contains("nodes ?  services ?  tasks ?"), "{title}\n{screen}");
    }
    driver.keys("0");
    driver.advance_secs(1);
    let screen = driver.screen(80, 25);
    let unknown = screen.lines().filter(|line| line.starts_with('│') && line.contains("  ?  "));
    assert_eq!(unknown.count(), 9, "{screen}");
    driver.keys("w");
    let screen = driver.screen(120, 40);
    assert!(!screen.contains("0/0"), "{screen}");
}
