//! Folds the routes of a range of ports into one row of a list.

use std::collections::{BTreeMap, BTreeSet};

use super::{Entrance, RouteStatus};
use crate::{Port, PortRange};

/// Two consecutive ports are usually separate applications, such as a site and its console.
const MIN_PORTS: u32 = 3;

/// Replaces the rows of each range of ports by one, if they have the same service and state.
/// `status` returns the status of a row, or `None` if the row has more to show and must stay.
pub fn fold_port_rows<T>(rows: &mut Vec<T>, status: impl Fn(&mut T) -> Option<&mut RouteStatus>) {
    let mut groups: BTreeMap<_, Vec<(usize, Port)>> = BTreeMap::new();
    for (index, row) in rows.iter_mut().enumerate() {
        if let Some(status) = status(row)
            && let Entrance::Port(port) = &status.route.entrance
        {
            let key = (status.route.service.clone(), status.state);
            groups.entry(key).or_default().push((index, port.clone()));
        }
    }

    let mut folded = BTreeSet::new();
    for ports in groups.values() {
        let ranges = PortRange::fold(ports.iter().map(|(_, port)| port));
        for range in ranges.iter().filter(|range| range.count() >= MIN_PORTS) {
            let mut indexes =
                ports.iter().filter(|(_, p)| range.contains(p)).map(|(index, _)| *index);
            if let Some(first) = indexes.next().and_then(|index| status(&mut rows[index])) {
                first.address = format!(":{}{}", range.published, range.protocol_suffix());
                first.target_ports = Some(range.target);
            }
            folded.extend(indexes);
        }
    }

    let mut indexes = 0..;
    rows.retain(|_| indexes.next().is_none_or(|index| !folded.contains(&index)));
}
