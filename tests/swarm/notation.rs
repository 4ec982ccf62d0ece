//! Checks that the fixtures match how each engine version normalizes the fields of a spec.

use std::path::Path;

use serde_json::{Value, json};

use super::lab::Lab;

/// Creates the networks, secrets and configs that the fixtures refer to. Returns the placeholder
/// and real ID of each.
fn create_objects(lab: &Lab) -> Vec<(String, String)> {
    let names = ["network-a", "network-b", "secret-a", "secret-b", "config-a", "config-b"];
    let created = names.into_iter().map(|name| {
        let kind = name.split('-').next().unwrap();
        let body = match kind {
            "network" => json!({ "Name": name, "Driver": "overlay" }),
            _ => json!({ "Name": name, "Data": "eA==" }),
        };
        let (status, response) = lab.request(1, "POST", &format!("/{kind}s/create"), &body);
        assert_eq!(status, 201, "{name}: {response}");
        let id = response["ID"].as_str().or(response["Id"].as_str()).unwrap();
        (format!("id-of-{name}"), id.to_owned())
    });
    created.collect()
}

fn replace_all(value: &Value, pairs: impl Iterator<Item = (String, String)>) -> Value {
    let text = pairs.fold(value.to_string(), |text, (from, to)| text.replace(&from, &to));
    serde_json::from_str(&text).unwrap()
}

/// The engine stores each field as recorded in the fixture for its version. Set `SKEP_GOLDEN=1` to
/// regenerate the fixture.
pub fn stored_specs_match_fixtures(lab: &Lab) {
    let version = lab.versions().into_iter().find(|(host, _)| host == "node1").unwrap().1;
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(format!("tests/fixtures/{version}/notation.json"));
    let Ok(text) = std::fs::read_to_string(&path) else {
        println!("        skipped: no fixture for engine {version}");
        return;
    };
    let mut groups: Value = serde_json::from_str(&text).unwrap();
    let ids = create_objects(lab);
    let mut mismatches = Vec::new();
    let mut field_count = 0;
    for group in groups.as_array_mut().unwrap() {
        let path = group["path"].as_str().unwrap().to_owned();
        for case in group["cases"].as_array_mut().unwrap() {
            let mut spec = json!({ "Name": "measured", "Mode": { "Replicated": { "Replicas": 0 } },
                "TaskTemplate": { "ContainerSpec": { "Image": "lab/app:1.0" } } });
            let (parent, field) = path.rsplit_once('/').unwrap();
            let parent = spec.pointer_mut(parent).unwrap().as_object_mut().unwrap();
            parent.remove(field);
            if !case[0].is_null() {
                parent.insert(field.to_owned(), replace_all(&case[0], ids.iter().cloned()));
            }
            let (status, response) = lab.request(1, "POST", "/services/create", &spec);
            assert_eq!(status, 201, "{path} {}: {response}", case[0]);
            let service = format!("/services/{}", response["ID"].as_str().unwrap());
            let (_, stored) = lab.request(1, "GET", &service, &Value::Null);
            lab.request(1, "DELETE", &service, &Value::Null);
            let names = ids.iter().map(|(name, id)| (id.clone(), name.clone()));
            let stored = stored["Spec"].pointer(&path).cloned().unwrap_or_default();
            let stored = replace_all(&stored, names);
            field_count += 1;
            if stored != case[1] {
                mismatches.push(format!("{path} {}: got {stored}, expected {}", case[0], case[1]));
                case[1] = stored;
            }
        }
    }
    for (name, id) in &ids {
        let kind = name.split('-').nth(2).unwrap();
        lab.request(1, "DELETE", &format!("/{kind}s/{id}"), &Value::Null);
    }
    println!("        {field_count} fields on engine {version}");
    if std::env::var_os("SKEP_GOLDEN").is_some() {
        let groups = groups.as_array().unwrap().iter().map(|group| {
            let cases = group["cases"].as_array().unwrap();
            let cases: Vec<String> = cases.iter().map(|case| format!("  {case}")).collect();
            format!(" {{\"path\":{},\"cases\":[\n{}\n ]}}", group["path"], cases.join(",\n"))
        });
        let groups: Vec<String> = groups.collect();
        std::fs::write(&path, format!("[\n{}\n]\n", groups.join(",\n"))).unwrap();
        return;
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));
}
