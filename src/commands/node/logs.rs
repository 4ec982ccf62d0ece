//! `skep node logs`: prints a node's engine or kernel log.

use std::io::{IsTerminal, Write};

use anyhow::{Result, anyhow};
use skep_cluster::{NodeId, Timestamp, logs::Selector};
use skep_engine::{JournalKind, LogRequest};
use skep_session::{LogSourceId, Needs};

use crate::{
    CommandContext,
    logs::{GROUP_SEPARATOR, SelectArgs, default_tail, parse_selection, write_message},
    shared::{
        error::lookup_error,
        output::{check_write, print_notices},
    },
};

/// The options of `skep node logs`.
#[derive(Debug, clap::Args)]
pub struct NodeLogsArgs {
    /// Hostname or ID of the node
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Show the kernel's log instead of the engine's
    #[arg(long)]
    pub kernel: bool,
    /// Which lines are shown.
    #[command(flatten)]
    pub select: SelectArgs,
}

pub async fn run(cx: &CommandContext<'_>, args: &NodeLogsArgs) -> Result<u8> {
    let selection = parse_selection(&args.select)?;
    let mut session = cx.open(Needs::default()).await?;
    let info = &session.probe().info;
    // A manager without quorum can't list nodes, but its own log may say why.
    let node = if [&*info.manager, &*info.manager_id].contains(&args.name.as_str()) {
        NodeId::from(&*info.manager_id)
    } else {
        session.load(&Needs::nodes()).await?;
        session.store().find_node(&args.name).map_err(lookup_error)?.id.clone()
    };
    let kind = if args.kernel { JournalKind::Kernel } else { JournalKind::Engine };
    let access = session.logs().on_request();
    access.nodes.log_in(std::slice::from_ref(&node)).await;
    let source = LogSourceId::Journal(node, kind);
    let criteria = selection.resolve(session.now())?;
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
