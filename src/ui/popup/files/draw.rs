//! Draws the file browser.

use ratatui::{Frame, layout::Rect, text::Line};
use skep_action::plan::task::ReadKind;
use skep_base::text::pluralize;
use skep_cluster::volumes::{FileKind, VolumeFile};
use skep_config::Slot;

use super::{
    FileBrowser,
    levels::{CopyRow, FilePreview},
};
use crate::{
    actions::{ActionKind, KeyContext},
    pane::{clear, draw_border, draw_lines, draw_rows},
    popup::behavior::{key_hints, title},
    state::cluster::Cluster,
    table::columns::{Cell, Column, column},
    widget::text,
};

const MAX_STATUS_ROWS: usize = 3;

pub(super) fn draw(browser: &FileBrowser, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    clear(cluster, frame, area);
    let heading = heading(browser, cluster, usize::from(area.width).saturating_sub(6));
    let inner = draw_border(cluster, frame, area, title(cluster, &heading), true);

    let mut footer = Vec::new();
    if let Some((status, slot)) = status(browser) {
        let status = text::clean(&status);
        let rows = text::wrap_words(&status, usize::from(inner.width).saturating_sub(2).max(1));
        let line = |row| Line::styled(format!(" {row}"), cluster.style(slot));
        footer.extend(rows.take(MAX_STATUS_ROWS).map(line));
    }
    footer.push(keys(browser, cluster));
    let body = Rect { height: inner.height.saturating_sub(footer.len() as u16), ..inner };
    draw_lines(
        frame,
        Rect { y: body.bottom(), height: inner.height - body.height, ..inner },
        footer,
    );

    if let Some(file) = &browser.file {
        draw_file(file, cluster, frame, body);
    } else if let Some(directory) = browser.directories.last() {
        let file = |row: &usize| directory.listing.files.get(*row);
        draw_rows(cluster, frame, body, (&directory.table, FILE_COLUMNS, true), file);
    } else {
        let copy = |row: &usize| browser.copies.get(*row);
        draw_rows(cluster, frame, body, (&browser.copy_table, COPY_COLUMNS, true), copy);
    }
}

/// Returns the volume, its node and the open path. The start of the path is cut first.
fn heading(browser: &FileBrowser, cluster: &Cluster, width: usize) -> String {
    let volume = text::clean(&browser.volume);
    let directory = browser.directories.last().map(|directory| &directory.path);
    let path = browser.file.as_ref().map(|file| &file.path).or(directory);
    let Some((path, copy)) = path.zip(browser.selected_copy()) else {
        return format!("Files of {volume}");
    };

    let node = text::clean(cluster.model.names.node(&copy.site.name));
    let path = text::clean(path.as_str());
    let place_width = text::width(&node) + " on   ".len();
    let volume_width = width.saturating_sub(place_width + text::width(&path).min(width / 3));
    let volume = cluster.model.names.title(&volume, volume_width);
    let path = text::end(&path, width.saturating_sub(place_width + text::width(&volume)));
    format!("{volume} on {node}  {path}")
}

/// Returns the progress of a read, its result, or else what the screen leaves out.
fn status(browser: &FileBrowser) -> Option<(String, Slot)> {
    if let Some(running) = &browser.running {
        let verb =
            if matches!(running.read.kind, ReadKind::CopyTo(_)) { "Copying" } else { "Reading" };
        let mut status = format!("{verb} {}…", running.read.path.as_str());
        status.extend(running.progress.map(|progress| format!(" {progress}")));
        status.extend(running.status.as_ref().map(|detail| format!(" ({detail})")));
        return Some((status, Slot::Busy));
    }
    if browser.message.is_some() {
        return browser.message.clone();
    }
    if let Some(file) = &browser.file {
        return file.note.clone().map(|note| (note, Slot::Info));
    }

    let directory = browser.directories.last()?;
    let mut count = pluralize(directory.listing.files.len(), "entry", "entries");
    if !directory.filter.is_empty() {
        count = format!("{} of {count} match /{}", directory.table.total, directory.filter.text);
    }
    Some(match directory.listing.limit {
        Some(limit) => (format!("{count}. {}", limit.describe()), Slot::Warn),
        None => (count, Slot::Dim),
    })
}

fn keys(browser: &FileBrowser, cluster: &Cluster) -> Line<'static> {
    let key = |action| cluster.key_for(action, KeyContext::Page);
    let mut hints = Vec::new();
    if browser.running.is_some() {
        hints.push((key(ActionKind::Back), "cancel"));
    } else {
        hints.push(match &browser.file {
            Some(file) if file.is_revealed => (key(ActionKind::Reveal), "hide"),
            Some(_) => (key(ActionKind::Reveal), "reveal"),
            None => (Some("Enter".to_owned()), "open"),
        });
        hints.extend([
            (key(ActionKind::CopyPage), "copy out"),
            (key(ActionKind::Filter), if browser.file.is_some() { "search" } else { "filter" }),
            (key(ActionKind::Back), "back"),
            (key(ActionKind::Help), "help"),
        ]);
    }
    let bound = hints.iter().filter_map(|(key, label)| Some((key.as_deref()?, *label)));
    key_hints(cluster, &Vec::from_iter(bound))
}

fn draw_file(file: &FilePreview, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let width = usize::from(area.width).saturating_sub(2).max(1);
    let mut lines = Vec::new();
    for line in file.lines() {
        let line = text::clean(line);
        let count = lines.len();
        let row = |row| Line::styled(format!(" {row}"), cluster.style(Slot::Text));
        lines.extend(text::hard_wrap(&line, width).map(row));
        if lines.len() == count {
            lines.push(Line::default());
        }
    }
    file.search.draw(frame, area, lines, &file.scroll);
}

const COPY_COLUMNS: &[Column<CopyRow>] = &[
    column("NODE", 4..=63).cells(|copy, _| Cell::node(&*copy.site.name, Slot::Text)),
    column("COPY", 4..=23).cells(|copy, _| Cell::dim(copy.status)),
];

const FILE_COLUMNS: &[Column<VolumeFile>] = &[
    column("NAME", 24..=80).cells(|file, _| name_cell(file)),
    column("SIZE", 9..=9).right().cells(|file, _| Cell::text(file.size_text())),
    column("MODIFIED", 8..=12)
        .cells(|file, m| Cell::text(file.modified.format_time_or_date(m.now))),
    column("OWNER", 5..=11).priority(1).cells(|file, _| Cell::text(file.owner())),
    column("MODE", 4..=4).priority(2).cells(|file, _| Cell::text(format!("{:04o}", file.mode))),
];

fn name_cell(file: &VolumeFile) -> Cell<'_> {
    let slot = match file.kind {
        FileKind::Directory => Slot::Info,
        FileKind::File => Slot::Text,
        FileKind::Link | FileKind::Special => Slot::Dim,
    };
    Cell::new(file.label(), slot)
        .with_short_form(|width| fit_name(&text::clean(&file.label()), width))
}

/// Cuts the middle of a file's name, because numbered files differ at the end.
fn fit_name(name: &str, width: usize) -> String {
    if text::width(name) <= width {
        return name.to_owned();
    }
    let start = text::fitting_prefix(name, width / 2);
    format!("{start}{}", text::end(name, width - text::width(start)))
}
