//! The rows and the defaults of each argument form, and the request that its values stand for.

use skep_action::plan::{
    task::TaskRequest,
    transfer::{BackupMode, CopyChoice, TransferRequest},
};
use skep_base::{sort::SharedSort, text::shell_quote};
use skep_cluster::{Availability, Node, Service, Store, Timestamp, scheduling::Constraint};

use crate::{
    popup::{
        behavior::Reaction,
        form::{
            ArgumentForm,
            deploy_args::DeployArgs,
            field::{Field, Name, YES},
        },
        request::{OperatorRequest, PopupRequest},
        review::OperationReview,
    },
    state::{cluster::Cluster, effect::Effect, external_edit::EditorText},
};

const ARCHIVE_SUFFIX: &str = ".tar.gz";
/// The files that a deploy offers if no earlier one is known, in order of preference.
const COMPOSE_FILES: [&str; 5] =
    ["stack.yml", "compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];
/// The value of `--resolve-image` that Docker uses by default.
const RESOLVE_ALWAYS: &str = "always";

/// The operation that a form is for.
#[derive(Debug)]
pub(crate) enum Purpose {
    Backup {
        volume: String,
    },
    Restore {
        volume: String,
    },
    Move {
        service: String,
    },
    CopyImage,
    /// The form asks for the stack if it is `None`. Without `can_apply`, the plan is a dry run.
    Deploy {
        stack: Option<String>,
        can_apply: bool,
    },
    /// Saves a Compose file.
    Export {
        masked: EditorText,
        revealed: EditorText,
    },
}

impl Purpose {
    pub(crate) fn is_transfer(&self) -> bool {
        !matches!(self, Self::Deploy { .. } | Self::Export { .. })
    }

    /// Returns the file to offer from the sorted `entries` of the working directory.
    pub(super) fn default_file<'e>(&self, entries: &'e [String]) -> Option<&'e String> {
        match self {
            // The default name of a backup ends in its time, so the last is the newest.
            Self::Restore { volume } => entries.iter().rfind(|name| {
                let time = name.strip_prefix(&format!("{volume}-"));
                let time = time.and_then(|rest| rest.strip_suffix(ARCHIVE_SUFFIX));
                time.is_some_and(|time| time.chars().all(|c| c.is_ascii_digit() || c == 'T'))
            }),
            Self::Deploy { .. } => {
                COMPOSE_FILES.iter().find_map(|file| entries.iter().find(|name| name == file))
            }
            _ => None,
        }
    }
}

/// Returns the names that identify `nodes`, in the same order.
fn node_names<'s>(nodes: impl IntoIterator<Item = &'s Node>, store: &Store) -> Vec<String> {
    let name = |node: &Node| {
        if store.has_duplicate_hostname(node) {
            node.id.to_string()
        } else {
            node.hostname.to_string()
        }
    };
    nodes.into_iter().map(name).collect()
}

fn node_field(name: Name, label: &'static str, hint: &'static str, store: &Store) -> Field {
    let mut names = node_names(store.nodes().filter(|node| node.is_up()), store);
    names.shared_sort();
    Field::new(name, label, hint).suggest(names)
}

/// Returns the rows that select one copy of a volume.
fn copy_fields(store: &Store) -> [Field; 2] {
    [
        node_field(Name::Node, "node", "Leave it empty for the node with the current data.", store),
        Field::new(
            Name::Stale,
            "allow old copy",
            "Allows a copy of the volume that the service no longer uses.",
        )
        .switch(false),
    ]
}

/// Returns the nodes that `service` could move to. Those that meet more constraints come first.
fn move_targets(service: &Service, store: &Store) -> Vec<String> {
    if let Some(target) = service.transfer_target() {
        return node_names(store.node(&target), store);
    }
    let is_target = |node: &&Node| {
        let mut tasks = store.tasks_of(&service.id).filter(|task| task.is_wanted());
        node.is_up()
            && node.availability == Availability::Active
            && service.stopped_on().as_ref() != Some(&node.id)
            && tasks.all(|task| task.node.as_ref() != Some(&node.id))
    };
    let mut nodes: Vec<&Node> = store.nodes().filter(is_target).collect();
    nodes.shared_sort_by_cached_key(|node| {
        let constraints = service.constraints.iter().filter_map(|text| Constraint::parse(text));
        (constraints.filter(|constraint| !constraint.matches(node)).count(), node.hostname.clone())
    });
    node_names(nodes, store)
}

