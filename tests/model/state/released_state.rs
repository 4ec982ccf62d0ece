//! Checks that files stored by the release with state format 1 still load completely.
//!
//! skep at commit f5a9a318 wrote `tests/fixtures/golden/format-1/state` on a one-node Swarm. Only
//! the directory of the Compose file was edited afterward. Never regenerate these files, because
//! users have files like them. In the recording, the user `ann`:
//!
//! 1. deployed the stack `shop` with `lab/app:1.0` and ran a command that exited with code 3,
//! 2. acknowledged the problem of `mail` and muted the problem of `queue`,
//! 3. deployed `lab/app:1.1` with `u` and scaled `shop_api` to two replicas,
//! 4. started a command in `shop_web.1` and a deploy of `lab/app:1.2`. Both processes were killed
//!    during the second write of the deploy.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::Value;
use skep::{
    cluster::{
        AuditResult, Entry, EntryCategory, EntryLevel, StackDeploy, Subject, Timestamp,
        spec::CurrentSpec,
    },
    commands::keymap,
    config::{Borders, ColorDepth, ConfigFile, NodeConfig, TerminalColors, Themes},
    state::{DeployedFiles, History, LoadedHistory, SpecHistory},
    triage::Quiet,
    ui::{Keymap, actions::KeyContext},
};
use tempfile::TempDir;

const SWARM: &str = "o60pexhpxdajtcsixe7rgqmfz";
const API: &str = "cqzx7p1eub73nuuwmhbx7uhbj";
const WEB: &str = "38eqnveoffqlswvfnn9wjutab";
const MAIL: &str = "qbuqboavnff8o6ampj7c55taf";
const QUEUE: &str = "rsuok7soptl6h0vj5y3mayn1z";
const FIRST_API_TASK: &str = "7w49wk8dlwcdcc3ux0xno1j2h";
const SECOND_WEB_TASK: &str = "s2slbc0k8z1adwwrvgtbokv1m";

/// A time shortly after the recording, when nothing has expired yet.
const NOW: Timestamp = Timestamp::from_nanos(1_798_240_440_000_000_000);

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/golden/format-1").join(name)
}

