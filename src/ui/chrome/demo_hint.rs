//! The line that suggests the next key to try in the demo.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_cluster::Subject;
use skep_config::Slot;
use skep_triage::{Family, Problem, Remedy, RuleId, SiteRequests, release::has_recent_rollout};

use crate::{
    actions::{ActionKind, action, views::View},
    pane::is_blank_border,
    screen::{preview::Tab, problems::detail::action_for, screen_state::ScreenState},
    state::cluster::Cluster,
    widget::text,
};

/// How far skep's estimate of the manager's clock may be ahead of that clock, in nanoseconds.
const CLOCK_TOLERANCE: i64 = 2_000_000_000;

/// The service that the user is asked to update, its image until then, and the version to deploy.
const RELEASED_SERVICE: &str = "shop_web";
const OUTDATED_IMAGE: &str = "shop/web:2.2";
const NEW_VERSION: &str = "2.3";

/// Returns a problem's object and its condition, such as `shop_api is crashing`.
fn summary(problem: &Problem) -> String {
    if problem.is_about_requests() {
        return match problem.preceding_change {
            Some(_) => format!("An update of {} broke a site", problem.object),
            None => "A site fails although every task runs".into(),
        };
    }
    let cause = problem.cause.unwrap_or(problem.rule).rule().family;
    let condition = match problem.family() {
        _ if cause == Family::Exit => "is crashing",
        Family::Update => "failed to update",
        Family::NodeLoss => "is down",
        Family::Wiring => "is unreachable",
        _ => "needs attention",
    };
    format!("{} {condition}", problem.object)
}

/// Returns the current situation, the action to suggest, and the purpose of that action. A problem
/// that a rollback fixes comes first, so that the hints lead to one complete fix.
fn suggestion(state: ScreenState<'_>) -> Option<(String, ActionKind, &str)> {
    let cluster = state.cluster;
    let view = state.screens.view;
    let is_fixable = |problem: &&Problem| {
        !cluster.is_read_only() && problem.remedies.iter().any(|(r, _)| *r == Remedy::Rollback)
    };
    let has_only_full_disks = cluster.active_problems().all(|p| p.rule == RuleId::NodeDiskLow);
    if cluster.settings.is_demo_paced
        && has_only_full_disks
        && let Some(work) = routine_work(state)
    {
        return Some(work);
    }
    let fixable = cluster.active_problems().find(is_fixable);
    let Some(problem) = fixable.or_else(|| cluster.active_problems().next()) else {
        if has_story_ended(cluster) {
            let ending = "The end. Try skep on your own Swarm".into();
            return Some((ending, ActionKind::NextIncident, "start over"));
        }
        if cluster.settings.is_demo_paced {
            return Some(("No problems".into(), ActionKind::NextIncident, "see the next incident"));
        }
        let usage = ActionKind::GoTo(View::Usage);
        return (!state.screens.shows_usage)
            .then(|| ("No problems".into(), usage, "see resource usage"));
    };
    // The daily loop: select the service, read its log and its changes, and act by key.
    let preview = &state.screens.preview;
    let is_list = matches!(view, View::Overview | View::Services);
    if fixable.is_some() && is_list && !preview.is_hidden {
        let (act, purpose) = match preview.tab() {
            _ if state.subject().as_ref() != Some(&problem.subject) => {
                (ActionKind::Filter, "find it")
            }
            Tab::Logs => (ActionKind::PreviousTab, "see what changed"),
            _ => (ActionKind::Rollback, "roll it back"),
        };
        return Some((summary(problem), act, purpose));
    }
    let has_asked_why = cluster
        .popup_memory
        .commands
        .iter()
        .any(|line| line.split(' ').next() == Some(action(ActionKind::Why).id));
    if !has_asked_why && !matches!(view, View::Problems | View::Logs) {
        return Some((summary(problem), ActionKind::Why, "find the cause"));
    }
    if view != View::Problems {
        let purpose = if fixable.is_some() { "fix it" } else { "see the next steps" };
        return Some((summary(problem), ActionKind::GoTo(View::Problems), purpose));
    }
    let problems = &state.screens.problems;
    let selected = problems.problem(cluster)?;
    let index = |of: &Problem| cluster.problems().iter().position(|p| std::ptr::eq(&**p, of));
    if fixable.is_none() && selected.needs_attention() {
        let (act, purpose) = first_step(selected, cluster)?;
        return Some((summary(selected), act, purpose));
    }
    if index(selected) == index(problem) {
        return Some((summary(problem), ActionKind::Rollback, "roll it back"));
    }
    if problems.detail.has_focus() {
        return Some((summary(problem), ActionKind::Back, "return to the list"));
    }
    let act = if index(selected) < index(problem) { ActionKind::Down } else { ActionKind::Up };
    let situation = match fixable {
        Some(problem) => format!("You can fix {}", problem.object),
        None => summary(problem),
    };
    Some((situation, act, "move to it"))
}

