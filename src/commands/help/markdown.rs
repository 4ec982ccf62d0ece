//! Renders the Markdown of the manual as plain text.
//!
//! The manual uses headings, paragraphs, flat lists, code blocks and tables. Images and HTML
//! comments are omitted, and a link to another page becomes the command that prints its target.

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};

use super::{TOPICS, layout::Page};

pub(super) fn render(markdown: &str, page: &mut Page) {
    let mut events = Parser::new_ext(markdown, Options::ENABLE_TABLES);
    while let Some(event) = events.next() {
        let Event::Start(tag) = event else { continue };
        let content = take_element(&mut events);
        match tag {
            Tag::Heading { level: HeadingLevel::H1, .. } => page.title(&cell_text(content)),
            Tag::Heading { .. } => page.heading(&cell_text(content)),
            Tag::CodeBlock(_) => page.code(&text(content)),
            Tag::List(start) => page.list(start, &children(content, text)),
            Tag::Table(_) => page.table(&children(content, |row| children(row, cell_text))),
            _ => {
                let text = text(content);
                if !text.trim().is_empty() {
                    page.paragraph(&text);
                }
            }
        }
    }
}

/// Consumes the rest of the element that was just opened, and returns its content.
fn take_element<'a>(events: &mut impl Iterator<Item = Event<'a>>) -> Vec<Event<'a>> {
    let mut depth = 1;
    let is_inside = |event: &Event<'a>| {
        match event {
            Event::Start(_) => depth += 1,
            Event::End(_) => depth -= 1,
            _ => {}
        }
        depth > 0
    };
    events.take_while(is_inside).collect()
}

/// Converts each child element: the items of a list, the rows of a table or the cells of a row.
fn children<'a, T>(content: Vec<Event<'a>>, convert: impl Fn(Vec<Event<'a>>) -> T) -> Vec<T> {
    let mut events = content.into_iter();
    std::iter::from_fn(|| events.next().map(|_| convert(take_element(&mut events)))).collect()
}

/// Returns the text of a cell or heading, without backticks if it consists only of code.
fn cell_text(content: Vec<Event<'_>>) -> String {
    let is_code = |event: &Event<'_>| match event {
        Event::Code(_) => true,
        Event::Text(separator) => matches!(separator.trim(), "" | ","),
        _ => false,
    };
    let only_code = content.iter().all(is_code);
    let text = text(content);
    if only_code { text.replace('`', "") } else { text }
}

/// Flattens inline content. Code keeps its backticks, which set keys such as `?` apart from prose.
fn text(content: Vec<Event<'_>>) -> String {
    let mut out = String::new();
    let mut events = content.into_iter();
    while let Some(event) = events.next() {
        match event {
            Event::Text(text) => out += &text,
            Event::Code(code) => out += &format!("`{code}`"),
            Event::SoftBreak | Event::HardBreak | Event::End(TagEnd::Paragraph) => out.push(' '),
            Event::Start(Tag::Image { .. }) => drop(take_element(&mut events)),
            Event::Start(Tag::Link { dest_url, .. }) => {
                out += &text(take_element(&mut events));
                out += &link_target(&dest_url);
            }
            _ => {}
        }
    }
    out
}

/// Returns the text that follows a link's label. Links to source files get none.
fn link_target(url: &str) -> String {
    if url.contains("://") {
        return format!(" ({url})");
    }
    let (path, anchor) = url.split_once('#').unwrap_or((url, ""));
    let name = path.rsplit('/').next().and_then(|file| file.strip_suffix(".md"));
    let Some(topic) = TOPICS.iter().find(|topic| Some(topic.name) == name) else {
        return String::new();
    };
    match topic.sections().iter().find(|section| section.anchor() == anchor) {
        Some(section) => format!(" ({})", section.command()),
        None => format!(" (skep help {})", topic.name),
    }
}

#[cfg(test)]
mod tests {
    use super::Page;

    fn render(markdown: &str) -> String {
        let mut page = Page::default();
        super::render(markdown, &mut page);
        page.into_string()
    }

    #[test]
    fn blocks_are_laid_out() {
        let markdown = "# Title\n\nPress\n`?`.\n\n## Steps\n\n1. One\n2. \
            Two\n\n```sh\nskep\n```\n\n| Key | Action |\n|---|---|\n| `j` `Down` | Move `down` |\n";
        let expected = "Title\n=====\n\n  Press `?`.\n\nSteps\n-----\n\n  1. One\n  2. Two\n\n    \
                        skep\n\n  Key     Action\n  ------  -----------\n  j Down  Move `down`\n";
        assert_eq!(render(markdown), expected);
    }

    #[test]
    fn link_to_a_page_becomes_a_help_command() {
        assert_eq!(render("See [Logs](../guides/logs.md)."), "  See Logs (skep help logs).\n");
        assert_eq!(render("[It](install.md#upgrade-skep)"), "  It (skep help upgrade)\n");
        assert_eq!(render("See [this file](../CONTRIBUTING.md)."), "  See this file.\n");
    }

    #[test]
    fn images_and_comments_are_omitted() {
        assert_eq!(render("![Alt](a.svg)\n\n<!-- marker -->\n\nText"), "  Text\n");
    }
}
