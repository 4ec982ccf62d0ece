//! Builds the `docker` command that is equivalent to a plan.

mod elements;
mod fields;
mod quote;

use std::collections::BTreeSet;

use fields::{BOOLS, CPUS, DURATIONS, LISTS, MAPS, SCALARS};
pub(super) use quote::quote_arg;
use serde_json::Value;

use super::{
    Change, Document,
    change::replicas,
    document::image_of,
    effects::removal,
    mask::{collect_secrets, mask_arguments, mask_document, mask_env, mask_known, mask_text},
};
use crate::{
    cluster::SECRET_PLACEHOLDER,
    text::{clean, shell_quote},
};

/// Returns the shell command for `change`. Changes that have no flag are listed in a trailing
/// comment. `object_name` is the name or ID that identifies the object to Docker.
pub(super) fn equivalent_command(
    document: &Document,
    object_name: &str,
    after: &Value,
    change: &Change,
) -> String {
    let name = quote_arg(object_name);
    match change {
        Change::Scale(_) => {
            format!("docker service scale {name}={}", replicas(after).unwrap_or_default())
        }
        Change::Image(requested) => {
            let image = image_of(after).unwrap_or(requested);
            format!(
                "docker service update {}--image {} {name}",
                resolve_image_flag(image),
                quote_arg(image)
            )
        }
        Change::Force => format!("docker service update --force {name}"),
        Change::Rollback => format!("docker service rollback {name}"),
        Change::Node(change) => change.command(object_name, &document.spec),
        Change::Remove => removal::command(document, object_name),
        Change::Deploy(_) => String::new(),
        Change::Spec(_)
        | Change::Restore(_)
        | Change::Undo(..)
        | Change::Canary(..)
        | Change::Policy(_)
        | Change::PromoteCanary(_) => {
            let secrets = collect_secrets(&document.spec, after);
            let mut flags = Flags { secrets, ..Flags::default() };
            flags.collect(&document.spec, after);
            flags.note_masked_values();
            let comment = match (flags.unsupported.as_slice(), &flags.note) {
                ([], None) => String::new(),
                ([], Some(note)) => format!("   # {note}"),
                (comment, None) => format!("   # and, with no flag: {}", comment.join(", ")),
                (comment, Some(note)) => {
                    format!("   # {note}; and, with no flag: {}", comment.join(", "))
                }
            };
            if flags.args.is_empty() && !flags.unsupported.is_empty() {
                format!("# docker has no flag for: {}", flags.unsupported.join(", "))
            } else {
                let changed =
                    image_of(after).filter(|image| image_of(&document.spec) != Some(*image));
                let resolve_flag = changed.map_or("", resolve_image_flag);
                format!(
                    "docker service update {resolve_flag}{} {name}{comment}",
                    flags.args.join(" ")
                )
            }
        }
    }
}

/// Returns `--no-resolve-image` unless the image has a digest. skep writes an image as typed,
/// whereas the Docker CLI would pin it to the registry's digest.
fn resolve_image_flag(image: &str) -> &'static str {
    if image.contains('@') { "" } else { "--no-resolve-image " }
}

#[derive(Default)]
struct Flags {
    args: Vec<String>,
    unsupported: Vec<String>,
    /// A comment to append to the command.
    note: Option<String>,
    /// Values to mask wherever they appear.
    secrets: Vec<String>,
}

impl Flags {
    /// Adds a note if any value is masked, because Docker would use the placeholder literally.
    fn note_masked_values(&mut self) {
        if self.args.iter().any(|flag| flag.contains(SECRET_PLACEHOLDER)) {
            self.note = Some(format!("write the values in place of {SECRET_PLACEHOLDER}"));
        }
    }

    fn add(&mut self, flag: &str, value: &str) {
        self.args.push(format!("--{flag} {}", quote_arg(&mask_known(value, &self.secrets))));
    }

