//! The flags that add to or remove from the lists and maps of a spec.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use serde_json::{Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{
    Store,
    spec::{Element, clean_path, items, plain_text, same_element, split_assignment},
};

use super::{FlagError, FlagUsage, UpdateFlag, UpdateFlags, names, set_at, value_at};
use crate::{plan::object::Refusal, spec::Rejection};

const ADDED_CAPABILITIES: &str = "TaskTemplate.ContainerSpec.CapabilityAdd";
const DROPPED_CAPABILITIES: &str = "TaskTemplate.ContainerSpec.CapabilityDrop";

/// Sets or removes one entry of a map. A label without a value is empty.
pub(super) fn edit_map(flag: &UpdateFlag, old: &Value, text: &str) -> Result<Value, FlagError> {
    let mut map = old.as_object().cloned().unwrap_or_default();
    let (key, value) = text.split_once('=').unwrap_or((text, ""));
    if flag.usage == FlagUsage::Remove {
        let removed = map.shift_remove(key);
        if text.contains('=') && removed.is_some_and(|current| current != value) {
            return Err(FlagError::OtherValue { flag: flag.name, key: key.to_owned() });
        }
    } else if key.is_empty() || key.contains(char::is_whitespace) {
        return Err(flag.expected("KEY=value, with no spaces in the key"));
    } else {
        map.insert(key.to_owned(), value.into());
    }
    Ok(map.into())
}

/// Adds or removes the elements that `text` stands for.
pub(super) fn edit_list(
    flag: &UpdateFlag,
    element: Element,
    old: &[Value],
    text: &str,
    store: &Store,
) -> Result<Value, FlagError> {
    let mut list = old.to_vec();
    for text in element.expand(text).map_err(|error| FlagError::Syntax(flag.name, error))? {
        // The spec refers to networks by name.
        let text =
            if element == Element::Network { names::with_network_name(&text, store) } else { text };
        let text = text.as_str();
        if flag.usage == FlagUsage::Remove {
            let key = removal_key(flag, element, text)?;
            check_removed_value(flag, element, &list, text)?;
            match element {
                Element::Host => list.retain_mut(|line| remove_host(line, &key)),
                Element::Port => remove_port(flag, &mut list, text, &key)?,
                Element::Mount => remove_mount(&mut list, &key),
                Element::Constraint => {
                    let identity = element.identity(&key.into());
                    list.retain(|item| element.identity(item) != identity);
                }
                Element::Ulimit => list.retain(|item| element.identity(item) != key.to_lowercase()),
                _ => list.retain(|item| element.key(item) != key),
            }
            continue;
        }
        let new = parse(flag, element, text)?;
        // Naming an attached network again must not drop its aliases.
        let is_bare_network = element == Element::Network && !text.contains('=');
        if !is_bare_network || element.position(&list, &new).is_none() {
            element.put(&mut list, new);
        }
    }
    // Docker sorts these lists, although the order of DNS settings is significant.
    if matches!(element, Element::Plain | Element::Group | Element::Ulimit) && list != old {
        list.shared_sort_by_key(|item| element.key(item));
    }
    Ok(list.into())
}

fn parse(flag: &UpdateFlag, element: Element, text: &str) -> Result<Value, FlagError> {
    let assignment = split_assignment(text).ok();
    let (parsed, syntax) = match element {
        // The caller has found no value for this variable in the environment.
        Element::Env if !text.is_empty() && !text.contains('=') => return Ok(text.into()),
        Element::Host => (parse_host(text), "HOST:IP"),
        Element::Preference => {
            let label = assignment.filter(|(strategy, _)| *strategy == "spread");
            let spread = label.map(|(_, label)| json!({ "Spread": { "SpreadDescriptor": label } }));
            (spread, "spread=LABEL")
        }
        Element::Resource => (assignment.and_then(parse_resource), "KIND=COUNT"),
        Element::Ulimit => (assignment.and_then(parse_ulimit), "NAME=SOFT[:HARD]"),
        _ => return element.parse(text).map_err(|error| FlagError::Syntax(flag.name, error)),
    };
    parsed.ok_or_else(|| flag.expected(syntax))
}

/// Converts `HOST:IP` or `HOST=IP` to a line of a hosts file.
fn parse_host(text: &str) -> Option<Value> {
    let (host, address) = text.split_once(['=', ':']).filter(|(host, _)| !host.is_empty())?;
    let address = address.trim_matches(['[', ']']);
    let is_valid = address == "host-gateway" || address.parse::<IpAddr>().is_ok();
    is_valid.then(|| format!("{address} {host}").into())
}

fn parse_resource((kind, count): (&str, &str)) -> Option<Value> {
    let count: u32 = count.parse().ok()?;
    Some(json!({ "DiscreteResourceSpec": { "Kind": kind, "Value": count } }))
}

fn parse_ulimit((name, limits): (&str, &str)) -> Option<Value> {
    let (soft, hard) = limits.split_once(':').unwrap_or((limits, limits));
    let soft: i64 = soft.parse().ok()?;
    let hard: i64 = hard.parse().ok()?;
    Some(json!({ "Name": name, "Soft": soft, "Hard": hard }))
}

/// Converts the value of a remove flag to the form of [`Element::key`].
fn removal_key(flag: &UpdateFlag, element: Element, text: &str) -> Result<String, FlagError> {
    Ok(match element {
        Element::Port | Element::Preference => element.key(&parse(flag, element, text)?),
        Element::Env | Element::Resource | Element::Ulimit => {
            text.split('=').next().unwrap_or_default().to_owned()
        }
        _ => text.to_owned(),
    })
}

