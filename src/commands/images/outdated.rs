//! `skep images --outdated`: lists the services whose tags point to newer images.

use anyhow::{Error, Result, anyhow};
use futures_util::{StreamExt, stream::FuturesUnordered};
use serde_json::{Value, json};
use skep_action::plan::{ImageQuery, ImageStatus, TagCheck, TagSurvey, summarize_tag_checks};
use skep_base::text::clean;
use skep_session::{Needs, Session};

use crate::{
    CommandContext,
    images::ImagesArgs,
    shared::{
        error::{UNKNOWN, WithExitCode},
        output::{print, print_notices, show_progress},
        table::{Fit, format_columns, json_text},
    },
};

/// Whether the command lists tags to find newer versions.
#[derive(Clone, Copy)]
enum TagListing {
    NotRequested,
    /// Holds the reason.
    TurnedOff(&'static str),
    Enabled,
}

/// Checks every service. Finding an outdated image is not an error.
pub async fn run(cx: &CommandContext<'_>, args: &ImagesArgs) -> Result<u8> {
    let session = cx.open(Needs::everything()).await.default_exit_code(UNKNOWN)?;
    let store = session.store();
    if !store.services_known() {
        return Err(anyhow!("the services can't be read")).exit_code(UNKNOWN);
    }
    let query = ImageQuery::new(store);
    let facts = session.handle().image_facts(query).await.map_err(Error::msg)?;
    let mut checks = TagCheck::all(store, &facts);

    let listing = if !args.newer {
        TagListing::NotRequested
    } else if cx.file.no_tag_list {
        TagListing::TurnedOff("no_tag_list is set")
    } else if cx.cluster()?.read_only {
        TagListing::TurnedOff("skep is read-only")
    } else {
        TagListing::Enabled
    };
    match listing {
        TagListing::NotRequested => {}
        TagListing::TurnedOff(reason) => {
            print_notices(&[format!("Newer versions were not checked, because {reason}.")]);
        }
        TagListing::Enabled => add_newer_versions(&mut checks, session.handle()).await,
    }

    print(&if args.json {
        json_text(&to_json(&checks, listing))
    } else {
        to_text(&checks, listing).into()
    })?;
    let node_errors = facts.nodes.iter().filter_map(|(node, listing)| {
        Some(format!("{}: {}", store.node_label(node), listing.as_ref().err()?))
    });
    print_notices(&facts.login_errors.iter().cloned().chain(node_errors).collect::<Vec<_>>());
    let is_unknown = |check: &TagCheck| check.status == ImageStatus::Unknown;
    Ok(if !checks.is_empty() && checks.iter().all(is_unknown) { UNKNOWN } else { 0 })
}

async fn add_newer_versions(checks: &mut [TagCheck], session: Session) {
    let list = async |repository: String| {
        let result = session.clone().list_tags(repository.clone()).await;
        (repository, result)
    };
    let mut survey = TagSurvey::new(checks);
    let mut listings = FuturesUnordered::new();

    loop {
        listings.extend(survey.start_listings(checks).into_iter().map(&list));
        if let Some((done, total)) = survey.progress() {
            show_progress(&format!("Listing tags: {done} of {total}"));
        }
        let Some((repository, result)) = listings.next().await else { break };
        survey.record(&repository, &result, checks);
    }
    show_progress("");
}

fn to_text(checks: &[TagCheck], listing: TagListing) -> String {
    let row = |first: [&str; 3], versions: [&str; 3], detail: &str| {
        let versions = versions.into_iter().filter(|_| matches!(listing, TagListing::Enabled));
        let cells = first.into_iter().chain(versions).chain([detail]);
        Vec::from_iter(cells.map(|cell| clean(cell).into_owned()))
    };

    let mut rows = vec![row(["SERVICE", "IMAGE", "STATUS"], ["PATCH", "MINOR", "MAJOR"], "DETAIL")];
    for check in checks {
        let gap = check.version_gap().map(|gap| format!("newer versions may be missing: {gap}"));
        let successor = check.versions.as_ref().and_then(|found| found.newer.successor.as_ref());
        let successor = successor.map(|tag| format!("newer in another variant: {tag}"));
        let details = Some(check.detail())
            .filter(|detail| !detail.is_empty())
            .into_iter()
            .chain(successor)
            .chain(gap);
        let first = [&*check.name, check.image.as_str(), check.status.id()];
        rows.push(row(first, check.version_cells(), &Vec::from_iter(details).join("; ")));
    }

    let mut text = format!(
        "{}\n{}\n",
        format_columns(
            rows,
            Fit::without(&["IMAGE", "MAJOR", "MINOR", "PATCH"]).ending_with_message()
        ),
        summarize_tag_checks(checks)
    );
    let commands: Vec<String> = checks.iter().filter_map(TagCheck::update_command).collect();
    if !commands.is_empty() {
        text += "To update, press U in skep, or run:\n";
    }
    for command in commands {
        text += &format!("  {}\n", clean(&command));
    }
    text
}

/// Returns the checks as JSON, with null for unknown values. Fields may be added but never renamed.
fn to_json(checks: &[TagCheck], listing: TagListing) -> Value {
    let service = |check: &TagCheck| {
        let mut object = json!({
            "id": check.service.as_str(),
            "name": check.name,
            "image": check.image,
            "status": check.status.id(),
            "pinned_digest": check.pinned_digest,
            "latest_digest": check.latest_digest,
            "stale_tasks": check.stale_tasks,
            "error": check.gap.as_ref().map(ToString::to_string),
        });

        let error = match listing {
            TagListing::NotRequested => return object,
            TagListing::TurnedOff(reason) => Some(reason.to_owned()),
            TagListing::Enabled => check.version_gap().map(ToString::to_string),
        };
        let newer = check.versions.clone().unwrap_or_default().newer;
        object["newest_patch"] = json!(newer.patch);
        object["newest_minor"] = json!(newer.minor);
        object["newest_major"] = json!(newer.major);
        object["newest_in_other_variant"] = json!(newer.successor);
        object["versions_error"] = json!(error);
        object
    };
    json!({ "services": checks.iter().map(service).collect::<Vec<_>>() })
}
