//! `skep volume`, against the simulated Swarm.

use std::{fs, os::unix::fs::PermissionsExt};

use serde_json::Value;

use crate::{host, serve, skep};

async fn volume(host: &str, line: &str) -> (i32, String, String) {
    skep(&["-H", host, "volume"].into_iter().chain(line.split(' ')).collect::<Vec<_>>()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_is_private_and_restores_only_if_it_is_whole() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = dir.path().join("backup.tar.gz");
    let list = async || {
        let listing: Value = serde_json::from_str(&volume(&host, "ls --json").await.1).unwrap();
        listing["volumes"].as_array().unwrap().clone()
    };
    let before = list().await;
    let place = format!("--node {} --yes", before[0]["node"].as_str().unwrap());
    let backup = format!("backup shop_db_data_old {place} -o {}", file.display());
    assert_eq!(volume(&host, &format!("{backup} --read-only")).await.0, 4);
    let (code, _, err) = volume(&host, &backup).await;
    assert_eq!(code, 0, "{err}");
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);

    let whole = fs::read(&file).unwrap();
    let restore = format!("restore restored {place} {}", file.display());
    fs::write(&file, &whole[..whole.len() - 1]).unwrap();
    assert_eq!(volume(&host, &restore).await.0, 1);
    assert_eq!(list().await.len(), before.len());
    fs::write(&file, whole).unwrap();
    for (flag, expected, added) in [("", 0, 1), ("", 1, 1), (" --replace", 0, 2)] {
        let (code, _, err) = volume(&host, &format!("{restore}{flag}")).await;
        assert_eq!((code, list().await.len()), (expected, before.len() + added), "{err}");
    }
    let users_before = |v: &Value| {
        before.iter().find(|old| old["name"] == v["name"]).map(|old| old["containers"].clone())
    };
    let is_clean = |v: &Value| {
        v["stale"].is_null() && v["containers"] == users_before(v).unwrap_or(Value::Array(vec![]))
    };
    assert!(list().await.iter().all(is_clean));
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_without_an_archive_fails_before_its_plan() {
    let (demo, dir) = serve("calm", &[]);
    for path in [&dir.path().join("missing.tar.gz"), dir.path()] {
        let restore = format!("restore shop_db_data {} --replace", path.display());
        let (code, out, err) = volume(&host(&demo), &restore).await;
        assert_eq!((code, out.as_str(), err.lines().count()), (1, "", 1), "{err}");
        assert!(err.contains(path.to_str().unwrap()), "{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_moves_a_service_and_copies_an_image_between_its_nodes() {
    for line in ["service move shop_db --to node-4", "image copy postgres:16 --to node-5"] {
        let args: Vec<&str> = ["--demo=calm"].into_iter().chain(line.split(' ')).collect();
        let (code, _, err) = skep(&[&args[..], &["--yes"]].concat()).await;
        assert_eq!(code, 0, "{line}: {err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_checks_its_output_in_a_dry_run_and_removes_only_abandoned_partial_files() {
    let (demo, dir) = serve("calm", &[]);
    let backup = async |output: &str, flag: &str| {
        let line = format!(
            "backup shop_db_data_old --node mgr-1 {flag} -o {}/{output}",
            dir.path().display()
        );
        volume(&host(&demo), &line).await.0
    };
    let [abandoned, active] = [".skep-a.partial", ".skep-b.partial"].map(|n| dir.path().join(n));
    fs::write(&abandoned, "").unwrap();
    let locked = fs::File::create(&active).unwrap();
    rustix::fs::flock(&locked, rustix::fs::FlockOperation::LockExclusive).unwrap();
    assert_eq!(backup("missing/a.tgz", "--dry-run").await, 1);
    assert_eq!((backup("a.tgz", "--dry-run").await, abandoned.exists()), (0, true));
    assert_eq!(backup("a.tgz", "--yes").await, 0);
    assert_eq!((abandoned.exists(), active.exists()), (false, true));
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_inside_one_directory_replaces_other_data_only_with_strip_components() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = dir.path().join("wrapped.tar");
    let mut archive = tar::Builder::new(fs::File::create(&file).unwrap());
    // A restore verifies owners and modes, and the simulated engine has only these.
    for (path, kind) in
        [("wrapper", tar::EntryType::Directory), ("wrapper/table", tar::EntryType::Regular)]
    {
        let content: &[u8] = if kind.is_dir() { b"" } else { b"rows" };
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(if kind.is_dir() { 0o755 } else { 0o644 });
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(content.len() as u64);
        archive.append_data(&mut header, path, content).unwrap();
    }
    archive.finish().unwrap();
    let listing: Value = serde_json::from_str(&volume(&host, "ls --json").await.1).unwrap();
    let node = listing["volumes"][0]["node"].as_str().unwrap();
    let restore =
        format!("restore shop_db_data_old {} --node {node} --replace --yes", file.display());
    let keep = " --strip-components 0";
    let strip = " --strip-components 1";
    // Once the volume has the directory, the archive matches it.
    for (flag, expected) in [("", 1), (keep, 0), ("", 0), (strip, 0), ("", 1)] {
        let (code, _, err) = volume(&host, &format!("{restore}{flag}")).await;
        assert_eq!(code, expected, "{flag}: {err}");
        let listing: Value = serde_json::from_str(&volume(&host, "ls --json").await.1).unwrap();
        for copy in listing["volumes"].as_array().unwrap() {
            let name = copy["name"].as_str().unwrap();
            if name.contains("-before-") {
                assert_eq!(volume(&host, &format!("rm {name} --node {node} --yes")).await.0, 0);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_listed_and_copied_without_creating_a_volume_or_leaving_a_helper() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let before = volume(&host, "ls --json").await.1;

    let (code, out, err) = volume(&host, "files shop_db_data_old:/exports --json").await;
    assert_eq!(code, 0, "{err}");
    let listing: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((&listing["node"], &listing["complete"]), (&"mgr-1".into(), &true.into()));
    let files = listing["files"].as_array().unwrap();
    assert_eq!(
        Vec::from_iter(files.iter().map(|file| &file["name"])),
        ["orders.csv", "orders.dump"]
    );

    let copy = format!("cp shop_db_data_old:/exports {}", dir.path().display());
    assert_eq!(volume(&host, &copy).await.0, 0);
    let copied = fs::read(dir.path().join("exports/orders.csv")).unwrap();
    assert_eq!(files[0]["size_bytes"], copied.len());

    for (line, expected) in [
        ("files missing --node mgr-1", 1),
        ("files shop_db_data_old:/missing", 1),
        ("files shop_db_data_old:/app.conf", 1),
        ("files :/exports", 64),
        ("files shop_db_data_old --read-only", 4),
        ("cp shop_db_data_old:/app.conf -", 64),
    ] {
        let (code, out, err) = volume(&host, line).await;
        assert_eq!((code, &*out), (expected, ""), "{line}: {err}");
    }
    assert_eq!(volume(&host, "ls --json").await.1, before);
}
