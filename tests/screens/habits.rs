//! The k9s preset, plugins, aliases and chosen columns, each set up from config text.

use std::sync::Arc;

use skep::{
    action::plan::PluginPlan,
    cluster::{Delta, grant::ClusterNo},
    commands::{keymap, shell_grant, write_grant},
    config::ConfigFile,
    session::{Command, LogSourceId},
    ui::{
        Effect, Keymap, OpenCluster, StartupOptions,
        actions::{ACTIONS, KeyContext},
        customize,
    },
};

use crate::{
    cluster_fixture::{Cluster, cluster, shop},
    driver::Driver,
};

const K9S: &str = "[keys]\npreset = \"k9s\"\n";

/// Returns the startup options for `config`, or the line of its first error.
fn options(config: &str) -> Result<StartupOptions, usize> {
    let file = ConfigFile::parse(config).map_err(|(line, _)| line)?;
    let mut keymap = keymap(&file.keys).map_err(|(line, _)| line)?;
    let customization = Arc::new(customize(&file, &mut keymap).map_err(|(line, _)| line)?);
    Ok(StartupOptions { keymap: Arc::new(keymap), customization, ..StartupOptions::default() })
}

#[derive(Clone, Copy, PartialEq)]
enum Access {
    ReadWrite,
    ReadOnly,
    Production,
}

fn start_with(config: &str, cluster: &Cluster, access: Access) -> Driver {
    let read_only = access == Access::ReadOnly;
    let production = access == Access::Production;
    let open = OpenCluster {
        grant: write_grant(ClusterNo(0), read_only, production),
        shell: shell_grant(ClusterNo(0), read_only, production),
        ..OpenCluster::default()
    };
    let mut driver = Driver::with_options(options(config).unwrap(), vec![open]);
    driver.connect(0);
    driver.send_deltas(
        [Delta::Cluster(cluster.info())].into_iter().chain(cluster.deltas(1)).collect(),
    );
    driver
}

fn start(config: &str, cluster: &Cluster) -> Driver {
    start_with(config, cluster, Access::ReadWrite)
}

fn plugin(command: &str, settings: &str) -> String {
    format!("[[plugin]]\nname = \"test\"\nkey = \"J\"\ncommand = {command}\n{settings}\n")
}

fn plugin_runs(driver: &Driver) -> Vec<&PluginPlan> {
    let plans = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Plugin(approved, _) => Some(approved.plan()),
        _ => None,
    });
    plans.collect()
}

fn footer(driver: &Driver) -> String {
    driver.screen(160, 40).lines().last().unwrap().to_owned()
}

#[test]
fn k9s_preset_leaves_every_action_a_key() {
    let default = Keymap::default();
    let k9s = Keymap::new(Some("k9s"), &[]).unwrap();
    for action in ACTIONS.iter() {
        for context in action.contexts {
            let has_key = |map: &Keymap| map.first_key(action.kind, *context).is_some();
            assert!(has_key(&k9s) || !has_key(&default), "{} in {}", action.id, context.id());
        }
    }
    let bindings = "Ctrl-d remove, s scale, r restart, p previous-log, Ctrl-a all, - last-view, \
                    Ctrl-o rollback, Ctrl-p pause, _ demote, Ctrl-f half-down";
    for (key, id) in bindings.split(", ").map(|pair| pair.split_once(' ').unwrap()) {
        let action = k9s.lookup(KeyContext::Table, &Keymap::parse_key(key).unwrap());
        assert_eq!(action.map(|action| action.id), Some(id));
    }
}

#[test]
fn k9s_sort_keys_sort_by_their_column_and_reverse_when_repeated() {
    let mut driver = start(K9S, &shop());
    for (keys, expected) in [("2N", "NAME▴"), ("N", "NAME▾"), ("4T", "HISTORY▾"), ("N", "TASK▴")]
    {
        driver.keys(keys);
        assert!(driver.screen(200, 40).contains(expected), "{}", driver.screen(200, 40));
    }
    driver.keys("3T");
    assert!(driver.screen(200, 40).contains("no such column"));
}

#[test]
fn own_bindings_override_the_preset() {
    let keymap = options(&format!("{K9S}rollback = \"r\"")).unwrap().keymap;
    let action =
        |key| keymap.lookup(KeyContext::Table, &Keymap::parse_key(key).unwrap()).unwrap().id;
    assert_eq!([action("r"), action("f")], ["rollback", "restart"]);
}

