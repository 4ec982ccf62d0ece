//! Finds the part of the manual that answers `skep help WORDS`.

use std::cmp::Reverse;

use skep_base::sort::SharedSort;

use super::{Section, TOPICS, Topic, layout::Page, markdown};

/// Longer queries match nothing.
const MAX_QUERY_BYTES: usize = 200;
const MAX_RESULTS: usize = 8;
/// The words that a question such as "how do I drain a node" doesn't need.
const FILLER: [&str; 24] = [
    "a", "an", "are", "can", "do", "does", "for", "from", "how", "i", "in", "into", "is", "it",
    "my", "of", "on", "skep", "the", "to", "what", "where", "why", "with",
];

/// A part of the manual that matches a query.
#[derive(Debug)]
pub enum Answer {
    /// The query is the name of a page.
    Page(&'static Topic),
    /// The query names a section, or contains words that do. The other sections also match.
    Section(Section, Vec<Section>),
    /// The query is a rule, an action, a setting or another name. Each section has a table that
    /// defines the name, which is given as Markdown without its other rows.
    Definitions(Vec<(Section, String)>),
    /// The query is a key. Each paragraph describes one of its actions.
    Key(Vec<String>),
    /// The sections that mention every word of the query, best first.
    Mentions(Vec<Section>),
}

/// Returns the best answer to `query`, or `None` if the manual doesn't mention it.
pub fn look_up(query: &str) -> Option<Answer> {
    if query.len() > MAX_QUERY_BYTES {
        return None;
    }
    let sections: Vec<Section> = TOPICS.iter().flat_map(Topic::sections).collect();
    if let Some(answer) = key(&sections, query.trim()) {
        return Some(answer);
    }
    let query = query.trim().trim_start_matches(':').to_lowercase();
    let named = |matches: &dyn Fn(&str) -> bool| {
        let page = TOPICS.iter().find(|topic| matches(topic.name)).map(Answer::Page);
        let section = || sections.iter().find(|section| section.words().any(matches));
        page.or_else(|| Some(Answer::Section(*section()?, Vec::new())))
    };
    let command = || {
        let title = format!("skep {query}");
        Some(Answer::Section(*sections.iter().find(|s| s.title() == title)?, Vec::new()))
    };
    let wanted = terms(&query);
    let has_the_same_terms = |name: &str| !wanted.is_empty() && terms(name) == wanted;
    // The guide to `secrets` says more than the reference of `skep secret`.
    let guide = || TOPICS.iter().find(|topic| has_the_same_terms(topic.name)).map(Answer::Page);
    named(&|name| name == query)
        .or_else(guide)
        .or_else(command)
        .or_else(|| definitions(&sections, &query))
        .or_else(|| named(&has_the_same_terms))
        .or_else(|| search(&sections, &wanted))
}

/// Splits `text` into lowercase words without filler and without a plural ending.
fn terms(text: &str) -> Vec<String> {
    let text = text.to_lowercase();
    let words = text.split(|c: char| !c.is_alphanumeric());
    let words = words.filter(|word| !word.is_empty() && !FILLER.contains(word));
    words.map(|word| word.strip_suffix('s').unwrap_or(word).to_owned()).collect()
}

/// Returns the default actions of a key. Unlike other queries, keys are case-sensitive.
fn key(sections: &[Section], name: &str) -> Option<Answer> {
    // The same column has the palette command of an action without a key.
    if name.len() > 1 && name.starts_with(':') {
        return None;
    }
    let code = format!("`{name}`");
    let mut actions = Vec::new();
    for section in sections.iter().filter(|section| section.topic.name == "keys") {
        for row in section.markdown.lines() {
            if let [_, keys, id, description, _] = Vec::from_iter(row.split('|').map(str::trim))[..]
                && keys.split(' ').any(|key| key == code)
            {
                let place = section.title();
                let id = id.trim_matches('`');
                actions.push(format!("{code}: {description}. {place}. See `skep help {id}`."));
            }
        }
    }
    (!actions.is_empty()).then_some(Answer::Key(actions))
}

/// Returns the table rows that have `name` in one of their first two columns.
fn definitions(sections: &[Section], name: &str) -> Option<Answer> {
    let code = format!("`{name}`");
    let defines = |row: &&str| row.split('|').take(3).any(|cell| cell.trim() == code);
    let mut found = Vec::new();
    for section in sections {
        for table in section.markdown.split("\n\n").filter(|block| block.starts_with('|')) {
            let lines: Vec<&str> = table.lines().collect();
            let Some((header, rows)) = lines.split_at_checked(2) else { continue };
            let rows: Vec<&str> = rows.iter().copied().filter(defines).collect();
            if !rows.is_empty() {
                found.push((*section, [header, &rows].concat().join("\n")));
            }
        }
    }
    (!found.is_empty()).then_some(Answer::Definitions(found))
}

/// Ranks the sections by how well their words, their heading and their text match `wanted`.
fn search(sections: &[Section], wanted: &[String]) -> Option<Answer> {
    let count_in = |text: &[String]| wanted.iter().filter(|term| text.contains(term)).count();
    let rate = |section: &Section| {
        let text = terms(section.markdown);
        let phrases = section.words().map(terms);
        let listed: Vec<_> =
            phrases.filter(|phrase| phrase.iter().all(|t| wanted.contains(t))).flatten().collect();
        let title = terms(&format!("{} {}", section.topic.name, section.title()));
        // The first word is usually the verb, which matters most.
        let has_verb = wanted.first().is_some_and(|verb| listed.contains(verb));
        let listed = count_in(&listed) + usize::from(has_verb);
        let mentioned = count_in(&text);
        let occurrences = text.iter().filter(|term| wanted.contains(term)).count();
        let is_match = listed > 0 || mentioned == wanted.len() && mentioned > 0;
        let score = 3 * listed + 2 * count_in(&title) + mentioned;
        is_match.then_some(((score, occurrences), listed > 0, *section))
    };
    let mut ranked: Vec<_> = sections.iter().filter_map(rate).collect();
    ranked.shared_sort_by_key(|(score, ..)| Reverse(*score));
    let &(_, is_named, best) = ranked.first()?;
    let found = ranked.into_iter().map(|(.., section)| section).take(MAX_RESULTS);
    Some(if is_named {
        Answer::Section(best, found.skip(1).take(MAX_RESULTS / 2).collect())
    } else {
        Answer::Mentions(found.collect())
    })
}

impl Answer {
    /// Renders the answer for an 80-column terminal.
    pub fn render(&self) -> String {
        let mut page = Page::default();
        match self {
            Self::Page(topic) => markdown::render(topic.markdown, &mut page),
            Self::Section(section, others) => {
                markdown::render(section.markdown, &mut page);
                page.paragraph(&format!("The whole page: skep help {}", section.topic.name));
                list_sections("See also", others, &mut page);
            }
            Self::Definitions(tables) => {
                for (section, table) in tables {
                    page.heading(&format!("{} ({})", section.title(), section.command()));
                    markdown::render(table, &mut page);
                }
            }
            Self::Key(actions) => markdown::render(&actions.join("\n\n"), &mut page),
            Self::Mentions(sections) => list_sections("Best matches", sections, &mut page),
        }
        page.into_string()
    }
}

fn list_sections(heading: &str, sections: &[Section], page: &mut Page) {
    if !sections.is_empty() {
        let rows = sections.iter().map(|section| vec![section.title(), section.command()]);
        let header = vec![heading.to_owned(), "Command".to_owned()];
        page.table(&std::iter::once(header).chain(rows).collect::<Vec<_>>());
    }
}
