//! Reduces the problems of a cluster to one typed status for each service, each node and the whole.

use std::{
    cmp::Reverse,
    collections::{HashMap, HashSet},
};

use ratatui::style::{Color, Modifier, Style};
use skep_base::sort::SharedSort;
use skep_cluster::{
    Availability, Node, NodeState, Service, Subject, sites::SiteState, wiring::Site,
};
use skep_config::{Slot, Theme};
use skep_triage::{
    Certainty, Family, Problem, RuleId, Severity,
    facts::sites::{responsible_services, site_state},
};

use crate::state::cluster::Cluster;

/// How much attention a status needs, from least to most. It determines the color.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Ok,
    /// A change is in progress, and no problem has been found.
    Busy,
    /// The state is unknown, or its problems are muted.
    Unknown,
    Warning,
    Critical,
}

impl Level {
    pub fn glyph(self) -> &'static str {
        match self {
            Self::Ok => "✓",
            Self::Busy => "◐",
            Self::Unknown => "?",
            Self::Warning => "!",
            Self::Critical => "✗",
        }
    }

    pub fn slot(self) -> Slot {
        match self {
            Self::Ok => Slot::Ok,
            Self::Busy => Slot::Busy,
            Self::Unknown => Slot::Dim,
            Self::Warning => Slot::Warn,
            Self::Critical => Slot::Critical,
        }
    }

    /// Returns the style of a filled area. Trouble gets a solid color, and anything else a tint.
    pub fn fill(self, theme: &Theme) -> Style {
        let text = theme.style(self.slot());
        match (self, text.fg) {
            (Self::Critical, _) => theme.style(Slot::Banner),
            (Self::Warning, None) => text.add_modifier(Modifier::REVERSED),
            (Self::Warning, Some(color)) => text
                .fg(theme.tint(Slot::Warn, 0).unwrap_or(Color::Black))
                .bg(theme.tint(Slot::Warn, 90).unwrap_or(color)),
            _ => Style { bg: theme.tint(self.slot(), 20), ..text },
        }
    }
}

/// What is the matter with an object or a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Ok,
    Converging,
    Updating,
    /// A node is paused or drained.
    Inactive,
    Loading,
    Muted,
    Unknown,
    Problem(Severity, RuleId),
    /// The display is paused, so problems are not being detected.
    Paused,
    Stale,
    NoLeader,
    Lost,
}

impl Status {
    pub fn level(self) -> Level {
        match self {
            Self::Ok => Level::Ok,
            Self::Converging | Self::Updating | Self::Inactive => Level::Busy,
            Self::Loading | Self::Muted | Self::Unknown => Level::Unknown,
            Self::Problem(Severity::Critical, _) | Self::NoLeader | Self::Lost => Level::Critical,
            Self::Problem(..) | Self::Paused | Self::Stale => Level::Warning,
        }
    }

    /// Returns a key that is greater for a worse status. A loss of data outranks any problem.
    pub fn rank(self) -> (u8, Level, u8) {
        let (data_loss, impact) = match self {
            Self::Lost | Self::NoLeader | Self::Problem(_, RuleId::QuorumLost) => (2, 0),
            Self::Stale | Self::Paused => (1, 0),
            // A service that is down may affect no user, but a failing site does.
            Self::Problem(_, RuleId::SiteFailing) => (0, u8::MAX),
            Self::Problem(_, rule) => (0, rule.rule().impact),
            _ => (0, u8::from(self == Self::Updating)),
        };
        (data_loss, self.level(), impact)
    }

    /// Returns the worse status of one object. A crash loop that takes it down stays a crash loop.
    fn combine(self, other: Self) -> Self {
        use RuleId::{CrashLoop, ServiceDown};
        match (self, other) {
            (Self::Problem(severity, ServiceDown), Self::Problem(_, CrashLoop))
            | (Self::Problem(_, CrashLoop), Self::Problem(severity, ServiceDown)) => {
                Self::Problem(severity, CrashLoop)
            }
            _ => std::cmp::max_by_key(other, self, |status| status.rank()),
        }
    }

