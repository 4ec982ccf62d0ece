//! The Services screen.

use std::{
    borrow::Cow,
    collections::{HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ratatui::{Frame, layout::Rect};
use skep_base::text::format_age;
use skep_cluster::{
    DataKind, Mode, PortRange, PublishMode, Service, ServiceId, ServiceProgress, StatePart,
    Subject, Timestamp, UpdateState, UpdateStatus,
    scheduling::{NodeLossImpact, nodes_awaiting_activation, worst_node_loss},
    usage::Metric,
};
use skep_config::Slot;
use skep_triage::{Severity, facts::sites::Figures};

use crate::{
    actions::ActionKind,
    pane::unavailable_message,
    screen::{
        Count, Cx, Screen,
        list_pane::ListPane,
        problems::format,
        usage::columns::{
            self as usage, HasUsage, cpu_column, draw_rows_with_usage, memory_column,
            memory_limit_column, sampled_rows,
        },
    },
    state::{
        cluster::Cluster,
        column_layout::{ChosenColumn, ColumnLayout},
        model::Model,
    },
    table::{
        Sorting, Table,
        columns::{Cell, Column, Key, column},
        health::Health,
        order::sort,
        rows::Rows,
    },
    widget::text,
};

/// Returns the health of a service.
pub fn health(service: &Service, model: &Model) -> Health {
    if service.is_unreadable {
        return Health::Unknown;
    }
    let missing = model.store().service_progress(service);
    let is_update_paused = service
        .update
        .as_ref()
        .is_some_and(|u| matches!(u.state, UpdateState::Paused | UpdateState::RollbackPaused));
    // Use the triage findings so that all screens agree. Replica counts alone fluctuate.
    let severity = model.service_severities.get(&service.id);
    if is_update_paused || severity == Some(&Severity::Critical) {
        Health::Down
    } else if severity == Some(&Severity::Warning) {
        Health::Degraded
    } else if service.is_updating() || !missing.is_satisfied() {
        // Replicas are missing but there is no finding, so the service is still converging.
        Health::Changing
    } else if missing.running == 0 && !service.wants_tasks() {
        Health::Stopped
    } else {
        Health::Healthy
    }
}

/// Returns the status glyph, with the reason if the service has a problem.
fn status_cell<'a>(service: &'a Service, model: &'a Model) -> Cell<'a> {
    let (glyph, slot) = health(service, model).glyph_and_color();
    let reason = model.service_problems.get(&service.id).map(|problem| {
        let reason = |width| format::reason(problem, &model.names, width);
        Box::new(Cell::new(reason(usize::MAX), slot).with_short_form(reason))
    });
    Cell { reason, ..Cell::new(glyph, slot) }
}

/// Reorders `services` by stack, and returns the heading of each. A service that needs attention
/// stands above all headings, as does the only other one of its stack.
fn group_by_stack(services: &mut Vec<&Service>, model: &Model) -> Vec<Option<Arc<str>>> {
    let stack_if_calm = |service: &Service| {
        if health(service, model).is_calm() { service.stack.clone() } else { None }
    };
    let mut rows =
        Vec::from_iter(services.iter().map(|service| (*service, stack_if_calm(service))));

    let mut sizes: HashMap<Arc<str>, usize> = HashMap::new();
    for stack in rows.iter().filter_map(|(_, stack)| stack.clone()) {
        *sizes.entry(stack).or_default() += 1;
    }
    for (_, stack) in &mut rows {
        stack.take_if(|stack| sizes[&*stack] == 1);
    }

    let rows =
        sort(&rows, false, |_| false, |(_, stack)| Key::text(stack.as_deref().unwrap_or("")));
    let headings;
    (*services, headings) = rows.into_iter().unzip();
    headings
}

/// Returns the key of the default order, which starts with the service that the banner names.
fn status_key(service: &Service, model: &Model) -> Key<'static> {
    let health = health(service, model);
    if model.banner_service.as_ref() == Some(&service.id) && !health.is_calm() {
        return Key::Number(-1);
    }
    Key::Number(health.min(Health::Healthy) as i64)
}

/// Returns the color of a service's name and image.
fn text_color(service: &Service) -> Slot {
    if service.wants_tasks() || service.is_unreadable { Slot::Text } else { Slot::Dim }
}

/// Returns the running and the desired tasks, such as `2/4`, or what stands in for them.
pub(crate) fn replicas(service: &Service, model: &Model) -> String {
    if service.is_unreadable || model.store().tasks_unavailable() && service.counts.is_none() {
        return "?".to_owned();
    }
    let counts = model.store().service_progress(service);
    if service.is_stopped() {
        return if counts.running == 0 { "stopped" } else { "stopping" }.to_owned();
    }
    let (current, whole, suffix) = match counts.job {
        Some((done, total)) => (done, total, " done"),
        None => (counts.running, counts.desired, ""),
    };
    let is_healthy = health(service, model).is_calm();
    let idle = idle_summary(&counts, model.now).filter(|_| is_healthy);
    idle.unwrap_or_else(|| format!("{current}/{whole}{suffix}"))
}

/// Explains why a healthy service runs fewer tasks than desired: `1 done`, `0/1 next in 3h`.
pub fn idle_summary(counts: &ServiceProgress, now: Timestamp) -> Option<String> {
    let current = counts.running;
    let total = counts.desired;
    if counts.idle.waiting > 0 {
        Some(format!("{current}/{total} {}", meaning(counts, now)?))
    } else {
        (counts.idle.done > 0 && counts.is_satisfied())
            .then(|| format!("{current}/{total} {} done", counts.idle.done))
    }
}

/// Returns the numbers of healthy and desired tasks.
///
/// Tasks that have completed or are waiting for their next run count as healthy. Otherwise, the
/// service would look down from a distance.
pub fn healthy_counts(counts: &ServiceProgress) -> (u64, u64) {
    counts.job.unwrap_or((counts.running + counts.idle.done + counts.idle.waiting, counts.desired))
}

/// Returns a label for counts that include idle tasks, such as `done` or `next in 3h`.
pub fn meaning(counts: &ServiceProgress, now: Timestamp) -> Option<String> {
    if let Some(next) = counts.idle.next_run.filter(|_| counts.idle.waiting > 0) {
        return Some(format!("next in {}", format_age(now.age(next))));
    }
    let done = counts.idle.done;
    match (counts.job, counts.running) {
        (Some(_), _) => Some("done".to_owned()),
        (None, 0) => (done > 0).then(|| "done".to_owned()),
        (None, _) => (done > 0).then(|| format!("{done} done")),
    }
}

/// Returns a cell with the service's update status.
pub(crate) fn update(service: &Service) -> Cell<'static> {
    let Some(update) = &service.update else { return Cell::dim("") };
    match &update.state {
        UpdateState::Updating => Cell::new("updating", Slot::Busy),
        UpdateState::Completed => Cell::routine("completed"),
        UpdateState::Paused => Cell::new("update paused", Slot::Critical),
        UpdateState::RollbackStarted => Cell::new("rolling back", Slot::Warn),
        UpdateState::RollbackPaused => Cell::new("rollback paused", Slot::Critical),
        UpdateState::RollbackCompleted => Cell::new("rolled back", Slot::Warn),
        UpdateState::Other(state) => Cell::new(state.to_string(), Slot::Info),
    }
}

