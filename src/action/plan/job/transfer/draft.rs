//! A transfer plan under construction, and the lookups and checks that all transfers share.

use std::collections::BTreeMap;

use skep_base::{
    sort::SharedSort,
    text::{format_bytes, name_list},
};
use skep_cluster::{
    NodeId, Store, Timestamp,
    hosts::NodeQuery,
    volumes::{Lineage, NodeSurvey, Staleness, SurveyQuery, VolumeCopy, VolumeUser},
};

use super::{Destination, Existing, Site, TransferRefusal};
use crate::plan::risk::{Details, Warning, WarningId};

pub(super) type Planned<T> = Result<T, TransferRefusal>;

/// The description of a transfer, which grows as the transfer is planned.
pub(in crate::plan) struct Draft<'s> {
    pub(super) store: &'s Store,
    pub(super) id: String,
    pub(super) query: NodeQuery,
    pub title: String,
    pub summary: String,
    pub confirm_name: String,
    pub details: Vec<(&'static str, String)>,
    pub warnings: Vec<Warning>,
    /// The closest `docker` command.
    pub command: String,
    pub(super) now: Timestamp,
}

impl<'s> Draft<'s> {
    pub(super) fn new(store: &'s Store, now: Timestamp) -> Self {
        Self {
            store,
            id: format!("{:x}", now.nanos()),
            query: NodeQuery::default(),
            title: String::new(),
            summary: String::new(),
            confirm_name: String::new(),
            details: Vec::new(),
            warnings: Vec::new(),
            command: String::new(),
            now,
        }
    }

    /// Sets the title, and the name that confirms the plan.
    pub(super) fn set_title(&mut self, verb: &str, object: &str) {
        self.title = format!("{verb} {object}");
        self.confirm_name = object.to_owned();
    }

    pub(super) fn site(&self, id: &NodeId) -> Site {
        Site { id: id.clone(), name: self.store.node_label(id) }
    }

    /// Returns all nodes, sorted by name.
    pub(super) fn all_sites(&self) -> Vec<Site> {
        let mut sites: Vec<Site> = self.store.nodes().map(|node| self.site(&node.id)).collect();
        sites.shared_sort_by(|a, b| a.name.cmp(&b.name));
        sites
    }

    /// Adds a survey of `sites` to the plan's query.
    pub(super) fn request_survey(&mut self, sites: &[Site], image: Option<&str>) {
        let nodes = sites.iter().map(|site| site.id.clone()).collect();
        self.query.survey = Some(SurveyQuery { nodes, image: image.map(str::to_owned) });
    }

    pub(super) fn extend_survey(&mut self, further: impl Iterator<Item = NodeId>) {
        let nodes = &mut self.query.survey.get_or_insert_default().nodes;
        for id in further {
            if !nodes.contains(&id) {
                nodes.push(id);
            }
        }
    }

    /// Extends the survey to the nodes on which `volume` was used, and returns those nodes.
    pub(super) fn survey_earlier_nodes(&mut self, volume: &str) -> Vec<Site> {
        let earlier = self.store.nodes_that_used(volume);
        let store = self.store;
        self.extend_survey(earlier.iter().filter(|id| store.node(id).is_some()).cloned());
        earlier.iter().map(|id| self.site(id)).collect()
    }

    pub(super) fn lineage(&self, copy: &VolumeCopy, site: &Site) -> Lineage {
        Lineage::of(copy, &site.id, self.store, self.now)
    }

