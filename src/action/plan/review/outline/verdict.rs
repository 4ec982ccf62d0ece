//! The first statement of a plan, which summarizes its effect on users and data.

use std::collections::BTreeSet;

use skep_base::text::{name_list, pluralize, shorten_names, split_first_sentence};
use skep_cluster::{Store, wiring::Affected};

use super::{ServiceRow, StackScope};
use crate::plan::{
    effects::{RequestGap, Uptime},
    risk::{Consequence, Severity, Warning},
};

/// The number of characters that fit after the verdict's symbol on a terminal of 80 columns.
const LINE_WIDTH: usize = 74;
/// The maximum number of services that the verdict above a table names.
const MAX_NAMED: usize = 2;
const BROKEN_ROUTE: &str = "A working route or connection breaks.";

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
    /// What replaces the text above a table, which has the names.
    brief: Option<Brief>,
}

/// A verdict in one line.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Brief {
    /// The size of the plan, such as `6 to update, 4 unchanged.`
    counts: String,
    effect: String,
    /// What doesn't fit into the line, with the place that it gets among the warnings and notes.
    aside: Option<(Severity, String)>,
}

/// The statement that a plan starts with. Its parts are shown in this order, without separators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Headline {
    pub level: Level,
    pub counts: String,
    /// The decisive sentence.
    pub effect: String,
    /// The level of that sentence, which is lower than the plan's if a warning outweighs it.
    pub effect_level: Level,
    pub rest: String,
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
        Self { level: Level::Neutral, text: text.to_owned(), severity: Severity::Note, brief: None }
    }

    /// Judges a plan by its effect on `services` and by all of its warnings.
    pub(in crate::plan) fn new<'r>(
        services: &[ServiceRow],
        warnings: impl IntoIterator<Item = &'r Warning>,
        store: &Store,
    ) -> Self {
        let warnings: Vec<&Warning> = warnings.into_iter().collect();
        let having =
            |consequence| warnings.iter().filter(move |w| w.consequence == Some(consequence));
        let breaks_route = having(Consequence::BrokenRoute).next().is_some();
        let mut sentences = describe_harm(services, store);
        sentences.extend(breaks_route.then(|| BROKEN_ROUTE.to_owned()));
        if sentences.is_empty() {
            sentences.push(describe_uptime(services, Naming::Names));
            sentences.extend(describe_request_gap(services));
        }
        let levels = services.iter().map(ServiceRow::level);
        let severity = having(Consequence::Downtime).map(|warning| warning.severity).max();
        let is_dangerous = breaks_route || severity == Some(Severity::Danger);
        Self {
            level: levels
                .chain(is_dangerous.then_some(Level::Dangerous))
                .max()
                .unwrap_or(Level::Safe),
            text: sentences.join(" "),
            severity: severity.unwrap_or(Severity::Note),
            brief: None,
        }
    }

    /// Like [`Self::new`], for a plan that has a table of `services`. The verdict then takes one
    /// line, which starts with `counts`.
    pub(in crate::plan) fn of_table(
        counts: String,
        services: &[ServiceRow],
        warnings: &[&Warning],
        scope: Option<&StackScope>,
        store: &Store,
    ) -> Self {
        let fits = |effect: &str| {
            let short = shorten_names(effect, |name| Some(scope?.short(name)?.to_owned()));
            counts.chars().count() + 1 + short.chars().count() <= LINE_WIDTH
        };
        let breaks_route =
            warnings.iter().any(|warning| warning.consequence == Some(Consequence::BrokenRoute));
        let harmed = count_harmed(services);
        let describe = |naming| {
            if harmed > 0 {
                summarize_harm(services, naming)
            } else if breaks_route {
                BROKEN_ROUTE.to_owned()
            } else {
                describe_uptime(services, naming)
            }
        };

        let staying_up = services.iter().filter(|row| matches!(row.uptime, Uptime::Up { .. }));
        let subjects = if harmed > 0 { harmed } else { staying_up.count() };
        let mut effect = describe(Naming::Names);
        if subjects > MAX_NAMED || !fits(&effect) {
            effect = describe(Naming::Count);
        }
        if harmed > 0 && !fits(&effect) {
            effect = summarize_worst_harm(services);
        }

        let mut aside = match affected_by(services, store) {
            Some(affected) => Some((Severity::Caution, describe_affected(&affected))),
            None => describe_request_gap(services).map(|gap| (Severity::Note, gap)),
        };
        if let Some((Severity::Note, gap)) = &aside
            && harmed == 0
            && fits(&format!("{effect} {gap}"))
        {
            effect = format!("{effect} {gap}");
            aside = None;
        }

        let brief = Some(Brief { counts, effect, aside });
        Self { brief, ..Self::new(services, warnings.iter().copied(), store) }
    }

    pub(super) fn headline(&self) -> Headline {
        let (counts, text) = match &self.brief {
            Some(brief) => (format!("{} ", brief.counts), &brief.effect),
            None => (String::new(), &self.text),
        };
        let (effect, rest) = split_first_sentence(text);
        let level = self.level;
        Headline { level, counts, effect: effect.into(), effect_level: level, rest: rest.into() }
    }

    pub(super) fn aside(&self) -> Option<(Severity, &str)> {
        let (severity, text) = self.brief.as_ref()?.aside.as_ref()?;
        Some((*severity, text))
    }

    /// Returns the texts that may have names.
    pub(super) fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let mut texts = vec![&mut self.text];
        if let Some(brief) = &mut self.brief {
            texts.push(&mut brief.effect);
            texts.extend(brief.aside.as_mut().map(|(_, text)| text));
        }
        texts.into_iter()
    }
}

