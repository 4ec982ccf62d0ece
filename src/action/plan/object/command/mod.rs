//! Builds the `docker` command that is equivalent to a plan.

mod create;
mod quote;

use std::collections::BTreeSet;

pub(in crate::plan) use create::create_command;
pub(in crate::plan) use quote::quote_arg;
use serde_json::Value;
use skep_base::{
    sort::SharedSort,
    text::{clean, shell_quote},
};
use skep_cluster::{
    PortRange, SECRET_PLACEHOLDER,
    spec::{
        Element, Fallback, Field, Kind, child_path, field_names, items, plain_text, same_element,
        same_field,
    },
};

use super::Document;
use crate::spec::{
    image::image_of,
    mask::{
        PLACEHOLDER_HINT, collect_secrets, mask_arguments, mask_document, mask_env, mask_known,
        mask_text,
    },
};

/// Returns the `docker service update` command that turns the service's spec into `after`. Changes
/// that have no flag are listed in a trailing comment. `name` identifies the service to Docker.
pub(in crate::plan) fn update_command(document: &Document, name: &str, after: &Value) -> String {
    let before = &document.spec;
    let quoted_name = quote_arg(name);
    let mut flags = Flags { secrets: collect_secrets(before, after), ..Flags::default() };
    flags.add_field("", Field::root(), before, after);
    let unsupported = flags.unsupported_paths();
    if flags.args.is_empty() && !unsupported.is_empty() {
        return format!("# docker has no flag for: {unsupported}");
    }
    if flags.args.is_empty() && before["TaskTemplate"] != after["TaskTemplate"] {
        // Spelling out a default in the spec only replaces the tasks, just as `--force` does.
        flags.args.push("--force".into());
    }
    let comment = flags.comment();
    flags.args.push(quoted_name);
    let args = flags.args.join(" ");
    let new_image = image_of(after).filter(|image| image_of(before) != Some(*image));
    let resolve_flag = new_image.map_or("", resolve_image_flag);
    format!("docker service update {resolve_flag}{args}{comment}")
}

/// Returns `--no-resolve-image` unless the image has a digest. skep writes an image that it
/// could not resolve as typed, whereas the Docker CLI would try the registry again.
pub(in crate::plan) fn resolve_image_flag(image: &str) -> &'static str {
    if image.contains('@') { "" } else { "--no-resolve-image " }
}

/// The flags for the differences between two specs.
#[derive(Default)]
struct Flags {
    args: Vec<String>,
    /// The paths of the changed fields that no flag can set.
    unsupported: Vec<String>,
    /// Values to mask wherever they appear.
    secrets: Vec<String>,
    /// True for `docker service create`, which has `--env` in place of `--env-add`, and so on.
    is_for_create: bool,
}

impl Flags {
    fn unsupported_paths(&self) -> String {
        // The paths go into a shell comment, so a newline must not end the comment early.
        clean(&self.unsupported.join(", ")).into_owned()
    }

    /// Returns a trailing comment about what the flags leave out, or an empty string.
    fn comment(&self) -> String {
        let mut notes = Vec::new();
        if self.args.iter().any(|arg| arg.contains(SECRET_PLACEHOLDER)) {
            notes.push(PLACEHOLDER_HINT.to_owned());
        }
        if !self.unsupported.is_empty() {
            notes.push(format!("and, with no flag: {}", self.unsupported_paths()));
        }
        if notes.is_empty() { String::new() } else { format!("   # {}", notes.join("; ")) }
    }

    fn add(&mut self, flag: &str, value: &str) {
        let is_renamed = self.is_for_create && flag != "cap-add";
        let flag = flag.strip_suffix("-add").filter(|_| is_renamed).unwrap_or(flag);
        self.args.push(format!("--{flag} {}", quote_arg(&mask_known(value, &self.secrets))));
    }

    /// Adds the flags that change `field` from `old` to `new`.
    fn add_field(&mut self, path: &str, field: &Field, old: &Value, new: &Value) {
        if old == new {
            return;
        }
        let Some(flag) = field.flag else { return self.add_children(path, field, old, new) };
        match (flag, field.kind, field.remove_flag) {
            ("no-healthcheck", ..) if items(&new["Test"]) == ["NONE"] => {
                self.args.push(format!("--{flag}"));
            }
            ("no-healthcheck", ..) => self.add_children(path, field, old, new),
            ("health-cmd", ..) => match items(new) {
                [] if items(old).is_empty() => {}
                [] => self.add(flag, ""),
                [shell, command] if shell == "CMD-SHELL" => {
                    self.add(flag, &mask_text(&plain_text(command)));
                }
                _ => self.unsupported.push(path.to_owned()),
            },
            ("log-driver", ..) => self.add_log_driver(path, flag, new.clone()),
            (_, Kind::CommandLine, _) => {
                let mut words = items(new).to_vec();
                mask_arguments(&mut words);
                // Docker splits this value into arguments itself, using basic shell quoting.
                let quote = |word| shell_quote(&mask_known(&plain_text(word), &self.secrets));
                let words: Vec<String> = words.iter().map(quote).collect();
                self.add(flag, &words.join(" "));
            }
            (_, Kind::List(element), Some(remove)) => {
                self.add_list(path, (field, element), (flag, remove), items(old), items(new));
            }
            (_, Kind::Map, Some(remove)) => self.add_map(path, field, (flag, remove), old, new),
            _ if flag_value(field, old) == flag_value(field, new) => {}
            ("force", ..) => self.args.push(format!("--{flag}")),
            // Docker accepts a value for a boolean flag only after `=`.
            (_, Kind::Bool, _) => {
                self.args.push(format!("--{flag}={}", quote_arg(&flag_value(field, new))));
            }
            _ => self.add(flag, &flag_value(field, new)),
        }
    }