fn copy_dir(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Opens a copy of the state directory, because loading locks files and changes their permissions.
fn open_state() -> (TempDir, History) {
    let dir = tempfile::tempdir().unwrap();
    copy_dir(&fixture("state"), dir.path());
    let history = History {
        timeline: Some(dir.path().join("timeline")),
        audit: dir.path().join("audit.jsonl"),
        versions: SpecHistory::new(Some(dir.path().join("versions"))),
        retention: skep::state::Retention::default(),
    };
    (dir, history)
}

fn load(history: &History) -> LoadedHistory {
    let past = history.load(SWARM, NOW);
    assert!(past.read_errors.is_empty(), "{:?}", past.read_errors);
    past
}

fn service(id: &str) -> Subject {
    Subject::Service(id.into())
}

fn task(id: &str, service: &str) -> Subject {
    Subject::Task(id.into(), service.into())
}

fn deploy_at(nanos: i64) -> StackDeploy {
    StackDeploy { at: Timestamp::from_nanos(nanos), who: Some("ann".into()) }
}

#[test]
fn audit_file_yields_one_entry_per_write_and_shell() {
    let (_dir, history) = open_state();
    let entries = load(&History { timeline: None, ..history }).entries;
    let found: Vec<_> = entries.iter().map(|e| (&*e.name, e.subject.clone(), e.meaning)).collect();
    let expected = [
        // The release did not record the IDs of objects that it created.
        ("shop_default", Subject::Network("".into()), EntryCategory::Action),
        ("shop_api", service(""), EntryCategory::Action),
        ("shop_web", service(""), EntryCategory::Action),
        ("shop_api.1", task(FIRST_API_TASK, API), EntryCategory::Other),
        ("shop_api", service(API), EntryCategory::Action),
        ("shop_web", service(WEB), EntryCategory::Action),
        ("shop_api", service(API), EntryCategory::Action),
        ("shop_web.1", task(SECOND_WEB_TASK, WEB), EntryCategory::Other),
        ("shop_api", service(API), EntryCategory::Action),
        ("shop_web", service(WEB), EntryCategory::Action),
    ];
    assert_eq!(found, expected);
    assert!(entries.iter().all(|entry| entry.who.as_deref() == Some("ann")));
    assert_eq!(Some(entries[0].at), Timestamp::parse("2026-12-25T23:12:30.686068181Z"));
}

#[test]
fn audit_results_keep_their_meaning() {
    let text = fs::read_to_string(fixture("state/audit.jsonl")).unwrap();
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let results: Vec<_> = lines.map(|line| AuditResult::of_line(&line).unwrap()).collect();
    let count = |result| results.iter().filter(|found| **found == result).count();
    let counts = [AuditResult::Sent, AuditResult::Applied, AuditResult::Exited].map(count);
    assert_eq!(counts, [10, 7, 1]);
}

#[test]
fn write_without_a_response_is_still_pending() {
    let (_dir, history) = open_state();
    let pending = history.unresolved_writes(SWARM, "ann", NOW);
    let [(at, line)] = pending.as_slice() else { panic!("{pending:?}") };
    assert_eq!(Some(*at), Timestamp::parse("2026-12-25T23:13:38.139188799Z"));
    assert_eq!(line["service_id"], WEB);
    assert_eq!(line["version"], 51);
}

#[test]
fn timeline_keeps_every_entry() {
    let (dir, history) = open_state();
    let entries = load(&History { audit: dir.path().join("missing"), ..history }).entries;
    let found: Vec<_> =
        entries.iter().map(|e| (&*e.name, e.subject.clone(), e.gravity, e.meaning)).collect();
    let started =
        |name, id, service| (name, task(id, service), EntryLevel::Good, EntryCategory::Other);
    let expected = [
        ("shop_default", Subject::Other, EntryLevel::Note, EntryCategory::Other),
        ("shop_api", service(API), EntryLevel::Note, EntryCategory::Change),
        ("shop_web", service(WEB), EntryLevel::Note, EntryCategory::Change),
        started("shop_api.1", FIRST_API_TASK, API),
        started("shop_web.1", "vztf1fuir3plaaeqq4d77vb9m", WEB),
        ("shop_api", service(API), EntryLevel::Note, EntryCategory::Change),
        ("shop_api", service(API), EntryLevel::Note, EntryCategory::Update),
        ("shop_web", service(WEB), EntryLevel::Note, EntryCategory::Change),
        ("shop_web", service(WEB), EntryLevel::Note, EntryCategory::Update),
        started("shop_web.1", SECOND_WEB_TASK, WEB),
        started("shop_api.1", "frf7hjv4i5f8cu44lv3az82tc", API),
        ("shop_api", service(API), EntryLevel::Good, EntryCategory::Update),
        ("shop_web", service(WEB), EntryLevel::Good, EntryCategory::Update),
        ("shop_api", service(API), EntryLevel::Note, EntryCategory::Change),
        started("shop_api.2", "s4cad5ygzgylwuxpanw0kitaw", API),
    ];
    assert_eq!(found, expected);
    let Entry { at, kind, .. } = &entries[0];
    assert_eq!((at.nanos(), &**kind), (1_798_240_350_695_047_639, "network"));
}

#[test]
fn problems_stay_acknowledged_or_muted_and_keep_their_onset() {
    let (_dir, history) = open_state();
    let past = load(&history);
    let [mail, queue] = [MAIL, QUEUE].map(|id| format!("trouble {id}"));
    let quieted: Vec<_> = past.muted.iter().map(|q| (&q.key, &q.quiet, &*q.like)).collect();
    let muted = Quiet::Muted(Timestamp::from_nanos(1_798_243_966_229_586_102));
    let fingerprint = "service-down critical no-node-constraint";
    assert_eq!(
        quieted,
        [(&mail, &Quiet::Acknowledged, fingerprint), (&queue, &muted, fingerprint)]
    );
    let onsets: Vec<_> = past.onsets.iter().map(|b| (&b.key, b.since.nanos(), b.exactly)).collect();
    assert_eq!(
        onsets,
        [(&mail, 1_798_240_242_029_440_007, true), (&queue, 1_798_240_241_971_853_140, true)]
    );
}

#[test]
fn spec_history_keeps_versions_authors_and_finished_deploys() {
    let (_dir, history) = open_state();
    let first = deploy_at(1_798_240_350_682_178_449);
    let second = deploy_at(1_798_240_374_275_570_605);
    let api = vec![
        (20, "lab/app:1.0", 1, Some("deploy"), vec![first.clone()]),
        (34, "lab/app:1.1", 1, Some("deploy"), vec![second.clone()]),
        (52, "lab/app:1.1", 2, Some("scale"), vec![]),
        (59, "lab/app:1.2", 1, Some("deploy"), vec![]),
    ];
    let web = vec![
        (26, "lab/app:1.0", 1, Some("deploy"), vec![first]),
        (39, "lab/app:1.1", 1, Some("deploy"), vec![second]),
    ];
    let mail = vec![(14, "lab/app:1.0", 1, None, vec![])];
    let queue = vec![(11, "lab/app:1.0", 1, None, vec![])];
    for (id, expected) in [(API, api), (WEB, web), (MAIL, mail), (QUEUE, queue)] {
        let stored = history.versions.load(SWARM, &id.into()).unwrap();
        let found = stored.iter().map(|v| {
            let replicas = v.spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap();
            (v.version, &*v.image, replicas, v.action.as_deref(), v.deploys.clone())
        });
        assert_eq!(found.collect::<Vec<_>>(), expected, "{id}");
        for version in &stored {
            assert!(version.exactly);
            assert_eq!(version.who.as_deref(), version.action.as_ref().map(|_| "ann"));
        }
    }
}

/// If spec hashes changed, an upgrade would add a duplicate version to the history
/// of every service.
#[test]
fn unchanged_spec_is_not_stored_again() {
    let (_dir, history) = open_state();
    for id in [API, WEB, MAIL, QUEUE] {
        let before = history.versions.load(SWARM, &id.into()).unwrap();
        let current = CurrentSpec::new(id.into(), 100, &before.last().unwrap().spec);
        history.versions.add(SWARM, &[current], NOW).unwrap();
        assert_eq!(history.versions.load(SWARM, &id.into()).unwrap(), before, "{id}");
    }
}

#[test]
fn interrupted_deploy_keeps_its_progress() {
    let (_dir, history) = open_state();
    let unfinished = history.versions.unfinished_deploy(SWARM, "shop").unwrap();
    assert_eq!(unfinished.deploy, deploy_at(1_798_240_418_107_848_612));
    assert_eq!(unfinished.changes, ["deploy shop_api", "deploy shop_web"]);
    assert_eq!(unfinished.applied, 1);
    assert!(!unfinished.is_in_progress);
}

#[test]
fn compose_files_are_remembered() {
    let (_dir, history) = open_state();
    let expected = DeployedFiles {
        stack: "shop".into(),
        files: vec!["/srv/shop/compose.yml".into()],
        ..DeployedFiles::default()
    };
    assert_eq!(history.deployed_files(SWARM).unwrap(), [expected]);
}

#[test]
fn shell_that_was_left_running_is_found() {
    let (_dir, history) = open_state();
    let left = history.shells().claim_orphaned(SWARM);
    let [held] = left.as_slice() else { panic!("{left:?}") };
    let note = held.record();
    assert_eq!(note.mark, "phOblBUtoPmFz0TO");
    assert_eq!(note.node, "u18wqrxh1hzkw8yjb908zojrh");
    assert_eq!(note.task, "shop_web.1");
    let container = "6949c4150de66f1e312cebf71b1e6e17f51966f8d475e1eeeaf0cd5c3b215022";
    let exec = "3aefa7bec9bac40e56e6ba1da020a36239cbd13ddc1e4cd0391819393ff88404";
    assert_eq!(note.container.as_deref(), Some(container));
    assert_eq!(note.exec.as_deref(), Some(exec));
}

fn config() -> ConfigFile {
    // `load` would reject `on_critical` in a checkout that is writable by its group.
    ConfigFile::parse(&fs::read_to_string(fixture("config.toml")).unwrap()).unwrap()
}

#[test]
fn config_keeps_general_settings() {
    let config = config();
    assert_eq!(config.hosts, ["ssh://ops@mgr.example"]);
    assert!(config.read_only && config.ascii && config.no_mouse && config.low_bandwidth);
    assert_eq!(config.borders, Borders::Plain);
    assert_eq!(config.view.as_deref(), Some("problems"));
    assert_eq!(config.budget, Some(2.5));
    assert_eq!(config.log_keys, ["err", "user"]);
    assert_eq!(config.wall.turn, Duration::from_secs(20));
    assert!(config.wall.bell);
    assert_eq!(config.wall.on_critical, ["/usr/local/bin/page-me", "--from", "skep"]);
    assert_eq!(config.history.specs, Some(false));
    assert_eq!(config.rollout.watch.as_secs(), 7 * 60);

    let themes = Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None });
    assert_eq!(themes.get(config.theme.as_deref()).unwrap().name(), "color-blind");
}