/// How long a finished update is shown if it needs no attention.
const UPDATE_FADES_AFTER: Duration = Duration::from_secs(600);

fn update_cell(service: &Service, model: &Model) -> Cell<'static> {
    // The engine reports such an update as completed.
    let skipped = nodes_awaiting_activation(service, model.store()).len();
    if skipped > 0 && !service.update.as_ref().is_some_and(UpdateStatus::is_unfinished) {
        return Cell::new(format!("{skipped} on old spec"), Slot::Info);
    }

    let completed = service.update.as_ref().and_then(|update| update.completed);
    let has_faded = completed.is_some_and(|at| at.age(model.now) >= UPDATE_FADES_AFTER);
    let cell = update(service);
    match health(service, model) {
        health if has_faded && (health.is_calm() || cell.is_routine) => Cell::dim(""),
        // A rollback that the user asked for needs no attention.
        Health::Healthy | Health::Stopped => Cell { slot: Slot::Dim, ..cell },
        // The reason for the trouble covers this column.
        _ if model.service_problems.contains_key(&service.id) => Cell { is_routine: true, ..cell },
        _ => cell,
    }
}

/// Returns a cell with the replicas that would survive the loss of the node that runs the most.
/// The cell is empty unless fewer than half would survive.
fn spare_cell(service: &Service, model: &Model) -> Cell<'static> {
    match worst_node_loss(model.store(), service) {
        // A single replica is intentional, so it doesn't get a warning color.
        Some(loss) if loss.desired == 1 => Cell::dim("0/1"),

        Some(loss) => Cell::new(format!("{}/{}", loss.remaining, loss.desired), Slot::Warn),
        None => Cell::dim(""),
    }
}

