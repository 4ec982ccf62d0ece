//! The short form of each kind of name, and how it is cut if that doesn't fit.
//!
//! Lists, titles, the banner, plans, log prefixes and tiles all use these. Details, filters and
//! commands use full names. Every function here expects sanitized text.

mod cut;
pub mod image;
pub(crate) mod order;
#[cfg(test)]
mod tests;

use std::{borrow::Cow, net::IpAddr};

use hashbrown::{HashMap, HashSet};
use skep_base::sort::SharedSort;
use skep_cluster::Store;

use self::cut::Cut;
use crate::widget::text;

/// The number of columns of a stack's name that remain when a prefix is cut.
const MIN_STACK_WIDTH: usize = 5;
/// The width of the ellipsis and the underscore that follow a cut stack name.
const CUT_PREFIX_OVERHEAD: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameKind {
    /// A service, task, volume, network, config or secret, whose name may start with its stack's.
    /// Names that have no short form, such as a cluster's, are also of this kind.
    Object,
    Node,
    /// A host and a path.
    Site,
    Image,
}

/// A name that fits its space.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FittedName {
    pub text: String,
    /// The length in bytes of the less important start, such as the stack's prefix.
    pub dimmed_len: usize,
}

/// What a cluster's names have in common, which determines their short forms.
#[derive(Debug, Default)]
pub struct Names {
    /// The store's revision of the names that this was built from.
    revision: Option<u64>,
    /// The stacks' names, sorted.
    stacks: Vec<String>,
    services: HashSet<String>,
    /// The number of services that have each name once their prefix is removed.
    unprefixed_counts: HashMap<String, usize>,
    /// The hostnames whose domain can be left out.
    hosts_with_domain: HashSet<String>,
    /// The start that the short names of all nodes share.
    shared_host_start: String,
    widest_host: usize,
    widest_service: usize,
}

fn first_label(hostname: &str) -> &str {
    hostname.split('.').next().unwrap_or(hostname)
}

/// Removes the prefix of `stack` from the start of `name`, for a row or a pane that
/// names the stack.
pub fn without_prefix<'n>(name: &'n str, stack: &str) -> &'n str {
    let rest = name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_'));
    rest.filter(|rest| !stack.is_empty() && !rest.is_empty()).unwrap_or(name)
}

/// Splits a site's address into its host, and its port and path.
fn split_site(address: &str) -> (&str, &str) {
    address.split_at(address.find([':', '/']).unwrap_or(address.len()))
}

impl Names {
    /// Builds the names from each service's name and stack, and from the hostnames.
    fn new(services: &[(&str, Option<&str>)], hostnames: &[&str]) -> Self {
        let sanitize = |name: &str| text::clean(name).into_owned();
        let stacks = services.iter().filter_map(|(_, stack)| stack.map(sanitize));
        let mut names = Self { stacks: stacks.collect(), ..Self::default() };
        names.stacks.shared_sort();
        names.stacks.dedup();
        for (service, _) in services {
            let service = sanitize(service);
            let unprefixed = service[names.prefix_len(&service)..].to_owned();
            *names.unprefixed_counts.entry(unprefixed).or_default() += 1;
            names.widest_service = names.widest_service.max(text::width(&service));
            names.services.insert(service);
        }
        names.add_hosts(hostnames.iter().copied().map(sanitize).collect());
        names
    }

    fn add_hosts(&mut self, hostnames: HashSet<String>) {
        let mut label_counts: HashMap<&str, usize> = HashMap::new();
        for hostname in &hostnames {
            *label_counts.entry(first_label(hostname)).or_default() += 1;
        }
        for hostname in &hostnames {
            let label = first_label(hostname);
            let has_domain = !label.is_empty() && label.len() < hostname.len();
            if has_domain && label_counts[label] == 1 && hostname.parse::<IpAddr>().is_err() {
                self.hosts_with_domain.insert(hostname.clone());
            }
        }
        let short_names: Vec<&str> = hostnames.iter().map(|host| self.node(host)).collect();
        self.widest_host = short_names.iter().map(|name| text::width(name)).max().unwrap_or(0);
        // The first and the last name in sorted order differ earliest.
        if let [_, _, ..] = short_names[..]
            && let Some(first) = short_names.iter().min()
            && let Some(last) = short_names.iter().max()
        {
            let shared = first.chars().zip(last.chars()).take_while(|(a, b)| a == b);
            self.shared_host_start = shared.map(|(character, _)| character).collect();
        }
    }

