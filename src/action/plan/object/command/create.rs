//! Builds the `docker service create` command for a new service.

use serde_json::Value;
use skep_cluster::spec::{Field, items, normalize_spec, plain_text, select_mut};

use super::{Flags, quote_arg, resolve_image_flag};
use crate::spec::{
    image::image_of,
    mask::{collect_secrets, mask_arguments, mask_known},
};

/// Returns the command that creates a service with `spec`. Settings that have no flag are listed in
/// a trailing comment.
pub(in crate::plan) fn create_command(name: &str, spec: &Value) -> String {
    let secrets = collect_secrets(&Value::Null, spec);
    let mut flags = Flags { secrets, is_for_create: true, ..Flags::default() };
    flags.add("name", name);
    let mut rest = normalize_spec(spec);
    // These are arguments of their own, or the CLI derives them.
    for (parent, keys) in [
        ("TaskTemplate.ContainerSpec", &["Image", "Args"][..]),
        ("TaskTemplate.Placement", &["Platforms"]),
    ] {
        for map in select_mut(&mut rest, parent).into_iter().filter_map(Value::as_object_mut) {
            map.retain(|key, _| !keys.contains(&key.as_str()));
        }
    }
    if let Some(map) = rest.as_object_mut() {
        map.shift_remove("Name");
        if !spec["Mode"]["Global"].is_null() {
            map.shift_remove("Mode");
            flags.add("mode", "global");
        }
    }
    for (key, mode) in [("ReplicatedJob", "replicated-job"), ("GlobalJob", "global-job")] {
        if !spec["Mode"][key].is_null() {
            flags.add("mode", mode);
        }
    }
    flags.add_field("", Field::root(), &Value::Null, &rest);
    let image = image_of(spec).unwrap_or_default();
    flags.args.push(quote_arg(image));
    let mut words = items(&spec["TaskTemplate"]["ContainerSpec"]["Args"]).to_vec();
    mask_arguments(&mut words);
    for word in &words {
        flags.args.push(quote_arg(&mask_known(&plain_text(word), &flags.secrets)));
    }
    let resolve_flag = resolve_image_flag(image);
    let args = flags.args.join(" ");
    format!("docker service create {resolve_flag}{args}{}", flags.comment())
}