/// Formats the published ports like the Docker CLI.
pub fn ports(service: &Service) -> String {
    Vec::from_iter(service.published_ranges().iter().map(format_range)).join(" ")
}

/// Formats the published ports to fit `width` columns, omitting defaults such as `/tcp`.
fn format_ports_compact(service: &Service, width: usize) -> String {
    let entries = service.published_ranges().into_iter().map(|range| {
        let suffix = range.protocol_suffix();
        if range.published == range.target {
            format!(":{}{suffix}", range.published)
        } else {
            format!("{}→{}{suffix}", range.published, range.target)
        }
    });
    let entries: Vec<String> = entries.collect();
    let label = entries.join(" ");
    match entries.as_slice() {
        [first, rest @ ..] if text::width(&label) > width && !rest.is_empty() => {
            format!("{first} +{}", rest.len())
        }
        _ => label,
    }
}

fn format_range(port: &PortRange) -> String {
    let from = port.published;
    let to = port.target;
    match port.mode {
        PublishMode::Host => format!("{from}→{to}/{} host", port.protocol),
        _ => format!("*:{from}→{to}/{}", port.protocol),
    }
}

/// The searchable fields, as listed when a filter matches nothing.
const SEARCH_FIELDS: &str = "name, ID, stack, mode, replicas, severity, image and digest, update, \
    ports, labels, constraints, addresses, networks, secrets, configs, mounts";

/// Returns the strings that a filter is matched against.
pub fn search_texts<'a>(service: &'a Service, model: &'a Model, filter: &str) -> Vec<Cow<'a, str>> {
    let borrowed = |text: &'a str| Cow::Borrowed(text);
    let mut texts = vec![
        borrowed(&service.name),
        borrowed(service.mode.as_str()),
        borrowed(&service.image),
        Cow::Owned(replicas(service, model)),
        update(service).text,
    ];
    texts.extend(service.stack.as_deref().map(borrowed));
    texts.extend(service.update.as_ref().map(|update| borrowed(update.state.as_str())));
    texts.extend(
        model.service_severities.get(&service.id).map(|severity| borrowed(severity.as_str())),
    );
    texts.push(Cow::Owned(ports(service)));
    for port in &service.ports {
        // A filter finds each port of a range.
        texts.extend(PortRange::fold([port]).iter().map(|port| Cow::Owned(format_range(port))));
        // Also match the Docker CLI's output and `--publish` formats.
        let from = port.published;
        let to = port.target;
        let protocol = &port.protocol;
        texts.push(Cow::Owned(format!("*:{from}->{to}/{protocol} {from}:{to}")));
        texts.push(borrowed(if port.mode == PublishMode::Host { "host" } else { "ingress" }));
    }
    // Skip the stack labels, which every service in a stack has.
    let labels = service.labels.iter().filter(|(key, _)| !key.starts_with("com.docker.stack."));
    // A single word must start a part of the key. Otherwise, `db` would match every `loadbalancer`.
    let word = filter.trim_start_matches('!');
    let starts_part =
        |part: &str| part.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    let is_separator = |c: char| !c.is_ascii_alphanumeric();
    for (key, value) in labels {
        let searches_key = word.contains(is_separator) || key.split(is_separator).any(starts_part);
        texts.push(if searches_key { format!("{key}={value}").into() } else { borrowed(value) });
    }
    texts.extend(service.constraints.iter().map(|constraint| borrowed(constraint)));
    texts.extend(service.vips.iter().map(|(_, address)| borrowed(address)));
    texts.extend(service.aliases.iter().map(|(_, name)| borrowed(name)));
    let network = |id| Some(borrowed(&model.store().network(id)?.name));
    texts.extend(service.networks.iter().filter_map(|id| network(id.as_str())));
    texts.extend(service.secrets.iter().map(|secret| borrowed(&secret.name)));
    texts.extend(service.configs.iter().map(|config| borrowed(&config.name)));
    for mount in &service.mounts {
        texts.extend([borrowed(&mount.source), borrowed(&mount.target)]);
    }
    texts
}

