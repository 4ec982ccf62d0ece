//! `--fail-on` and its setting, against the simulated Swarm.

use crate::{host, serve, skep};

#[tokio::test(flavor = "multi_thread")]
async fn plan_with_a_severe_enough_warning_fails_before_the_first_write() {
    let (demo, dir) = serve("calm", &[]);
    let config = dir.path().join("config.toml");
    std::fs::write(&config, "fail_on = \"danger\"\n").unwrap();
    let host = host(&demo);
    let config = config.to_str().unwrap();
    let run = async |line: &str, expected: i32| {
        let args: Vec<&str> = ["-H", &host].into_iter().chain(line.split(' ')).collect();
        let (code, out, err) = skep(&args).await;
        assert_eq!(code, expected, "{line}: {out}{err}");
    };
    run("service stop shop_web --yes --fail-on danger", 1).await;
    run("service stop shop_web --dry-run --fail-on warning", 1).await;
    run("stack rm shop --yes --fail-on warning", 1).await;
    run("task restart shop_db.1 --yes --fail-on warning", 1).await;
    run("prune --include-local --yes --json --fail-on danger", 1).await;
    run(&format!("--config {config} stack stop shop --yes"), 1).await;
    run("stack rm shop --dry-run", 0).await;
    assert!(demo.requests().iter().all(|request| request.starts_with("GET ")));

    run(&format!("--config {config} service stop shop_web --yes --fail-on never"), 0).await;
    // A start is harmless.
    run("service start shop_web --yes --fail-on warning", 0).await;
}
