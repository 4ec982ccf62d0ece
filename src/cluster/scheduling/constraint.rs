//! Placement constraints, parsed and evaluated as swarmkit does (`manager/constraint`).

use std::{net::IpAddr, sync::Arc};

use ipnet::IpNet;

use crate::Node;

/// A syntactically valid constraint, such as `node.labels.zone==a`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Constraint<'a> {
    /// The key as written.
    pub key: &'a str,
    value: &'a str,
    /// True for `!=`.
    negated: bool,
}

/// The node attribute that a constraint's key refers to.
enum Attribute<'a> {
    Id,
    Hostname,
    Ip,
    Role,
    Os,
    Arch,
    NodeLabel(&'a str),
    EngineLabel(&'a str),
}

impl<'a> Constraint<'a> {
    /// Parses a constraint. Returns `None` if the engine would reject its syntax.
    pub fn parse(text: &'a str) -> Option<Self> {
        let ((key, value), negated) = match text.split_once("==") {
            Some(parts) => (parts, false),
            None => (text.split_once("!=")?, true),
        };
        let key = key.trim();
        let value = value.trim();
        let is_valid_key = key.len() > 1
            && key.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && key.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        let is_value_char = |c: char| {
            c.is_ascii_alphanumeric() || c.is_ascii_whitespace() || r":-_.*()?+[]\^$|/".contains(c)
        };
        let is_valid_value = !value.is_empty() && value.chars().all(is_value_char);
        (is_valid_key && is_valid_value).then_some(Self { key, value, negated })
    }

    /// Returns false if the key names no node attribute. The engine accepts such a constraint, but
    /// no node matches it with either operator.
    pub fn has_known_key(&self) -> bool {
        self.attribute().is_some()
    }

    /// Returns the node's value for this constraint's key, which is empty for a missing label.
    pub fn value_on<'n>(&self, node: &'n Node) -> Option<&'n str> {
        let label = |labels: &'n [(Arc<str>, Arc<str>)], name: &str| {
            labels.iter().find(|(key, _)| &**key == name).map_or("", |(_, value)| &**value)
        };
        Some(match self.attribute()? {
            Attribute::Id => node.id.as_str(),
            Attribute::Hostname => &node.hostname,
            Attribute::Ip => &node.addr,
            Attribute::Role => node.role.as_str(),
            Attribute::Os => &node.os,
            // Unlike the platform filter, a constraint does not treat `x86_64` as `amd64`.
            Attribute::Arch => &node.arch,
            Attribute::NodeLabel(name) => label(&node.labels, name),
            Attribute::EngineLabel(name) => label(&node.engine_labels, name),
        })
    }

    /// Returns true if `node` satisfies the constraint.
    pub fn matches(&self, node: &Node) -> bool {
        let Some(actual) = self.value_on(node) else { return false };
        let is_equal = match self.attribute() {
            Some(Attribute::Ip) => contains_address(self.value, actual),
            _ => Some(actual.eq_ignore_ascii_case(self.value)),
        };
        is_equal.is_some_and(|is_equal| is_equal != self.negated)
    }

    fn attribute(&self) -> Option<Attribute<'a>> {
        let is = |name: &str| self.key.eq_ignore_ascii_case(name);
        let label = |prefix: &str| {
            let (head, name) = self.key.split_at_checked(prefix.len())?;
            (head.eq_ignore_ascii_case(prefix) && !name.is_empty()).then_some(name)
        };
        let fixed = [
            ("node.id", Attribute::Id),
            ("node.hostname", Attribute::Hostname),
            ("node.ip", Attribute::Ip),
            ("node.role", Attribute::Role),
            ("node.platform.os", Attribute::Os),
            ("node.platform.arch", Attribute::Arch),
        ];
        fixed
            .into_iter()
            .find_map(|(name, attribute)| is(name).then_some(attribute))
            .or_else(|| label("node.labels.").map(Attribute::NodeLabel))
            .or_else(|| label("engine.labels.").map(Attribute::EngineLabel))
    }
}

/// Returns whether `address` equals the IP address or lies in the CIDR range in `pattern`, or
/// `None` if `pattern` is neither.
fn contains_address(pattern: &str, address: &str) -> Option<bool> {
    let address = address.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    if let Ok(ip) = pattern.parse::<IpAddr>() {
        return Some(address == Some(ip.to_canonical()));
    }
    let range: IpNet = pattern.parse().ok()?;
    Some(address.is_some_and(|address| range.contains(&address)))
}
