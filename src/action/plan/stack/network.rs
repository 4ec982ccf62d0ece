//! Compares a network with its definition. Whatever the engine fills in is no difference.

use ipnet::IpNet;
use serde_json::Value;
use skep_cluster::spec::items;

/// The prefixes of the options that the engine adds, such as the IDs that it has allocated.
const ALLOCATED_OPTIONS: [&str; 2] =
    ["com.docker.network.driver.overlay.vxlanid_list", "com.docker.network.windowsshim."];

/// Describes each difference between the definition of a network and the existing network.
pub(super) fn differences(definition: &Value, existing: &Value) -> Vec<String> {
    let mut changes = Vec::new();
    for (field, label) in [("Attachable", "attachable"), ("Internal", "internal")] {
        let desired = definition[field] == true;
        let actual = existing[field] == true;
        if desired != actual {
            let yes_no = |enabled: bool| if enabled { "yes" } else { "no" };
            changes.push(format!("{label} {} → {}", yes_no(actual), yes_no(desired)));
        }
    }
    changes.extend(changed_entries("label", &definition["Labels"], &existing["Labels"]));

    // The driver, its options and the subnets are listed only once the network is allocated.
    if text(&existing["Driver"]).is_empty() {
        return changes;
    }
    changes.extend(changed_driver("driver", &definition["Driver"], &existing["Driver"]));
    let ipam = [definition, existing].map(|network| &network["IPAM"]["Driver"]);
    changes.extend(changed_driver("IPAM driver", ipam[0], ipam[1]));

    changes.extend(changed_entries("option", &definition["Options"], &existing["Options"]));
    for key in existing["Options"].as_object().into_iter().flat_map(|options| options.keys()) {
        let is_allocated = ALLOCATED_OPTIONS.iter().any(|prefix| key.starts_with(prefix));
        if !is_allocated && definition["Options"][key].is_null() {
            changes.push(format!("option {key} removed"));
        }
    }

    let desired = subnets(definition);
    let actual = subnets(existing);
    if desired.iter().any(|subnet| !actual.contains(subnet)) {
        changes.push(format!("subnet {} → {}", actual.join(", "), desired.join(", ")));
    }
    changes
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn changed_driver(label: &str, desired: &Value, actual: &Value) -> Option<String> {
    // The engine adds the tag to the name of a plugin.
    let [desired, actual] = [desired, actual].map(|name| text(name).trim_end_matches(":latest"));
    let is_changed = !desired.is_empty() && !actual.is_empty() && desired != actual;
    is_changed.then(|| format!("{label} {actual} → {desired}"))
}

/// Describes the labels or options that `actual` lacks. Their values may hold a password.
fn changed_entries(label: &str, desired: &Value, actual: &Value) -> Vec<String> {
    let mut changes = Vec::new();
    for (key, value) in desired.as_object().into_iter().flatten() {
        if actual[key].is_null() {
            changes.push(format!("{label} {key} added"));
        } else if actual[key] != *value {
            changes.push(format!("{label} {key} changed"));
        }
    }
    changes
}

/// Returns the subnets of a network, in the engine's notation.
fn subnets(network: &Value) -> Vec<String> {
    let subnets = items(&network["IPAM"]["Config"]).iter().map(|pool| text(&pool["Subnet"]));
    let subnets = subnets.filter_map(|subnet| subnet.parse::<IpNet>().ok());
    subnets.map(|subnet| subnet.trunc().to_string()).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn network(options: &Value, subnets: &[&str]) -> Value {
        let pools = Vec::from_iter(subnets.iter().map(|subnet| json!({ "Subnet": subnet })));
        json!({ "Driver": "overlay", "Options": options, "IPAM": { "Config": pools } })
    }

    #[test]
    fn changed_and_removed_settings_are_differences() {
        let existing = network(&json!({ "mtu": "1500", "encrypted": "" }), &["10.0.1.0/24"]);
        let definition = network(&json!({ "mtu": "1400" }), &["10.0.2.0/24"]);
        assert_eq!(
            differences(&definition, &existing),
            ["option mtu changed", "option encrypted removed", "subnet 10.0.1.0/24 → 10.0.2.0/24"]
        );
    }

    #[test]
    fn values_that_the_engine_fills_in_are_no_difference() {
        let options = json!({ ALLOCATED_OPTIONS[0]: "4097" });
        let mut existing = network(&options, &["10.0.1.0/24", "10.0.2.0/24"]);
        existing["IPAM"]["Driver"] = "default".into();
        for subnets in [&[][..], &["10.0.2.0/24", "10.0.1.0/24"], &["10.0.1.1/24"]] {
            assert_eq!(differences(&network(&Value::Null, subnets), &existing), [""; 0]);
        }

        let unallocated = json!({ "Driver": "" });
        assert_eq!(differences(&existing, &unallocated), [""; 0]);
    }
}