    /// Rebuilds the names if a service or a node has been added, removed or renamed.
    pub fn refresh(&mut self, store: &Store) {
        let revision = Some(store.names_revision());
        if self.revision == revision {
            return;
        }
        let services: Vec<_> = store.services().map(|s| (&*s.name, s.stack.as_deref())).collect();
        let hostnames: Vec<&str> = store.nodes().map(|node| &*node.hostname).collect();
        *self = Self { revision, ..Self::new(&services, &hostnames) };
    }

    /// Returns a hostname up to its first dot, if that is unique and not part of an IP address.
    pub fn node<'n>(&self, hostname: &'n str) -> &'n str {
        if self.hosts_with_domain.contains(hostname) { first_label(hostname) } else { hostname }
    }

    /// Returns the width of the longest short name of a node.
    pub fn widest_node(&self) -> usize {
        self.widest_host
    }

    /// Returns the width of the longest name of a service.
    pub fn widest_service(&self) -> usize {
        self.widest_service
    }

    /// Returns the name of a service or a task without its stack's prefix, if no other service has
    /// the same rest. A prefix that is too short to be cut stays, as in `shop_api`.
    pub fn unique_part<'n>(&self, name: &'n str) -> &'n str {
        let prefix_len = self.prefix_len(name);
        let rest = &name[prefix_len..];
        let service = if self.services.contains(name) { rest } else { first_label(rest) };
        let is_long = prefix_len > MIN_STACK_WIDTH + 1;
        let is_unique = self.unprefixed_counts.get(service) == Some(&1);
        let is_service = self.services.contains(&name[..prefix_len + service.len()]);
        if is_long && is_unique && is_service { rest } else { name }
    }

    /// Like [`Self::unique_part`], for one of `all` objects of another kind, such as the volumes.
    pub fn unique_part_among<'n, 'a>(
        &self,
        name: &'n str,
        all: impl Iterator<Item = &'a str>,
    ) -> &'n str {
        let prefix_len = self.prefix_len(name);
        let rest = &name[prefix_len..];
        let is_long = prefix_len > MIN_STACK_WIDTH + 1;
        let namesakes = all.filter(|other| other[self.prefix_len(other)..] == *rest);
        if is_long && namesakes.count() == 1 { rest } else { name }
    }

    /// Replaces each service and task in a sentence with its [unique part](Self::unique_part). A
    /// name in quotes or in an address stays whole, because its spelling matters there.
    pub fn without_prefixes(&self, sentence: &str) -> String {
        let words = sentence.split(' ').map(|word| {
            let (opening, word) = word.split_at(usize::from(word.starts_with('(')));
            let (name, punctuation) = split_punctuation(word);
            let owner = name.strip_suffix("'s").unwrap_or(name);
            [opening, self.unique_part(owner), &name[owner.len()..], punctuation].concat()
        });
        words.collect::<Vec<_>>().join(" ")
    }

    /// Returns the length in bytes of the stack's name and the underscore that start `name`.
    fn prefix_len(&self, name: &str) -> usize {
        // A stack's own name can contain underscores, so the longest match wins.
        let underscores = name.rmatch_indices('_').map(|(at, _)| at);
        let is_stack = |at: &usize| {
            let start = &name[..*at];
            self.stacks.binary_search_by(|stack| stack.as_str().cmp(start)).is_ok()
        };
        underscores.filter(|at| at + 1 < name.len()).find(is_stack).map_or(0, |at| at + 1)
    }

    /// Removes the domain from a hostname, or from the name of a global task, which ends in one.
    fn without_domain<'n>(&self, name: &'n str) -> &'n str {
        if self.hosts_with_domain.is_empty() {
            return name;
        }
        let is_service = |at: &usize| *at == 0 || self.services.contains(&name[..*at]);
        let after_service = name.match_indices('.').map(|(at, _)| at).filter(is_service);
        let mut starts = std::iter::once(0).chain(after_service.map(|at| at + 1));
        match starts.find(|start| self.hosts_with_domain.contains(&name[*start..])) {
            Some(start) => &name[..start + first_label(&name[start..]).len()],
            None => name,
        }
    }

    /// Returns the short form of a name.
    pub fn short<'n>(&self, kind: NameKind, name: &'n str) -> Cow<'n, str> {
        match kind {
            NameKind::Object => self.without_domain(name).into(),
            NameKind::Node => self.node(name).into(),
            // A site without a host is named after its service and its port.
            NameKind::Site => match name.split_once(':') {
                Some((service, port)) if self.services.contains(service) => {
                    format!("{}:{port}", self.unique_part(service)).into()
                }
                _ => name.into(),
            },
            NameKind::Image => image::short(name).into(),
        }
    }

    /// Returns the width down to which a short form loses nothing that identifies it.
    pub fn min_width(&self, kind: NameKind, short: &str) -> usize {
        let needed = match kind {
            NameKind::Object => match self.prefix_len(short) {
                0 => usize::MAX,
                len => MIN_STACK_WIDTH + CUT_PREFIX_OVERHEAD + text::width(&short[len..]),
            },
            NameKind::Node => usize::MAX,
            NameKind::Site => {
                let (host, rest) = split_site(short);
                let without_top_domain = host.rsplitn(3, '.').nth(2).unwrap_or(host);
                text::width(without_top_domain) + 1 + text::width(rest)
            }
            NameKind::Image => text::width(image::version_of(short)),
        };
        needed.min(text::width(short))
    }

    /// Fits a short form into `width` columns. `neighbors` are the short forms that are shown with
    /// it, none of which gets the same text. Images are exempt, because they only describe a row.
    pub fn fit(&self, kind: NameKind, short: &str, neighbors: &[&str], width: usize) -> FittedName {
        let dimmed_len = match kind {
            NameKind::Object => self.prefix_len(short),
            NameKind::Image => short.len() - image::version_of(short).len(),
            NameKind::Node | NameKind::Site => 0,
        };
        if text::width(short) <= width {
            return FittedName { text: short.to_owned(), dimmed_len };
        }
        if kind == NameKind::Image || width == 0 {
            return Self::fit_version(short, width);
        }
        let (preferred, head_width) = match kind {
            NameKind::Object if dimmed_len > 0 => {
                (self.cut_prefix(short, dimmed_len, width), MIN_STACK_WIDTH.min(width / 3))
            }
            NameKind::Node => (self.cut_shared_start(short, width), width / 2),
            NameKind::Site => (cut_domain(short, width), width * 2 / 3),
            NameKind::Object | NameKind::Image => (None, width / 2),
        };
        // The same service of another stack may be shown elsewhere on the screen.
        let siblings = if kind == NameKind::Object { self.siblings(short) } else { Vec::new() };
        let mut others = neighbors.to_vec();
        others.extend(siblings.iter().map(String::as_str));
        let mut cuts = preferred.into_iter().chain(Cut::all(short, width, head_width));
        let Some(cut) = cuts.find(|cut| !cut.is_ambiguous(short, &others)) else {
            return FittedName { text: cut::numbered(short, &others, width), dimmed_len: 0 };
        };
        let text = cut.text();
        let dimmed_len = if cut.head.len() < dimmed_len {
            text.len() - cut.tail.len().min(short.len() - dimmed_len)
        } else {
            dimmed_len
        };
        FittedName { text, dimmed_len }
    }

    /// Returns `name` with the prefix of each stack that has a service of the same name.
    fn siblings(&self, name: &str) -> Vec<String> {
        let unprefixed = &name[self.prefix_len(name)..];
        let service = unprefixed.split(['.', ' ']).next().unwrap_or(unprefixed);
        if self.unprefixed_counts.get(service) < Some(&2) {
            return Vec::new();
        }
        let has_service = |stack: &&String| self.services.contains(&format!("{stack}_{service}"));
        self.stacks
            .iter()
            .filter(has_service)
            .map(|stack| format!("{stack}_{unprefixed}"))
            .collect()
    }

    /// Fits only the tag of a short image reference into `width` columns.
    pub fn fit_version(short: &str, width: usize) -> FittedName {
        FittedName { text: text::truncate(image::version_of(short), width).into(), dimmed_len: 0 }
    }

    /// Shortens `names`, which are shown together, and fits each into `width` columns.
    pub fn fit_all(&self, kind: NameKind, names: &[&str], width: usize) -> Vec<String> {
        let shorts: Vec<Cow<'_, str>> = names.iter().map(|name| self.short(kind, name)).collect();
        let shorts: Vec<&str> = shorts.iter().map(|short| &**short).collect();
        shorts.iter().map(|short| self.fit(kind, short, &shorts, width).text).collect()
    }

    /// Cuts the stack's name at the start of `name`, if enough of it remains. Its end is cut,
    /// unless the rest would also be the start of another stack.
    fn cut_prefix<'n>(&self, name: &'n str, prefix_len: usize, width: usize) -> Option<Cut<'n>> {
        let stack = &name[..prefix_len - 1];
        let stack_width = width.checked_sub(text::width(&name[stack.len()..]))?;
        if stack_width <= MIN_STACK_WIDTH {
            return None;
        }
        let cut = Cut::all(stack, stack_width, stack_width)
            .find(|cut| !cut.is_ambiguous(stack, &self.stacks))
            .unwrap_or(Cut::new(stack, stack_width, stack_width));
        Some(Cut { head: cut.head, tail: &name[stack.len() - cut.tail.len()..] })
    }

    /// Cuts the start of a node's name, if that removes only what all nodes share.
    fn cut_shared_start<'n>(&self, name: &'n str, width: usize) -> Option<Cut<'n>> {
        let own_part = name.strip_prefix(&self.shared_host_start)?;
        (text::width(own_part) < width).then(|| Cut::new(name, width, 0))
    }

    /// Fits the [unique part](Self::unique_part) of a name into a title or the banner.
    pub fn title(&self, name: &str, width: usize) -> String {
        let shown = self.unique_part(self.without_domain(name));
        self.fit(NameKind::Object, shown, &[], width).text
    }

    /// Replaces the nodes, global tasks and changes of image in a message with their short forms.
    pub fn in_message(&self, message: &str) -> String {
        self.shorten_message(message, true)
    }

    /// Like [`Self::in_message`], but leaves out the old image if the result would exceed `width`.
    pub fn fit_message(&self, message: &str, width: usize) -> String {
        let whole = self.shorten_message(message, true);
        if text::width(&whole) <= width { whole } else { self.shorten_message(message, false) }
    }

    /// Shortens the stack prefixes of the services in a message, from the first one on, until the
    /// message fits into `width` columns or no prefix is left to shorten.
    pub fn fit_services_in(&self, message: &str, width: usize) -> String {
        let mut excess = text::width(message).saturating_sub(width);
        let words = message.split(' ').map(|word| {
            let (name, punctuation) = split_punctuation(word);
            if excess == 0 || !self.services.contains(name) {
                return word.to_owned();
            }
            let full_width = text::width(name);
            let min_width = self.min_width(NameKind::Object, name);
            let short = self.title(name, full_width.saturating_sub(excess).max(min_width));
            excess = excess.saturating_sub(full_width.saturating_sub(text::width(&short)));
            short + punctuation
        });
        words.collect::<Vec<_>>().join(" ")
    }

    fn shorten_message(&self, message: &str, has_old_image: bool) -> String {
        let words: Vec<&str> = message.split(' ').collect();
        let mut shortened: Vec<Cow<'_, str>> = Vec::new();
        let mut rest = &words[..];
        while let [word, after @ ..] = rest {
            if let ["image", old, "→", new, after @ ..] = rest {
                let (new, punctuation) = split_punctuation(new);
                let [old, new] = image::change(old, new);
                let old = if has_old_image { format!(" {old}") } else { String::new() };
                shortened.push(format!("image{old} → {new}{punctuation}").into());
                rest = after;
                continue;
            }
            let (name, punctuation) = split_punctuation(word);
            let short = self.without_domain(name);
            let is_unchanged = short.len() == name.len();
            shortened.push(if is_unchanged {
                (*word).into()
            } else {
                [short, punctuation].concat().into()
            });
            rest = after;
        }
        shortened.join(" ")
    }
}

fn split_punctuation(word: &str) -> (&str, &str) {
    word.split_at(word.trim_end_matches([',', ';', ':', '.', ')']).len())
}

/// Cuts a site's host after its last label that fits. The domain at the end goes first, because
/// most sites share it.
fn cut_domain(address: &str, width: usize) -> Option<Cut<'_>> {
    let (host, tail) = split_site(address);
    let available = width.checked_sub(text::width(tail) + 1)?;
    let mut heads = host.rmatch_indices('.').map(|(at, _)| &host[..at]);
    heads.find(|head| text::width(head) <= available).map(|head| Cut { head, tail })
}