const RATE: &str = "REQ/S";
const FAILED: &str = "FAILED";

/// Returns a cell with one of the service's request figures. Figures that aren't fresh are dimmed.
fn traffic_cell(
    service: &Service,
    model: &Model,
    pick: fn([String; 3]) -> String,
) -> Cell<'static> {
    let Some(traffic) = model.traffic.get(&service.id, model.now) else { return Cell::dim("") };
    let slot = match traffic.stale_age(model.now) {
        Some(_) => Slot::Dim,
        // The figure includes the failures that scanners cause, which need no attention.
        None if traffic.figures.is_failing() && !health(service, model).is_calm() => Slot::Critical,
        None => Slot::Text,
    };
    Cell::new(pick(Figures::cells(Some(&traffic.figures))), slot)
}

/// Returns a key that sorts the service with the highest figure first.
fn traffic_key(service: &Service, model: &Model, pick: fn(Figures) -> Option<f64>) -> Key<'static> {
    let traffic = model.traffic.get(&service.id, model.now);
    Key::largest_first(traffic.and_then(|traffic| pick(traffic.figures)))
}

impl HasUsage for Service {
    fn usage_subject(&self, _: &Model) -> Subject {
        Subject::Service(self.id.clone())
    }
}

/// Defines a column that only the usage layout has, whose cell and sort key depend on a metric.
macro_rules! metric_column {
    ($title:literal, $cell:ident, $key:ident, $metric:ident) => {
        column($title, 7..=11).priority(Column::<Service>::ON_REQUEST).right().sorted(
            |s, m| usage::$cell(s, m, Metric::$metric),
            |s, m| usage::$key(s, m, Metric::$metric),
        )
    };
}

pub const COLUMNS: &[Column<Service>] = &[
    column("", 1..=1).sorted(status_cell, status_key),
    column("NAME", 16..=40).cells(|s, _| Cell::name(&*s.name, text_color(s))),
    column("STACK", 8..=24).priority(Column::<Service>::ON_REQUEST).sorted(
        |s, _| Cell::name(s.stack.as_deref().unwrap_or(""), Slot::Dim),
        |s, _| Key::text(s.stack.as_deref().unwrap_or("")),
    ),
    column("MODE", 4..=10).priority(7).sorted(
        |s, _| {
            Cell::dim(match s.mode {
                Mode::Replicated(_) => "repl",
                Mode::ReplicatedJob { .. } => "repl job",
                ref other => other.as_str(),
            })
        },
        |s, _| Key::text(s.mode.as_str()),
    ),
    column("REPLICAS", 8..=20).sorted(
        |s, c| Cell::new(replicas(s, c), health(s, c).slot()),
        |s, c| {
            let counts = c.store().service_progress(s);
            Key::Number(if counts.job.is_some() {
                counts.running as i64 - counts.desired as i64
            } else {
                -(counts.shortfall() as i64)
            })
        },
    ),
    column("IMAGE", 20..=44).priority(1).sorted(
        |s, _| {
            if s.is_unreadable {
                Cell::new("unreadable", Slot::Warn)
            } else {
                Cell::image(&s.image, text_color(s))
            }
        },
        |s, _| Key::text(&*s.image),
    ),
    cpu_column(),
    memory_column(),
    memory_limit_column(),
    column(RATE, 5..=6).priority(3).right().sorted(
        |s, c| traffic_cell(s, c, |[rate, ..]| rate),
        |s, c| traffic_key(s, c, |figures| Some(figures.per_second)),
    ),
    column(FAILED, 6..=7).priority(3).right().sorted(
        |s, c| traffic_cell(s, c, |[_, failed, _]| failed),
        |s, c| traffic_key(s, c, |figures| figures.failed_share),
    ),
    column("UPDATE", 9..=15)
        .priority(2)
        .sorted(update_cell, |s, _| Key::text(s.update.as_ref().map_or("", |u| u.state.as_str()))),
    column("PORTS", 9..=30).priority(4).sorted(
        |s, _| Cell::dim(ports(s)).with_short_form(|width| format_ports_compact(s, width)),
        |s, _| Key::Number(s.ports.first().map_or(0, |p| i64::from(p.published))),
    ),
    column("SPARE", 5..=7).priority(Column::<Service>::ON_REQUEST).sorted(spare_cell, |s, c| {
        let surviving_permille =
            |loss: NodeLossImpact| (loss.remaining * 1_000 / loss.desired.max(1)) as i64;
        Key::Number(worst_node_loss(c.store(), s).map_or(i64::MAX, surviving_permille))
    }),
    column("CHANGED", 4..=7).priority(5).right().sorted(
        |s, c| Cell::dim(c.age(c.store().spec_changed_at(s))),
        |s, c| Key::newest_first(c.store().spec_changed_at(s)),
    ),
    metric_column!("CPU/LIMIT", limit_cell, limit_key, Cpu),
    metric_column!("MEM RSV", reserved_cell, reserved_key, Memory),
    metric_column!("CPU RSV", reserved_cell, reserved_key, Cpu),
    metric_column!("NET IN", rate_cell, key, NetworkIn),
    metric_column!("NET OUT", rate_cell, key, NetworkOut),
    metric_column!("READ", rate_cell, key, DiskRead),
    metric_column!("WRITE", rate_cell, key, DiskWrite),
];

