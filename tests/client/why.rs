//! Tests `skep why` against the simulated Swarm.

use crate::{
    host, serve, skep, skep_at, skep_with_evidence_timeout, support::Sweep, support::leading_json,
};

#[tokio::test(flavor = "multi_thread")]
async fn healthy_swarm_is_fully_examined_in_read_only_mode() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, out, err) = skep_at(&host(&demo), "--read-only why shop_web --json").await;
    assert_eq!(code, 0, "{out}{err}");
    assert!(leading_json(&out)["coverage"]["services"].as_u64() > Some(0), "{out}");
}

#[tokio::test(flavor = "multi_thread")]
async fn bad_input_and_an_unreachable_manager_have_their_own_exit_codes() {
    let (demo, _dir) = serve("calm", &[]);
    for argument in [
        "nothing",
        "ftp://shop.example",
        "--since=soon",
        "--at=soon",
        "--at=2999-01-01T00:00:00Z",
        "--since=2999-01-01T00:00:00Z",
    ] {
        assert_eq!(skep(&["-H", &host(&demo), "why", argument]).await.0, 64, "{argument}");
    }
    assert_eq!(skep(&["-H", "unix:///nowhere/docker.sock", "why"]).await.0, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_that_miss_the_deadline_make_the_result_unknown() {
    let (demo, _dir) = serve("calm", &[]);
    let args = ["-H", &host(&demo), "why", "shop_web", "--json"];
    let (code, out, err) = skep_with_evidence_timeout("0s", &args).await;
    assert_eq!(code, 3, "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn demo_opens_with_one_chain_whose_first_step_repairs_the_site() {
    let (demo, _dir) = serve("story", &[]);
    let why = async || leading_json(&skep_at(&host(&demo), "why shop.example --json").await.1);
    let answer = why().await;
    let [problem] = &answer["problems"].as_array().unwrap()[..] else { panic!("{answer}") };
    let chain = problem["chain"].as_array().unwrap().iter().map(|link| &link["object"]);
    assert_eq!(Vec::from_iter(chain), ["shop.example", "shop_web", "shop_api", "shop_cache"]);

    let fix = problem["next_steps"][0]["command"].as_str().unwrap().trim_start_matches("skep ");
    let (code, out, err) = skep_at(&host(&demo), &format!("{fix} --yes")).await;
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!(why().await["sites"][0]["state"], "works");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_differences_explain_the_stall_in_the_demo() {
    let (demo, _dir) = serve("stall", &[]);
    for (arguments, is_shown) in
        Sweep::Essential.one_in(3, [("", true), (" --at 200s", true), (" --at 12m", false)])
    {
        let (_, out, _) = skep_at(&host(&demo), &format!("why --json{arguments}")).await;
        let answer = leading_json(&out);
        assert_eq!(answer["problems"].as_array().unwrap().len(), 0, "{out}");
        let mut rows = answer["differences"].as_array().unwrap().iter();
        assert_eq!(
            rows.any(|row| row["object"] == "shop_db" && row["kind"] == "new-line"),
            is_shown,
            "{out}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sites_shows_the_traffic_and_exits_with_two_only_if_a_site_fails() {
    for (scenario, expected_code, fails) in [("calm", 0, false), ("story", 2, true)] {
        let (demo, _dir) = serve(scenario, &[]);
        let (code, out, err) = skep_at(&host(&demo), "--read-only sites --json").await;
        assert_eq!(code, expected_code, "{out}{err}");
        let site = &leading_json(&out)["sites"][0];
        assert!(site["requests_per_second"].as_f64() > Some(1.0), "{site}");
        assert_eq!(site["failed_share"].as_f64() > Some(0.5), fails, "{site}");
        assert_eq!(skep_at(&host(&demo), "sites --since=soon").await.0, 64);
    }
}

#[tokio::test]
async fn command_finds_the_demo_incidents_in_progress() {
    let (code, text, _) = crate::skep(&["--demo", "incidents", "why"]).await;
    assert_eq!(code, 2, "{text}");
    assert!(text.contains("shop_worker") && text.contains("node-5"), "{text}");
}

#[tokio::test]
async fn manager_only_mode_does_not_call_untested_sites_fully_examined() {
    for (flags, is_complete) in [(&[][..], true), (&["--manager-only"], false)] {
        let (code, text, _) = crate::skep(&[&["--demo", "calm", "why"], flags].concat()).await;
        assert_eq!(code, if is_complete { 0 } else { 3 }, "{text}");
    }
}
