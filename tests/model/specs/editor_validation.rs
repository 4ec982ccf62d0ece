//! Validation of specs that were changed in the editor.

use serde_json::{Value, json};
use skep::action::spec::{from_yaml, to_yaml};

fn spec(container: &Value) -> Value {
    json!({
        "Name": "search",
        "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "ContainerSpec": container },
    })
}

fn is_accepted(original: &Value, edited: &Value) -> bool {
    from_yaml(&to_yaml(edited), original).is_ok_and(|parsed| parsed == *edited)
}

#[test]
fn unchanged_fields_are_not_validated() {
    let mount = json!({ "Type": "future", "Target": "/a", "FutureOption": true });
    let original = spec(&json!({ "Image": "a:1", "StopGracePeriod": -5, "Mounts": [mount] }));
    let mut edited = original.clone();
    edited["TaskTemplate"]["ContainerSpec"]["Image"] = "a:2".into();
    assert!(is_accepted(&original, &edited));
    edited["TaskTemplate"]["ContainerSpec"]["StopGracePeriod"] = (-6).into();
    assert!(!is_accepted(&original, &edited));
}

#[test]
fn list_elements_are_recognized_after_they_shift() {
    let plain = json!({ "Type": "volume", "Target": "/b" });
    let future = |target: &str| json!({ "Type": "future", "Target": target, "FutureOption": true });
    let mounts = |mounts: Value| spec(&json!({ "Mounts": mounts }));
    let original = mounts(json!([plain, future("/a")]));
    assert!(is_accepted(&original, &mounts(json!([future("/a")]))));
    assert!(is_accepted(&original, &mounts(json!([future("/c"), plain]))));
    assert!(!is_accepted(&original, &mounts(json!([plain, future("/a"), future("/c")]))));
}

#[test]
fn minus_one_is_accepted_where_it_means_unlimited() {
    let limited = |n: i64| {
        let ulimit = spec(&json!({ "Ulimits": [{ "Name": "memlock", "Soft": n, "Hard": n }] }));
        let mut swap = spec(&json!({}));
        let mut pids = spec(&json!({}));
        swap["TaskTemplate"]["Resources"] = json!({ "SwapBytes": n });
        pids["TaskTemplate"]["Resources"] = json!({ "Limits": { "Pids": n } });
        [ulimit, swap, pids].map(|edited| is_accepted(&spec(&json!({})), &edited))
    };
    assert_eq!(limited(-1), [true; 3]);
    assert_eq!(limited(-2), [false; 3]);
}

#[test]
fn rollback_is_a_valid_failure_action_of_a_rollback() {
    let original = spec(&json!({}));
    let mut edited = original.clone();
    edited["RollbackConfig"] = json!({ "FailureAction": "rollback" });
    assert!(is_accepted(&original, &edited));
}
