//! Splits the pages of the manual into sections.
//!
//! A comment such as `<!-- help: drain, node drain -->` lists the words that open its section.

use pulldown_cmark::{Event, HeadingLevel, Parser, Tag};

use super::Topic;

const WORDS_START: &str = "<!-- help:";

/// The text from one second-level heading to the next, or the introduction of a page.
#[derive(Clone, Copy, Debug)]
pub struct Section {
    /// The page that contains the section.
    pub topic: &'static Topic,
    pub(super) markdown: &'static str,
}

impl Topic {
    /// Returns the page's introduction, followed by its sections.
    pub fn sections(&'static self) -> Vec<Section> {
        let headings =
            Parser::new(self.markdown).into_offset_iter().filter_map(|(event, range)| {
                matches!(event, Event::Start(Tag::Heading { level: HeadingLevel::H2, .. }))
                    .then_some(range.start)
            });
        let bounds: Vec<_> = [0].into_iter().chain(headings).chain([self.markdown.len()]).collect();
        let section =
            |at: &[usize]| Section { topic: self, markdown: &self.markdown[at[0]..at[1]] };
        bounds.windows(2).map(section).collect()
    }
}

impl Section {
    /// Returns the heading without its markup.
    pub fn title(&self) -> String {
        let heading = self.markdown.lines().next().unwrap_or_default();
        heading.trim_start_matches(['#', ' ']).replace('`', "")
    }

    /// Returns the fragment that links to the section on GitHub.
    pub fn anchor(&self) -> String {
        let mut title = self.title().to_lowercase();
        title.retain(|c| c.is_alphanumeric() || " -_".contains(c));
        title.replace(' ', "-")
    }

    /// Returns the words and phrases that open the section.
    pub fn words(&self) -> impl Iterator<Item = &'static str> + use<> {
        let comments = self.markdown.split(WORDS_START).skip(1);
        let lists = comments.filter_map(|comment| Some(comment.split_once("-->")?.0));
        lists.flat_map(|list| list.split(',')).map(str::trim)
    }

    /// Returns the command that prints the section, or its page if no word opens the section.
    pub(super) fn command(&self) -> String {
        format!("skep help {}", self.words().next().unwrap_or(self.topic.name))
    }
}
