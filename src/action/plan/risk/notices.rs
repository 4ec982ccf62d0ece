//! Turns the warnings of a plan into the statements that it shows, so that each appears once.

use std::collections::BTreeSet;

use skep_base::text::name_list;

use super::{Risk, Severity, Warning};

/// Returns the text of the warnings that the verdict does not stand in for.
pub(in crate::plan) fn notices(
    warnings: impl IntoIterator<Item = Warning>,
) -> Vec<(Severity, String)> {
    let mut groups: Vec<Vec<Warning>> = Vec::new();
    for warning in warnings.into_iter().filter(|warning| !warning.risk.is_in_verdict()) {
        match groups.iter_mut().find(|group| has_same_cause(&group[0].risk, &warning.risk)) {
            Some(group) => group.push(warning),
            None => groups.push(vec![warning]),
        }
    }
    groups.iter().filter_map(|group| notice(group)).collect()
}

/// Returns the one statement for a group of warnings that have the same cause.
fn notice(group: &[Warning]) -> Option<(Severity, String)> {
    let severity = group.iter().map(Warning::severity).max()?;

    let first = &group[0];
    let is_shared = group.len() > 1 && first.object.is_some() && first.risk.service().is_none();
    let text = if is_shared {
        let objects = group.iter().filter_map(|warning| warning.object.as_deref());
        format!("{}: {}", name_list(objects), first.risk)
    } else {
        describe_missing_images(group).unwrap_or_else(|| first.to_string())
    };
    Some((severity, text))
}

fn has_same_cause(first: &Risk, second: &Risk) -> bool {
    match (first, second) {
        (Risk::VolumeSplit { volume, .. }, Risk::VolumeSplit { volume: other, .. }) => {
            volume == other
        }
        (Risk::ImageUnavailable { reason, .. }, Risk::ImageUnavailable { reason: other, .. }) => {
            reason == other
        }
        _ => first == second,
    }
}

/// Describes several images that can't be pulled for the same reason.
fn describe_missing_images(group: &[Warning]) -> Option<String> {
    let [Warning { risk: Risk::ImageUnavailable { reason, .. }, .. }, _, ..] = group else {
        return None;
    };

    let mut services = BTreeSet::new();
    let mut images = BTreeSet::new();
    let mut all_nodes = BTreeSet::new();
    for warning in group {
        if let Risk::ImageUnavailable { service, image, nodes, .. } = &warning.risk {
            services.insert(service.as_str());
            images.insert(image.as_str());
            all_nodes.extend(nodes.iter().map(String::as_str));
        }
    }

    let [services, images, nodes] = [services, images, all_nodes].map(name_list);
    Some(format!(
        "New tasks of {services} fail on {nodes}. {images} can't be pulled: {reason}. Use 'skep \
         image copy'."
    ))
}
