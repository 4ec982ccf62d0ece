//! Formats the list elements of a spec as values for Docker CLI flags.

use serde_json::Value;

use super::text;
use crate::action::plan::mask::{mask_document, mask_env};

pub(super) fn env_line(v: &Value) -> String {
    mask_env(&text(v))
}

pub(super) fn env_name(v: &Value) -> String {
    text(v).split('=').next().unwrap_or_default().to_owned()
}

/// Mount options, as pairs of a JSON pointer and the corresponding `--mount` key.
const MOUNT_OPTIONS: [(&str, &str); 6] = [
    ("/BindOptions/Propagation", "bind-propagation"),
    ("/VolumeOptions/NoCopy", "volume-nocopy"),
    ("/VolumeOptions/Subpath", "volume-subpath"),
    ("/VolumeOptions/DriverConfig/Name", "volume-driver"),
    ("/TmpfsOptions/SizeBytes", "tmpfs-size"),
    ("/Consistency", "consistency"),
];

pub(super) fn mount(v: &Value) -> String {
    let mut v = v.clone();
    mask_document(&mut v);
    let mut fields = vec![format!("type={}", v["Type"].as_str().unwrap_or("volume"))];
    if let Some(source) = v["Source"].as_str() {
        fields.push(format!("src={source}"));
    }
    fields.push(format!("dst={}", text(&v["Target"])));
    if v["ReadOnly"] == true {
        fields.push("readonly".into());
    }
    let option = |(path, name): &(&str, &str)| Some(format!("{name}={}", text(v.pointer(path)?)));
    fields.extend(MOUNT_OPTIONS.iter().filter_map(option));
    if let Some(mode) = v.pointer("/TmpfsOptions/Mode").and_then(Value::as_u64) {
        fields.push(format!("tmpfs-mode={mode:o}"));
    }
    for (path, name) in [
        ("/VolumeOptions/Labels", "volume-label"),
        ("/VolumeOptions/DriverConfig/Options", "volume-opt"),
    ] {
        let entries = v.pointer(path).and_then(Value::as_object).into_iter().flatten();
        fields.extend(entries.map(|(key, value)| format!("{name}={key}={}", text(value))));
    }
    // The CLI parses the value as a CSV record, so some fields need quoting.
    let quote_csv = |quote_csv: String| {
        let is_plain = !quote_csv.contains([',', '"', '\n']);
        if is_plain { quote_csv } else { format!("\"{}\"", quote_csv.replace('"', "\"\"")) }
    };
    fields.into_iter().map(quote_csv).collect::<Vec<_>>().join(",")
}

pub(super) fn mount_target(v: &Value) -> String {
    text(&v["Target"])
}

pub(super) fn network_id(v: &Value) -> String {
    text(&v["Target"])
}

pub(super) fn network(v: &Value) -> String {
    let mut out = vec![format!("name={}", network_id(v))];
    let aliases = v["Aliases"].as_array().into_iter().flatten();
    out.extend(aliases.map(|alias| format!("alias={}", text(alias))));
    let options = v["DriverOpts"].as_object().into_iter().flatten();
    out.extend(options.map(|(key, value)| format!("driver-opt={key}={}", text(value))));
    if out.len() == 1 { network_id(v) } else { out.join(",") }
}

pub(super) fn secret_name(v: &Value) -> String {
    text(&v["SecretName"])
}

pub(super) fn secret(v: &Value) -> String {
    file(&secret_name(v), &v["File"])
}

pub(super) fn config_name(v: &Value) -> String {
    text(&v["ConfigName"])
}

pub(super) fn config(v: &Value) -> String {
    file(&config_name(v), &v["File"])
}

/// Formats a secret or config reference. The owner and mode are omitted if they are the defaults.
fn file(source: &str, file: &Value) -> String {
    let mut out = format!("source={source},target={}", text(&file["Name"]));
    for (field, name) in [("UID", "uid"), ("GID", "gid")] {
        if let Some(id) = file[field].as_str().filter(|id| !matches!(*id, "" | "0")) {
            out += &format!(",{name}={id}");
        }
    }
    if let Some(mode) = file["Mode"].as_u64().filter(|mode| *mode != 0o444) {
        out += &format!(",mode=0{mode:o}");
    }
    out
}

/// Converts `IP NAME` to the CLI's `NAME:IP`. Returns an empty string for an entry with several
/// names, which the CLI can't express.
pub(super) fn host(v: &Value) -> String {
    match text(v).split_whitespace().collect::<Vec<_>>().as_slice() {
        [ip, name] => format!("{name}:{ip}"),
        _ => String::new(),
    }
}

/// Returns the capability's name, or an empty string for `ALL`, which the CLI does not combine with
/// other capabilities.
pub(super) fn capability(v: &Value) -> String {
    Some(text(v)).filter(|name| !name.eq_ignore_ascii_case("ALL")).unwrap_or_default()
}

pub(super) fn ulimit_name(v: &Value) -> String {
    text(&v["Name"])
}

pub(super) fn ulimit(v: &Value) -> String {
    format!("{}={}:{}", ulimit_name(v), text(&v["Soft"]), text(&v["Hard"]))
}

pub(super) fn preference(v: &Value) -> String {
    format!("spread={}", text(&v["Spread"]["SpreadDescriptor"]))
}

pub(super) fn resource_kind(v: &Value) -> String {
    text(&v["DiscreteResourceSpec"]["Kind"])
}

pub(super) fn resource(v: &Value) -> String {
    format!("{}={}", resource_kind(v), text(&v["DiscreteResourceSpec"]["Value"]))
}

/// Formats the target port, which is how `--publish-rm` identifies a port.
pub(super) fn port_target(v: &Value) -> String {
    let (protocol, mode) = (v["Protocol"].as_str(), v["PublishMode"].as_str());
    let target = text(&v["TargetPort"]);
    if protocol.unwrap_or("tcp") == "tcp" && mode.unwrap_or("ingress") == "ingress" {
        return target;
    }
    port(
        &serde_json::json!({ "TargetPort": v["TargetPort"], "Protocol": protocol, "PublishMode": mode }),
    )
}

pub(super) fn port(v: &Value) -> String {
    let mode = v["PublishMode"].as_str().unwrap_or("ingress");
    let mut out = format!("mode={mode},target={}", text(&v["TargetPort"]));
    if let Some(published) = v["PublishedPort"].as_u64().filter(|p| *p > 0) {
        out += &format!(",published={published}");
    }
    if let Some(protocol) = v["Protocol"].as_str().filter(|p| *p != "tcp") {
        out += &format!(",protocol={protocol}");
    }
    out
}
