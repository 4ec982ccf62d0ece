//! What the Swarm offers for a row of the form: objects to pick, and the nodes
//! that constraints match.

use std::collections::BTreeSet;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Node, Store,
    scheduling::Constraint,
    spec::{Element, Kind, items},
};

use super::{
    Draft,
    layout::{CONSTRAINTS, FormRow},
    values,
};

impl Draft {
    /// Returns the entries that `row` could add and that contain `filter`, sorted by name.
    pub fn choices(&self, row: FormRow, filter: &str, store: &Store) -> Vec<String> {
        let (FormRow::New(setting), Kind::List(element)) = (row, row.setting().field().kind) else {
            return Vec::new();
        };
        let mut choices: BTreeSet<String> = match element {
            Element::Secret => store.secrets().map(|secret| secret.name.to_string()).collect(),
            Element::Config => store.configs().map(|config| config.name.to_string()).collect(),
            Element::Network => {
                let joinable = store.networks().filter(|n| !n.ingress && &*n.scope == "swarm");
                joinable.map(|network| network.name.to_string()).collect()
            }
            Element::Constraint => store.nodes().flat_map(constraints_for).collect(),
            _ => return Vec::new(),
        };
        for item in items(values::value(&self.edited, setting)) {
            choices.remove(&element.key(item));
            if element == Element::Constraint {
                let identity = element.identity(item);
                choices.retain(|choice| element.identity(&choice.as_str().into()) != identity);
            }
        }
        let filter = filter.trim().to_lowercase();
        choices.into_iter().filter(|choice| choice.to_lowercase().contains(&filter)).collect()
    }

    /// Returns the nodes that would satisfy all constraints if `row` held `text`. Returns `None`
    /// if the row is not a constraint.
    pub fn eligible_nodes<'s>(
        &self,
        row: FormRow,
        text: &str,
        store: &'s Store,
    ) -> Option<Vec<&'s Node>> {
        let setting = Some(row.setting()).filter(|setting| setting.path == CONSTRAINTS)?;
        let entries = items(values::value(&self.edited, setting)).iter().enumerate();
        let others = entries.filter(|(index, _)| row != FormRow::Entry(setting, *index));
        let texts = others.filter_map(|(_, item)| item.as_str()).chain([text]);
        Some(nodes_matching(&Vec::from_iter(texts.filter_map(Constraint::parse)), store))
    }
}

impl FormRow {
    /// Returns the nodes that `text` matches, if it is a valid constraint for this row.
    pub fn matching_nodes<'s>(self, text: &str, store: &'s Store) -> Option<Vec<&'s Node>> {
        let constraint = Constraint::parse(text).filter(|_| self.setting().path == CONSTRAINTS)?;
        Some(nodes_matching(&[constraint], store))
    }
}

fn nodes_matching<'s>(constraints: &[Constraint<'_>], store: &'s Store) -> Vec<&'s Node> {
    let matches = |node: &&Node| constraints.iter().all(|constraint| constraint.matches(node));
    let mut nodes: Vec<&Node> = store.nodes().filter(matches).collect();
    nodes.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    nodes
}

/// Returns the constraints that select `node` by its role, its labels or its hostname.
fn constraints_for(node: &Node) -> impl Iterator<Item = String> {
    let labels = node.labels.iter().map(|(key, value)| format!("node.labels.{key}=={value}"));
    let fixed =
        [format!("node.role=={}", node.role.as_str()), format!("node.hostname=={}", node.hostname)];
    labels.chain(fixed).filter(|text| Constraint::parse(text).is_some())
}