    /// Returns true if the cluster's objects can only be shown as they were last seen.
    pub fn is_outdated(self) -> bool {
        self.rank().0 > 0
    }

    /// Returns one or two words that fit in large letters at 80 columns.
    pub fn label(self) -> &'static str {
        use RuleId as R;
        match self {
            Self::Ok => "ALL OK",
            Self::Converging => "CHANGING",
            Self::Updating => "UPDATING",
            Self::Inactive => "INACTIVE",
            Self::Loading => "LOADING",
            Self::Muted => "MUTED",
            Self::Unknown => "UNKNOWN",
            Self::Paused => "PAUSED",
            Self::Stale => "STALE",
            Self::NoLeader => "NO LEADER",
            Self::Lost => "LOST",
            Self::Problem(_, rule) => match rule {
                R::QuorumLost => "NO QUORUM",
                R::QuorumRisk => "AT RISK",
                R::ServiceDown | R::NodeDown | R::NodeDisconnected => "DOWN",
                R::ProxyBroken | R::ProxyStopped | R::RouteBroken | R::SiteFailing => "SITE DOWN",
                R::RequestsFailing => "ERRORS",
                R::SiteSlow => "SLOW",
                R::StaleVolume => "OLD DATA",
                R::UpdatePaused | R::RollbackPaused | R::UpdateEndless => "FAILING",
                R::UpdateStuck | R::UpdateSlow => "STUCK",
                R::UpdateRolledBack => "ROLLBACK",
                R::CrashLoop | R::OomRepeated => "CRASHING",
                R::ServiceBelow | R::GlobalMissing | R::RouteDegraded => "DEGRADED",
                R::JobFailed => "FAILED",
                R::DiskFull | R::NoDiskSpace | R::NodeDiskLow | R::NodeDiskFilling => "LOW DISK",
                R::MemoryNearLimit | R::NodeMemoryLow | R::OomKilled => "MEMORY",
                R::CpuThrottled => "CPU LIMIT",
                R::LimitReached => "AT LIMIT",
                R::NodeStalled => "STALLED",
                R::NodeFlapping => "FLAPPING",
                R::Unhealthy => "UNHEALTHY",
                R::ContainerPaused => "FROZEN",
                R::ClockSkew => "CLOCK",
                R::CertExpiry | R::SiteCertificate => "TLS CERT",
                R::PortTaken | R::PortTwice => "PORT",
                R::ConfigGone | R::ConfigMissing => "NO CONFIG",
                R::SecretGone | R::SecretMissing => "NO SECRET",
                R::NetworkFull | R::NetworkGone | R::NetworkMissing | R::PeerMissing => "NETWORK",
                R::BindMissing | R::VolumeFailed | R::VolumeLeft | R::VolumeSplit => "VOLUME",
                R::DrainUnfinished
                | R::MoveUnfinished
                | R::RotationUnfinished
                | R::TransferUnfinished => "HALF DONE",
                _ => family_label(rule.rule().family),
            },
        }
    }
}

/// Returns the label of the rules that have none of their own.
fn family_label(family: Family) -> &'static str {
    match family {
        Family::Quorum | Family::Manager => "MANAGER",
        Family::NodeLoss | Family::Node => "NODE",
        Family::Shortage => "DEGRADED",
        Family::Update | Family::Waiting => "STUCK",
        Family::Job | Family::Exit => "FAILED",
        Family::Tasks => "TASKS",
        Family::Image => "IMAGE",
        Family::Capacity => "CAPACITY",
        Family::Dependency => "MISSING",
        Family::Address => "NETWORK",
        Family::Placement => "NO NODE",
        Family::Spread => "UNEVEN",
        Family::Wiring => "ROUTING",
        Family::Request | Family::Log => "ERRORS",
        Family::Container => "CONTAINER",
        Family::Spec => "SETTINGS",
    }
}

/// The status of a cluster and of its objects.
pub(super) struct Assessment<'a> {
    pub cluster: &'a Cluster,
    pub status: Status,
    /// The worst status of each object that has an open problem.
    subjects: HashMap<Subject, Status>,
    /// Each site with its state, sorted by address, except that the busiest outages come first.
    pub sites: Vec<(&'a Site, SiteState)>,
    /// The objects that are known to cause the outage of a site.
    pub causes: HashSet<&'a Subject>,
}

