//! Searches objects by name, port, image, digest, label, address or ID. Names also match fuzzily.

use std::sync::Arc;

use nucleo_matcher::{
    Config, Matcher, Utf32Str,
    pattern::{Atom, AtomKind, CaseMatching, Normalization},
};
use skep_base::{sort::SharedSort, text::filter::Needle};
use skep_cluster::{PublishMode, Service, Store, Subject, TaskState};

use crate::names::order::natural_cmp;

/// A search result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchResult {
    pub subject: Subject,
    pub name: String,
    /// The attribute that matched, such as `publishes 8080/tcp`. Empty if the name matched.
    pub matched_by: String,
    /// The kind of match. Lower is better.
    rank: u8,
    /// The tiebreaker between fuzzy matches. Lower is better.
    fuzzy_distance: u16,
}

impl SearchResult {
    /// Returns true if the query matched a whole name or attribute rather than part of one.
    pub fn is_exact(&self) -> bool {
        self.rank == EXACT
    }
}

const EXACT: u8 = 0;
const PREFIX: u8 = 1;
const CONTAINS: u8 = 2;
/// Rank of a match in an attribute other than the name.
const ATTRIBUTE: u8 = 3;
/// Rank of a fuzzy match on the name.
const FUZZY: u8 = 4;

/// Minimum query length for fuzzy matching.
const MIN_FUZZY_QUERY_LEN: usize = 3;
/// Minimum average score per character for a fuzzy match. Characters scattered across a long name
/// score lower, while consecutive characters and word starts score higher.
const MIN_SCORE_PER_CHAR: u16 = 22;

/// Maximum number of results. The user can narrow the query to find others.
const MAX_RESULTS: usize = 50;
/// Minimum query length for matching an object or container ID by prefix.
const MIN_ID_PREFIX_LEN: usize = 4;

/// Ranks how well `text` matches the query, or returns `None` if it does not match.
fn rank(text: &str, query: &Needle) -> Option<u8> {
    if text.eq_ignore_ascii_case(query.text()) {
        Some(EXACT)
    } else if query.is_in(text) {
        let is_prefix =
            text.get(..query.text().len()).is_some_and(|b| b.eq_ignore_ascii_case(query.text()));
        Some(if is_prefix { PREFIX } else { CONTAINS })
    } else {
        None
    }
}

/// Returns true if `query` is a sufficiently long prefix of `id`.
fn is_id_prefix(id: &str, query: &str) -> bool {
    query.len() >= MIN_ID_PREFIX_LEN && id.starts_with(query)
}

/// A fuzzy name matcher. For example, `shpapi` matches `shop_api`.
pub struct FuzzyMatcher {
    matcher: Matcher,
    atom: Atom,
    query_len: u16,
    buffer: Vec<char>,
}

impl FuzzyMatcher {
    /// Creates a matcher for `text`. Returns `None` if `text` is too short or contains whitespace.
    pub fn new(text: &str) -> Option<Self> {
        let query_len = text.chars().count();
        if query_len < MIN_FUZZY_QUERY_LEN || text.chars().any(char::is_whitespace) {
            return None;
        }
        let atom =
            Atom::new(text, CaseMatching::Smart, Normalization::Smart, AtomKind::Fuzzy, false);
        let matcher = Matcher::new(Config::DEFAULT);
        Some(Self { matcher, atom, query_len: u16::try_from(query_len).ok()?, buffer: Vec::new() })
    }

    /// Scores `name`, where lower is better. Returns `None` for no match or a very scattered one.
    pub fn fuzzy_distance(&mut self, name: &str) -> Option<u16> {
        let name = Utf32Str::new(name, &mut self.buffer);
        let score = self.atom.score(name, &mut self.matcher)?;
        let is_good_match = score >= MIN_SCORE_PER_CHAR.saturating_mul(self.query_len);
        is_good_match.then_some(u16::MAX - score)
    }
}

