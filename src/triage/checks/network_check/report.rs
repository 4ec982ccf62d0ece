//! The result of a network check, and its layout as lines of text.

use std::collections::BTreeSet;

use skep_base::text::{clean, pluralize};
use skep_cluster::NetworkId;

use super::{issue::NetworkIssue, paths::PathState, ports::PortResult};

/// The matrix is left out of the text for networks with more nodes than this.
const MAX_MATRIX_NODES: usize = 32;
/// The maximum number of unreadable nodes that the text names.
const MAX_UNREADABLE_SHOWN: usize = 8;

/// The text of a matrix cell and its explanation, or `None` if the cell does not apply.
type Cell = Option<(&'static str, &'static str)>;

/// The health of a network, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum NetworkStatus {
    Healthy,
    /// No issue was found, but too little could be tested.
    Unknown,
    Unhealthy,
}

impl NetworkStatus {
    /// Returns the value in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Unknown => "unknown",
            Self::Unhealthy => "unhealthy",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkReport {
    pub networks: Vec<NetworkResult>,
    /// The names of the nodes whose engines could not be read, with the reasons.
    pub unreadable: Vec<(String, String)>,
    /// True if probes were requested.
    pub is_probed: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkResult {
    pub id: NetworkId,
    pub name: String,
    pub status: NetworkStatus,
    /// True if a relevant path, name or virtual IP was not tested.
    pub is_partly_tested: bool,
    /// The number of running tasks.
    pub tasks: usize,
    /// The names of the network's nodes.
    pub nodes: Vec<String>,
    /// The number of nodes whose view was compared.
    pub nodes_read: usize,
    /// The path from each node to each node, in the order of `nodes`.
    pub paths: Vec<Vec<PathState>>,
    /// The published ports. Only a probed ingress network has any.
    pub ports: Vec<PortResult>,
    pub issues: Vec<NetworkIssue>,
    /// Descriptions of what could not be tested, with the reasons.
    pub untested: Vec<String>,
}

/// The role of a line of text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LineStyle {
    Heading(NetworkStatus),
    Issue,
    /// A hint for the issue above.
    Hint,
    /// A row of the matrix, which must not be wrapped.
    Matrix,
    Note,
}

impl NetworkReport {
    /// Returns the status of the worst network.
    pub fn status(&self) -> NetworkStatus {
        self.networks.iter().map(|network| network.status).max().unwrap_or(NetworkStatus::Healthy)
    }

    /// Lays out the report as sanitized lines. A matrix is split to fit in `width` columns.
    pub fn lines(&self, width: usize) -> Vec<(LineStyle, String)> {
        let mut lines = Vec::new();
        for network in &self.networks {
            lines.push((LineStyle::Heading(network.status), network.summary()));
            for (index, issue) in network.issues.iter().enumerate() {
                lines.push((LineStyle::Issue, format!("! {}", issue.message)));
                let hint = issue.kind.hint();
                if network.issues.get(index + 1).is_none_or(|next| next.kind.hint() != hint) {
                    lines.push((LineStyle::Hint, hint.to_owned()));
                }
            }
            let is_probed = self.is_probed && network.tasks > 0;
            let is_informative = is_probed || network.status == NetworkStatus::Unhealthy;
            if is_informative && (2..=MAX_MATRIX_NODES).contains(&network.nodes.len()) {
                lines.extend(network.path_matrix(width));
            }
            if !network.ports.is_empty() && network.nodes.len() <= MAX_MATRIX_NODES {
                lines.extend(network.port_matrix(width));
            }
            if self.is_probed && !is_probed && network.ports.is_empty() {
                let text = "Not probed: there is no task to probe from. Only the peers were \
                    compared.";
                lines.push((LineStyle::Note, text.to_owned()));
            }
            let untested = network.untested.iter().map(|text| format!("Not tested: {text}"));
            lines.extend(untested.map(|text| (LineStyle::Note, text)));
        }
        for (node, reason) in self.unreadable.iter().take(MAX_UNREADABLE_SHOWN) {
            lines.push((LineStyle::Note, format!("Can't read {node}: {reason}")));
        }
        if let Some(rest @ [_, ..]) = self.unreadable.get(MAX_UNREADABLE_SHOWN..) {
            let nodes = pluralize(rest.len(), "more node", "more nodes");
            lines.push((LineStyle::Note, format!("Can't read {nodes}.")));
        }
        lines.into_iter().map(|(style, text)| (style, clean(&text).into_owned())).collect()
    }
}

impl NetworkResult {
    fn summary(&self) -> String {
        let name = &self.name;
        let status = match self.status {
            NetworkStatus::Healthy if self.is_partly_tested => "partly tested",
            status => status.id(),
        };
        if self.nodes.is_empty() {
            return format!("{name}: {status} (no running tasks)");
        }
        let tasks = pluralize(self.tasks, "task", "tasks");
        let nodes = pluralize(self.nodes.len(), "node", "nodes");
        format!("{name}: {status} ({tasks}, {} of {nodes} read)", self.nodes_read)
    }

