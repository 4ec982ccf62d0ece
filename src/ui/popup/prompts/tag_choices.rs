//! The list of a registry's tags in the prompt for an image.

use std::cmp::Reverse;

use ratatui::text::{Line, Span};
use skep_action::spec::image::image_of;
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{Service, Store, TagError, TagList, image_parts, tags::order};
use skep_config::Slot;
use skep_session::Reply;

use crate::{
    popup::prompts::tag_shortlist::{MAX_ROWS, Shortlist, TagRow},
    state::cluster::Cluster,
    widget::{cursor, text},
};

/// The width of the note `previous`, and of the space around it. A longer note is cut first.
const MIN_NOTE_WIDTH: usize = 12;

#[derive(Debug)]
pub struct TagChoices {
    pub reply: Reply<Result<TagList, TagError>>,
    repository: String,
    /// The tags in display order, or `None` until the registry has responded.
    list: Option<Result<TagList, TagError>>,
    running: String,
    previous: Option<String>,
    /// The rows for the text that the user has typed, or the shortlist.
    rows: Vec<TagRow>,
    /// True if the rows are the result of a search.
    is_filtered: bool,
    /// What the user has typed. An arrow key replaces it in the field, but it still filters.
    typed: String,
    /// The position of the chosen row.
    chosen: Option<usize>,
}

impl TagChoices {
    pub fn new(reply: Reply<Result<TagList, TagError>>, repository: &str) -> Self {
        Self {
            reply,
            repository: repository.to_owned(),
            list: None,
            running: String::new(),
            previous: None,
            rows: Vec::new(),
            is_filtered: false,
            typed: String::new(),
            chosen: None,
        }
    }

    pub fn set_result(
        &mut self,
        result: Result<TagList, TagError>,
        service: &Service,
        store: &Store,
    ) {
        let tag_of = |image: &str| {
            let (repository, tag) = image_parts(image);
            // A digest takes the place of a missing tag.
            (repository == self.repository && !tag.contains(':')).then(|| tag.to_owned())
        };
        let previous_spec =
            service.previous.as_ref().and_then(|spec| serde_json::from_str(spec).ok());
        let running = tag_of(&service.image);
        let previous = previous_spec.and_then(|spec| tag_of(image_of(&spec)?));
        let mut tasks = Vec::from_iter(store.tasks_of(&service.id));
        tasks.shared_sort_by_key(|task| Reverse(task.created));
        let mut used = Vec::new();
        let of_tasks = tasks.iter().filter_map(|task| tag_of(&task.spec.image));
        for tag in running.iter().chain(&previous).cloned().chain(of_tasks) {
            if !used.contains(&tag) {
                used.push(tag);
            }
        }
        self.list = Some(result.map(|mut list| {
            if list.cut_short.is_some() {
                list.tags.extend_from_slice(&used);
            }
            TagList { tags: order(&list.tags, &used), ..list }
        }));
        self.running = running.unwrap_or_default();
        self.previous = previous;
        self.update_rows();
    }

    /// Filters the tags by the text that the user has typed.
    pub fn set_typed(&mut self, text: &str) {
        text.trim().clone_into(&mut self.typed);
        self.chosen = None;
        self.update_rows();
    }

    pub fn all(&self) -> &[String] {
        self.list.iter().flatten().next().map_or(&[], |list| &list.tags)
    }

    /// Lists the tags that match. The user may have typed a part of a tag, or a whole reference.
    fn update_rows(&mut self) {
        let Some(Ok(list)) = &self.list else { return };
        let shortlist = Shortlist {
            tags: &list.tags,
            running: &self.running,
            previous: self.previous.as_deref(),
            is_complete: list.cut_short.is_none(),
        };

        let prefix = format!("{}:", self.repository);
        let part = self.typed.strip_prefix(&prefix).unwrap_or(&self.typed);
        let matching = list.tags.iter().filter(|tag| !part.is_empty() && tag.contains(part));
        let matching = Vec::from_iter(matching.map(|tag| shortlist.plain_row(tag)));

        self.is_filtered = !matching.is_empty() || !prefix.starts_with(&self.typed);
        self.rows = if self.is_filtered { matching } else { shortlist.rows() };
    }

    /// Returns true if the arrow keys belong to the list, which they do while it is on its way.
    pub fn takes_arrows(&self) -> bool {
        self.list.is_none() || !self.rows.is_empty()
    }

    fn running_row(&self) -> Option<usize> {
        self.rows.iter().position(|row| row.tag == self.running)
    }

    /// Moves the choice, and returns the chosen image. The first step starts at the running tag,
    /// except that a step down in the results of a search chooses the top one.
    pub fn step(&mut self, is_down: bool) -> Option<String> {
        let start = self.running_row().filter(|_| !is_down || !self.is_filtered);
        let position = match self.chosen.or(start) {
            Some(position) if is_down => position + 1,
            Some(position) => position.saturating_sub(1),
            None => 0,
        };

        let position = position.min(self.rows.len().checked_sub(1)?);
        self.chosen = Some(position);
        Some(format!("{}:{}", self.repository, self.rows[position].tag))
    }

    /// Returns the rows of tags and a status, in at most `max_height` lines. Their number doesn't
    /// depend on the filter, so that the field stays in place while the user types.
    pub(crate) fn lines(
        &self,
        cluster: &Cluster,
        width: usize,
        max_height: usize,
    ) -> Vec<Line<'static>> {
        // The running tag is listed even if the registry no longer has it.
        let is_unlisted = self.running_row().is_some() && !self.all().contains(&self.running);
        let total = self.all().len() + usize::from(is_unlisted);
        let rows = total.min(MAX_ROWS).min(max_height.saturating_sub(1));

        let focus = self.chosen.or(self.running_row().filter(|_| !self.is_filtered));
        let first = focus.map_or(0, |focus| (focus + 1).saturating_sub(rows));
        let shown = Vec::from_iter(self.rows.iter().enumerate().skip(first).take(rows));
        let tag_width = shown.iter().map(|(_, row)| row.tag.len()).max().unwrap_or(0);
        let tag_width = tag_width.min(width.saturating_sub(MIN_NOTE_WIDTH + 3));

        let row = |(position, TagRow { tag, note }): (usize, &TagRow)| {
            let note = text::truncate(note, width.saturating_sub(tag_width + 6)).into_owned();
            let is_chosen = self.chosen == Some(position);
            let marker = if is_chosen { '›' } else { ' ' };
            let tag = text::pad(&text::truncate(&text::clean(tag), tag_width), tag_width);
            let line = Line::from(vec![
                Span::styled(format!(" {marker} {tag}   "), cluster.style(Slot::Text)),
                Span::styled(note, cluster.style(Slot::Dim)),
            ]);
            if is_chosen { cursor::highlight(line, cluster.theme()) } else { line }
        };
        let mut lines = Vec::from_iter(shown.into_iter().map(row));
        lines.resize(rows, Line::default());
        let status = format!("   {}", text::clean(&self.status()));
        lines.push(Line::styled(
            text::truncate(&status, width).into_owned(),
            cluster.style(Slot::Dim),
        ));
        lines
    }

    fn status(&self) -> String {
        let list = match &self.list {
            None => return "listing the tags…".to_owned(),
            Some(Err(error)) => return format!("no tags: {error}"),
            Some(Ok(list)) => list,
        };
        let mut status = pluralize(list.tags.len(), "tag", "tags");
        if self.is_filtered && self.rows.len() < list.tags.len() {
            status = format!("{} of {status}", self.rows.len());
        }
        match &list.cut_short {
            Some(reason) => format!("{status}, partial: {reason}"),
            None => status,
        }
    }
}
