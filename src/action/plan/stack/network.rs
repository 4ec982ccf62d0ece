//! Compares a network with its definition. Networks are immutable, so differences become warnings.

use serde_json::Value;

/// Describes each difference between the definition of a network and the existing network.
pub(super) fn differences(wanted: &Value, there: &Value) -> Vec<String> {
    let mut said = Vec::new();
    for (field, word) in
        [("Attachable", "attachable"), ("Internal", "internal"), ("EnableIPv6", "IPv6")]
    {
        let (want, has) = (wanted[field].as_bool(), there[field].as_bool().unwrap_or_default());
        if want.unwrap_or_default() != has {
            let yes = |is: bool| if is { "yes" } else { "no" };
            said.push(format!("{word} {} → {}", yes(has), yes(!has)));
        }
    }
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let (want, has) = (text(&wanted["Driver"]), text(&there["Driver"]));
    if !want.is_empty() && want != has {
        said.push(format!("driver {has} → {want}"));
    }
    for (field, word) in [("Options", "option"), ("Labels", "label")] {
        for (key, value) in wanted[field].as_object().into_iter().flatten() {
            let has = &there[field][key];
            if has != value {
                let has = has.as_str().unwrap_or("none");
                said.push(format!("{word} {key} {has} → {}", text(value)));
            }
        }
    }
    let subnets = |network: &Value| -> Vec<String> {
        let config = network["IPAM"]["Config"].as_array().into_iter().flatten();
        config.map(|one| text(&one["Subnet"])).filter(|subnet| !subnet.is_empty()).collect()
    };
    let (want, has) = (subnets(wanted), subnets(there));
    if !want.is_empty() && want != has {
        said.push(format!("subnet {} → {}", has.join(", "), want.join(", ")));
    }
    said
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn options_and_subnets_are_compared_only_if_defined() {
        let network = |mtu, subnet| json!({ "Options": { "mtu": mtu }, "IPAM": { "Config": [{ "Subnet": subnet }] } });
        let there = network("1500", "10.0.1.0/24");
        let said = differences(&network("1400", "10.0.2.0/24"), &there);
        assert_eq!(said, ["option mtu 1500 → 1400", "subnet 10.0.1.0/24 → 10.0.2.0/24"]);
        assert!(differences(&json!({}), &there).is_empty());
    }
}
