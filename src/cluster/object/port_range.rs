//! Folds consecutive ports into ranges, as the Docker CLI does. A spec has one entry for each port.

use std::{fmt, sync::Arc};

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::{Port, PublishMode};

/// Consecutive port numbers, which are displayed as `80` or `8000-8059`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PortNumbers {
    pub first: u32,
    pub last: u32,
}

impl PortNumbers {
    /// Folds `numbers`, in ascending order.
    pub fn fold(numbers: &[u32]) -> Vec<Self> {
        let mut numbers = numbers.to_vec();
        numbers.sort_unstable();
        numbers.dedup();

        let runs = numbers.chunk_by(|a, b| a + 1 == *b);
        runs.map(|run| Self { first: run[0], last: run[run.len() - 1] }).collect()
    }
}

impl fmt::Display for PortNumbers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.first == self.last {
            write!(f, "{}", self.first)
        } else {
            write!(f, "{}-{}", self.first, self.last)
        }
    }
}

/// One port, or several whose published and target numbers are both consecutive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortRange {
    pub protocol: Arc<str>,
    pub mode: PublishMode,
    /// The ports on the node. This is 0 for a single port whose number the engine chooses.
    pub published: PortNumbers,
    pub target: PortNumbers,
}

impl PortRange {
    /// Folds `ports`. Single ports come first, because a narrow column shows only the first entries.
    pub fn fold<'p>(ports: impl IntoIterator<Item = &'p Port>) -> Vec<Self> {
        let mut ports = Vec::from_iter(ports);
        ports.shared_sort_by_key(|port| (port.series(), port.published));

        let continues = |a: &&Port, b: &&Port| {
            a.published > 0 && a.series() == b.series() && b.published - a.published == 1
        };
        let to_range = |run: &[&Port]| {
            let first = run[0];
            let last = run[run.len() - 1];
            Self {
                protocol: Arc::clone(&first.protocol),
                mode: first.mode.clone(),
                published: PortNumbers { first: first.published, last: last.published },
                target: PortNumbers { first: first.target, last: last.target },
            }
        };
        let mut ranges = Vec::from_iter(ports.chunk_by(continues).map(to_range));

        ranges.shared_sort_by_key(|range| (!range.is_single(), range.published.first));
        ranges
    }

    /// Splits the port entries of a spec into the ranges of several ports and the other entries.
    pub fn extract<'v>(entries: &[&'v Value]) -> (Vec<Self>, Vec<&'v Value>) {
        let ports = Vec::from_iter(entries.iter().map(|entry| Port::from_spec(entry)));
        let mut ranges = Self::fold(&ports);
        ranges.retain(|range| !range.is_single());

        let is_single = |port: &Port| !ranges.iter().any(|range| range.contains(port));
        let singles = entries.iter().zip(&ports).filter(|(_, port)| is_single(port));
        let singles = singles.map(|(entry, _)| *entry).collect();
        (ranges, singles)
    }

    pub fn is_single(&self) -> bool {
        self.published.first == self.published.last
    }

    pub fn count(&self) -> u32 {
        self.published.last - self.published.first + 1
    }

    pub fn contains(&self, port: &Port) -> bool {
        (self.published.first..=self.published.last).contains(&port.published)
            && port.target.checked_sub(self.target.first)
                == Some(port.published - self.published.first)
            && (&port.protocol, &port.mode) == (&self.protocol, &self.mode)
    }

    /// Returns a suffix such as `/udp`, or nothing for TCP, which is the default.
    pub fn protocol_suffix(&self) -> String {
        if &*self.protocol == "tcp" { String::new() } else { format!("/{}", self.protocol) }
    }
}

/// Formats the range like `8000-8059 → 9000-9059/udp (host mode)`.
impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.published.first == 0 {
            f.write_str("auto-assigned")?;
        } else {
            self.published.fmt(f)?;
        }
        let mode = if self.mode == PublishMode::Host { " (host mode)" } else { "" };
        write!(f, " → {}{}{mode}", self.target, self.protocol_suffix())
    }
}

impl Port {
    /// Reads one entry of a spec's `EndpointSpec.Ports`.
    pub fn from_spec(entry: &Value) -> Self {
        let number = |field: &str| entry[field].as_u64().and_then(|n| n.try_into().ok());
        let protocol = entry["Protocol"].as_str().filter(|protocol| !protocol.is_empty());
        let is_host = entry["PublishMode"] == "host";
        Self {
            protocol: protocol.unwrap_or("tcp").into(),
            target: number("TargetPort").unwrap_or(0),
            published: number("PublishedPort").unwrap_or(0),
            mode: if is_host { PublishMode::Host } else { PublishMode::Ingress },
        }
    }

    /// Returns what all ports of a range have in common.
    fn series(&self) -> (&str, &str, i64) {
        (&self.protocol, self.mode.as_str(), i64::from(self.published) - i64::from(self.target))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn port(published: u32, target: u32, protocol: &str) -> Port {
        Port { protocol: protocol.into(), target, published, mode: PublishMode::Ingress }
    }

    fn folded(ports: &[Port]) -> Vec<String> {
        PortRange::fold(ports).iter().map(PortRange::to_string).collect()
    }

    #[test]
    fn unsorted_ports_fold_by_protocol_and_follow_the_single_ports() {
        let mut ports = vec![port(41_443, 443, "tcp")];
        for number in (41_000..41_060).rev() {
            ports.extend([port(number, number, "udp"), port(number, number + 100, "tcp")]);
        }
        assert_eq!(
            folded(&ports),
            ["41443 → 443", "41000-41059 → 41100-41159", "41000-41059 → 41000-41059/udp"]
        );
    }

    #[test]
    fn ports_stay_apart_unless_both_numbers_and_the_mode_continue() {
        let host = Port { mode: PublishMode::Host, ..port(82, 444, "tcp") };
        let ports = [port(80, 80, "tcp"), port(81, 443, "tcp"), host, port(0, 79, "tcp")];
        assert_eq!(
            folded(&ports),
            ["auto-assigned → 79", "80 → 80", "81 → 443", "82 → 444 (host mode)"]
        );
    }
}