    fn path_matrix(&self, width: usize) -> Vec<(LineStyle, String)> {
        let rows = self.nodes.iter().zip(&self.paths).enumerate().map(|(from, (name, states))| {
            let cells = states.iter().enumerate().map(|(to, state)| {
                (from != to || *state != PathState::NotTested).then(|| state.legend())
            });
            (name.clone(), cells.collect())
        });
        self.matrix("from/to", &rows.collect::<Vec<_>>(), width)
    }

    fn port_matrix(&self, width: usize) -> Vec<(LineStyle, String)> {
        let rows = self.ports.iter().map(|port| {
            let mode = if port.is_mesh { "" } else { " (host)" };
            let cells = port.states.iter().map(|state| state.map(|state| state.legend()));
            (format!("{}{mode} {}", port.published, port.service), cells.collect())
        });
        self.matrix("port", &rows.collect::<Vec<_>>(), width)
    }

    /// Lays out labeled rows that have one cell for each node, followed by a legend.
    fn matrix(
        &self,
        corner: &str,
        body: &[(String, Vec<Cell>)],
        width: usize,
    ) -> Vec<(LineStyle, String)> {
        let sanitize = |name: &String| clean(name).into_owned();
        let longest = |names: &[String]| names.iter().map(|name| name.chars().count()).max();
        let names: Vec<String> = self.nodes.iter().map(sanitize).collect();
        let labels: Vec<String> = body.iter().map(|(label, _)| sanitize(label)).collect();
        let first = longest(&labels).unwrap_or_default().max(corner.len());
        let cell = longest(&names).unwrap_or_default().max(4) + 2;
        let columns = (width.saturating_sub(first) / cell).max(1);
        let mut legend = BTreeSet::new();
        let mut rows = Vec::new();
        for start in (0..names.len()).step_by(columns) {
            let headings = names.iter().skip(start).take(columns);
            let headings: String = headings.map(|name| format!("{name:>cell$}")).collect();
            rows.extend([String::new(), format!("{corner:first$}{headings}")]);
            for (label, (_, cells)) in labels.iter().zip(body) {
                let mut row = format!("{label:first$}");
                for entry in cells.iter().skip(start).take(columns) {
                    legend.extend(*entry);
                    row += &format!("{:>cell$}", entry.map_or("-", |(text, _)| text));
                }
                rows.push(row);
            }
        }
        let legend: Vec<String> =
            legend.into_iter().map(|(label, meaning)| format!("{label}: {meaning}")).collect();
        let mut lines: Vec<_> = rows.into_iter().map(|row| (LineStyle::Matrix, row)).collect();
        lines.extend([(LineStyle::Note, legend.join("; ")), (LineStyle::Matrix, String::new())]);
        lines
    }
}