    pub(super) fn survey(&self, site: &Site) -> Planned<&'s NodeSurvey> {
        let unreadable = |reason: &str| TransferRefusal::Unreadable {
            node: site.name.clone(),
            reason: reason.to_owned(),
        };
        match self.store.node_facts().surveys.get(&site.id) {
            Some(survey) => survey.as_ref().map_err(|reason| unreadable(reason)),
            None => Err(unreadable("it has not responded")),
        }
    }

    /// Returns the copy of `volume` on `site`. Warns if another skep's helper container mounts it.
    pub(super) fn copy_on(&mut self, volume: &str, site: &Site) -> Planned<Option<&'s VolumeCopy>> {
        if self.store.node(&site.id).is_some_and(|node| &*node.os == "windows") {
            return Err(TransferRefusal::Windows(site.name.clone()));
        }
        if self.survey(site)?.engine.remaps_users {
            return Err(TransferRefusal::RemapsUsers(site.name.clone()));
        }
        let copy = self.survey(site)?.volume(volume);
        if copy.is_some_and(|copy| copy.users.iter().any(|user| user.helper_owner.is_some())) {
            self.warn_about_takeover();
        }
        Ok(copy)
    }

    pub(super) fn warn_about_takeover(&mut self) {
        let text = format!(
            "Another skep has left a transfer of {} unfinished, or is still working on it. This \
             one takes over.",
            self.confirm_name
        );
        let warning = Warning::caution(WarningId::TakesOver, text);
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// Plans the creation of `volume` on `site`, in place of any volume with that name.
    pub(super) fn destination(
        &mut self,
        volume: &str,
        site: &Site,
        labels: BTreeMap<String, String>,
    ) -> Planned<Destination> {
        let existing = match self.copy_on(volume, site)? {
            Some(copy) => self.replacement(copy, site)?,
            None => Existing::Nothing,
        };
        Ok(Destination { volume: volume.to_owned(), site: site.clone(), labels, existing })
    }

    fn replacement(&mut self, copy: &VolumeCopy, site: &Site) -> Planned<Existing> {
        require_plain(copy, site)?;
        reject_foreign_containers(copy, site, |user| user.service.is_none())?;
        let tasks: Vec<&VolumeUser> = copy.users.iter().filter(|u| u.service.is_some()).collect();
        let record = self.store.stale_copy(&copy.name, &site.id);
        let is_own = record.as_ref().is_some_and(|record| record.is_unfinished_part_of(&self.id));
        if is_own && tasks.is_empty() {
            self.details.push(("remove", format!("the incomplete {} on {}", copy.name, site.name)));
            return Ok(Existing::Leftover);
        }
        let time: String = self.now.to_string().chars().filter(char::is_ascii_digit).collect();
        // A task may have written to a partial copy, so save it too, with `partial` in its name.
        let is_partial = record.is_some_and(|record| record.staleness == Staleness::Incomplete);
        let kind = if is_partial { "partial" } else { "before" };
        let safety = format!("{}-{kind}-{}", copy.name, time.get(..14).unwrap_or(&time));
        let volume = copy.name.clone();
        let node = site.name.clone();
        let text = format!(
            "{volume} on {node} is replaced. Its files are copied to the new volume {safety}."
        );
        let warning = Warning::danger(WarningId::VolumeReplaced, text);
        self.warnings.push(warning.with_details(Details::ReplacedVolume { volume, node }));
        self.details
            .extend(tasks.iter().map(|task| ("remove", format!("container {}", task.name))));
        let containers = tasks.iter().map(|task| task.id.clone()).collect();
        let safety_labels = if is_partial {
            BTreeMap::new()
        } else {
            self.lineage(copy, site).pass_on(BTreeMap::new())
        };
        Ok(Existing::Data { safety, safety_labels, size: copy.size, containers })
    }

    /// Checks that `site` has room for `needed` more bytes.
    pub(super) fn check_space(&mut self, site: &Site, needed: Option<u64>) -> Planned<()> {
        match needed.zip(self.survey(site)?.free) {
            Some((needed, free)) if needed > free => {
                return Err(TransferRefusal::NoSpace { node: site.name.clone(), needed, free });
            }
            Some(_) => {}
            None => {
                let text = format!("Not checked: whether {} has enough free space.", site.name);
                self.warnings.push(Warning::note(WarningId::SpaceUnknown, text));
            }
        }
        Ok(())
    }
}

pub(super) fn require_plain(copy: &VolumeCopy, site: &Site) -> Planned<()> {
    if copy.is_plain {
        Ok(())
    } else {
        Err(TransferRefusal::NotPlain { volume: copy.name.clone(), node: site.name.clone() })
    }
}

/// Fails if a container other than a helper mounts `copy` and is selected by `is_foreign`.
pub(super) fn reject_foreign_containers(
    copy: &VolumeCopy,
    site: &Site,
    is_foreign: impl Fn(&VolumeUser) -> bool,
) -> Planned<()> {
    match copy.users.iter().find(|user| user.helper_owner.is_none() && is_foreign(user)) {
        Some(user) => Err(TransferRefusal::ForeignContainer {
            volume: copy.name.clone(),
            node: site.name.clone(),
            container: user.name.clone(),
        }),
        None => Ok(()),
    }
}

pub(super) fn site_names<'a>(sites: impl IntoIterator<Item = &'a Site>) -> String {
    name_list(sites.into_iter().map(|site| site.name.as_str()))
}

/// Returns `name`, followed by the size if that is known.
pub(super) fn with_size(name: &str, size: Option<u64>) -> String {
    size.map_or_else(|| name.to_owned(), |size| format!("{name} ({})", format_bytes(size)))
}
