//! The first statement of a plan, which summarizes its effect on users and data.

use std::collections::BTreeSet;

use skep_base::text::name_list;
use skep_cluster::Store;

use super::ServiceRow;
use crate::plan::{
    effects::{RequestGap, Uptime},
    risk::{Consequence, Risk, Severity},
};

/// How much a plan disturbs users or endangers data.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// skep expects that no request fails and no data is lost.
    Safe,
    /// skep knows of no harm, but can't rule it out.
    Neutral,
    /// A service is down for a while, or its new tasks may fail.
    Disruptive,
    /// A service stays down, data is at risk, or the plan has another danger.
    Dangerous,
}

impl Level {
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Safe => "✓",
            Self::Neutral => "→",
            Self::Disruptive | Self::Dangerous => "▲",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub level: Level,
    pub text: String,
    /// The severity of the worst warning that the verdict stands in for. `--fail-on` counts it.
    pub severity: Severity,
}

impl Uptime {
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub fn level(self) -> Level {
        match self {
            Self::Down | Self::MayStayDown => Level::Dangerous,
            Self::DownDuringTransfer
            | Self::DownUntilHealthy(_)
            | Self::DownBriefly
            | Self::FailsUntilRestarted
            | Self::MayFail => Level::Disruptive,
            Self::Unknown | Self::Up { gap: Some(_), .. } => Level::Neutral,
            Self::Up { gap: None, .. } | Self::Starts | Self::Unaffected => Level::Safe,
        }
    }
}

impl Verdict {
    /// Creates a verdict that promises nothing.
    pub fn neutral(text: &str) -> Self {
        Self { level: Level::Neutral, text: text.to_owned(), severity: Severity::Note }
    }

    /// Judges a plan by its effect on `services` and by all of its risks.
    pub(in crate::plan) fn new<'r>(
        services: &[ServiceRow],
        risks: impl IntoIterator<Item = &'r Risk>,
        store: &Store,
    ) -> Self {
        let risks: Vec<&Risk> = risks.into_iter().collect();
        let having =
            |consequence| risks.iter().filter(move |r| r.consequence() == Some(consequence));
        let breaks_route = having(Consequence::BrokenRoute).next().is_some();
        let mut sentences = describe_harm(services, store);
        sentences.extend(breaks_route.then(|| "A working route or connection breaks.".to_owned()));
        if sentences.is_empty() {
            sentences.push(describe_uptime(services));
        }
        let levels = services.iter().map(ServiceRow::level);
        let severity = having(Consequence::Downtime).map(|risk| risk.severity()).max();
        let is_dangerous = breaks_route || severity == Some(Severity::Danger);
        Self {
            level: levels
                .chain(is_dangerous.then_some(Level::Dangerous))
                .max()
                .unwrap_or(Level::Safe),
            text: sentences.join(" "),
            severity: severity.unwrap_or(Severity::Note),
        }
    }
}

/// Returns a sentence about the selected services, or `None` if there are none.
fn sentence(
    services: &[ServiceRow],
    is_selected: impl Fn(&ServiceRow) -> bool,
    [singular, plural]: [&str; 2],
) -> Option<String> {
    let names: Vec<&str> = services.iter().filter(|s| is_selected(s)).map(|s| &*s.name).collect();
    let predicate = if names.len() == 1 { singular } else { plural };
    (!names.is_empty()).then(|| format!("{} {predicate}.", name_list(names)))
}

fn describe_harm(services: &[ServiceRow], store: &Store) -> Vec<String> {
    let with = |uptime, predicates| sentence(services, |s| s.uptime == uptime, predicates);
    let down = services.iter().filter(|service| service.uptime.is_down());
    let down = down.filter_map(|service| Some(&store.service_by_name(&service.name)?.id));
    let sentences = [
        sentence(services, |service| service.endangers_data, ["may lose data"; 2]),
        with(Uptime::Down, ["goes down", "go down"]),
        with(Uptime::MayStayDown, ["goes down and may stay down", "go down and may stay down"]),
        with(Uptime::DownDuringTransfer, ["is down during the copy", "are down during the copy"]),
        describe_health_gaps(services),
        with(Uptime::DownBriefly, ["goes down briefly", "go down briefly"]),
        store.affected_by(down).map(|affected| format!("This affects {affected}.")),
        with(
            Uptime::FailsUntilRestarted,
            ["may fail until it has restarted", "may fail until they have restarted"],
        ),
        with(Uptime::MayFail, ["may fail with its new tasks", "may fail with their new tasks"]),
        with(Uptime::Unknown, ["has not been checked", "have not been checked"]),
    ];
    sentences.into_iter().flatten().collect()
}

/// Returns a sentence for each gap until a first health check, or `None` if no service has one.
fn describe_health_gaps(services: &[ServiceRow]) -> Option<String> {
    let gap_of = |service: &ServiceRow| {
        let Uptime::DownUntilHealthy(gap) = service.uptime else { return None };
        Some(gap)
    };
    let describe = |gap| {
        let singular = format!("goes down for {gap}, until its first health check");
        let plural = format!("go down for {gap}, until their first health checks");
        sentence(services, |service| gap_of(service) == Some(gap), [&singular, &plural])
    };

    let gaps = BTreeSet::from_iter(services.iter().filter_map(gap_of));
    let sentences = Vec::from_iter(gaps.into_iter().filter_map(describe));
    (!sentences.is_empty()).then(|| sentences.join(" "))
}

/// Describes a plan that takes no service down.
fn describe_uptime(services: &[ServiceRow]) -> String {
    let up = services.iter().filter_map(|service| match service.uptime {
        Uptime::Up { up, running, gap } => Some((&service.name, up, running, gap)),
        _ => None,
    });
    let up: Vec<_> = up.collect();
    let subject = match up.as_slice() {
        [] => return "No running task stops.".to_owned(),
        [(name, up, running, _)] if up < running => {
            format!("{name} stays up with {up} of {running} tasks.")
        }
        [(name, ..)] => format!("{name} stays up."),
        all => format!("{} stay up.", name_list(all.iter().map(|(name, ..)| name.as_str()))),
    };
    match up.iter().filter_map(|(.., gap)| *gap).min() {
        None => subject,
        Some(gap @ RequestGap::NoHealthCheck)
            if up.iter().any(|(.., other)| *other != Some(gap)) =>
        {
            let unchecked = up.iter().filter(|(.., other)| *other == Some(gap));
            let names = name_list(unchecked.map(|(name, ..)| name.as_str()));
            format!("{subject} Requests to {names} may fail (no health check).")
        }
        Some(RequestGap::NoHealthCheck) => {
            format!("{subject} Requests may fail (no health check).")
        }
        Some(RequestGap::DirectClients) => {
            format!("{subject} Requests to a stopping task may fail.")
        }
    }
}