    fn collect(&mut self, before: &Value, after: &Value) {
        let value_at =
            |spec: &Value, path: &str| spec.pointer(path).cloned().unwrap_or(Value::Null);
        let mut covered = BTreeSet::new();
        let mut old_and_new = |path: &str| {
            covered.insert(path.to_owned());
            (value_at(before, path), value_at(after, path))
        };
        // No flag removes a value from the spec, so the engine's default is written instead.
        let changed_value =
            |(old, new): (Value, Value), format_value: &dyn Fn(&Value) -> String, default: &str| {
                let or_default =
                    |v: &Value| if v.is_null() { default.to_owned() } else { format_value(v) };
                let (old, new) = (or_default(&old), or_default(&new));
                (old != new).then_some(new)
            };
        for (path, flag, default) in SCALARS {
            changed_value(old_and_new(path), &text, default).inspect(|value| self.add(flag, value));
        }
        for (path, flag) in BOOLS {
            // Docker accepts a value for a boolean flag only after `=`.
            let value = changed_value(old_and_new(path), &text, "false");
            self.args.extend(value.map(|value| format!("--{flag}={value}")));
        }
        for (path, flag, default) in DURATIONS {
            changed_value(old_and_new(path), &duration, default)
                .inspect(|value| self.add(flag, value));
        }
        for (path, flag) in CPUS {
            changed_value(old_and_new(path), &cpus, "0").inspect(|value| self.add(flag, value));
        }
        for field in LISTS {
            let (old, new) = old_and_new(field.path);
            self.add_list_flags(field, &list(old), &list(new));
        }
        for (path, flag) in MAPS {
            let map = |v: Value| v.as_object().cloned().unwrap_or_default();
            let (old, new) = old_and_new(path);
            let (old, new) = (map(old), map(new));
            for removed in old.keys().filter(|k| !new.contains_key(*k)) {
                self.add(&format!("{flag}-rm"), removed);
            }
            for (key, value) in new.iter().filter(|(k, v)| old.get(*k) != Some(v)) {
                // Compose files allow whitespace in a label key, but the CLI flag rejects it.
                if flag.ends_with("label") && key.trim_start().contains([' ', '\t']) {
                    let path = path.trim_start_matches('/').replace('/', ".");
                    self.unsupported.push(clean(&format!("{path}.{key}")).into_owned());
                    continue;
                }
                self.add(&format!("{flag}-add"), &mask_env(&format!("{key}={}", text(value))));
            }
        }
        let (old, new) = old_and_new("/TaskTemplate/ForceUpdate");
        if old.as_u64().unwrap_or(0) != new.as_u64().unwrap_or(0) {
            self.args.push("--force".into());
        }
        for (path, flag) in [
            ("/TaskTemplate/ContainerSpec/Args", "args"),
            ("/TaskTemplate/ContainerSpec/Command", "entrypoint"),
        ] {
            let (old, new) = old_and_new(path);
            if old != new {
                let mut words = list(new);
                mask_arguments(&mut words);
                // Docker splits this value into arguments itself, using basic shell quoting.
                let quote_word =
                    |word: &Value| shell_quote(&mask_known(&text(word), &self.secrets));
                let words: Vec<String> = words.iter().map(quote_word).collect();
                self.add(flag, &words.join(" "));
            }
        }
        let (old, new) = old_and_new("/TaskTemplate/ContainerSpec/Healthcheck");
        self.add_health_check_flags(&old, &new);
        let (old, new) = old_and_new("/TaskTemplate/LogDriver");
        self.add_log_driver_flags(&old, new);
        collect_unsupported_paths(before, after, String::new(), &covered, &mut self.unsupported);
        let template_changed = before["TaskTemplate"] != after["TaskTemplate"];
        if self.args.is_empty() && self.unsupported.is_empty() && template_changed {
            // Spelling out a default in the spec only replaces the tasks, just as `--force` does.
            self.args.push("--force".into());
        }
    }