/// Returns the columns that `%` shows by default.
pub(super) fn usage_layout() -> ColumnLayout {
    let titles = [
        "",
        "NAME",
        "REPLICAS",
        "MEM",
        "CPU",
        "MEM/LIMIT",
        "MEM RSV",
        "NET IN",
        "NET OUT",
        "CPU/LIMIT",
        "CPU RSV",
        "WRITE",
        "READ",
    ];
    let index_of = |title: &&str| COLUMNS.iter().position(|column| column.title == *title);
    titles.iter().filter_map(index_of).map(ChosenColumn::Builtin).collect()
}

/// The object kinds that the rows depend on. A service's health depends on its tasks and nodes.
const SOURCE_KINDS: &[DataKind] =
    &[DataKind::Swarm, DataKind::Services, DataKind::Tasks, DataKind::Nodes, DataKind::Usage];

/// The state of the Services screen.
pub struct Services {
    pub table: Table<ServiceId>,
    /// If set, only services that use or belong to this object are listed.
    scope: Option<Subject>,
}

impl Services {
    /// Lists the services that use or belong to an object, or all services if `scope` is `None`.
    pub fn open(&mut self, scope: Option<Subject>) {
        self.scope = scope;
        self.table.enter_scope();
    }

    /// Moves the cursor to the visible service that uses the most CPU, unless the user has moved it
    /// or some service needs attention.
    pub(super) fn select_busiest(&mut self, model: &Model) {
        if self.table.is_pinned() || !model.service_problems.is_empty() {
            return;
        }
        let percent = |id: &&ServiceId| {
            let total =
                model.store().usage_of(&Subject::Service((*id).clone()), Metric::Cpu, model.now);
            total.measurement.current().map(|percent| (percent * 10.0) as u64)
        };
        let measured = self.table.visible_rows().iter().filter(|id| percent(id).is_some());
        if let Some(busiest) = measured.max_by_key(percent).cloned() {
            self.table.select(busiest);
        }
    }

    pub fn is_scoped(&self) -> bool {
        self.scope.is_some()
    }

    /// Clears the scope so that all services are listed.
    pub fn clear_scope(&mut self) {
        self.scope = None;
        self.table.leave_scope();
    }
}

impl Default for Services {
    fn default() -> Self {
        let mut table = Table::with_sorting(Sorting::By(titles));
        table.can_be_marked = true;
        Self { table, scope: None }
    }
}

