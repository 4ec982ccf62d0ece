//! Plans the copy of an image from a node that has it to other nodes.

use skep_base::text::{pluralize, shell_quote};
use skep_cluster::{
    Platform, hosts::is_image_id, scheduling::supports_platform, volumes::ImageBuild,
};

use super::{
    ImageCopy, Site, Transfer, TransferRefusal,
    draft::{Draft, Planned, site_names, with_size},
};
use crate::plan::risk::{Warning, WarningId};

pub(super) fn plan(
    draft: &mut Draft<'_>,
    image: &str,
    from: Option<&str>,
    to: &[String],
) -> Planned<Transfer> {
    let is_reference = |c: char| c.is_ascii_alphanumeric() || "_.-/:".contains(c);
    if image.is_empty() || is_image_id(image) || !image.chars().all(is_reference) {
        return Err(TransferRefusal::NeedsTag);
    }
    // Without a tag, the engine would save every tag of the repository.
    let has_tag = image.rsplit('/').next().is_some_and(|last| last.contains(':'));
    let image = if has_tag { image.to_owned() } else { format!("{image}:latest") };
    draft.set_title("copy", &image);
    let find = |name: &str| -> Planned<_> { Ok(draft.site(&draft.store.find_node(name)?.id)) };
    let from = from.map(find).transpose()?;
    let named: Vec<Site> = to.iter().map(|name| find(name)).collect::<Planned<_>>()?;
    let mut sites = draft.all_sites();
    if from.is_some() && !named.is_empty() {
        sites.retain(|site| named.contains(site) || from.as_ref() == Some(site));
    }
    draft.request_survey(&sites, Some(&image));
    let (source, build) = find_source(draft, &image, from, &sites)?;

    let mut targets = Vec::new();
    let mut missed = Vec::new();
    for site in sites.into_iter().filter(|site| named.is_empty() || named.contains(site)) {
        match needs_copy(draft, (image.as_str(), build), &site, !named.is_empty()) {
            Ok(is_needed) => targets.extend(is_needed.then_some(site)),
            Err(refusal) if named.is_empty() => {
                // Another platform or another build is skipped on purpose.
                if matches!(
                    refusal,
                    TransferRefusal::Unreadable { .. } | TransferRefusal::NoSpace { .. }
                ) {
                    missed.push((site, refusal.clone()));
                }
                draft
                    .warnings
                    .push(Warning::caution(WarningId::NodeSkipped, format!("Skipped: {refusal}.")));
            }
            Err(refusal) => return Err(refusal),
        }
    }
    if let Some((_, refusal)) = missed.first().filter(|_| targets.is_empty()) {
        return Err(refusal.clone());
    }
    let missed = missed.into_iter().map(|(site, _)| site).collect();
    draft.summary = match targets.len() {
        0 => "No node needs the image.".to_owned(),
        count => format!("The image is copied to {}.", pluralize(count, "node", "nodes")),
    };
    draft.details.push(("image", with_size(&image, Some(build.size))));
    draft.details.push(("from", source.name.clone()));
    draft.details.extend(targets.iter().map(|site| ("to", site.name.clone())));
    draft.command = format!("docker save {} | docker -H NODE load", shell_quote(&image));
    Ok(Transfer::CopyImage(ImageCopy { image, build: build.clone(), source, targets, missed }))
}

/// Returns the named node, or else a node that has the image if all such nodes agree on the build.
fn find_source<'s>(
    draft: &Draft<'s>,
    image: &str,
    from: Option<Site>,
    sites: &[Site],
) -> Planned<(Site, &'s ImageBuild)> {
    let missing = |name: String| TransferRefusal::NoSuchObject { kind: "image", name };
    if let Some(site) = from {
        let build = draft.survey(&site)?.image.as_ref();
        let build = build.ok_or_else(|| missing(format!("{image} on {}", site.name)))?;
        return Ok((site, build));
    }
    let build_on = |site: &Site| Some((site.clone(), draft.survey(site).ok()?.image.as_ref()?));
    let mut holders: Vec<(Site, &ImageBuild)> = sites.iter().filter_map(build_on).collect();
    if holders.windows(2).any(|pair| !pair[0].1.is_same(pair[1].1)) {
        let nodes = site_names(holders.iter().map(|(site, _)| site));
        return Err(TransferRefusal::SeveralBuilds { image: image.to_owned(), nodes });
    }
    holders.reverse();
    holders.pop().ok_or_else(|| missing(format!("{image} on any node that can be read")))
}

/// Returns true if the image must be copied to `site`. A different build with the same tag is
/// replaced only if the user named the node (`is_named`).
fn needs_copy(
    draft: &mut Draft<'_>,
    (image, build): (&str, &ImageBuild),
    site: &Site,
    is_named: bool,
) -> Planned<bool> {
    let existing = draft.survey(site)?.image.as_ref();
    let node = site.name.clone();
    let platform = [Platform { os: build.os.as_str().into(), arch: build.arch.as_str().into() }];
    match existing {
        Some(existing) if existing.is_same(build) => return Ok(false),
        _ if !draft.store.node(&site.id).is_some_and(|n| supports_platform(&platform, n)) => {
            let reason = format!("it was built for {}/{}", build.os, build.arch);
            return Err(TransferRefusal::Unsuitable { service: image.to_owned(), node, reason });
        }
        Some(_) if !is_named => return Err(TransferRefusal::OtherBuild(node)),
        Some(_) => {
            let text = format!(
                "New tasks on {node} get another build, because the tag already exists there."
            );
            draft.warnings.push(Warning::danger(WarningId::TagReplaced, text));
        }
        None => {}
    }
    // The containerd image store has each layer both packed and unpacked.
    let factor = if draft.survey(site)?.engine.uses_containerd_store { 2 } else { 1 };
    draft.check_space(site, Some(build.size.saturating_mul(factor))).map(|()| true)
}
