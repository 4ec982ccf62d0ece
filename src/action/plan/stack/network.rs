//! Compares a network with its definition. Networks are immutable, so differences become warnings.

use serde_json::Value;

/// Describes each difference between the definition of a network and the existing network.
pub(super) fn differences(definition: &Value, existing: &Value) -> Vec<String> {
    let mut changes = Vec::new();
    for (field, label) in
        [("Attachable", "attachable"), ("Internal", "internal"), ("EnableIPv6", "IPv6")]
    {
        let desired = definition[field].as_bool();
        let actual = existing[field].as_bool().unwrap_or_default();
        if desired.unwrap_or_default() != actual {
            let yes_no = |enabled: bool| if enabled { "yes" } else { "no" };
            changes.push(format!("{label} {} → {}", yes_no(actual), yes_no(!actual)));
        }
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let desired = text(&definition["Driver"]);
    let actual = text(&existing["Driver"]);
    if !desired.is_empty() && desired != actual {
        changes.push(format!("driver {actual} → {desired}"));
    }
    for (field, label) in [("Options", "option"), ("Labels", "label")] {
        for (key, value) in definition[field].as_object().into_iter().flatten() {
            let actual = &existing[field][key];
            if actual != value {
                let actual = actual.as_str().unwrap_or("none");
                changes.push(format!("{label} {key} {actual} → {}", text(value)));
            }
        }
    }
    let subnets = |network: &Value| -> Vec<String> {
        let config = network["IPAM"]["Config"].as_array().into_iter().flatten();
        config.map(|pool| text(&pool["Subnet"])).filter(|subnet| !subnet.is_empty()).collect()
    };
    let desired = subnets(definition);
    let actual = subnets(existing);
    if !desired.is_empty() && desired != actual {
        changes.push(format!("subnet {} → {}", actual.join(", "), desired.join(", ")));
    }
    changes
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_and_subnets_are_compared_only_if_defined() {
        let network = |mtu, subnet| json!({ "Options": { "mtu": mtu }, "IPAM": { "Config": [{ "Subnet": subnet }] } });
        let existing = network("1500", "10.0.1.0/24");
        let changes = differences(&network("1400", "10.0.2.0/24"), &existing);
        assert_eq!(changes, ["option mtu 1500 → 1400", "subnet 10.0.1.0/24 → 10.0.2.0/24"]);
        assert!(differences(&json!({}), &existing).is_empty());
    }
}