#[rustfmt::skip]
fn deploy_fields(args: &DeployArgs, asks_for_stack: bool) -> Vec<Field> {
    let join = |words: &[String]| {
        // A quoted tilde would look like a mistake, although it is expanded too.
        let quote = |word: &String| match word.strip_prefix("~/") {
            Some(rest) => format!("~/{}", shell_quote(rest)),
            None => shell_quote(word),
        };
        words.iter().map(quote).collect::<Vec<_>>().join(" ")
    };
    let mut fields = vec![
        Field::new(Name::File, "files", "Compose files. A later file overrides an earlier one.").paths(&join(&args.files)),
        Field::new(Name::Stack, "stack", "Leave it empty for the name of the first file's \
            directory.").value(args.name.as_deref().unwrap_or_default()),
        Field::new(Name::EnvFiles, "env files", "Files with values for the variables in the \
            Compose files").paths(&join(&args.env_files())),
        Field::new(Name::Prune, "prune", "Removes the services that are no longer in the files.").switch(args.flags.prune),
        Field::new(Name::Canary, "canary", "Updates one task at a time, and rolls back if it \
            fails.").switch(args.flags.canary),
        Field::new(Name::RotateConfigs, "rotate configs", "Creates a new version of each config \
            that has changed.").switch(args.flags.rotate),
        Field::new(Name::RotateSecrets, "rotate secrets", "The names of the secrets that get a new version").value(&join(&args.flags.rotate_secret)),
        Field::new(Name::RegistryAuth, "registry auth", "Sends your registry credentials to the nodes.").switch(args.flags.with_registry_auth),
        Field::new(Name::ResolveImage, "resolve image", "When to ask the registry for an image's digest").one_of(&[RESOLVE_ALWAYS, "changed", "never"], args.flags.resolve_image.as_deref().unwrap_or(RESOLVE_ALWAYS)),
        Field::new(Name::ComposeSpec, "compose spec", "Reads the files with docker compose first.").switch(args.flags.compose_spec),
        Field::new(Name::Profiles, "profiles", "The profiles to enable. They require compose spec.").value(&join(&args.flags.profiles)),
    ];
    fields.retain(|field| asks_for_stack || field.name != Name::Stack);
    fields
}

impl ArgumentForm {
    pub(crate) fn backup(volume: &str, store: &Store, now: Timestamp) -> Self {
        let time: String = now.to_string().chars().take(19).collect();
        let file = format!("{volume}-{}{ARCHIVE_SUFFIX}", time.replace([':', '-'], ""));
        let live = "No stops the volume's services during the backup. Yes keeps them running, so \
                    the backup may be inconsistent.";
        let mut fields = vec![
            Field::new(Name::File, "file", "The archive to write").value(&file).path(),
            Field::new(Name::Live, "live", live).switch(false),
        ];
        fields.extend(copy_fields(store));
        Self::new(Purpose::Backup { volume: volume.into() }, format!("Back up {volume}"), fields)
    }

    pub(crate) fn restore(volume: &str, store: &Store) -> Self {
        let replace = "Replaces an existing volume, and keeps its data in a new volume.";
        let strip = "The number of leading directories to remove from each path";
        let mut fields = vec![
            Field::new(Name::File, "file", "The archive to read").path(),
            Field::new(Name::Volume, "volume", "Another name creates a volume.").value(volume),
            Field::new(Name::Replace, "replace", replace).switch(true),
            Field::new(Name::Strip, "strip components", strip),
        ];
        fields.extend(copy_fields(store));
        Self::new(Purpose::Restore { volume: volume.into() }, format!("Restore {volume}"), fields)
    }

    pub(crate) fn relocate(service: &Service, store: &Store) -> Self {
        let targets = move_targets(service, store);
        let to = Field::new(Name::To, "to", "The node that gets the service and its volumes");
        let from = "Leave it empty for the node with the current data.";
        let mut fields = vec![
            to.value(targets.first().map_or("", String::as_str)).suggest(targets),
            node_field(Name::From, "from", from, store),
        ];
        if service.transfer_target().is_some() {
            let hint = "No finishes the interrupted move. Yes returns the service to its old node.";
            fields.insert(0, Field::new(Name::Undo, "undo", hint).switch(false));
        }
        let title = format!("Move {} with its data", service.name);
        Self::new(Purpose::Move { service: service.name.to_string() }, title, fields)
    }

    pub(crate) fn copy_image(image: &str, store: &Store) -> Self {
        let to = "One or more nodes. Leave it empty for all that lack the image.";
        let fields = vec![
            node_field(Name::To, "to", to, store),
            node_field(Name::From, "from", "Leave it empty for any node with the image.", store),
            Field::new(Name::Image, "image", "NAME:TAG").value(image),
        ];
        Self::new(Purpose::CopyImage, "Copy an image to other nodes".into(), fields)
    }

    pub(crate) fn deploy(stack: Option<&str>, can_apply: bool, args: &DeployArgs) -> Self {
        let verb = if can_apply { "Deploy" } else { "Plan a deploy of" };
        let title = format!("{verb} {}", stack.unwrap_or("a stack"));
        let purpose = Purpose::Deploy { stack: stack.map(str::to_owned), can_apply };
        Self::new(purpose, title, deploy_fields(args, stack.is_none()))
    }

