//! `skep node logs`: prints a node's engine or kernel log.

use std::io::{IsTerminal, Write};

use anyhow::{Context, Result, anyhow};
use skep_cluster::{Delta, NodeId, Store, Timestamp, logs::Selector};
use skep_engine::{JournalKind, LogRequest, connect::ClusterSelection};
use skep_session::{LogAccess, LogSourceId};

use crate::{
    cli::NodeLogsArgs,
    logs::{GROUP_SEPARATOR, default_tail, parse_selection, write_message},
    shared::{
        error::{USAGE, WithExitCode},
        node_names::select_nodes,
        output::{check_write, print_notices},
        read_swarms::{first_manager, now, single_cluster},
    },
};

pub async fn run(choice: ClusterSelection, args: &NodeLogsArgs) -> Result<u8> {
    let selection = parse_selection(&args.select)?;
    let cluster = single_cluster(choice.clusters, "node logs")?;
    let (manager, probe) = first_manager(&cluster).await?;
    let manager_node = NodeId::from(&*probe.info.manager_id);
    // A manager without quorum can't list nodes, but its own log may say why.
    let node = if [&*probe.info.manager, &*probe.info.manager_id].contains(&args.name.as_str()) {
        manager_node.clone()
    } else {
        let mut store = Store::default();
        store.apply(Delta::Nodes(manager.nodes().await?.0.items), now());
        let nodes = select_nodes(&store, std::slice::from_ref(&args.name)).exit_code(USAGE)?;
        nodes.into_iter().next().with_context(|| format!("No such node: {}", args.name))?
    };
    let kind = if args.kernel { JournalKind::Kernel } else { JournalKind::Engine };
    let access = LogAccess::new(manager, manager_node, cluster.nodes.on_request());
    access.nodes.log_in(std::slice::from_ref(&node)).await;
    let source = LogSourceId::Journal(node, kind);
    let criteria = selection.resolve(now().add_nanos(probe.skew))?;
    let is_search = criteria.filters_content() || criteria.since.or(criteria.until).is_some();
    let mut request = LogRequest {
        follow: args.select.follow && is_search,
        tail: if is_search { None } else { default_tail(&args.select) },
        since: criteria.since.map(Timestamp::from_nanos),
    };
    let read_error =
        |error| anyhow!("cannot read the {} log of {}: {error}", kind.as_str(), args.name);
    let separates_groups = criteria.has_context();
    let on_terminal = std::io::stdout().is_terminal();
    let mut selector = Selector::new(criteria);
    let mut count = 0;
    let mut newest = None;
    loop {
        let mut stream = access.open(&source, request).await.map_err(read_error)?;
        while !selector.is_done()
            && let Some(frames) = stream.next().await.map_err(read_error)?
        {
            let mut lines = Vec::new();
            let mut text = Vec::new();
            newest = frames.last().and_then(|frame| frame.at).or(newest);
            frames.into_iter().for_each(|frame| selector.push(frame.into(), &mut lines));
            for selected in lines {
                if separates_groups && selected.starts_group && count > 0 {
                    writeln!(text, "{GROUP_SEPARATOR}")?;
                }
                write!(text, "{:.3} ", jiff::Timestamp::from_nanosecond(selected.line.at.into())?)?;
                write_message(&mut text, &selected.line.text, on_terminal)?;
                count += 1;
            }
            let written = std::io::stdout().write_all(&text);
            if written.is_err() {
                return check_write(written).map(|()| 0);
            }
        }
        if let Some(tail) = request.tail.filter(|tail| count >= *tail) {
            print_notices(&[format!("Showing the last {tail} entries. Use --since for more.")]);
        }
        if newest.is_none() && request.since.is_none() {
            print_notices(&[format!("The journal has no entries from the {}.", kind.as_str())]);
        }
        if !args.select.follow || request.follow {
            return Ok(0);
        }
        let since = newest.map(|at| at.add_nanos(1));
        request = LogRequest { follow: true, tail: None, since };
    }
}
