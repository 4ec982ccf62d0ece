//! The popup that shows the result of a network check.

use crossterm::event::KeyEvent;
use ratatui::{Frame, layout::Rect, text::Line};
use skep_action::plan::{ApprovedProbes, ProbePlan};
use skep_cluster::{Network, NetworkId};
use skep_config::Slot;
use skep_session::{Reply, Session};
use skep_triage::checks::network_check::{LineStyle, NetworkReport, NetworkStatus};

use crate::{
    actions::{ActionKind, KeyContext},
    pane::scroll::Scroll,
    popup::{
        behavior::{PopupBehavior, Reaction, redraw},
        plan::{ConfirmDialog, PlanSheet},
        request::{OperatorRequest, PopupRequest},
        review::ProbeReview,
    },
    screen::screen_state::ScreenState,
    state::cluster::Cluster,
    table::rows::Navigable,
};

const MAX_WIDTH: u16 = 100;

/// Shows the check of one network.
#[derive(Debug)]
pub struct NetworkCheckPopup {
    network: NetworkId,
    name: String,
    reply: Reply<Result<Box<NetworkReport>, String>>,
    /// The result, or `None` while a request is pending.
    result: Option<Result<Box<NetworkReport>, String>>,
    is_probing: bool,
    scroll: Scroll,
}

impl NetworkCheckPopup {
    /// Requests a check that only reads.
    pub(crate) fn start(cluster: &mut Cluster, network: &Network) -> Self {
        Self {
            network: network.id.clone(),
            name: network.name.to_string(),
            reply: cluster.call(Session::check_network, (network.id.clone(), None)),
            result: None,
            is_probing: false,
            scroll: Scroll::default(),
        }
    }

    fn plan_probe(&self, cluster: &Cluster) -> Result<ProbeReview, String> {
        let grant = cluster.settings.shell.as_ref();
        let grant = grant.ok_or("Read-only: running commands in containers is disabled.")?;
        let store = cluster.model.live();
        let network =
            store.network(self.network.as_str()).ok_or("This network no longer exists.")?;
        let plan = ProbePlan::new(grant, &[network], store).map_err(|error| error.to_string())?;
        if plan.is_empty() {
            return Err("A probe needs a running task on this network.".into());
        }
        Ok(ProbeReview { plan, network: self.name.clone() })
    }

    pub(crate) fn start_probe(&mut self, approved: ApprovedProbes, cluster: &mut Cluster) {
        self.result = None;
        self.is_probing = true;
        self.scroll = Scroll::default();
        self.reply = cluster.call(Session::check_network, (self.network.clone(), Some(approved)));
    }

    fn result_lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let mut sheet = PlanSheet::new(cluster, width);
        match &self.result {
            None if self.is_probing => sheet.paragraph(0, "Probing from each node…", Slot::Busy),
            None => sheet.paragraph(0, "Reading each node's view of the network…", Slot::Busy),
            Some(Err(reason)) => sheet.paragraph(0, reason, Slot::Critical),
            Some(Ok(report)) if report.networks.is_empty() => {
                sheet.paragraph(0, "This network no longer exists.", Slot::Warn);
            }
            Some(Ok(report)) => {
                for (style, text) in report.lines(width) {
                    add_line(&mut sheet, style, text);
                }
                if !report.is_probed {
                    let note = "No packets were sent. A probe tests port 4789, the MTU and DNS.";
                    sheet.paragraph(0, note, Slot::Dim);
                }
            }
        }
        sheet.lines
    }
}

fn add_line(sheet: &mut PlanSheet<'_>, style: LineStyle, text: String) {
    let (indent, slot) = match style {
        LineStyle::Matrix => {
            return sheet.lines.push(Line::styled(text, sheet.cluster.style(Slot::Text)));
        }
        LineStyle::Heading(NetworkStatus::Healthy) => (0, Slot::Ok),
        LineStyle::Heading(NetworkStatus::Unknown) => (0, Slot::Warn),
        LineStyle::Heading(NetworkStatus::Unhealthy) => (0, Slot::Critical),
        LineStyle::Issue => (0, Slot::Warn),
        LineStyle::Hint => (2, Slot::Text),
        LineStyle::Note => (0, Slot::Dim),
    };
    sheet.paragraph(indent, &text, slot);
}

impl PopupBehavior for NetworkCheckPopup {
    fn receive(&mut self, _: &mut Cluster) {
        if let Some(result) = self.reply.take() {
            self.result = Some(result);
        }
    }

    fn key(&mut self, key: &KeyEvent, below: ScreenState<'_>) -> Reaction {
        let cluster = below.cluster;
        match cluster.settings.keymap.lookup(KeyContext::Plan, key).map(|action| action.kind) {
            Some(ActionKind::Redraw) => return redraw(),
            Some(ActionKind::Back) => return Reaction::Cancel,
            Some(ActionKind::ProbeNetwork) if self.result.is_some() => {
                return match self.plan_probe(cluster) {
                    Ok(probe) => Reaction::stay_and(OperatorRequest::review(probe)),
                    Err(reason) => Reaction::stay_and(PopupRequest::ShowToast(reason)),
                };
            }
            Some(act) => _ = self.scroll.navigate(act),
            None => {}
        }
        Reaction::Stay
    }

    fn draw(&self, below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = below.cluster;
        let width = (area.width - 4).min(MAX_WIDTH);
        let lines = self.result_lines(cluster, usize::from(width) - 4);
        let can_probe = self.result.is_some() && !cluster.is_read_only();
        let probe_key = cluster.key_for(ActionKind::ProbeNetwork, KeyContext::Plan);
        let keys = probe_key.filter(|_| can_probe).map(|key| (key, "probe".to_owned()));
        let dialog = ConfirmDialog {
            title: format!("Network check: {}", self.name),
            width,
            lines,
            scroll: &self.scroll,
            prompt: None,
            keys: keys.into_iter().collect(),
        };
        dialog.draw(below, frame, area);
    }
}
