//! The screens of the UI. Each module holds one screen's state, rows, key handling, and drawing.
//! Screens are registered only in [`crate::actions::views`].

pub(crate) mod all;
pub(crate) mod availability;
pub(crate) mod clusters;
pub(crate) mod configs;
pub(crate) mod containers;
pub(crate) mod describe;
pub(crate) mod errors;
pub(crate) mod events;
#[cfg(test)]
pub(crate) mod fixture;
pub(crate) mod forwards;
pub(crate) mod generic_list;
pub(crate) mod images;
mod list_pane;
pub(crate) mod logs;
pub(crate) mod map;
pub(crate) mod navigate;
pub(crate) mod networks;
pub(crate) mod nodes;
pub(crate) mod overview;
pub(crate) mod preview;
pub(crate) mod problems;
pub(crate) mod registry;
pub(crate) mod screen_state;
pub(crate) mod secrets;
pub(crate) mod services;
pub(crate) mod sibling_tabs;
pub(crate) mod sites;
pub(crate) mod stacks;
pub(crate) mod tasks;
pub(crate) mod tiny;
pub(crate) mod usage;
pub(crate) mod volumes;
pub(crate) mod wall;

use ratatui::{
    Frame,
    layout::{Position, Rect},
};
use skep_cluster::{NodeId, ServiceId, Subject, TaskId, Timestamp, grant::ClusterNo};

use crate::{
    actions::{ActionKind, KeyContext, views::View},
    state::{cluster::Cluster, effect::Effect},
    table::rows::{Navigable, Rows},
    widget::text,
};

/// The context passed to a screen: the clusters, and the screen's position in the layout.
#[derive(Clone, Copy)]
pub(crate) struct Cx<'a> {
    /// All clusters, including those that are not open.
    pub clusters: &'a [Cluster],
    /// The cluster being shown.
    pub cluster: &'a Cluster,
    /// Whether the screen has keyboard focus.
    pub focused: bool,
    /// Whether the screen fills the body instead of being a pane of the Overview.
    pub is_full_size: bool,
    /// The object that the screen is limited to: the service or node selected on the Overview, or
    /// the node whose disk is listed.
    pub parent: Option<&'a Subject>,
}

impl<'a> Cx<'a> {
    /// Creates the context for a focused, full-size screen.
    pub fn new(clusters: &'a [Cluster], index: usize) -> Self {
        let cluster = &clusters[index];
        Self { clusters, cluster, focused: true, is_full_size: true, parent: None }
    }

    /// Returns the node that the screen is limited to.
    pub fn node(&self) -> Option<&'a NodeId> {
        let Subject::Node(node) = self.parent? else { return None };
        Some(node)
    }

    /// Returns `title` with the name of that node, which leaves room for tabs in `area`.
    pub fn title_on_node(&self, title: &str, area: Rect) -> String {
        let Some(node) = self.node() else { return title.to_owned() };
        let name = text::clean(self.cluster.model.node_name(node));
        format!("{title} on {}", text::end(&name, usize::from(area.width).saturating_sub(55)))
    }

    /// Returns the open clusters.
    pub fn open_clusters(&self) -> impl DoubleEndedIterator<Item = &'a Cluster> + Clone + use<'a> {
        self.clusters.iter().filter(|cluster| cluster.is_open)
    }
}

/// The number of objects on a screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Count {
    /// The screen has no countable objects.
    Uncounted,
    /// The objects have not been listed.
    Unknown,
    Of(usize),
}

impl Count {
    /// Returns `number` if `is_known` is true, and `Unknown` otherwise.
    pub fn if_known(is_known: bool, number: usize) -> Self {
        if is_known { Self::Of(number) } else { Self::Unknown }
    }
}

/// The result of passing an action to a screen.
pub(crate) enum Handled {
    /// The screen does not handle this action.
    No,
    /// The screen handled the action.
    Yes,
    /// The caller must perform a follow-up action.
    FollowUp(FollowUp),
}

/// A follow-up action that a screen can't perform itself.
pub(crate) enum FollowUp {
    /// Opens the logs of all services that have problems.
    OpenProblemLogs,
    /// Acknowledges, mutes or silences a problem, depending on the action, or undoes that.
    Suppress(ActionKind, Box<skep_triage::Problem>),
    /// Starts one of a problem's steps.
    Step(Box<skep_triage::NextStep>),
    /// Opens the log of a service at the line that one of its tasks logged at this time.
    OpenLogAt(ServiceId, TaskId, Timestamp),
    /// Opens the requests of a site in an access log.
    OpenRequests(sites::RequestLines),
    /// Plans the update that turns on the rotation of a service's log.
    RotateLog(ServiceId),
    /// Traces a request to this URL.
    Reach(String),
    /// Switches to another screen.
    Go(View),
    /// Prompts for text to highlight, starting with the given text.
    PromptHighlight(String),
    /// Switches to a cluster, and optionally jumps to an object in it.
    Open(ClusterNo, Option<Subject>),
}