fn titles() -> Vec<&'static str> {
    COLUMNS.iter().map(|column| column.title).collect()
}

impl Screen for Services {
    fn refresh(&mut self, cx: Cx<'_>) {
        let model = &cx.cluster.model;
        let table = &mut self.table;
        if table.is_fresh(model.cache_key(SOURCE_KINDS), cx.cluster.now()) {
            return;
        }
        let store = model.store();
        let scope =
            self.scope.as_ref().map(|scope| store.users_of(scope).iter().collect::<HashSet<_>>());
        let is_in_scope = |id: &&ServiceId| scope.as_ref().is_none_or(|scope| scope.contains(id));
        let services =
            model.order.services.iter().filter(is_in_scope).filter_map(|id| store.service(id));
        let mut sorted = table.arrange(services, COLUMNS, model, |s| {
            table.filter.passes_object(s.id.as_str(), || search_texts(s, model, &table.filter.text))
        });
        table.stack_in_title = match &self.scope {
            Some(Subject::Stack(stack)) => Some(stack.as_ref().into()),
            _ => None,
        };
        let has_default_order = table.sort == 0 && !table.reverse && table.sort_label().is_none();
        let mut groups = Vec::new();
        if has_default_order && table.stack_in_title.is_none() {
            groups = group_by_stack(&mut sorted, model);
        }
        let rows = table.sorted_by_label(sorted.into_iter().map(|s| s.id.clone()).collect(), store);
        table.marked.retain(|id| store.service(id).is_some());
        let total = scope.as_ref().map_or(store.services().len(), HashSet::len);
        table.set_rows(rows, total, model.cache_key(SOURCE_KINDS), cx.cluster.now());
        table.set_groups(groups);
        table.jump_to_match(|id| store.service(id).map(|service| &*service.name));
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let name = match &self.scope {
            None => "Services".to_owned(),
            Some(Subject::Stack(stack)) if stack.is_empty() => {
                "Services without a stack".to_owned()
            }
            Some(scope) => {
                let name = cluster.model.store().name_of(scope);
                let width = usize::from(area.width) / 2;
                format!(
                    "Services of {} {}",
                    scope.kind(),
                    cluster.model.names.title(&text::clean(&name), width)
                )
            }
        };
        let unknown = unavailable_message(cluster, StatePart::Services);
        let key = cluster.key_hint(ActionKind::Create);
        let how_to_create = format!("no services yet; press {key} to create one");
        let empty_message = match (&unknown, &self.scope) {
            (Some(unknown), _) => unknown,
            (None, None) if cluster.is_read_only() => "no services yet",
            (None, None) => &how_to_create,
            (None, Some(_)) => "not used by any service",
        };
        let pane = ListPane {
            name: &name,
            is_unknown: unknown.is_some() && table.total == 0,
            empty_message,
            search_fields: SEARCH_FIELDS,
            ..ListPane::default()
        };
        let Some(inner) = pane.draw(table, cx, frame, area) else { return };

        let store = cluster.model.store();
        let columns = Vec::from_iter(COLUMNS.iter().map(|column| match column.title {
            RATE | FAILED if cluster.model.traffic.is_empty() => column.hidden(),
            _ => Column { ..*column },
        }));
        draw_rows_with_usage(cx, frame, inner, (table, &columns), |id| store.service(id));
    }

    fn content_height(&self) -> usize {
        self.table.line_count()
    }

    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        sampled_rows(cx, &self.table, COLUMNS).cloned().map(Subject::Service).collect()
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn select(&mut self, subject: &Subject, _: &Cluster) {
        if let Subject::Service(id) = subject {
            self.table.select(id.clone());
        }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        let store = cluster.model.store();
        Count::if_known(store.services_known(), store.services().len())
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        self.table.current().cloned().map(Subject::Service)
    }

    fn action_targets(&self, _: &Cluster) -> Vec<Subject> {
        self.table.action_targets().into_iter().map(Subject::Service).collect()
    }

    fn collect_polled_services(&self, cx: Cx<'_>, services: &mut Vec<ServiceId>) {
        if cx.parent.is_none() {
            services.extend(self.table.current().cloned());
        }
    }
}
