//! `skep silence add|ls|rm`.

use anyhow::{Context, Result, anyhow};
use serde_json::{Value, json};
use skep_action::plan::{SilenceError, SilenceRequest};
use skep_base::text::{clean, format_duration, parse_duration};
use skep_cluster::{MAX_SILENCE_DURATION, Silence, SilenceScope, StatePart, Store, Timestamp};
use skep_config::CONNECTION_RULE;
use skep_session::{Needs, StackRequest};
use skep_triage::rule;

use crate::{
    CommandContext,
    shared::{
        apply::PlanApplier,
        args::ApplyArgs,
        error::{USAGE, WithExitCode},
        output::{print, print_notices},
        table::{Fit, format_columns, json_text},
        user::whoami,
    },
};

/// The subcommands of `skep silence`.
#[derive(Debug, clap::Subcommand)]
pub enum SilenceCommand {
    /// Silence nodes, services, stacks or rules for a limited time
    Add(SilenceArgs),
    /// List the silences that are in effect
    #[command(visible_alias = "list")]
    Ls {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// End silences early
    #[command(visible_alias = "remove")]
    Rm {
        /// Silence names
        #[arg(value_name = "NAME", required = true)]
        names: Vec<String>,
        /// How the plan is applied.
        #[command(flatten)]
        options: ApplyArgs,
    },
}

/// The options of `skep silence add`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("scope").required(true).multiple(true))]
pub struct SilenceArgs {
    /// Silence this node (can be repeated)
    #[arg(long = "node", value_name = "NAME", group = "scope")]
    pub nodes: Vec<String>,
    /// Silence this service (can be repeated)
    #[arg(long = "service", value_name = "NAME", group = "scope")]
    pub services: Vec<String>,
    /// Silence this stack (can be repeated)
    #[arg(long = "stack", value_name = "NAME", group = "scope")]
    pub stacks: Vec<String>,
    /// Silence only this rule (can be repeated)
    #[arg(long = "rule", value_name = "RULE", group = "scope")]
    pub rules: Vec<String>,
    /// How long the silence lasts, such as 30m or 2h (at most 30d)
    #[arg(long = "for", value_name = "TIME")]
    pub duration: String,
    /// The reason, which is shown with each silenced problem
    #[arg(long, value_name = "TEXT")]
    pub comment: Option<String>,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}

/// Runs a subcommand and returns the exit code.
pub async fn run(cx: &CommandContext<'_>, command: &SilenceCommand) -> Result<u8> {
    match command {
        SilenceCommand::Ls { json } => list(cx, *json).await,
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
            apply(cx, &args.options, request).await
        }
        SilenceCommand::Rm { names, options } => {
            let request = |store: &Store, now| SilenceRequest::remove(names, store, now);
            apply(cx, options, request).await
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
    cx: &CommandContext<'_>,
    options: &ApplyArgs,
    request: impl FnOnce(&Store, Timestamp) -> Result<SilenceRequest, SilenceError>,
) -> Result<u8> {
    let mut applier = PlanApplier::open(cx, options.parse()?, Needs::specs()).await?;
    let now = applier.session.loaded_at();
    let make_request =
        |store: &Store| Ok(StackRequest::Silence(Box::new(request(store, now)?)).into());
    Ok(applier.run(make_request).await?.code())
}

/// Prints the silences that are in effect, and names the malformed ones.
async fn list(cx: &CommandContext<'_>, json: bool) -> Result<u8> {
    let session = cx.open(Needs { objects: true, ..Needs::nodes() }).await?;
    let store = session.store();
    let now = session.loaded_at();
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
        format_columns(
            std::iter::once(heading).chain(silences.map(row)).map(Vec::from).collect(),
            Fit::without(&["COVERS", "AUTHOR"]).ending_with_message(),
        )
        .into()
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