    /// Adds the flags for the fields of a section, in table order.
    fn add_children(&mut self, path: &str, section: &Field, old: &Value, new: &Value) {
        if ![old, new].iter().all(|value| value.is_object() || value.is_null()) {
            return self.unsupported.push(path.to_owned());
        }
        let mut names = field_names(old, new);
        let position = |name| section.children.iter().position(|field| field.name == name);
        names.shared_sort_by_key(|name| (position(*name).unwrap_or(usize::MAX), *name));
        for name in names {
            self.add_field(&child_path(path, name), section.child(name), &old[name], &new[name]);
        }
    }

    fn add_list(
        &mut self,
        path: &str,
        (field, element): (&Field, Element),
        (add_flag, remove_flag): (&str, &str),
        old: &[Value],
        new: &[Value],
    ) {
        let has_key = |list: &[Value], key: &str| list.iter().any(|item| element.key(item) == key);
        let mut removed = missing_from(new, old, field, element);
        let mut added = missing_from(old, new, field, element);
        if removed.is_empty() && added.is_empty() && same_field(field, &old.into(), &new.into()) {
            return;
        }

        // Docker's add flag replaces these by key. Its remove flag removes every element with a
        // key, so it can't remove just one of them.
        let is_replaced_by_add =
            matches!(element, Element::Env | Element::Mount | Element::Resource | Element::Ulimit);
        let kept = Vec::from_iter(old.iter().filter(|item| !removed.contains(item)).cloned());
        let is_ambiguous =
            !is_replaced_by_add && removed.iter().any(|item| has_key(&kept, &element.key(item)));
        let has_notation = |item| element.docker_notation(item).is_some();
        // One command can't move a capability between the lists, because each flag first undoes
        // the other.
        let is_moved = element == Element::Capability
            && [(remove_flag, &removed), (add_flag, &added)].into_iter().any(|(flag, list)| {
                list.iter()
                    .any(|item| self.args.contains(&format!("--{flag} {}", element.key(item))))
            });
        if is_ambiguous || is_moved || !old.iter().chain(new).all(has_notation) {
            return self.unsupported.push(path.to_owned());
        }
        if !self.gives_list((field, element), kept, &added, new) {
            self.unsupported.push(path.to_owned());
        }

        for range in take_port_ranges(element, &mut removed) {
            self.add(remove_flag, &format!("{}{}", range.target, range.protocol_suffix()));
        }
        let mut seen = BTreeSet::new();
        for key in removed.into_iter().map(|item| element.key(item)) {
            let is_replaced = is_replaced_by_add && has_key(new, &key);
            if !is_replaced && seen.insert(key.clone()) {
                self.add(remove_flag, &key);
            }
        }

        for range in take_port_ranges(element, &mut added) {
            let suffix = range.protocol_suffix();
            self.add(add_flag, &format!("{}:{}{suffix}", range.published, range.target));
        }
        for mut item in added.into_iter().cloned() {
            match element {
                Element::Env => item = mask_env(&plain_text(&item)).into(),
                _ => mask_document(&mut item),
            }
            self.add(add_flag, &element.docker_notation(&item).unwrap_or_default());
        }
    }

    /// Returns false if Docker, by adding `added` to `kept`, would give the list `new` another order
    /// or leave out an option of a mount.
    fn gives_list(
        &self,
        (field, element): (&Field, Element),
        mut kept: Vec<Value>,
        added: &[&Value],
        new: &[Value],
    ) -> bool {
        match element {
            Element::Mount => added.iter().all(|mount| {
                let parsed = element.parse(&element.docker_notation(mount).unwrap_or_default());
                parsed.ok().is_none_or(|parsed| same_element(field, mount, &parsed))
            }),
            Element::Host | Element::Plain | Element::Preference => {
                kept.extend(added.iter().copied().cloned());
                if element == Element::Plain && !self.is_for_create {
                    kept.shared_sort_by_key(|item| element.key(item));
                }
                same_field(field, &kept.into(), &new.into())
            }
            _ => true,
        }
    }

