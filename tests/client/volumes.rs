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
    let (host, file) = (host(&demo), dir.path().join("backup.tar.gz"));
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
    let is_clean = |v: &Value| v["stale"].is_null() && v["containers"] == Value::Array(vec![]);
    assert!(list().await.iter().all(is_clean));
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_moves_a_service_and_copies_an_image_between_its_nodes() {
    for line in ["service move shop_db --to node-4", "image copy postgres:16 --to node-5"] {
        let args: Vec<&str> = ["--demo=calm"].into_iter().chain(line.split(' ')).collect();
        let (code, _, err) = skep(&[&args[..], &["--yes"]].concat()).await;
        assert_eq!(code, 0, "{line}: {err}");
    }
}
