//! The list of a registry's tags in the prompt for an image.

use std::cmp::Reverse;

use ratatui::text::{Line, Span};
use skep_action::spec::image::image_of;
use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{Service, Store, TagError, TagList, image_parts};
use skep_config::Slot;
use skep_session::Token;

use super::tag_order::order;
use crate::{
    app::cluster::Cluster,
    widget::{cursor, text},
};

/// The number of tags that are visible at a time.
const MAX_ROWS: usize = 8;
/// The width of the longest note, `previous`, and of the space around it.
const NOTE_WIDTH: usize = 12;

#[derive(Debug)]
pub struct TagChoices {
    pub token: Token,
    repository: String,
    /// The tags in display order, or `None` until the registry has responded.
    list: Option<Result<TagList, TagError>>,
    running: String,
    previous: Option<String>,
    /// What the user has typed. An arrow key replaces it in the field, but it still filters.
    typed: String,
    /// The position of the chosen tag among those that match.
    chosen: Option<usize>,
}

impl TagChoices {
    pub fn new(token: Token, repository: &str) -> Self {
        Self {
            token,
            repository: repository.to_owned(),
            list: None,
            running: String::new(),
            previous: None,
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
            TagList { tags: order(list.tags, &used), ..list }
        }));
        self.running = running.unwrap_or_default();
        self.previous = previous;
    }

    /// Filters the tags by the text that the user has typed.
    pub fn set_typed(&mut self, text: &str) {
        text.trim().clone_into(&mut self.typed);
        self.chosen = None;
    }

    pub fn all(&self) -> &[String] {
        self.list.iter().flatten().next().map_or(&[], |list| &list.tags)
    }

    /// Returns the tags that match. The user may have typed a part of a tag, or a whole reference.
    fn matching(&self) -> Vec<&str> {
        let prefix = format!("{}:", self.repository);
        let part = self.typed.strip_prefix(&prefix).unwrap_or(&self.typed);
        let all = self.all().iter().map(String::as_str);
        let matching = Vec::from_iter(all.clone().filter(|tag| tag.contains(part)));
        if matching.is_empty() && prefix.starts_with(&self.typed) {
            all.collect()
        } else {
            matching
        }
    }

    /// Returns true if the arrow keys belong to the list, which they do while it is on its way.
    pub fn takes_arrows(&self) -> bool {
        self.list.is_none() || !self.matching().is_empty()
    }

    /// Moves the choice, and returns the chosen image. The first step down chooses the top tag, and
    /// the first step up the one above the running tag, which is the next version.
    pub fn step(&mut self, is_down: bool) -> Option<String> {
        let matching = self.matching();
        let position = match self.chosen {
            Some(position) if is_down => position + 1,
            Some(position) => position.saturating_sub(1),
            None if is_down => 0,
            None => {
                matching.iter().position(|tag| *tag == self.running).unwrap_or(0).saturating_sub(1)
            }
        };
        let position = position.min(matching.len().checked_sub(1)?);
        let image = format!("{}:{}", self.repository, matching[position]);
        self.chosen = Some(position);
        Some(image)
    }

    /// Returns the rows of tags and a status, in at most `max_height` lines. Their number doesn't
    /// depend on the filter, so that the field stays in place while the user types.
    pub(crate) fn lines(
        &self,
        cluster: &Cluster,
        width: usize,
        max_height: usize,
    ) -> Vec<Line<'static>> {
        let matching = self.matching();
        let rows = self.all().len().min(MAX_ROWS).min(max_height.saturating_sub(1));
        let first = self.chosen.map_or(0, |chosen| (chosen + 1).saturating_sub(rows));
        let shown = Vec::from_iter(matching.iter().enumerate().skip(first).take(rows));
        let tag_width = shown.iter().map(|(_, tag)| tag.len()).max().unwrap_or(0);
        let tag_width = tag_width.min(width.saturating_sub(NOTE_WIDTH + 3));
        let row = |(position, tag): (usize, &&str)| {
            let note = match *tag {
                tag if tag == self.running => "running",
                tag if Some(tag) == self.previous.as_deref() => "previous",
                _ => "",
            };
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
        let status = format!("   {}", text::clean(&self.status(matching.len())));
        lines.push(Line::styled(
            text::truncate(&status, width).into_owned(),
            cluster.style(Slot::Dim),
        ));
        lines
    }

    fn status(&self, matching: usize) -> String {
        let list = match &self.list {
            None => return "listing the tags…".to_owned(),
            Some(Err(error)) => return format!("no tags: {error}"),
            Some(Ok(list)) => list,
        };
        let mut status = pluralize(list.tags.len(), "tag", "tags");
        if matching < list.tags.len() {
            status = format!("{matching} of {status}");
        }
        match &list.cut_short {
            Some(reason) => format!("{status}, partial: {reason}"),
            None => status,
        }
    }
}
