//! The file browser of a volume.

use skep::{
    action::plan::task::{ReadKind, TaskOperation, VolumeRead},
    cluster::{
        grant::ClusterNo,
        hosts::StoredVolume,
        volumes::{DirectoryListing, FileKind, FileStart, ListingLimit, VolumeContent, VolumeFile},
    },
    commands::write_grant,
    session::{
        Command, Event, Session, StorageEvent, Token,
        access::{NodeAccess, NodeAccessStatus},
        job::JobEvent,
    },
    ui::{Effect, OpenCluster},
};

use crate::{
    cluster_fixture::{ago, cluster},
    driver::Driver,
};

/// Opens the browser on a volume that has a copy on each of `hosts`.
fn browse(driver: Driver, hosts: &[&str]) -> Driver {
    let mut driver = driver.loaded_with(&cluster().manager("m1").node("n2"));
    driver.keys(":volumes<enter>");
    let volume = StoredVolume { name: "old".into(), ..StoredVolume::default() };
    let (call, _) = driver.streams(Session::volumes).remove(0);
    for host in hosts {
        let node = format!("id-of-{host}").as_str().into();
        let event = StorageEvent::Volumes(node, Ok(vec![volume.clone()]));
        driver.send(call.reply(event));
    }
    driver.advance_secs(1);
    driver.keys("<c-o>");
    driver
}

#[test]
fn node_that_has_failed_is_read_again_once_it_is_connected() {
    let mut driver = Driver::new(&cluster().manager("m1").node("n2"), false);
    driver.keys(":volumes<enter>");
    let (call, _) = driver.streams(Session::volumes).remove(0);
    driver.send(call.reply(StorageEvent::Volumes("id-of-n2".into(), Err("refused".into()))));
    driver.advance_secs(1);
    assert_eq!(driver.streams(Session::volumes).len(), 1);

    let status = NodeAccessStatus { access: NodeAccess::Local, machine: None };
    driver.send(Event::Node("id-of-n2".into(), status.into()));
    driver.advance_secs(1);
    assert_eq!(driver.streams(Session::volumes).len(), 2);
}

/// Returns each read that has been started, with true if it has been canceled.
fn reads(driver: &Driver) -> Vec<(Token, VolumeRead, bool)> {
    let reads = driver.effects.iter().filter_map(|effect| {
        let Effect::Session(_, Command::Job(token, approved, Some(canceled))) = effect else {
            return None;
        };
        let TaskOperation::Browse(read) = &approved.plan().operation else { return None };
        Some((*token, read.clone(), canceled.has_changed().is_err()))
    });
    reads.collect()
}

fn respond(driver: &mut Driver, content: VolumeContent) {
    let (token, ..) = reads(driver).pop().unwrap();
    driver.send(Event::Job(token, JobEvent::Content(content)));
}

fn directory(limit: Option<ListingLimit>) -> VolumeContent {
    let file = |name: &str, kind| VolumeFile {
        name: name.into(),
        kind,
        size: Some(2_048),
        modified: ago(60),
        uid: 70,
        gid: 71,
        mode: 0o640,
        link_target: (kind == FileKind::Link).then(|| "/etc/shadow".into()),
    };
    let files = vec![
        file("app\u{1b}[2J.conf", FileKind::File),
        file("link", FileKind::Link),
        file("sub", FileKind::Directory),
    ];
    VolumeContent::Directory(DirectoryListing::new(files, limit))
}

#[track_caller]
fn assert_shows(driver: &Driver, words: &[&str]) {
    let screen = driver.screen(80, 24);
    assert!(screen.lines().any(|line| words.iter().all(|word| line.contains(word))), "{screen}");
    assert!(!screen.contains('\u{1b}'));
}

#[test]
fn user_picks_a_copy_and_previews_a_file_with_its_secrets_masked() {
    let mut driver = browse(Driver::unconnected(false), &["m1", "n2"]);
    assert!(reads(&driver).is_empty());
    driver.keys("j<enter>");
    respond(&mut driver, directory(Some(ListingLimit::Entries)));
    assert_shows(&driver, &["old on n2"]);
    assert_shows(&driver, &[".conf", "2 KiB", "70:71", "0640"]);
    assert_shows(&driver, &["Incomplete", "100000"]);

    driver.keys("G<enter>");
    assert_eq!(reads(&driver).len(), 1, "a link is not followed");
    driver.keys("/conf<enter><enter>");
    let (_, read, _) = reads(&driver).pop().unwrap();
    assert_eq!((read.path.as_str(), &*read.site.name), ("/app\u{1b}[2J.conf", "n2"));
    let bytes = b"\x1b[2Jport = 80\npassword = hunter2\n".to_vec();
    respond(&mut driver, VolumeContent::File(FileStart { bytes, size: 1 << 20 }));
    assert_shows(&driver, &["port = 80"]);
    assert_shows(&driver, &["first 64 KiB of 1 MiB"]);
    assert!(!driver.screen(80, 24).contains("hunter2"));
    driver.keys("x");
    assert_shows(&driver, &["hunter2"]);
}

#[test]
fn escape_cancels_a_read_and_its_late_result_is_ignored() {
    let mut driver = browse(Driver::unconnected(false), &["m1"]);
    respond(&mut driver, directory(None));
    driver.keys("<enter>");
    assert!(!reads(&driver)[1].2);
    driver.keys("<esc>");
    assert!(reads(&driver)[1].2);
    respond(&mut driver, directory(None));
    assert!(!driver.screen(80, 24).contains("/sub"));
}

#[test]
fn read_only_mode_reads_nothing() {
    assert!(reads(&browse(Driver::unconnected(true), &["m1"])).is_empty());
}

#[test]
fn production_confirms_the_first_read_and_every_copy() {
    let open = OpenCluster { grant: write_grant(ClusterNo(0), false, true), ..Default::default() };
    let mut driver = browse(Driver::with_clusters(vec![open]), &["m1"]);
    assert!(reads(&driver).is_empty());
    driver.keys("old<enter>");
    respond(&mut driver, directory(None));
    driver.keys("<enter>");
    respond(&mut driver, directory(None));
    assert_eq!(reads(&driver).len(), 2);

    driver.keys("c<enter>");
    assert_eq!(reads(&driver).len(), 2);
    driver.keys("old<enter>");
    let (_, copy, _) = reads(&driver).pop().unwrap();
    assert_eq!((copy.path.as_str(), copy.kind), ("/sub/sub", ReadKind::CopyTo("./".into())));
}