/// Returns the objects that match `text`, best match first.
pub fn find(store: &Store, text: &str) -> Vec<SearchResult> {
    let query = &Needle::new(text.trim());
    if query.text().is_empty() {
        return Vec::new();
    }
    let mut results = Vec::new();
    let mut fuzzy = FuzzyMatcher::new(query.text());
    let mut add = |subject: Subject, name: &str, hit: Option<(u8, String)>| {
        let spread = match &hit {
            Some(_) => 0,
            None => match fuzzy.as_mut().and_then(|fuzzy| fuzzy.fuzzy_distance(name)) {
                Some(spread) => spread,
                None => return,
            },
        };
        let (rank, matched_by) = hit.unwrap_or((FUZZY, String::new()));
        results.push(SearchResult {
            subject,
            name: name.to_owned(),
            matched_by,
            rank,
            fuzzy_distance: spread,
        });
    };
    let by_name = |name: &str| rank(name, query).map(|rank| (rank, String::new()));
    // Also match the name used in the Compose file, without the stack prefix.
    let by_names = |name: &str, stack: Option<&Arc<str>>| {
        let unprefixed = stack.and_then(|stack| name.strip_prefix(&**stack)?.strip_prefix('_'));
        by_name(name).into_iter().chain(unprefixed.and_then(by_name)).min()
    };
    let by_id = |id: &str| is_id_prefix(id, query.text()).then(|| (EXACT, format!("id {id}")));
    for service in store.services() {
        let hit = by_names(&service.name, service.stack.as_ref())
            .or_else(|| by_id(service.id.as_str()))
            .or_else(|| match_service_attributes(service, query));
        add(Subject::Service(service.id.clone()), &service.name, hit);
    }
    for node in store.nodes() {
        let labels = || match_label(node.labels.iter().map(|(k, v)| (&**k, &**v)), query);
        let address = || {
            let hit = rank(&node.addr, query).filter(|_| !node.addr.is_empty())?;
            Some((if hit == EXACT { EXACT } else { ATTRIBUTE }, format!("address {}", node.addr)))
        };
        let hit = by_name(&node.hostname)
            .or_else(|| by_id(node.id.as_str()))
            .or_else(address)
            .or_else(labels);
        add(Subject::Node(node.id.clone()), &node.hostname, hit);
    }
    for stack in store.relations().stacks().iter().filter(|stack| !stack.name.is_empty()) {
        add(Subject::Stack(stack.name.clone()), &stack.name, by_name(&stack.name));
    }
    for network in store.networks() {
        let subnet = || {
            let mut addresses = network.subnets.iter().flat_map(|s| [&s.subnet, &s.gateway]);
            let hit = addresses.find(|text| !text.is_empty() && text.starts_with(query.text()))?;
            Some((if **hit == *query.text() { EXACT } else { ATTRIBUTE }, hit.to_string()))
        };
        let hit = by_names(&network.name, network.stack())
            .or_else(|| by_id(network.id.as_str()))
            .or_else(subnet);
        add(Subject::Network(network.id.clone()), &network.name, hit);
    }
    for secret in store.secrets() {
        let hit = by_names(&secret.name, secret.stack()).or_else(|| by_id(secret.id.as_str()));
        add(Subject::Secret(secret.id.clone()), &secret.name, hit);
    }
    for config in store.configs() {
        let hit = by_names(&config.name, config.stack()).or_else(|| by_id(config.id.as_str()));
        add(Subject::Config(config.id.clone()), &config.name, hit);
    }
    for volume in store.relations().volumes() {
        add(Subject::Volume(volume.name.clone()), &volume.name, by_name(&volume.name));
    }
    find_tasks(store, query.text(), &mut results);
    results.shared_sort_by(|a, b| {
        let kind = |f: &SearchResult| (kind_priority(&f.subject), f.subject.kind());
        let is_partial = |f: &SearchResult| !f.name.eq_ignore_ascii_case(query.text());
        a.rank
            .cmp(&b.rank)
            .then_with(|| a.fuzzy_distance.cmp(&b.fuzzy_distance))
            .then_with(|| kind(a).cmp(&kind(b)))
            .then_with(|| is_partial(a).cmp(&is_partial(b)))
            .then_with(|| natural_cmp(&a.name, &b.name))
    });
    results.truncate(MAX_RESULTS);
    results
}

/// Orders equally ranked results so that the most commonly searched kinds come first.
fn kind_priority(subject: &Subject) -> u8 {
    match subject {
        Subject::Service(_) => 0,
        Subject::Task(..) => 1,
        Subject::Node(_) => 2,
        Subject::Stack(_) => 3,
        _ => 4,
    }
}