impl<'a> Assessment<'a> {
    pub fn new(cluster: &'a Cluster) -> Self {
        let observer = cluster.observer();
        let store = cluster.model.live();
        let mut sites = Vec::from_iter(store.wiring().sites());
        sites.shared_sort_by_key(|site| {
            Reverse(
                store.tracked_site(&site.address).and_then(|status| Some(status.outage()?.traffic)),
            )
        });
        let sites =
            sites.into_iter().map(|site| (site, site_state(store, site, cluster.manager_now())));
        let mut this = Self {
            cluster,
            status: Status::Ok,
            subjects: Default::default(),
            sites: sites.collect(),
            causes: Default::default(),
        };
        for problem in cluster.problems().iter().filter(|p| p.resolved_at.is_none()) {
            this.add(problem, problem.is_suppressed());
        }
        this.causes = this.find_causes();
        let has_gaps = store.unavailable().essential_names().is_some();
        let found = (this.subjects.values().copied())
            .chain(store.services().map(|service| this.service(service)))
            .chain(store.nodes().map(|node| this.node(node)).filter(|s| *s != Status::Inactive))
            .chain(this.outages().map(|(site, state)| this.site(site, state)))
            .chain((!store.is_loaded()).then_some(Status::Loading))
            .chain(has_gaps.then_some(Status::Unknown));
        let worst = found.max_by_key(|status| status.rank()).unwrap_or(Status::Ok);
        this.status = match cluster.connection() {
            _ if matches!(worst, Status::Problem(_, RuleId::QuorumLost)) => worst,
            _ if observer.leaderless().is_some() => Status::NoLeader,
            connection if connection.is_lost() => Status::Lost,
            connection if connection.last_update.is_none() => Status::Loading,
            _ if !cluster.is_live() || observer.unresponsive_list().is_some() => Status::Stale,
            _ if cluster.model.is_paused() => Status::Paused,
            _ => worst,
        };
        this
    }

    fn add(&mut self, problem: &Problem, is_muted: bool) {
        if problem.severity == Severity::Advice {
            return;
        }
        let status = if is_muted {
            Status::Muted
        } else {
            Status::Problem(problem.severity, self.rule_to_show(problem))
        };
        let service = problem.subject.service().cloned().map(Subject::Service);
        let subject = service.unwrap_or_else(|| problem.subject.clone());
        let stopped = problem.stopped_services(self.cluster.model.live());
        let stopped = stopped.into_iter().map(|service| Subject::Service(service.id.clone()));
        for subject in stopped.chain([subject]) {
            let worst = self.subjects.entry(subject).or_insert(status);
            *worst = worst.combine(status);
        }
        problem.related.iter().for_each(|related| self.add(related, is_muted));
    }

    fn outages(&self) -> impl Iterator<Item = (&'a Site, SiteState)> {
        self.sites.iter().copied().filter(|(_, state)| state.is_outage())
    }

    /// Either of two rules can report an outage, so the state of the site chooses
    /// between their labels.
    fn rule_to_show(&self, problem: &Problem) -> RuleId {
        if !matches!(problem.rule, RuleId::SiteFailing | RuleId::RequestsFailing) {
            return problem.rule;
        }
        let symptom = problem.trace.as_ref().map_or(problem, |trace| &trace.symptom);
        let own =
            self.outages().filter(|(site, _)| symptom.subject.service() == Some(&site.service));
        own.map(|(_, state)| state).min().and_then(rule_of).unwrap_or(problem.rule)
    }