/// Suggests a deploy and then a clean-up, between the first incident and the second.
fn routine_work(state: ScreenState<'_>) -> Option<(String, ActionKind, &'static str)> {
    let cluster = state.cluster;
    if cluster.incident_started_at.is_some() || cluster.is_read_only() {
        return None;
    }

    let service = cluster.model.store().service_by_name(RELEASED_SERVICE)?;
    if service.image.starts_with(OUTDATED_IMAGE) {
        let situation = format!("Version {NEW_VERSION} of {RELEASED_SERVICE} is ready");
        if state.subject().as_ref().and_then(Subject::service) == Some(&service.id) {
            return Some((situation, ActionKind::Update, "deploy it"));
        }
        if matches!(state.screens.view, View::Overview | View::Services) {
            return Some((situation, ActionKind::Filter, "find the service"));
        }
        return Some((situation, ActionKind::GoTo(View::Services), "list the services"));
    }

    if cluster.operations.cleanup.is_some() {
        return None;
    }
    let (act, purpose) = if state.screens.view != View::Nodes {
        (ActionKind::GoTo(View::Nodes), "see the nodes")
    } else if state.screens.preview.tab() == Tab::Tasks {
        (ActionKind::NextTab, "see what fills it")
    } else {
        (ActionKind::Prune, "plan a clean-up")
    };
    Some(("Old images fill the leader's disk".into(), act, purpose))
}

/// Returns true once the lost node is back, which is the last incident of the demo.
fn has_story_ended(cluster: &Cluster) -> bool {
    let Some(started_at) = cluster.incident_started_at else { return false };
    // A node that `:continue` has brought back early belongs to the incident before.
    cluster.problems().iter().any(|problem| {
        problem.family() == Family::NodeLoss
            && problem.resolved_at.is_some()
            && problem
                .since
                .at_latest()
                .is_some_and(|since| since >= started_at.add_nanos(-CLOCK_TOLERANCE))
    })
}

/// Returns the first step that a newcomer can take about `problem`, and its purpose.
fn first_step<'p>(problem: &'p Problem, cluster: &Cluster) -> Option<(ActionKind, &'p str)> {
    if let Some(fix) = problem.fixes.first().filter(|_| !cluster.is_read_only()) {
        return Some((action_for(fix.remedy())?, "fix it"));
    }
    // The editor opens the whole spec, where a newcomer wouldn't know what to change.
    let remedies = problem.remedies.iter().filter(|(remedy, _)| *remedy != Remedy::Edit);
    let mut steps = remedies.filter_map(|(remedy, text)| Some((action_for(*remedy)?, &**text)));
    steps.find(|(act, _)| !(cluster.is_read_only() && action(*act).writes))
}

/// Describes what the demo is waiting for, if any step would only mislead.
fn pending_result(cluster: &Cluster) -> Option<&'static str> {
    let store = cluster.model.store();
    if cluster.active_problems().next().is_none() {
        // The demo opens with an outage that only a request to the site reveals.
        let is_untested = |site| store.site_check(site).is_none();
        let sites = store.wiring().sites();
        let is_starting = cluster.settings.is_demo_paced
            && cluster.settings.thresholds.site_requests != SiteRequests::Never
            && !sites.is_empty()
            && sites.iter().all(is_untested);
        return is_starting.then_some("skep is testing the sites");
    }
    // No key brings a node back, so the user must know that the demo does.
    let has_lost_node = |problem: &Problem| problem.family() == Family::NodeLoss;
    if cluster.settings.is_demo_paced && cluster.active_problems().all(has_lost_node) {
        return Some("A node is down. It will come back by itself within a minute");
    }
    let is_recovering = |problem: &Problem| {
        let service = problem.subject.service().and_then(|id| store.service(id));
        service.is_some_and(|service| {
            service.was_rolled_back() && has_recent_rollout(service, cluster.model.now)
        })
    };
    cluster
        .active_problems()
        .all(is_recovering)
        .then_some("Rolled back. skep turns green once it has seen the recovery")
}

fn hint_line(state: ScreenState<'_>, width: u16) -> Option<Line<'static>> {
    let cluster = state.cluster;
    let mut line = Line::from(Span::styled(" Demo: ", cluster.style(Slot::Title)));
    if let Some(text) = pending_result(cluster) {
        line.push_span(Span::styled(format!("{text} "), cluster.style(Slot::Info)));
        return Some(line);
    }
    let (situation, act, purpose) = suggestion(state)?;
    let verb = if cluster.key_for(act, state.context()).is_some() { "Press" } else { "Enter" };
    line.extend([
        Span::styled(format!("{}. {verb} ", text::clean(&situation)), cluster.style(Slot::Info)),
        Span::styled(cluster.key_hint_in(act, state.context()), cluster.style(Slot::Key)),
    ]);
    let room = usize::from(width).saturating_sub(line.width() + 4);
    let purpose = text::truncate(&format!(" to {} ", text::clean(purpose)), room).into_owned();
    line.push_span(Span::styled(purpose, cluster.style(Slot::Info)));
    Some(line)
}

/// Draws the hint over the pane border in the row `area`, unless it would cover other text.
pub(crate) fn draw(state: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
    let cluster = state.cluster;
    let is_ready = cluster.settings.is_demo && cluster.is_live() && !cluster.is_busy();
    let Some(line) = is_ready.then(|| hint_line(state, area.width)).flatten() else { return };
    let place = Rect { x: area.x + 2, width: line.width() as u16, ..area }.intersection(area);
    if is_blank_border(frame.buffer_mut(), place) {
        frame.render_widget(line, place);
    }
}
