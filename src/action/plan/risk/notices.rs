//! Turns the warnings of a plan into the statements that it shows, so that each appears once.

use std::collections::BTreeSet;

use skep_base::text::name_list;

use super::{Details, MissingImage, Severity, Warning};

/// Returns the text of the warnings that the verdict does not stand in for.
pub(in crate::plan) fn notices<'w>(
    warnings: impl IntoIterator<Item = &'w Warning>,
) -> Vec<(Severity, String)> {
    let mut groups: Vec<Vec<&Warning>> = Vec::new();
    for warning in warnings.into_iter().filter(|warning| !warning.is_in_verdict()) {
        match groups.iter_mut().find(|group| group[0].has_same_cause_as(warning)) {
            Some(group) => group.push(warning),
            None => groups.push(vec![warning]),
        }
    }
    groups.iter().filter_map(|group| notice(group)).collect()
}

/// Returns the one statement for a group of warnings that have the same cause.
fn notice(group: &[&Warning]) -> Option<(Severity, String)> {
    let severity = group.iter().map(|warning| warning.severity).max()?;

    let first = group[0];
    let is_shared = group.len() > 1 && first.object.is_some() && first.service.is_none();
    let text = if is_shared {
        let objects = group.iter().filter_map(|warning| warning.object.as_deref());
        format!("{}: {}", name_list(objects), first.text)
    } else {
        describe_missing_images(group).unwrap_or_else(|| first.to_string())
    };
    Some((severity, text))
}

impl Warning {
    /// Returns true if one statement can stand for both warnings, whatever their objects are.
    pub(in crate::plan) fn has_same_cause_as(&self, other: &Self) -> bool {
        match (&self.details, &other.details) {
            (Some(Details::SplitVolume(own)), Some(Details::SplitVolume(other))) => own == other,
            (Some(Details::MissingImage(own)), Some(Details::MissingImage(other))) => {
                own.reason == other.reason
            }
            _ => *self == Self { object: self.object.clone(), ..other.clone() },
        }
    }

    pub fn missing_image(&self) -> Option<&MissingImage> {
        if let Some(Details::MissingImage(missing)) = &self.details { Some(missing) } else { None }
    }
}

/// Describes several images that can't be pulled for the same reason.
fn describe_missing_images(group: &[&Warning]) -> Option<String> {
    let missing = Vec::from_iter(group.iter().filter_map(|warning| warning.missing_image()));
    let [MissingImage { reason, .. }, _, ..] = missing[..] else { return None };

    let services = BTreeSet::from_iter(group.iter().flat_map(|warning| &warning.service));
    let images = BTreeSet::from_iter(missing.iter().map(|missing| &missing.image));
    let nodes = BTreeSet::from_iter(missing.iter().flat_map(|missing| &missing.nodes));
    let [services, images, nodes] = [services, images, nodes].map(name_list);
    Some(format!(
        "New tasks of {services} fail on {nodes}. {images} can't be pulled: {reason}. Use 'skep \
         image copy'."
    ))
}