#[test]
fn config_keeps_key_bindings() {
    let keys = config().keys;
    assert_eq!(keys.preset.as_ref().unwrap().0, "default");
    let keymap = keymap(&keys).unwrap();
    for (context, key, action) in [
        (KeyContext::Table, "F5", Some("scale")),
        (KeyContext::Table, "Alt-f", Some("restart")),
        (KeyContext::Table, "r", None),
        (KeyContext::Log, "Space", Some("page-down")),
        (KeyContext::Log, "v", Some("mark")),
    ] {
        let bound = keymap.lookup(context, &Keymap::parse_key(key).unwrap());
        assert_eq!(bound.map(|action| action.id), action, "{key}");
    }
}

#[test]
fn config_keeps_triage_thresholds() {
    let limits = config().triage.thresholds();
    assert_eq!(Vec::from_iter(&limits.ignore), ["no-limits", "single-replica"]);
    assert_eq!((limits.loop_failures, limits.flaps, limits.leader_changes), (4, 5, 6));
    assert_eq!((limits.full_percent, limits.manager_load_percent), (80, 40));
    for (duration, secs) in [
        (limits.grace, 31),
        (limits.loop_within, 91),
        (limits.preparing, 3 * 60),
        (limits.starting, 4 * 60),
        (limits.stuck, 5 * 60),
        (limits.update_slow, 11 * 60),
        (limits.flaps_within, 16 * 60),
        (limits.leader_changes_within, 12 * 60),
        (limits.rotation, 60 * 60),
        (limits.clock_skew, 7),
        (limits.latest, 14 * 24 * 60 * 60),
    ] {
        assert_eq!(duration, Duration::from_secs(secs));
    }
}

