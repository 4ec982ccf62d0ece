//! `skep events` and the other conveniences for scripts: times and the read-only variable.

use serde_json::Value;

use crate::{
    host, serve, skep_at,
    support::skep_with_env,
    tui::{LONG_TIMEOUT, Tui},
};

#[tokio::test(flavor = "multi_thread")]
async fn events_are_selected_by_name_and_followed() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    assert_eq!(skep_at(&host, "service scale shop_web=7 shop_api=2 --yes --detach").await.0, 0);
    let (code, out, _) = skep_at(&host, "events shop_web --changes --since 10m --json").await;
    let events =
        Vec::from_iter(out.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
    assert_eq!(code, 0);
    assert!(
        events.iter().any(|event| event["service"] == "shop_web" && event["user"].is_string()),
        "{out}"
    );
    assert!(
        events.iter().all(|event| event["service"] != "shop_api" && event["kind"] != "task"),
        "{out}"
    );
    assert_eq!(skep_at(&host, "events shpo").await.0, 64);

    let follower =
        Tui::start_with_env(120, 40, &["-H", &host, "events", "shop_web", "--changes", "-f"], &[]);
    follower.wait_for_text(LONG_TIMEOUT, "→ 7");
    assert_eq!(skep_at(&host, "service scale shop_web=9 --yes --detach").await.0, 0);
    follower.wait_for_text(LONG_TIMEOUT, "7 → 9");
}

#[test]
fn time_without_an_offset_is_local() {
    let zone = [("TZ".to_owned(), "JST-9".to_owned())];
    let (code, text) =
        skep_with_env(&["--demo=calm", "events", "--since", "2020-01-02 14:00"], &zone);
    assert!(code == 0 && text.contains("2020-01-02 05:00:00Z"), "{text}");
}

#[test]
fn read_only_variable_blocks_writes_unless_it_is_off() {
    for (value, expected) in [("1", 4), ("ture", 4), ("0", 0)] {
        let env = [("SKEP_READ_ONLY".to_owned(), value.to_owned())];
        let (code, text) =
            skep_with_env(&["--demo=calm", "service", "scale", "shop_web=7", "-yd"], &env);
        assert_eq!(code, expected, "{value}: {text}");
    }
}
