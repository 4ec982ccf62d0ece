//! Checks that every dependency has a license that `deny.toml` allows. CI runs cargo-deny with the
//! same file, but this test needs only cargo.

use std::{collections::BTreeSet, fs, process::Command};

use crate::root;

/// Returns true if the `allowed` licenses satisfy an SPDX expression, and adds the matching
/// licenses to `used`. Older crates write `/` for `OR`.
fn is_satisfied(expression: &str, allowed: &[String], used: &mut BTreeSet<String>) -> bool {
    let spaced = expression.replace('(', " ( ").replace(')', " ) ").replace('/', " OR ");
    let mut tokens = spaced.split_whitespace().peekable();
    let satisfied = eval_or(&mut tokens, allowed, used);
    satisfied && tokens.next().is_none()
}

type Tokens<'a> = std::iter::Peekable<std::str::SplitWhitespace<'a>>;

fn eval_or(tokens: &mut Tokens<'_>, allowed: &[String], used: &mut BTreeSet<String>) -> bool {
    let mut satisfied = eval_and(tokens, allowed, used);
    while tokens.next_if_eq(&"OR").is_some() {
        satisfied |= eval_and(tokens, allowed, used);
    }
    satisfied
}

fn eval_and(tokens: &mut Tokens<'_>, allowed: &[String], used: &mut BTreeSet<String>) -> bool {
    let mut satisfied = eval_term(tokens, allowed, used);
    while tokens.next_if_eq(&"AND").is_some() {
        satisfied &= eval_term(tokens, allowed, used);
    }
    satisfied
}

fn eval_term(tokens: &mut Tokens<'_>, allowed: &[String], used: &mut BTreeSet<String>) -> bool {
    if tokens.next_if_eq(&"(").is_some() {
        let satisfied = eval_or(tokens, allowed, used);
        return tokens.next() == Some(")") && satisfied;
    }
    let mut license = tokens.next().unwrap_or_default().to_owned();
    if tokens.next_if_eq(&"WITH").is_some() {
        license = format!("{license} WITH {}", tokens.next().unwrap_or_default());
    }
    let is_allowed = allowed.contains(&license);
    used.extend(is_allowed.then_some(license));
    is_allowed
}

#[test]
fn dependency_licenses_are_allowed() {
    let deny: toml::Table = fs::read_to_string(root().join("deny.toml")).unwrap().parse().unwrap();
    let strings = |value: &toml::Value| -> Vec<String> {
        value.as_array().unwrap().iter().map(|v| v.as_str().unwrap().to_owned()).collect()
    };
    let allowed = strings(&deny["licenses"]["allow"]);
    let mut command = Command::new(env!("CARGO"));
    // This downloads the dependencies that only other targets use.
    command.args(["metadata", "--locked", "--format-version", "1"]);
    for target in strings(&deny["graph"]["targets"]) {
        command.args(["--filter-platform", &target]);
    }
    let output = command.current_dir(root()).output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let nodes = metadata["resolve"]["nodes"].as_array().unwrap();
    let built: BTreeSet<&str> = nodes.iter().map(|node| node["id"].as_str().unwrap()).collect();
    let mut used = BTreeSet::new();
    let mut rejected = Vec::new();
    for package in metadata["packages"].as_array().unwrap() {
        let license = package["license"].as_str().unwrap_or_default();
        let is_built = built.contains(package["id"].as_str().unwrap());
        if is_built && !is_satisfied(license, &allowed, &mut used) {
            rejected.push(format!("{}: {license:?}", package["name"]));
        }
    }
    assert!(built.len() > 100, "{}", built.len());
    assert_eq!(rejected, Vec::<String>::new());
    let unused: Vec<_> = allowed.iter().filter(|license| !used.contains(*license)).collect();
    assert!(unused.is_empty(), "no dependency uses these allowed licenses: {unused:?}");
}

#[test]
fn spdx_expressions_are_evaluated() {
    let allowed = ["MIT".to_owned(), "ISC".to_owned(), "Apache-2.0 WITH LLVM-exception".to_owned()];
    let satisfied = |expression| is_satisfied(expression, &allowed, &mut BTreeSet::new());
    for valid in ["MIT", "GPL-3.0 OR MIT", "MIT/Apache-2.0", "MIT AND (GPL-3.0 OR ISC)"] {
        assert!(satisfied(valid), "{valid}");
    }
    assert!(satisfied("Apache-2.0 WITH LLVM-exception"));
    for invalid in ["", "LGPL-3.0", "MIT AND LGPL-3.0", "Apache-2.0", "(MIT", "MIT ISC"] {
        assert!(!satisfied(invalid), "{invalid}");
    }
}
