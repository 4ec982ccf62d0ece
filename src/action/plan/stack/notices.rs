//! Turns the warnings of a stack plan into the statements that it shows, so that each appears once.

use std::cmp::Reverse;

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::rotation_base_name;

use super::{StackChange, StackPlan, unmet::is_unmet};
use crate::{
    plan::{
        review::{Reverted, StackAction},
        risk::{Details, Severity, Warning, WarningId, notices},
    },
    spec::StackObject,
};

/// The maximum number of objects that a warning names before its consequence.
const MAX_LEADING_NAMES: usize = 2;

type Notice = (Severity, String);

impl StackPlan {
    /// Returns the text of all warnings and notes, most severe first.
    pub(super) fn notices(&self) -> Vec<Notice> {
        let (unchanged, changed): (Vec<&StackChange>, Vec<&StackChange>) =
            self.changes.iter().partition(|change| change.action == StackAction::Unchanged);
        // An image that stays against its file is the one note that contradicts what the user wrote.
        let is_kept_image = |warning: &Warning| warning.id == WarningId::ImageKept;
        let is_other = |warning: &Warning| is_listed_by_object(warning) && !is_kept_image(warning);
        let mut named = Vec::from_iter(self.all_warnings().filter(|own| own.service.is_some()));
        named.shared_sort_by_key(|warning| warning.rank());
        let own = self.warnings.iter().filter(|warning| is_listed_by_object(warning));
        let unmet = self.unmet().map(|unmet| (Severity::Caution, unmet.to_string()));

        let mut all = Vec::from_iter(unmet);
        all.extend(groups(&self.changes, is_kept_image).map(Group::notice));
        all.extend(notices(named));
        all.extend(self.rotation_notices());
        all.extend(self.drift_notice());
        all.extend(groups(changed, is_other).map(Group::notice));
        all.extend(own.map(|warning| (warning.severity, warning.to_string())));
        all.extend(groups(unchanged, is_other).map(Group::notice));
        all.shared_sort_by_key(|(severity, _)| Reverse(*severity));
        all
    }

    /// Returns a danger for each rotation that is undone. The details of each service have the names
    /// of the versions.
    fn rotation_notices(&self) -> impl Iterator<Item = Notice> {
        groups(&self.changes, is_marked_in_table).filter_map(|group| {
            let Some(Details::UndoneRotation { kind, earlier, .. }) = &group.warning.details else {
                return None;
            };
            let advice = if self.purpose.is_rollback() {
                "If the earlier version has leaked, rotate it again afterward"
            } else {
                "To keep it, put the new content in the file that the stack reads"
            };
            let text = format!(
                "Undoes the rotation of {} {} in {}. {advice}.",
                kind.as_str(),
                rotation_base_name(earlier, &[]),
                self.refer_to(&group.objects, Reverted::Rotation),
            );
            Some((group.warning.severity, text))
        })
    }

    /// Returns one warning for all reverted drift. The details of each service list its changes.
    fn drift_notice(&self) -> Option<Notice> {
        // An undone rotation is drift as well, but has its own warning.
        let only_undoes_rotation = |service: &str| {
            self.is_marked(service, Reverted::Rotation) && !self.is_marked(service, Reverted::Drift)
        };
        let changed = self.changes.iter().filter(|change| {
            change.action != StackAction::Unchanged && !only_undoes_rotation(&change.name)
        });
        let (services, warnings): (Vec<&str>, Vec<&Warning>) =
            changed.filter_map(|change| Some((&*change.name, change.reverted_drift()?))).unzip();

        let author = match warnings[..] {
            [Warning { details: Some(Details::RevertedDrift { by: Some(by), .. }), .. }] => {
                format!(" ({by})")
            }
            _ => String::new(),
        };
        let services = self.refer_to(&services, Reverted::Drift);
        let text = format!("Reverts changes since the last deploy in {services}{author}.");
        Some((warnings.first()?.severity, text))
    }

    fn is_marked(&self, service: &str, reverted: Reverted) -> bool {
        let rows = self.rows.iter().filter(|row| row.name == service);
        rows.flat_map(|row| &row.changes).any(|change| change.reverts == Some(reverted))
    }

    /// Counts `services` if the table marks each of them, and names them otherwise.
    fn refer_to(&self, services: &[&str], reverted: Reverted) -> String {
        let names = name_list(services.iter().copied());
        if !services.iter().all(|service| self.is_marked(service, reverted)) {
            return names;
        }

        let count = services.len();
        let subject = if count == 1 { names } else { format!("{count} services") };
        format!("{subject}, marked {}", Reverted::MARK)
    }
}

/// A warning, and the objects that have it.
struct Group<'p> {
    warning: &'p Warning,
    kind: StackObject,
    objects: Vec<&'p str>,
}

impl Group<'_> {
    fn notice(self) -> Notice {
        let Self { warning, kind, objects } = self;
        let count = objects.len();
        let mut names = name_list(objects);
        if kind != StackObject::Service {
            names = format!("{}{} {names}", kind.as_str(), if count == 1 { "" } else { "s" });
        }

        let text = if count <= MAX_LEADING_NAMES {
            format!("{names}: {warning}")
        } else {
            let text = warning.to_string();
            format!("{}. This applies to {names}.", text.trim_end_matches('.'))
        };
        (warning.severity, text)
    }
}

/// Groups the objects of `changes` by their warnings, as far as `is_selected` accepts them.
fn groups<'p>(
    changes: impl IntoIterator<Item = &'p StackChange>,
    is_selected: impl Fn(&Warning) -> bool,
) -> impl Iterator<Item = Group<'p>> {
    let mut groups: Vec<Group<'_>> = Vec::new();
    for change in changes {
        for warning in change.warnings.iter().filter(|warning| is_selected(warning)) {
            match groups
                .iter_mut()
                .find(|group| group.warning == warning && group.kind == change.kind)
            {
                Some(group) => group.objects.push(&change.name),
                None => {
                    groups.push(Group { warning, kind: change.kind, objects: vec![&change.name] })
                }
            }
        }
    }
    groups.into_iter()
}

/// Returns false for a warning that names its own service, or that another statement covers.
fn is_listed_by_object(warning: &Warning) -> bool {
    warning.id != WarningId::ConfigChanged
        && warning.service.is_none()
        && !is_unmet(warning)
        && !is_marked_in_table(warning)
        && !warning.is_in_verdict()
}

/// Returns true if the table marks the change that `warning` is about.
pub(super) fn is_marked_in_table(warning: &Warning) -> bool {
    matches!(warning.id, WarningId::RevertsDrift | WarningId::UndoesRotation)
}
