//! Compares software versions across nodes.

use std::collections::BTreeMap;

use skep_base::{
    sort::SharedSort,
    text::{clean, truncate_end},
};

/// A combination of versions and the nodes that run it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionRow<'a> {
    /// The engine, kernel, operating system, storage driver and cgroup versions, in that order.
    pub cells: [VersionCell<'a>; 5],
    /// The hostnames of the nodes with this combination.
    pub nodes: Vec<&'a str>,
}

/// One cell of the version table.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionCell<'a> {
    pub version: Option<&'a str>,
    /// True if a majority of nodes run a different version.
    pub is_outlier: bool,
}

/// Returns the majority version of each component, ignoring nodes whose version is unknown.
pub fn majority_versions<'a>(
    nodes: impl IntoIterator<Item = [Option<&'a str>; 5]>,
) -> [Option<&'a str>; 5] {
    let mut counts: [BTreeMap<&str, usize>; 5] = Default::default();
    for versions in nodes {
        for (counts, version) in counts.iter_mut().zip(versions) {
            if let Some(version) = version {
                *counts.entry(version).or_default() += 1;
            }
        }
    }
    counts.map(|counts| {
        let total: usize = counts.values().sum();
        counts.into_iter().find(|(_, count)| count * 2 > total).map(|(version, _)| version)
    })
}

/// Groups nodes by their versions, largest group first. An unknown version is never an outlier.
pub fn version_matrix<'a>(
    nodes: impl IntoIterator<Item = (&'a str, [Option<&'a str>; 5])>,
) -> Vec<VersionRow<'a>> {
    let mut rows: BTreeMap<[Option<&str>; 5], Vec<&str>> = BTreeMap::new();
    for (name, versions) in nodes {
        rows.entry(versions).or_default().push(name);
    }
    let per_node = rows.iter().flat_map(|(versions, nodes)| nodes.iter().map(|_| *versions));
    let majority = majority_versions(per_node);
    let mut matrix: Vec<VersionRow<'_>> = rows
        .into_iter()
        .map(|(versions, nodes)| {
            let mut column = 0;
            let cells = versions.map(|version| {
                let is_outlier =
                    version.is_some() && majority[column].is_some() && version != majority[column];
                column += 1;
                VersionCell { version, is_outlier }
            });
            VersionRow { cells, nodes }
        })
        .collect();
    matrix.shared_sort_by_key(|row| std::cmp::Reverse(row.nodes.len()));
    matrix
}

/// The column headings of the version table.
pub const VERSION_HEADINGS: [&str; 6] =
    ["ENGINE", "KERNEL", "SYSTEM", "STORAGE", "CGROUP", "NODES"];

/// Returns the maximum width of each version at which the table fits in `available` columns. The
/// widest versions are truncated first.
pub fn version_widths(rows: &[VersionRow<'_>], available: usize) -> [usize; 5] {
    // Each version has a gap and may have an outlier mark, and the node count follows them.
    const RESERVED: usize = 5 * 3 + VERSION_HEADINGS[5].len();
    let mut widths = [0, 1, 2, 3, 4].map(|column| {
        let versions = rows.iter().filter_map(|row| row.cells[column].version);
        let lengths = versions.map(|version| short_os_name(version).chars().count());
        lengths.fold(VERSION_HEADINGS[column].len(), usize::max).min(available)
    });
    while widths.iter().sum::<usize>() > available.saturating_sub(RESERVED)
        && let Some(widest) = widths.iter_mut().max()
    {
        *widest -= 1;
    }
    widths
}

impl VersionRow<'_> {
    /// Returns the text of each cell and whether it is an outlier, followed by the node count.
    /// Outliers are prefixed with `!`, and unknown versions are shown as `?`.
    pub fn format_cells(&self, max_widths: [usize; 5]) -> [(String, bool); 6] {
        let cell = |column: usize| {
            let cell: &VersionCell<'_> = &self.cells[column];
            let text = cell.version.map_or("?".into(), |version| {
                truncate_end(&short_os_name(version), max_widths[column])
            });
            (if cell.is_outlier { format!("!{text}") } else { text }, cell.is_outlier)
        };
        let [a, b, c, d, e] = [0, 1, 2, 3, 4].map(cell);
        [a, b, c, d, e, (self.nodes.len().to_string(), false)]
    }
}

/// Strips boilerplate from an operating system name, leaving text such as `Debian 12`.
fn short_os_name(version: &str) -> String {
    let version = version.split(" (").next().unwrap_or(version);
    clean(&version.replace(" GNU/Linux", "")).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_that_differs_from_majority_is_an_outlier() {
        let majority = [Some("28.5"), Some("6.1"), Some("Debian 12"), Some("overlay2"), Some("2")];
        let old = [Some("20.10"), Some("6.1"), Some("Debian 12"), Some("overlay2"), Some("2")];
        let unknown = [Some("28.5"), None, None, None, None];
        let nodes = [("a", majority), ("b", old), ("c", majority), ("d", unknown)];
        let matrix = version_matrix(nodes);
        assert_eq!(matrix[0].nodes, ["a", "c"]);
        let outliers = |name: &str| {
            let row = matrix.iter().find(|row| row.nodes.contains(&name)).unwrap();
            row.cells.iter().map(|cell| cell.is_outlier).collect::<Vec<_>>()
        };
        assert_eq!(outliers("b"), [true, false, false, false, false]);
        assert!(outliers("a").iter().chain(&outliers("d")).all(|outliers| !outliers));
        let split = version_matrix([("a", majority), ("b", old)]);
        assert!(
            split.iter().all(|row| row.cells.iter().all(|cell| !cell.is_outlier)),
            "an even split should have no outliers"
        );
    }
}
