//! `skep events`: prints the timeline of the Events view.

use std::{
    io::{self, Write},
    time::Duration,
};

use anyhow::{Context, Result, anyhow};
use serde_json::json;
use skep_base::text::{clean, format_duration};
use skep_cluster::{
    Entry, EntryLevel, Period, ServiceId, ServiceOrStack, Store, Subject, Timestamp,
    grant::ClusterNo,
};
use skep_session::{SessionEvent, Sessions, observer::Observer, terminal::ExitSignals};
use skep_triage::evidence::Depth;

use crate::{
    CommandContext,
    monitor::read_only_session,
    shared::{
        args::parse_time,
        disclosure::{self, Output},
        error::{UNKNOWN, USAGE, WithExitCode},
        output::{check_write, flush_stdout, print_notices},
        read_swarms::now,
    },
};

const PRINT_INTERVAL: Duration = Duration::from_millis(500);

/// The options of `skep events`.
#[derive(Debug, clap::Args)]
pub struct EventsArgs {
    /// Names of services, stacks, nodes or other objects [default: all]
    #[arg(value_name = "NAME")]
    pub names: Vec<String>,
    /// Show events since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "24h", allow_hyphen_values = true)]
    pub since: String,
    /// Leave out the events of tasks
    #[arg(long)]
    pub changes: bool,
    /// Keep printing new events, except for the audit records of other skep processes
    #[arg(long, short)]
    pub follow: bool,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
}

pub async fn run(cx: &CommandContext<'_>, args: &EventsArgs) -> Result<u8> {
    let since = parse_time("--since", &args.since)?;
    if since.resolve(now()) > now() {
        return Err(anyhow!("--since is in the future")).exit_code(USAGE);
    }
    let snapshot = cx.snapshot(&|_, _| Depth::Light).await?;
    let store = &snapshot.store;
    let incomplete = snapshot.incomplete_reason();
    if let Some(name) = args
        .names
        .iter()
        .find(|name| incomplete.is_none() && !Name::new(name, store).is_known(store))
    {
        return Err(anyhow!(
            "No object or event has the name {name}.{}",
            store.full_name_hint(name)
        ))
        .exit_code(USAGE);
    }

    let period = Period { from: since.resolve(snapshot.at), to: snapshot.at };
    check_write(print_entries(store, args, |entry| entry.at >= period.from))?;
    print_notices(&Vec::from_iter(
        incomplete.clone().into_iter().chain(describe_gaps(store, period)),
    ));
    if !args.follow {
        return Ok(if incomplete.is_some() { UNKNOWN } else { 0 });
    }
    let sessions = Sessions::start(vec![read_only_session(cx, cx.cluster()?)], Vec::new());
    let observer = Observer::new(snapshot.endpoint.clone(), cx.thresholds.clone(), now());
    let mut signals = ExitSignals::new()?;
    tokio::select! {
        result = follow(sessions, observer, period.to, args) => result.map(|()| 0),
        _ = signals.next() => Ok(signals.failure_exit_code().unwrap_or(0)),
    }
}

/// Prints the entries that are later than `after` as they arrive, until the output is closed.
async fn follow(
    mut sessions: Sessions,
    mut observer: Observer,
    after: Timestamp,
    args: &EventsArgs,
) -> Result<()> {
    let mut ticks = tokio::time::interval(PRINT_INTERVAL);
    let mut next_seq = 0;
    loop {
        tokio::select! {
            event = sessions.events.recv() => {
                if let SessionEvent::Cluster(_, event) = event.context("the session ended unexpectedly")? {
                    observer.set_now(now());
                    observer.handle_event(event);
                }
                continue;
            }
            _ = ticks.tick() => observer.set_now(now()),
        }
        observer.update_problems();
        observer
            .take_commands()
            .into_iter()
            .for_each(|command| sessions.send(ClusterNo(0), command));
        disclosure::hide_from_output(observer.store().hidden_values());
        let printed = print_entries(observer.store(), args, |entry| {
            entry.seq >= next_seq && entry.at > after
        });
        if printed.is_err() {
            return check_write(printed);
        }
        next_seq = observer.store().journal().next_seq();
    }
}

fn describe_gaps(store: &Store, period: Period) -> Option<String> {
    let unwatched: Duration = store.unobserved(period).into_iter().map(Period::duration).sum();
    (unwatched.as_secs() > 0).then(|| {
        format!(
            "Events may be missing. skep was not watching for {} of this period, and the manager \
         retains only 256 events and a few tasks.",
            format_duration(unwatched)
        )
    })
}

/// A name on the command line. Its object may have been removed.
struct Name<'n> {
    text: &'n str,
    services: Vec<ServiceId>,
    is_service: bool,
}

impl<'n> Name<'n> {
    fn new(text: &'n str, store: &Store) -> Self {
        Self {
            text,
            services: store
                .find_service_or_stack(text)
                .map(ServiceOrStack::services)
                .unwrap_or_default(),
            is_service: store.service_by_name(text).is_some(),
        }
    }

    fn is_known(&self, store: &Store) -> bool {
        let names = store
            .nodes()
            .map(|node| &node.hostname)
            .chain(store.networks().map(|network| &network.name));
        let mut names = names
            .chain(store.secrets().map(|secret| &secret.name))
            .chain(store.configs().map(|config| &config.name));
        !self.services.is_empty()
            || names.any(|name| **name == *self.text)
            || store.journal().iter().any(|entry| self.matches(entry))
    }

    fn matches(&self, entry: &Entry) -> bool {
        let has_name =
            entry.name.strip_prefix(self.text).is_some_and(|rest| match rest.chars().next() {
                None => true,
                Some('.') => matches!(entry.subject, Subject::Task(..)),
                // The objects of a stack have its name as their prefix.
                Some('_') => !self.is_service,
                Some(_) => false,
            });
        has_name || entry.subject.service().is_some_and(|id| self.services.contains(id))
    }
}

fn print_entries(
    store: &Store,
    args: &EventsArgs,
    is_due: impl Fn(&Entry) -> bool,
) -> io::Result<()> {
    let names = Vec::from_iter(args.names.iter().map(|name| Name::new(name, store)));
    for entry in store.journal().iter().filter(|entry| is_due(entry)) {
        // A lost connection or a gap in the record concerns every object.
        let is_named = names.is_empty()
            || &*entry.kind == "skep"
            || names.iter().any(|name| name.matches(entry));
        if is_named && entry.gravity != EntryLevel::Quiet && (entry.is_change() || !args.changes) {
            let line = if args.json { to_json(entry, store) } else { to_text(entry) };
            write!(io::stdout(), "{line}")?;
        }
    }
    flush_stdout()
}

fn to_text(entry: &Entry) -> Output {
    let at = entry.at.format_utc();
    let line = format!("{at} {:<7} {}: {}", entry.kind, entry.name, entry.description());
    format!("{}\n", clean(&line)).into()
}

/// Returns an entry as JSON. Fields may be added but never renamed.
fn to_json(entry: &Entry, store: &Store) -> Output {
    let service = entry.subject.service().and_then(|id| store.service(id));
    let object = json!({
        "at": entry.at.to_string(),
        "kind": entry.kind,
        "name": entry.name,
        "service": service.map(|service| &service.name),
        "message": entry.text,
        "failure": entry.gravity == EntryLevel::Bad,
        "user": entry.who,
    });
    Output::json_lines([object].into_iter())
}