    fn add_list_flags(&mut self, field: &fields::ListField, old: &[Value], new: &[Value]) {
        let (add, key) = (field.format_element, field.format_key);
        let is_changed = |item: &&Value| !new.contains(item);
        // `--X-rm` removes every element with a given key, so it can't remove just one of them.
        let has_duplicate_key =
            |removed: &&Value| old.iter().filter(|item| key(item) == key(removed)).count() > 1;
        let has_flag = |item: &Value| !add(item).is_empty();
        let is_ambiguous = old
            .iter()
            .filter(is_changed)
            .any(|removed| !field.add_replaces && has_duplicate_key(&removed));
        if is_ambiguous || old != new && !old.iter().chain(new).all(has_flag) {
            let path = field.path.trim_start_matches('/').replace('/', ".");
            return self.unsupported.push(path);
        }
        for removed in old.iter().filter(|old| !new.contains(old)) {
            let is_replaced = new.iter().any(|new| key(new) == key(removed));
            if !is_replaced || !field.add_replaces {
                self.add(field.flags.1, &key(removed));
            }
        }
        for added in new.iter().filter(|new| !old.contains(new)) {
            self.add(field.flags.0, &add(added));
        }
    }

    fn add_health_check_flags(&mut self, old: &Value, new: &Value) {
        if old == new {
            return;
        }
        let words = |v: &Value| list(v["Test"].clone()).iter().map(text).collect::<Vec<_>>();
        let (before, test) = (words(old), words(new));
        match test.as_slice() {
            [none] if none == "NONE" => return self.args.push("--no-healthcheck".into()),
            same if same == before.as_slice() => {}
            [] => self.add("health-cmd", ""),
            [shell, command] if shell == "CMD-SHELL" => {
                self.add("health-cmd", &mask_text(command));
            }
            _ => self.unsupported.push("TaskTemplate.ContainerSpec.Healthcheck.Test".into()),
        }
        let number = |v: &Value, field: &str| v[field].as_u64().unwrap_or(0);
        for (field, flag) in [
            ("Interval", "health-interval"),
            ("Timeout", "health-timeout"),
            ("StartPeriod", "health-start-period"),
        ] {
            if number(old, field) != number(new, field) {
                self.add(flag, &duration(&number(new, field).into()));
            }
        }
        if number(old, "Retries") != number(new, "Retries") {
            self.add("health-retries", &number(new, "Retries").to_string());
        }
        // The CLI has a flag for this field but ignores it in an update (as of 28.5).
        if number(old, "StartInterval") != number(new, "StartInterval") {
            self.unsupported.push("TaskTemplate.ContainerSpec.Healthcheck.StartInterval".into());
        }
    }

    fn add_log_driver_flags(&mut self, old: &Value, mut new: Value) {
        if *old == new {
            return;
        }
        let name = text(&new["Name"]);
        if name.is_empty() {
            return self.unsupported.push("TaskTemplate.LogDriver".into());
        }
        mask_document(&mut new);
        self.add("log-driver", &name);
        for (key, value) in new["Options"].as_object().into_iter().flatten() {
            self.add("log-opt", &format!("{key}={}", text(value)));
        }
    }
}

fn list(v: Value) -> Vec<Value> {
    match v {
        Value::Array(items) => items,
        _ => Vec::new(),
    }
}

/// Collects the paths of changed values that no flag covers.
fn collect_unsupported_paths(
    before: &Value,
    after: &Value,
    path: String,
    covered: &BTreeSet<String>,
    out: &mut Vec<String>,
) {
    if before == after || covered.contains(&path) {
        return;
    }
    let is_object_or_null = |v: &Value| v.is_object() || v.is_null();
    if is_object_or_null(before)
        && is_object_or_null(after)
        && (before.is_object() || after.is_object())
    {
        let keys: BTreeSet<&String> = [before, after]
            .into_iter()
            .filter_map(Value::as_object)
            .flat_map(|m| m.keys())
            .collect();
        for key in keys {
            collect_unsupported_paths(
                &before[key],
                &after[key],
                format!("{path}/{key}"),
                covered,
                out,
            );
        }
    } else {
        // The path goes into a shell comment, so a newline must not end the comment early.
        out.push(clean(&path.trim_start_matches('/').replace('/', ".")).into_owned());
    }
}