/// Rejects the removal of `KEY=VALUE` if the key has another value.
fn check_removed_value(
    flag: &UpdateFlag,
    element: Element,
    list: &[Value],
    text: &str,
) -> Result<(), FlagError> {
    if !matches!(element, Element::Env | Element::Resource | Element::Ulimit) {
        return Ok(());
    }
    let Some((key, _)) = text.split_once('=') else { return Ok(()) };

    let named = parse(flag, element, text)?;
    let removed = element.position(list, &named);
    if removed.is_some_and(|index| !same_element(flag.field, &list[index], &named)) {
        return Err(FlagError::OtherValue { flag: flag.name, key: key.to_owned() });
    }
    Ok(())
}

/// Removes the ports with `key`. Unlike Docker, this heeds the published port if `text` names one.
fn remove_port(
    flag: &UpdateFlag,
    ports: &mut Vec<Value>,
    text: &str,
    key: &str,
) -> Result<(), FlagError> {
    let published = |port: &Value| port["PublishedPort"].as_u64().filter(|number| *number > 0);
    let named = published(&parse(flag, Element::Port, text)?);
    let has_key = |port: &Value| Element::Port.key(port) == key;
    // The spec lacks the number of a port that Swarm has assigned.
    let is_listed = ports.iter().any(|port| has_key(port) && published(port) == named);
    let number = if is_listed { named } else { None };
    let is_named = |port: &Value| has_key(port) && (named.is_none() || published(port) == number);

    if ports.iter().any(has_key) && !ports.iter().any(is_named) {
        return Err(FlagError::OtherValue { flag: flag.name, key: key.to_owned() });
    }
    ports.retain(|port| !is_named(port));
    Ok(())
}

/// Removes the mount at `target`. If a spec has several spellings of that target, the exact one is
/// removed and the others stay.
fn remove_mount(mounts: &mut Vec<Value>, target: &str) {
    if mounts.iter().any(|mount| Element::Mount.key(mount) == target) {
        mounts.retain(|mount| Element::Mount.key(mount) != target);
    } else {
        mounts.retain(|mount| Element::Mount.identity(mount) != clean_path(target));
    }
}

/// Removes `HOST` or `HOST:IP` from a line of a hosts file. Returns true if a name remains.
fn remove_host(line: &mut Value, key: &str) -> bool {
    let text = plain_text(line);
    let Some((address, names)) = text.split_once(char::is_whitespace) else { return true };
    let (host, named_address) = key.split_once(['=', ':']).unwrap_or((key, address));
    let named_address = named_address.trim_matches(['[', ']']);
    let has_address = named_address == address
        || address.parse::<IpAddr>().is_ok_and(|address| named_address.parse() == Ok(address));
    let is_removed = |name: &str| has_address && name.eq_ignore_ascii_case(host);
    let remaining: Vec<&str> = names.split_whitespace().filter(|name| !is_removed(name)).collect();
    if names.split_whitespace().any(is_removed) {
        *line = format!("{address} {}", remaining.join(" ")).into();
    }
    !remaining.is_empty()
}

/// Rejects two added mounts with one target, and two different uses of one published port, because
/// the second would replace the first.
pub(super) fn check_repeated_additions(flags: &UpdateFlags) -> Result<(), FlagError> {
    let mounts = flags.values("mount-add").filter_map(|text| Element::Mount.parse(text).ok());
    let mut seen = BTreeSet::new();
    let mut targets = mounts.map(|mount| Element::Mount.identity(&mount));
    if let Some(target) = targets.find(|target| !seen.insert(target.clone())) {
        return Err(FlagError::DuplicateMount(target));
    }

    let texts =
        flags.values("publish-add").flat_map(|text| Element::Port.expand(text).unwrap_or_default());
    let mut seen = BTreeMap::new();
    for port in texts.filter_map(|text| Element::Port.parse(&text).ok()) {
        let earlier = seen.insert(Element::Port.identity(&port), port.clone());
        if earlier.is_some_and(|earlier| earlier != port) {
            let number = port["PublishedPort"].as_u64().unwrap_or_default();
            return Err(Refusal::from(Rejection::DuplicatePort(number)).into());
        }
    }
    Ok(())
}

/// Applies `--cap-add` and then `--cap-drop`. Each first undoes the other. `RESET` clears the
/// flag's list before any of that.
pub(super) fn edit_capabilities(flags: &UpdateFlags, spec: &mut Value) -> Result<(), FlagError> {
    let paths = [ADDED_CAPABILITIES, DROPPED_CAPABILITIES];
    let old = paths.map(|path| -> BTreeSet<String> {
        items(value_at(spec, path)).iter().map(|item| capability(&plain_text(item))).collect()
    });
    let mut named = ["cap-add", "cap-drop"]
        .map(|name| flags.values(name).map(capability).collect::<BTreeSet<_>>());
    let mut lists = old.clone();
    for (list, names) in lists.iter_mut().zip(&mut named) {
        if names.remove("RESET") {
            list.clear();
        }
    }
    for (own, names) in named.into_iter().enumerate() {
        for name in names {
            if !lists[1 - own].remove(&name) {
                lists[own].insert(name);
            }
            if lists[own].contains("ALL") {
                lists[own].retain(|name| name == "ALL");
            }
        }
    }
    for ((path, list), old) in paths.into_iter().zip(lists).zip(old) {
        if list != old {
            set_at(spec, path, Vec::from_iter(list))?;
        }
    }
    Ok(())
}

/// Returns the canonical name of a capability, such as `CAP_NET_ADMIN`.
fn capability(text: &str) -> String {
    Element::Capability.identity(&text.into())
}