#[test]
fn hints_show_the_keys_in_effect() {
    let mut driver = start(&format!("{K9S}problems = \"F7\"\n"), &shop());
    driver.keys("2");
    assert!(footer(&driver).contains(" s scale") && footer(&driver).contains("Ctrl-o rollback"));
    assert!(driver.screen(160, 40).contains("press F7"));
    driver.keys("4/shop_db<enter>");
    assert!(footer(&driver).contains(" s shell") && footer(&driver).contains("Ctrl-s scale"));
}

#[test]
fn last_view_toggles_and_restores_the_task_scope() {
    let mut driver = start(K9S, &shop());
    driver.keys("2/shop_db<enter><enter><esc>-");
    assert!(driver.screen(80, 24).contains("Tasks of shop_db"));
    driver.keys("-");
    assert!(driver.screen(80, 24).contains("╭ Services"));
}

#[test]
fn previous_log_follows_the_task_that_ended_last() {
    let cluster = shop();
    let failed = cluster.tasks.iter().filter(|task| task.failed());
    let expected = LogSourceId::Task(failed.max_by_key(|task| task.since).unwrap().id.clone());
    let mut driver = start(K9S, &cluster);
    driver.keys("2/shop_api<enter>p");
    let followed = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Logs(_, logs)) => Some(logs),
        _ => None,
    });
    assert_eq!(followed.unwrap().iter().map(|log| &log.source).collect::<Vec<_>>(), [&expected]);
}