    fn find_causes(&self) -> HashSet<&'a Subject> {
        let store = self.cluster.model.live();
        let affected = HashSet::<_>::from_iter(
            self.outages().flat_map(|(site, _)| responsible_services(store, site)),
        );
        let is_outage = |problem: &Problem| {
            problem.subject.service().is_some_and(|id| affected.contains(id))
                && problem.can_take_sites_down()
        };
        let explained =
            self.cluster.active_problems().filter(|root| root.certainty() == Certainty::Cause);
        explained
            .filter(|root| root.with_related().any(is_outage))
            .map(|root| &root.subject)
            .collect()
    }

    /// Returns the status of a site. Its trouble has the severity of the problem that reports it.
    pub fn site(&self, site: &Site, state: SiteState) -> Status {
        let Some(rule) = rule_of(state) else {
            return if state.is_up() { Status::Ok } else { Status::Unknown };
        };
        let mut services = responsible_services(self.cluster.model.live(), site);
        match services.find_map(|id| self.subjects.get(&Subject::Service(id.clone()))) {
            Some(Status::Problem(..)) if state == SiteState::Slow => {
                Status::Problem(Severity::Warning, rule)
            }
            Some(Status::Problem(severity, _)) => Status::Problem(*severity, rule),
            // The problem is muted, or its rule is turned off.
            _ => Status::Muted,
        }
    }

    /// Returns the status of a service. Problems come first, because task counts fluctuate.
    pub fn service(&self, service: &Service) -> Status {
        let store = self.cluster.model.live();
        match self.subjects.get(&Subject::Service(service.id.clone())) {
            Some(status) => *status,
            None if service.is_unreadable || !store.tasks_known() => Status::Unknown,
            None if service.is_updating() => Status::Updating,
            // A transfer has scaled the service to 0, but it is meant to run.
            None if service.transfer().is_some() => Status::Converging,
            None if !store.service_progress(service).is_satisfied() => Status::Converging,
            None => Status::Ok,
        }
    }

    pub fn node(&self, node: &Node) -> Status {
        match self.subjects.get(&Subject::Node(node.id.clone())) {
            Some(status) => *status,
            None if node.state != NodeState::Ready => Status::Unknown,
            None if node.availability != Availability::Active => Status::Inactive,
            None => Status::Ok,
        }
    }

    /// Returns the name of the site or the object that gives the cluster its status.
    pub fn worst_object(&self) -> Option<&'a str> {
        if self.status.is_outdated() || !matches!(self.status, Status::Problem(..)) {
            return None;
        }
        let site = self.sites.iter().find(|(site, state)| self.site(site, *state) == self.status);
        if let Some((site, _)) = site {
            return Some(&site.address);
        }

        let has_status = |problem: &&Problem| {
            let service = problem.subject.service().cloned().map(Subject::Service);
            let subject = service.as_ref().unwrap_or(&problem.subject);
            *subject != Subject::Other && self.subjects.get(subject) == Some(&self.status)
        };
        let mut problems = self.cluster.active_problems().flat_map(Problem::with_related);
        problems.find(has_status).map(|problem| &*problem.object)
    }

    /// Returns the texts that the banner can show for the status, the most informative first.
    pub fn headlines(&self) -> Vec<String> {
        let count = |rules: &[RuleId]| {
            let has_rule = |s: &&Status| matches!(s, Status::Problem(_, r) if rules.contains(r));
            self.subjects.values().filter(has_rule).count()
        };
        let nodes = [RuleId::NodeDown, RuleId::NodeDisconnected];
        let headlines = match self.status {
            Status::Problem(_, rule) if nodes.contains(&rule) => match count(&nodes) {
                1 => vec!["NODE DOWN".to_owned()],
                count => vec![format!("{count} NODES DOWN"), "NODES DOWN".to_owned()],
            },
            Status::Problem(_, RuleId::ServiceDown) => {
                vec![format!("{} DOWN", count(&[RuleId::ServiceDown]))]
            }
            Status::Problem(_, RuleId::QuorumRisk) => vec!["QUORUM AT RISK".to_owned()],
            _ => Vec::new(),
        };
        headlines.into_iter().chain([self.status.label().to_owned()]).collect()
    }
}

/// Returns the rule whose label describes `state`, if that state is trouble.
fn rule_of(state: SiteState) -> Option<RuleId> {
    match state {
        SiteState::Down => Some(RuleId::SiteFailing),
        SiteState::Failing => Some(RuleId::RequestsFailing),
        SiteState::Slow => Some(RuleId::SiteSlow),
        SiteState::Untested | SiteState::Recovering | SiteState::Responds | SiteState::Ok => None,
    }
}