fn text(v: &Value) -> String {
    match v {
        Value::Null => String::new(),
        Value::String(s) => s.clone(),
        other => other.to_string(),
    }
}

fn duration(v: &Value) -> String {
    match v.as_u64().unwrap_or(0) {
        n if n % 1_000_000_000 == 0 => format!("{}s", n / 1_000_000_000),
        n if n % 1_000_000 == 0 => format!("{}ms", n / 1_000_000),
        n => format!("{n}ns"),
    }
}

fn cpus(v: &Value) -> String {
    let n = v.as_u64().unwrap_or(0);
    let text = format!("{}.{:09}", n / 1_000_000_000, n % 1_000_000_000);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edited_spec_is_converted_to_update_flags() {
        let before = json!({"Name": "web", "Labels": {"a": "1"}, "TaskTemplate": {"ContainerSpec": {"Image": "api:1", "Env": ["A=1", "B=2"]}}});
        let mut after = before.clone();
        after["Labels"] = json!({"b": "x y"});
        after["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=5", "DB_PASSWORD=s"]);
        after["TaskTemplate"]["ContainerSpec"]["Privileges"] = json!({"NoNewPrivileges": true});
        after["UpdateConfig"] = json!({"Delay": 1_500_000_000, "Parallelism": 2});
        let document = Document {
            target: crate::cluster::ServiceId::from("x").into(),
            name: "web".into(),
            version: 1,
            spec: before,
            previous: None,
        };
        let line =
            equivalent_command(&document, "web", &after, &Change::Spec(Box::new(after.clone())));
        assert_eq!(
            line,
            "docker service update --update-parallelism 2 --update-delay 1500ms --env-rm B --env-add A=5 \
             --env-add 'DB_PASSWORD=<hidden>' --label-rm a --label-add 'b=x y' web   \
             # write the values in place of <hidden>; and, with no flag: TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges"
        );
        let mut mounted = document.spec.clone();
        mounted["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--password", "hunter2", "-x"]);
        mounted["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([{
            "Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": { "DriverConfig": {
                "Name": "local", "Options": { "device": "//h/s", "o": "username=x,password=hunter2" },
            } },
        }]);
        let line = equivalent_command(
            &document,
            "web",
            &mounted,
            &Change::Spec(Box::new(mounted.clone())),
        );
        assert_eq!(
            line,
            "docker service update --mount-add 'type=volume,src=v,dst=/v,volume-driver=local,\
             volume-opt=device=//h/s,\"volume-opt=o=username=x,password=<hidden>\"' \
             --args '--password '\\''<hidden>'\\'' -x' web   # write the values in place of <hidden>"
        );
        let mut repeated = document.spec.clone();
        repeated["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["DB_PASSWORD=it's hunter2"]);
        repeated["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["-x", "it's hunter2"]);
        let line = equivalent_command(
            &document,
            "web",
            &repeated,
            &Change::Spec(Box::new(repeated.clone())),
        );
        assert!(line.contains("--args") && !line.contains("hunter2"), "{line}");
        let mut hostile = document.spec.clone();
        hostile["Labels"] = json!({"a": "1\n$(reboot)"});
        hostile["x\nreboot"] = 1.into();
        let line = equivalent_command(
            &document,
            "web",
            &hostile,
            &Change::Spec(Box::new(hostile.clone())),
        );
        assert_eq!(
            line,
            "docker service update --label-add $'a=1\\n$(reboot)' web   # and, with no flag: x␊reboot"
        );
    }
}