/// A screen that shows either one cluster or all clusters.
pub(crate) trait Screen {
    /// Returns the context used to look up key bindings.
    fn context(&self) -> KeyContext {
        KeyContext::Table
    }

    /// Rebuilds the rows if the underlying data has changed.
    fn refresh(&mut self, cx: Cx<'_>);

    /// Advances timers while the screen is visible, and returns the effects to run.
    fn tick(&mut self, _cx: Cx<'_>) -> Vec<Effect> {
        Vec::new()
    }

    /// Returns true while the rows are still arriving, and their order is preliminary.
    fn is_filling(&self, cluster: &Cluster) -> bool {
        !cluster.model.store().is_loaded()
    }

    /// Forces the next refresh to rebuild the rows.
    fn invalidate(&mut self) {}

    /// Returns true if the screen fills the terminal, hiding the header and footer.
    fn is_fullscreen(&self) -> bool {
        false
    }

    /// Returns true if cluster updates trigger a redraw.
    /// Otherwise, the screen is redrawn on a timer.
    fn redraws_on_update(&self) -> bool {
        true
    }

    /// Returns the number of lines that the rows and the notes below them need.
    fn content_height(&self) -> usize {
        self.rows().map_or(0, |rows| rows.row_count())
    }

    /// Returns the footer's key hints, or `None` to use the defaults from the action table.
    fn footer(&self) -> Option<&'static [(ActionKind, &'static str)]> {
        None
    }

    /// Returns the footer's label for `act` if the label depends on the state of the screen.
    fn footer_label(&self, _act: ActionKind) -> Option<&'static str> {
        None
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect);

    /// Returns the screen's list, if it has one.
    fn rows(&self) -> Option<&dyn Rows>;

    fn rows_mut(&mut self) -> Option<&mut dyn Rows>;

    /// Returns the widget that the navigation keys control.
    fn navigable_mut(&mut self) -> Option<&mut dyn Navigable> {
        self.rows_mut().map(|rows| rows as &mut dyn Navigable)
    }

    /// Returns the object under the cursor.
    fn subject(&self, cluster: &Cluster) -> Option<Subject>;

    /// Moves the cursor to an object, which may not be listed until the next refresh.
    fn select(&mut self, _subject: &Subject, _cluster: &Cluster) {}

    /// Returns the objects that an action applies to: the marked ones, or the one under the cursor.
    fn action_targets(&self, cluster: &Cluster) -> Vec<Subject> {
        self.subject(cluster).into_iter().collect()
    }

    /// Returns the name of the image under the cursor. Images are not Swarm objects.
    fn selected_image(&self) -> Option<String> {
        None
    }

    /// Returns the number of objects on the screen.
    fn count(&self, _cluster: &Cluster) -> Count {
        Count::Uncounted
    }

    /// Appends the services that the session should keep up to date for this screen.
    fn collect_polled_services(&self, _cx: Cx<'_>, _wanted: &mut Vec<ServiceId>) {}

    /// Returns the objects whose usage the screen shows or sorts by, most important first.
    fn sampled_subjects(&self, _cx: Cx<'_>) -> Vec<Subject> {
        Vec::new()
    }

    /// Handles a screen-specific action.
    fn handle_action(&mut self, _act: ActionKind, _cluster: &mut Cluster) -> Handled {
        Handled::No
    }

    /// Returns whether an action would have any effect, or `None` if the screen doesn't handle it.
    fn is_action_enabled(&self, _act: ActionKind, _cluster: &Cluster) -> Option<bool> {
        None
    }

    /// Returns false if the user has stopped the screen from scrolling to new entries.
    fn is_following(&self) -> bool {
        true
    }

    /// Handles Esc by clearing the innermost state, such as a filter. Returns false if there is
    /// nothing to clear.
    fn handle_escape(&mut self) -> bool {
        match self.rows_mut() {
            Some(rows) if !rows.filter_text().is_empty() => {
                rows.set_filter("");
                true
            }
            _ => false,
        }
    }

    /// Returns true if [`Screen::handle_escape`] has something to clear.
    fn handles_escape(&self) -> bool {
        self.rows().is_some_and(|rows| !rows.filter_text().is_empty())
    }

    /// Called when the screen is shown. `_again` is true if the user returned to it with Esc.
    fn on_open(&mut self, _again: bool, _cluster: &Cluster) {}

    /// Moves the cursor to the object at a screen position. Returns false if there is none.
    fn click_at(&mut self, position: Position) -> bool {
        self.click(position.y)
    }

    /// Moves the cursor to the row at terminal line `line`. Returns false if there is no row there.
    fn click(&mut self, line: u16) -> bool {
        self.rows_mut().is_some_and(|rows| rows.click(line))
    }
}