#[test]
fn cluster_text_stays_a_single_plugin_argument() {
    let name = "a b; $(reboot) '{node_id}\" *";
    let config = plugin(r#"["echo", "{node}", "id={node_id}", "{{end}} ${name}"]"#, "");
    let mut driver = start(&config, &cluster().manager(name));
    driver.keys("3J");
    let id = format!("id=id-of-{name}");
    assert_eq!(plugin_runs(&driver)[0].command, ["echo", name, &id, "{{end}} ${name}"]);
}

#[test]
fn plugin_does_not_run_with_a_missing_or_misleading_value() {
    let huge = "n".repeat(5_000);
    for (hostname, placeholder) in
        [("-oProxyCommand=x", "node"), ("a\nb", "node"), (&huge, "node"), ("m1", "service")]
    {
        let config = plugin(&format!("[\"echo\", \"{{{placeholder}}}\"]"), "");
        let mut driver = start(&config, &cluster().manager(hostname));
        driver.keys("3J");
        assert!(plugin_runs(&driver).is_empty(), "{hostname}");
    }
}

#[test]
fn plugin_runs_only_in_its_views() {
    let mut driver = start(&plugin(r#"["true"]"#, "views = [\"no\"]"), &shop());
    driver.keys("2J:plugin test<enter><esc>3wJw");
    assert!(plugin_runs(&driver).is_empty());
    driver.keys("3J:plugin test<enter>");
    assert_eq!(plugin_runs(&driver).len(), 2);
}

#[test]
fn short_name_of_a_view_outranks_a_plugin_that_starts_with_it() {
    let mut driver = start(&plugin(r#"["true"]"#, "").replace("test", "svc-check"), &shop());
    driver.keys("3:svc<enter>");
    assert!(plugin_runs(&driver).is_empty());
    driver.keys(":svc-check<enter>");
    assert_eq!(plugin_runs(&driver).len(), 1);
}

#[test]
fn only_safe_plugins_run_without_the_usual_write_protection() {
    for (access, settings, keys, runs) in [
        (Access::ReadOnly, "", "J:plugin test<enter>", 0),
        (Access::ReadOnly, "safe = true", "J", 1),
        (Access::ReadOnly, "safe = true\nconfirm = true", "Jy", 1),
        (Access::ReadWrite, "confirm = true", "J<enter><esc>", 0),
        (Access::ReadWrite, "confirm = true", "Jy", 1),
        (Access::Production, "", "Jy<enter>", 0),
        (Access::Production, "", "Jm1<enter>", 1),
        (Access::Production, "safe = true", "J", 1),
    ] {
        let config = plugin(r#"["echo", "{node}"]"#, settings);
        let mut driver = start_with(&config, &cluster().manager("m1"), access);
        driver.keys(&format!("3{keys}"));
        assert_eq!(plugin_runs(&driver).len(), runs, "{settings} {keys}");
    }
}

#[test]
fn config_errors_name_their_line() {
    let valid = plugin(r#"["true"]"#, "");
    for (config, line) in [
        (plugin("[]", ""), 4),
        (plugin(r#"["echo", "{pod}"]"#, ""), 4),
        (plugin(r#"["{name}"]"#, ""), 4),
        (plugin(r#"["/bin/bash", "-lc", "echo {name}"]"#, ""), 4),
        (plugin(r#"["true"]"#, "mode = \"popup\""), 5),
        (plugin(r#"["true"]"#, "views = [\n\"nodes\",\n\"pods\"]"), 7),
        (valid.replace("\"J\"", "\"Esc\""), 3),
        (format!("{valid}[keys]\ndescribe = \"J\""), 3),
        (valid.replace("\"J\"", "\"Hyper-x\""), 3),
        (format!("{valid}{valid}"), 7),
        (format!("{valid}{}", valid.replace("test", "other")), 8),
        ("[aliases]\na = \"nodes\"\nb = \"a\"".into(), 3),
        ("[aliases]\na = \" \"".into(), 2),
        ("[columns]\nnodes = [\n\"name\",\n\"image\"]".into(), 4),
        ("[columns]\n\nevents = [\"name\"]".into(), 3),
        ("[columns]\nnodes = []".into(), 2),
        ("[columns]\nimages = [\"label:team\"]".into(), 2),
    ] {
        assert_eq!(options(&config).err(), Some(line), "{config}");
    }
    assert!(options(&plugin(r#"["sh", "-c", 'echo "$1"', "sh", "{name}"]"#, "")).is_ok());
}

#[test]
fn plugin_takes_a_default_key_only_in_its_own_views() {
    let config =
        plugin(r#"["true"]"#, "views = [\"nodes\"]\nsafe = true").replace("\"J\"", "\"d\"");
    let mut driver = start(&config, &shop());
    driver.keys("3d");
    assert_eq!(plugin_runs(&driver).len(), 1);
    assert!(!footer(&driver).contains("d describe"), "{}", footer(&driver));

    let mut driver = start(&config, &shop());
    driver.keys("2");
    assert!(footer(&driver).contains("d describe"), "{}", footer(&driver));
}

#[test]
fn example_config_is_valid_with_either_preset() {
    let example = skep::config::EXAMPLE_CONFIG.replace("\n#: ", "\n");
    assert_eq!(ConfigFile::parse(&example).unwrap().plugins.len(), 3);
    assert_eq!(options(&example).err(), None);
    assert_eq!(options(&example.replace("preset = \"default\"", "preset = \"k9s\"")).err(), None);
}

#[test]
fn alias_runs_its_command_with_further_arguments() {
    let mut driver = start("[aliases]\nd = \"tasks shop_db\"\nt = \"tasks\"", &shop());
    driver.keys(":d<enter>");
    assert!(driver.screen(80, 24).contains("Tasks of shop_db"));
    driver.keys(":t shop_web<enter>");
    assert!(driver.screen(80, 24).contains("Tasks of shop_web"));
}

#[test]
fn chosen_columns_are_shown_in_order_and_sort_by_label() {
    let mut cluster = cluster().manager("m1");
    for (name, team) in [("api", "zebra"), ("db", "ant"), ("web", "mole")] {
        cluster = cluster.service(name, 1);
        cluster.last().labels = vec![("com.example.team".into(), team.into())];
    }
    let config = "[columns]\nservices = [\"name\", \"label:com.example.team\", \"replicas\"]\n\
                  tasks = [\"task\", \"label:com.example.team as owner\"]";
    let mut driver = start(config, &cluster);
    let rows = |driver: &Driver| -> Vec<String> {
        let screen = driver.screen(80, 24);
        let lines = screen.lines().skip_while(|line| !line.starts_with('│')).take(4);
        let is_text = |word: &&str| word.chars().any(char::is_alphanumeric);
        lines.map(|line| line.split(' ').filter(is_text).collect::<Vec<_>>().join(" ")).collect()
    };
    driver.keys("2oo");
    assert_eq!(
        rows(&driver),
        ["NAME TEAM▴ REPLICAS", "db ant 1/1", "web mole 1/1", "api zebra 1/1"]
    );
    driver.keys("4ooO");
    assert_eq!(rows(&driver), ["TASK OWNER▾", "api.1 zebra", "web.1 mole", "db.1 ant"]);
}