    fn add_map(
        &mut self,
        path: &str,
        field: &Field,
        (add_flag, remove_flag): (&str, &str),
        old: &Value,
        new: &Value,
    ) {
        for key in field_names(old, new).into_iter().filter(|key| new.get(key).is_none()) {
            self.add(remove_flag, key);
        }
        let entries = new.as_object().into_iter().flatten();
        for (key, value) in entries.filter(|(key, value)| old.get(key) != Some(value)) {
            // Compose files allow whitespace in a label key, but the CLI flag rejects it.
            if field.name == "Labels" && key.trim_start().contains([' ', '\t']) {
                self.unsupported.push(child_path(path, key));
            } else {
                self.add(add_flag, &mask_env(&format!("{key}={}", plain_text(value))));
            }
        }
    }

    /// Adds the driver with all of its options, because the CLI replaces them together.
    fn add_log_driver(&mut self, path: &str, flag: &str, mut driver: Value) {
        let name = plain_text(&driver["Name"]);
        if name.is_empty() {
            return self.unsupported.push(path.to_owned());
        }
        mask_document(&mut driver);
        self.add(flag, &name);
        for (key, value) in driver["Options"].as_object().into_iter().flatten() {
            self.add("log-opt", &format!("{key}={}", plain_text(value)));
        }
    }
}

/// Returns the effective elements of `list` that `other` lacks.
fn missing_from<'v>(
    other: &[Value],
    list: &'v [Value],
    field: &Field,
    element: Element,
) -> Vec<&'v Value> {
    // Docker's flags can change the spelling of a constraint.
    if element == Element::Constraint {
        return list.iter().filter(|item| !other.contains(item)).collect();
    }

    let other = element.effective(other);
    let mut missing = element.effective(list);
    missing.retain(|item| {
        !other.contains(item) && !other.iter().any(|known| same_element(field, item, known))
    });
    missing
}

/// Removes the ports that one flag can name as a range from `items`, and returns the ranges. Docker
/// has no syntax for a range in host mode.
pub(in crate::plan) fn take_port_ranges(
    element: Element,
    items: &mut Vec<&Value>,
) -> Vec<PortRange> {
    if element != Element::Port {
        return Vec::new();
    }

    let (host, ingress): (Vec<&Value>, Vec<&Value>) =
        items.iter().partition(|port| port["PublishMode"] == "host");
    let (ranges, singles) = PortRange::extract(&ingress);
    items.retain(|port| host.contains(port) || singles.contains(port));
    ranges
}

/// Formats a single value for its flag. No flag removes a value from the spec, so an omitted value
/// is written as the engine's default.
fn flag_value(field: &Field, value: &Value) -> String {
    let value = match (value, field.fallback, field.kind) {
        (Value::Null, Fallback::Inherited(text), _) => text.into(),
        (Value::Null, Fallback::Zero, Kind::Bool) => false.into(),
        (Value::Null, Fallback::Zero, Kind::Integer(_) | Kind::Ratio) => 0.into(),
        (Value::Null, ..) => field.default_value(),
        _ => value.clone(),
    };
    field.quantity(&value).map_or_else(|| plain_text(&value), |amount| amount.docker_notation())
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
            target: skep_cluster::ServiceId::from("x").into(),
            name: "web".into(),
            version: 1,
            spec: before,
            previous: None,
        };
        let line = update_command(&document, "web", &after);
        assert_eq!(
            line,
            "docker service update --env-rm B --env-add A=5 --env-add 'DB_PASSWORD=<hidden>' \
             --update-parallelism 2 --update-delay 1500ms --label-rm a --label-add 'b=x y' web   # \
             write the values in place of <hidden>; and, with no flag: \
             TaskTemplate.ContainerSpec.Privileges.NoNewPrivileges"
        );
        let mut mounted = document.spec.clone();
        mounted["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["--password", "hunter2", "-x"]);
        mounted["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([{
            "Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": { "DriverConfig": {
                "Name": "local", "Options": { "device": "//h/s", "o": "username=x,password=hunter2" },
            } },
        }]);
        let line = update_command(&document, "web", &mounted);
        assert_eq!(
            line,
            "docker service update --mount-add \
             'type=volume,src=v,dst=/v,volume-driver=local,volume-opt=device=//h/s,\"volume-opt=o=username=x,password=<hidden>\"' \
             --args '--password '\\''<hidden>'\\'' -x' web   # write the values in place of \
             <hidden>"
        );
        let mut repeated = document.spec.clone();
        repeated["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["DB_PASSWORD=it's hunter2"]);
        repeated["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["-x", "it's hunter2"]);
        let line = update_command(&document, "web", &repeated);
        assert!(line.contains("--args") && !line.contains("hunter2"), "{line}");
        let mut hostile = document.spec.clone();
        hostile["Labels"] = json!({"a": "1\n$(reboot)"});
        hostile["x\nreboot"] = 1.into();
        let line = update_command(&document, "web", &hostile);
        assert_eq!(
            line,
            "docker service update --label-add $'a=1\\n$(reboot)' web   # and, with no flag: \
             x␊reboot"
        );
    }
}