    pub(crate) fn export(stack: &str, [masked, revealed]: [String; 2]) -> Self {
        let file = Field::new(Name::File, "file", "A new file, which only you can read");
        let mask = "Yes hides passwords and tokens, so the file can be shared but not deployed.";
        let fields = vec![
            file.value(&format!("{}.yml", stack.replace('/', "_"))).path(),
            Field::new(Name::Mask, "mask values", mask).switch(false),
        ];
        let purpose =
            Purpose::Export { masked: EditorText(masked), revealed: EditorText(revealed) };
        Self::new(purpose, format!("Save {stack} as a Compose file"), fields)
    }

    fn is_on(&self, name: Name) -> bool {
        self.text(name) == YES
    }

    fn optional(&self, name: Name) -> Option<String> {
        Some(self.text(name).to_owned()).filter(|text| !text.is_empty())
    }

    fn required(&self, name: Name, description: &str) -> Result<String, String> {
        self.optional(name).ok_or_else(|| format!("Enter {description}."))
    }

    fn words(&self, name: Name) -> Result<Vec<String>, String> {
        shlex::split(self.text(name)).ok_or_else(|| "A quote is not closed.".into())
    }

    /// Returns the arguments of a deploy. Flags that were typed after the files count too.
    fn deploy_args(&self, has_stack: bool) -> Result<DeployArgs, String> {
        let mut args = DeployArgs::parse(self.text(Name::File), has_stack)?;
        let resolve_image = self.optional(Name::ResolveImage).filter(|when| when != RESOLVE_ALWAYS);
        args.name = args.name.or(self.optional(Name::Stack));
        args.flags.resolve_image = args.flags.resolve_image.or(resolve_image);
        args.flags.env_files.extend(self.words(Name::EnvFiles)?.into_iter().map(Into::into));
        args.flags.rotate_secret.extend(self.words(Name::RotateSecrets)?);
        args.flags.profiles.extend(self.words(Name::Profiles)?);
        args.flags.prune |= self.is_on(Name::Prune);
        args.flags.canary |= self.is_on(Name::Canary);
        args.flags.rotate |= self.is_on(Name::RotateConfigs);
        args.flags.with_registry_auth |= self.is_on(Name::RegistryAuth);
        args.flags.compose_spec |= self.is_on(Name::ComposeSpec);
        Ok(args)
    }

    /// Starts the operation, or returns the reason why the values are rejected.
    pub(super) fn submit(&mut self, cluster: &Cluster) -> Result<Reaction, String> {
        let dirs = cluster.settings.base_dirs();
        let file = || self.required(Name::File, "a file").map(|file| dirs.resolve(&file));
        let copy = |volume: String| CopyChoice {
            volume,
            node: self.optional(Name::Node),
            allows_stale: self.is_on(Name::Stale),
        };
        let from = self.optional(Name::From);
        let request = match &self.purpose {
            Purpose::Deploy { stack, can_apply } => {
                let args = self.deploy_args(stack.is_some())?;
                let request = args.request(stack.as_deref(), dirs)?;
                let can_apply = *can_apply;
                // Typed flags move to their rows, so that the form shows what was planned.
                self.fields = deploy_fields(&args, stack.is_none());
                self.is_edited = true;
                return Ok(Reaction::stay_and(OperatorRequest::PlanDeploy {
                    request,
                    is_canary: args.flags.canary,
                    can_apply,
                }));
            }
            Purpose::Export { masked, revealed } => {
                let text = if self.is_on(Name::Mask) { masked } else { revealed }.0.clone();
                let path = dirs.working_dir.join(file()?);
                let success_message = format!("Saved {}", path.display());
                let write = Effect::Write { path, text, create_new: true, success_message };
                return Ok(Reaction::close_and(PopupRequest::Effect(write)));
            }
            Purpose::Backup { volume } => {
                let mode = if self.is_on(Name::Live) { BackupMode::Live } else { BackupMode::Stop };
                TransferRequest::Backup { copy: copy(volume.clone()), mode, output: Some(file()?) }
            }
            Purpose::Restore { .. } => TransferRequest::Restore {
                input: Some(file()?),
                copy: copy(self.required(Name::Volume, "a volume")?),
                replace: self.is_on(Name::Replace),
                strip: (self.optional(Name::Strip).map(|count| count.parse()).transpose())
                    .map_err(|_| "Enter a number of components to strip, such as 1.")?,
            },
            Purpose::Move { service } if self.is_on(Name::Undo) => {
                TransferRequest::UndoMove { service: service.clone() }
            }
            Purpose::Move { service } => {
                let to = self.required(Name::To, "the node to move to")?;
                TransferRequest::Move { service: service.clone(), from, to }
            }
            Purpose::CopyImage => {
                let image = self.required(Name::Image, "an image")?;
                TransferRequest::CopyImage { image, from, to: self.words(Name::To)? }
            }
        };
        let review = OperationReview::of_job(cluster, TaskRequest::Transfer(request))?;
        Ok(Reaction::stay_and(OperatorRequest::Resume(review.into())))
    }
}