#[test]
fn config_keeps_clusters_and_node_access() {
    fn ssh(node: &NodeConfig) -> Option<(&str, bool, &str)> {
        Some((node.ssh.as_deref()?, node.jump?, node.socket.as_deref()?))
    }
    let ConfigFile { nodes, clusters, .. } = config();
    assert_eq!(
        ssh(&nodes.defaults),
        Some(("ops@{hostname}.example:22", false, "/run/docker.sock"))
    );
    assert_eq!(
        ssh(&nodes.overrides["node2"]),
        Some(("admin@{addr}", true, "/run/user/1000/docker.sock"))
    );
    assert_eq!(nodes.debug_image.as_deref(), Some("busybox:1.36"));

    let [prod] = clusters.as_slice() else { panic!("{clusters:?}") };
    assert_eq!(prod.name, "prod");
    assert_eq!(prod.endpoints, ["tcp://mgr-1.example:2376", "tcp://mgr-2.example:2376"]);
    assert_eq!(prod.contexts, ["prod"]);
    assert!(prod.read_only && prod.production && prod.tls_skip_verify);
    assert_eq!(prod.color.as_deref(), Some("red"));
    assert_eq!(prod.tls_dir.as_deref(), Some(Path::new("/etc/skep/prod")));
    assert_eq!(ssh(&prod.nodes.defaults), Some(("deploy@{id}", true, "/srv/docker.sock")));
    assert_eq!(prod.nodes.debug_image.as_deref(), Some("alpine:3"));
    assert_eq!(prod.nodes.overrides["node3"].endpoint.as_deref(), Some("tcp://node3.example:2376"));
}
