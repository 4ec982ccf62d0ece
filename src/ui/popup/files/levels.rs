//! The state of each level of the file browser.

use skep_action::{
    plan::{task::RemotePath, transfer::Site},
    spec::mask_file,
};
use skep_base::text::{filter::Filter, format_bytes};
use skep_cluster::volumes::{DirectoryListing, FileStart, MAX_PREVIEW_BYTES, VolumeFile};

use crate::{
    pane::{scroll::Scroll, search::PageSearch},
    screen::preview::config::{MAX_LINE_CHARS, previewed_text},
    table::Table,
};

/// One copy of the volume.
#[derive(Debug)]
pub(crate) struct CopyRow {
    pub site: Site,
    /// Whether the copy is current or stale, if that is known.
    pub status: &'static str,
}

#[derive(Debug)]
pub(super) struct Directory {
    pub path: RemotePath,
    pub listing: DirectoryListing,
    pub filter: Filter,
    /// The indexes of the entries that pass the filter.
    pub table: Table<usize>,
}

impl Directory {
    pub fn new(path: RemotePath, listing: DirectoryListing) -> Self {
        let count = listing.files.len();
        Self { path, listing, filter: Filter::default(), table: Table::of_indexes(0..count) }
    }

    pub fn set_filter(&mut self, text: &str) {
        self.filter = Filter::new(text);
        let files = &self.listing.files;
        let passes = |index: &usize| self.filter.passes(std::iter::once(&files[*index].name));
        self.table = Table::of_indexes((0..files.len()).filter(passes));
    }

    pub fn selected(&self) -> Option<&VolumeFile> {
        self.listing.files.get(*self.table.current()?)
    }
}

#[derive(Debug)]
pub(super) struct FilePreview {
    pub path: RemotePath,
    masked: Vec<String>,
    revealed: Vec<String>,
    pub is_revealed: bool,
    /// States what the preview leaves out.
    pub note: Option<String>,
    pub scroll: Scroll,
    pub search: PageSearch,
}

impl FilePreview {
    pub fn new(path: RemotePath, start: &FileStart) -> Self {
        let text = previewed_text(start.text().unwrap_or_default());
        Self {
            path,
            masked: mask_file(&text),
            revealed: text.lines().map(str::to_owned).collect(),
            is_revealed: false,
            note: describe_omissions(start),
            scroll: Scroll::default(),
            search: PageSearch::default(),
        }
    }

    pub fn lines(&self) -> &[String] {
        if self.is_revealed { &self.revealed } else { &self.masked }
    }
}

fn describe_omissions(start: &FileStart) -> Option<String> {
    let size = format_bytes(start.size);
    let Some(text) = start.text() else {
        return Some(format!("This binary file of {size} has no preview."));
    };

    let mut notes = Vec::new();
    if text.is_empty() {
        notes.push("The file is empty.".to_owned());
    }
    if !start.is_whole() {
        notes.push(format!(
            "Only the first {} of {size} are shown.",
            format_bytes(MAX_PREVIEW_BYTES as u64)
        ));
    }
    if text.lines().any(|line| line.chars().count() > MAX_LINE_CHARS) {
        notes.push(format!("Lines are cut at {MAX_LINE_CHARS} characters."));
    }
    (!notes.is_empty()).then(|| notes.join(" "))
}
