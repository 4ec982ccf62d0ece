//! `skep silence add|ls|rm`.

use anyhow::{Context, Error, Result, anyhow};
use serde_json::{Value, json};
use skep_action::plan::{SilenceError, SilenceRequest};
use skep_base::text::{clean, format_duration, parse_duration};
use skep_cluster::{MAX_SILENCE_DURATION, Silence, SilenceScope, StatePart, Store, Timestamp};
use skep_config::CONNECTION_RULE;
use skep_engine::connect::ClusterSelection;
use skep_session::StackRequest;
use skep_state::History;
use skep_triage::rule;

use crate::{
    cli::{ApplyArgs, SilenceArgs, SilenceCommand},
    shared::{
        apply::PlanApplier,
        error::{USAGE, WithExitCode},
        output::{print, print_notices},
        read_swarms::{LoadedCluster, load_cluster, single_cluster},
        table::{format_columns, json_text},
        user::whoami,
    },
};

/// Runs a subcommand and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    command: &SilenceCommand,
) -> Result<u8> {
    match command {
        SilenceCommand::Ls { json } => list(choice, *json).await,
        SilenceCommand::Add(args) => {
            let scope = scope(args).exit_code(USAGE)?;
            let duration = parse_duration(&args.duration)
                .filter(|duration| !duration.is_zero() && *duration <= MAX_SILENCE_DURATION)
                .ok_or(SilenceError::Duration)
                .with_context(|| format!("Invalid --for {}", args.duration))
                .exit_code(USAGE)?;
            let comment = args.comment.as_deref().unwrap_or_default();
            let request = |store: &Store, now| {
                SilenceRequest::add(scope, duration, (&whoami(), comment), store, now)
            };
            apply(choice, history, &args.options, request).await
        }
        SilenceCommand::Rm { names, options } => {
            let request = |store: &Store, now| SilenceRequest::remove(names, store, now);
            apply(choice, history, options, request).await
        }
    }
}

fn scope(args: &SilenceArgs) -> Result<SilenceScope> {
    match args.rules.iter().find(|id| rule(id).is_none() && *id != CONNECTION_RULE) {
        Some(unknown) => {
            Err(anyhow!("No such rule: {unknown}. Run 'skep help rules' to list them."))
        }
        None => Ok(SilenceScope {
            nodes: args.nodes.clone(),
            services: args.services.clone(),
            stacks: args.stacks.clone(),
            rules: args.rules.clone(),
        }),
    }
}

async fn apply(
    choice: ClusterSelection,
    history: History,
    options: &ApplyArgs,
    request: impl FnOnce(&Store, Timestamp) -> Result<SilenceRequest, SilenceError>,
) -> Result<u8> {
    let mut applier = PlanApplier::new(choice, "silence", history, options)?;
    let make_request = |loaded: &LoadedCluster| {
        Ok(StackRequest::Silence(Box::new(request(&loaded.store, loaded.at)?)).into())
    };
    Ok(applier.run(make_request).await?.code())
}

/// Prints the silences that are in effect, and names the malformed ones.
async fn list(choice: ClusterSelection, json: bool) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "silence")?;
    let (loaded, ()) = load_cluster(&cluster, async |_| ()).await.map_err(Error::msg)?;
    let store = &loaded.store;
    let now = loaded.at;
    if let Some(reason) = store.unavailable().reason(StatePart::Configs) {
        return Err(SilenceError::Unreadable(reason.to_string()).into());
    }
    for config in store.configs().filter(|c| c.is_silence() && Silence::from_config(c).is_none()) {
        print_notices(&[format!("{} is malformed and has no effect", config.name)]);
    }
    let silences = store.silences().into_iter().filter(|silence| silence.is_active(now));
    let text = if json {
        json_text(&json!({ "silences": silences.map(silence_json).collect::<Vec<_>>() }))
    } else {
        let row = |Silence { name, scope, until, author, comment }| {
            let left = format_duration(now.age(until));
            [&*name, &scope.describe(), &left, &author, &comment]
                .map(|cell| clean(cell).into_owned())
        };
        let heading = ["NAME", "COVERS", "LEFT", "AUTHOR", "COMMENT"].map(String::from);
        format_columns(std::iter::once(heading).chain(silences.map(row)).map(Vec::from).collect())
    };
    print(&text).map(|()| 0)
}

fn silence_json(Silence { name, scope, until, author, comment }: Silence) -> Value {
    json!({
        "name": name,
        "nodes": scope.nodes,
        "services": scope.services,
        "stacks": scope.stacks,
        "rules": scope.rules,
        "until": until.to_string(),
        "author": author,
        "comment": comment,
    })
}