/// Matches the query against a service's ports, image, aliases, virtual IPs and labels.
fn match_service_attributes(service: &Service, query: &Needle) -> Option<(u8, String)> {
    if let Ok(number) = query.text().parse::<u32>() {
        let port = service.ports.iter().find(|port| port.published == number)?;
        let host = if port.mode == PublishMode::Host { " (host mode)" } else { "" };
        let description = format!("publishes {number}/{}{host} → {}", port.protocol, port.target);
        return Some((EXACT, description));
    }
    if query.is_in(&service.image) {
        let (repository, version) = service.image_parts();
        let short = repository.rsplit('/').next().unwrap_or_default();
        let exact = [short, version, &format!("{short}:{version}")].contains(&query.text());
        let description = format!("image {}", service.image);
        return Some((if exact { PREFIX } else { ATTRIBUTE }, description));
    }
    let alias = service.aliases.iter().find(|(_, alias)| **alias == *query.text());
    let alias = alias.map(|(_, alias)| (EXACT, format!("DNS alias {alias}")));
    let address = || {
        let vip = |vip: &str| vip.split('/').next() == Some(query.text());
        let hit = service.vips.iter().find(|(_, address)| vip(address));
        hit.map(|(_, address)| (EXACT, format!("virtual IP {address}")))
    };
    let labels = || match_label(service.labels.iter().map(|(k, v)| (&**k, &**v)), query);
    alias.or_else(address).or_else(labels)
}

/// Returns the first label that matches the query.
fn match_label<'a>(
    mut labels: impl Iterator<Item = (&'a str, &'a str)>,
    query: &Needle,
) -> Option<(u8, String)> {
    // Sensitive values are masked on screen, so they must not be searchable either.
    let hit = |(key, value): &(&str, &str)| {
        (query.is_in(key) || query.is_in(value)) && !skep_cluster::looks_secret(key, value)
    };
    labels.find(hit).map(|(key, value)| (ATTRIBUTE, format!("label {key}={value}")))
}

/// Finds tasks by address, container ID or task ID. A search by name finds their service instead.
fn find_tasks(store: &Store, query: &str, results: &mut Vec<SearchResult>) {
    let address = query.parse::<std::net::IpAddr>().ok();
    let could_be_id =
        query.len() >= MIN_ID_PREFIX_LEN && query.bytes().all(|b| b.is_ascii_alphanumeric());
    if address.is_none() && !could_be_id {
        return;
    }
    for task in store.tasks() {
        let matched_by =
            if address.is_some_and(|ip| task.attachments.iter().any(|a| a.address == ip)) {
                // Addresses are reused after a task stops.
                if task.state != TaskState::Running {
                    continue;
                }
                format!("address {query}")
            } else if !could_be_id {
                continue;
            } else if task.container.as_deref().is_some_and(|id| id.starts_with(query)) {
                format!("container {query}")
            } else if task.id.as_str().starts_with(query) {
                format!("id {}", task.id)
            } else {
                continue;
            };
        results.push(SearchResult {
            subject: Subject::Task(task.id.clone(), task.service.clone()),
            name: store.task_name(task),
            matched_by,
            rank: EXACT,
            fuzzy_distance: 0,
        });
        if results.len() > 4 * MAX_RESULTS {
            break;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fuzzy_match_accepts_abbreviations_and_rejects_scattered_letters() {
        let found = |text: &str, name: &str| {
            FuzzyMatcher::new(text).is_some_and(|mut f| f.fuzzy_distance(name).is_some())
        };
        for (text, name) in [
            ("shpapi", "shop_api"),
            ("sapi", "shop_api"),
            ("edgprx", "edge_proxy"),
            ("dbpw", "db_password"),
            ("mgr2", "mgr-2"),
            ("pgmain", "postgres-main"),
        ] {
            assert!(found(text, name), "{text} should match {name}");
        }
        for (text, name) in [
            ("sap", "observability-stack_exporter"),
            ("web", "warehouse_batch-jobs"),
            ("tas", "stackservice"),
            ("ap", "shop_api"),
            ("shpapix", "shop_api"),
        ] {
            assert!(!found(text, name), "{text} should not match {name}");
        }
    }

    #[test]
    fn closer_fuzzy_match_ranks_first() {
        let mut fuzzy = FuzzyMatcher::new("sweb").unwrap();
        let [near, far] =
            ["shop_web", "staging_shop-wide-ebay"].map(|name| fuzzy.fuzzy_distance(name));
        assert!(near.is_some() && far.is_none_or(|far| near.unwrap() < far), "{near:?} {far:?}");
    }
}
