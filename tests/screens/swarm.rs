//! The Swarm page, token rotation and unlocking.

use serde_json::json;
use skep::{
    action::plan::SwarmChange,
    cluster::{JoinRole, SwarmSettings, UnlockKey},
    session::{Command, Event, ManagerStatus, Reachability, Session, Transport},
    ui::Effect,
};

use crate::{cluster_fixture::cluster, driver::Driver};

fn open_page(read_only: bool, worker_token: &str) -> Driver {
    let mut driver = Driver::new(&cluster().manager("m1").service("web", 1), read_only);
    driver.keys(":swarm<enter>");
    let settings = SwarmSettings::parse(&json!({
        "ID": "cluster-1", "Version": { "Index": 10 }, "CreatedAt": "2026-08-01T10:00:00Z",
        "Spec": { "Name": "default", "Orchestration": { "TaskHistoryRetentionLimit": 5 },
            "Raft": { "SnapshotInterval": 10000 },
            "Dispatcher": { "HeartbeatPeriod": 5_000_000_000_u64 },
            "CAConfig": { "NodeCertExpiry": 7_776_000_000_000_000_u64 },
            "EncryptionConfig": { "AutoLockManagers": true } },
        "DefaultAddrPool": ["10.0.0.0/8"], "SubnetSize": 24, "DataPathPort": 4789,
        "JoinTokens": { "Worker": worker_token, "Manager": "SWMTKN-1-manager" },
    }));
    driver.answer(Session::swarm_settings, Ok(Box::new(settings.unwrap())));
    driver
}

fn changes(driver: &Driver) -> Vec<&SwarmChange> {
    let changes = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, Command::ChangeSwarm(approved)) => Some(approved.plan()),
        _ => None,
    });
    changes.collect()
}

fn copied(driver: &Driver) -> Option<&str> {
    driver.effects.iter().find_map(|effect| match effect {
        Effect::Copy(text) => Some(text.as_str()),
        _ => None,
    })
}

#[test]
fn tokens_are_masked_until_revealed_and_can_be_copied() {
    let mut driver = open_page(false, "SWMTKN-1-worker");
    insta::assert_snapshot!(driver.screen(80, 24));
    driver.keys("w");
    assert_eq!(copied(&driver), Some("docker swarm join --token SWMTKN-1-worker 10.0.0.1:2377"));
    assert!(!driver.screen(80, 24).contains("SWMTKN"));
    driver.keys("x");
    assert!(driver.screen(80, 24).contains("SWMTKN-1-manager"));
}

#[test]
fn copied_token_is_one_shell_word() {
    let mut driver = open_page(false, "two words");
    driver.keys("w");
    assert_eq!(copied(&driver), Some("docker swarm join --token 'two words' 10.0.0.1:2377"));
}

#[test]
fn read_only_mode_hides_the_tokens_and_changes_nothing() {
    let mut driver = open_page(true, "SWMTKN-1-worker");
    driver.keys("xwmWyMy");
    assert!(!driver.screen(80, 24).contains("SWMTKN"));
    assert!(copied(&driver).is_none() && changes(&driver).is_empty());
}

#[test]
fn rotation_needs_confirmation_and_withdraws_the_old_token() {
    let mut driver = open_page(false, "SWMTKN-1-worker");
    driver.keys("W<enter><esc>M");
    assert!(changes(&driver).is_empty());
    insta::assert_snapshot!(driver.screen(80, 24));
    driver.keys("ym");
    let rotation = SwarmChange::RotateToken { swarm: "cluster-1".into(), role: JoinRole::Manager };
    assert_eq!((changes(&driver), copied(&driver)), (vec![&rotation], None));
}

#[test]
fn unlock_key_is_not_echoed_and_goes_to_the_selected_manager() {
    let mut driver = Driver::unconnected(false);
    let locked = |endpoint: &str| ManagerStatus {
        endpoint: endpoint.into(),
        transport: Transport::SshSocket,
        node: None,
        reachability: Reachability::Locked { reason: "locked".into() },
    };
    driver.send(Event::Managers(vec![locked("ssh://m1"), locked("ssh://m2")]));
    driver.disconnect();
    driver.keys(":swarm<enter>upassword<enter>");
    assert!(changes(&driver).is_empty(), "text that is not a key must not be sent");
    driver.keys("<tab>SWMKEY-1-abc<space>");
    insta::assert_snapshot!(driver.screen(80, 24));
    driver.keys("<enter>");
    let key = UnlockKey::parse("SWMKEY-1-abc").unwrap();
    assert_eq!(changes(&driver), [&SwarmChange::Unlock { endpoint: "ssh://m2".into(), key }]);
    assert!(!format!("{:?}", changes(&driver)).contains("abc"));
}