impl Headline {
    /// Returns the statement without its symbol.
    pub fn text(&self) -> String {
        [&*self.counts, &self.effect, &self.rest].concat()
    }
}

/// How a sentence refers to services.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Naming {
    Names,
    Count,
}

impl Naming {
    fn subject(self, names: Vec<&str>) -> String {
        match self {
            Self::Names => name_list(names),
            Self::Count => names.len().to_string(),
        }
    }
}

/// What happens to a service, as a predicate in the singular and in the plural.
type Harm = [&'static str; 2];

fn harms_of(row: &ServiceRow) -> Vec<Harm> {
    let mut harms = Vec::new();
    if row.endangers_data {
        harms.push(["may lose data"; 2]);
    }
    harms.extend(harm_to_uptime(row.uptime));
    harms
}

fn count_harmed(services: &[ServiceRow]) -> usize {
    services.iter().filter(|row| !harms_of(row).is_empty()).count()
}

#[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
fn harm_to_uptime(uptime: Uptime) -> Option<Harm> {
    Some(match uptime {
        Uptime::Down => ["goes down", "go down"],
        Uptime::MayStayDown => ["may stay down"; 2],
        Uptime::DownDuringTransfer | Uptime::DownUntilHealthy(_) => {
            ["goes down for a while", "go down for a while"]
        }
        Uptime::DownBriefly => ["goes down briefly", "go down briefly"],
        Uptime::FailsUntilRestarted | Uptime::MayFail => ["may fail"; 2],
        Uptime::Unknown => ["has not been checked", "have not been checked"],
        Uptime::Up { .. } | Uptime::Starts | Uptime::Unaffected => return None,
    })
}

/// Returns a clause for each kind of harm in the order of `services`, with its number of services.
fn harm_clauses(services: &[ServiceRow], naming: Naming) -> Vec<(String, usize)> {
    // A service counts only for its worst harm, so that the counts add up to the marked rows.
    let harms_of = |row: &ServiceRow| {
        let mut harms = harms_of(row);
        if naming == Naming::Count {
            harms.truncate(1);
        }
        harms
    };

    let mut harms = Vec::new();
    for harm in services.iter().flat_map(harms_of) {
        if !harms.contains(&harm) {
            harms.push(harm);
        }
    }

    let clause = |harm @ [singular, plural]: Harm| {
        let harmed = services.iter().filter(|row| harms_of(row).contains(&harm));
        let names = Vec::from_iter(harmed.map(|row| row.name.as_str()));
        let count = names.len();
        let predicate = if count == 1 { singular } else { plural };
        (format!("{} {predicate}", naming.subject(names)), count)
    };
    harms.into_iter().map(clause).collect()
}

/// Returns a sentence such as `1 may lose data, 2 go down briefly.`
fn summarize_harm(services: &[ServiceRow], naming: Naming) -> String {
    let clauses = harm_clauses(services, naming).into_iter().map(|(clause, _)| clause);
    format!("{}.", Vec::from_iter(clauses).join(", "))
}

/// Returns a sentence such as `1 may lose data, 5 more at risk.`
fn summarize_worst_harm(services: &[ServiceRow]) -> String {
    let clauses = harm_clauses(services, Naming::Count);
    let Some((worst, count)) = clauses.first() else { return String::new() };
    match count_harmed(services) - count {
        0 => format!("{worst}."),
        others => format!("{worst}, {others} more at risk."),
    }
}

/// Returns the sites and clients that fail while some of `services` are down.
fn affected_by(services: &[ServiceRow], store: &Store) -> Option<Affected> {
    let down = services.iter().filter(|service| service.uptime.is_down());
    store.affected_by(down.filter_map(|service| Some(&store.service_by_name(&service.name)?.id)))
}

/// Names what the downtime affects, with the sites in the first sentence.
fn describe_affected(affected: &Affected) -> String {
    if affected.sites.is_empty() || affected.clients.len() <= MAX_NAMED {
        return format!("The downtime affects {affected}.");
    }

    let sites = Affected { sites: affected.sites.clone(), clients: Vec::new() };
    let count = pluralize(affected.clients.len(), "client", "clients");
    let clients = name_list(affected.clients.iter().map(String::as_str));
    format!("The downtime affects {sites} and {count}. They are {clients}.")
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
    let sentences = [
        sentence(services, |service| service.endangers_data, ["may lose data"; 2]),
        with(Uptime::Down, ["goes down", "go down"]),
        with(Uptime::MayStayDown, ["goes down and may stay down", "go down and may stay down"]),
        with(Uptime::DownDuringTransfer, ["is down during the copy", "are down during the copy"]),
        describe_health_gaps(services),
        with(Uptime::DownBriefly, ["goes down briefly", "go down briefly"]),
        affected_by(services, store).map(|affected| format!("This affects {affected}.")),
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
fn describe_uptime(services: &[ServiceRow], naming: Naming) -> String {
    let up = services.iter().filter_map(|service| match service.uptime {
        Uptime::Up { up, running, .. } => Some((&service.name, up, running)),
        _ => None,
    });
    match Vec::from_iter(up).as_slice() {
        [] => "No running task stops.".to_owned(),
        _ if naming == Naming::Count => "All stay up.".to_owned(),
        [(name, up, running)] if up < running => {
            format!("{name} stays up with {up} of {running} tasks.")
        }
        [(name, ..)] => format!("{name} stays up."),
        all => format!("{} stay up.", name_list(all.iter().map(|(name, ..)| name.as_str()))),
    }
}

/// Explains why requests may fail although the services stay up, if they may.
fn describe_request_gap(services: &[ServiceRow]) -> Option<String> {
    let gap_of = |service: &ServiceRow| match service.uptime {
        Uptime::Up { gap, .. } => gap,
        _ => None,
    };
    let gap = services.iter().filter_map(gap_of).min()?;
    if gap == RequestGap::DirectClients {
        return Some("Requests to a stopping task may fail.".to_owned());
    }

    let unchecked = Vec::from_iter(services.iter().filter(|service| gap_of(service) == Some(gap)));
    if unchecked.len() == services.len() {
        return Some("Requests may fail (no health check).".to_owned());
    }
    let names = name_list(unchecked.iter().map(|service| service.name.as_str()));
    Some(format!("Requests to {names} may fail (no health check)."))
}
