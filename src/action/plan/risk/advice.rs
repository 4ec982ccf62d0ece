//! The ways to avoid what a warning describes: edits, operations, and text that the user can paste.

use skep_base::text::shell_quote;
use skep_cluster::Mount;

/// A kind of edit that removes the cause of a warning.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fix {
    /// Adds a constraint that keeps the service on the node with its data or its image.
    Pin,
    /// Changes the update order to stop-first.
    StopFirst,
    /// Names the earlier build by its image ID.
    EarlierBuild,
}

/// An operation that removes the cause of a warning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Suggestion {
    /// Moves the service with this name together with its data.
    Move(String),
    CopyImage(String),
}

/// One way to avoid a loss, or one step of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Advice {
    /// Add this constraint for the node with the data.
    Pin(String),
    /// Move the service and its data to this node first.
    Move(String),
    /// Nothing needs to change, because the service returns to its earlier data on this node.
    Return(String),
    /// Add settings to the service. The text introduces them, as in `Allow that`.
    Set(String, Vec<Addition>),
    /// Run a command first. The text introduces it.
    Run(&'static str, String),
    /// A sentence about something that can't be pasted.
    Manual(String),
}

/// A setting to add to a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Addition {
    Constraint(String),
    /// A service label, as `KEY=VALUE`.
    Label(String),
    StopFirst,
    OneAtATime,
    OnePerNode,
    Mount(Mount),
}

/// How the user has described the change, which decides how advice is spelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Notation {
    Compose,
    /// The flags of `skep service update`.
    Flags,
    /// Any other command. A setting then needs an update of its own.
    Other,
}

impl Advice {
    pub(in crate::plan) fn set(intro: &str, setting: Addition) -> Self {
        Self::Set(intro.to_owned(), vec![setting])
    }

    pub(in crate::plan) fn mount_read_only(mount: &Mount) -> Self {
        let read_only = Addition::Mount(Mount { read_only: true, ..mount.clone() });
        Self::set("If it only reads there, mount it read-only", read_only)
    }

    /// Returns a short sentence for a warning.
    pub(super) fn summary(&self) -> String {
        match self {
            Self::Pin(constraint) => format!("Pin it with {constraint}."),
            Self::Move(_) => "To take the data along, use 'skep service move'.".into(),
            Self::Return(node) => format!("It returns to its earlier data on {node}."),
            Self::Set(intro, settings) => {
                let settings = Vec::from_iter(settings.iter().map(Addition::summary));
                format!("{intro} with {}.", settings.join(", "))
            }
            Self::Run(intro, _) => format!("{intro}."),
            Self::Manual(text) => text.clone(),
        }
    }

    /// Returns a line that ends with the text to paste.
    pub(super) fn line(&self, service: &str, notation: Notation) -> String {
        let name = shell_quote(service);
        match self {
            Self::Pin(constraint) => Self::set("Pin it", Addition::Constraint(constraint.clone()))
                .line(service, notation),
            Self::Move(node) => {
                format!(
                    "Move it with its data: skep service move {name} --to {}",
                    shell_quote(node)
                )
            }
            Self::Set(intro, settings) => {
                let flags = Vec::from_iter(settings.iter().map(Addition::flag)).join(" ");
                match notation {
                    Notation::Compose => format!("{intro}: {}", compose_keys(settings)),
                    Notation::Flags => format!("{intro}: {flags}"),
                    Notation::Other => format!("{intro}: skep service update {name} {flags}"),
                }
            }
            Self::Return(_) => format!("{} If that is intended, accept the loss.", self.summary()),
            Self::Run(intro, command) => format!("{intro}: {command}"),
            Self::Manual(text) => text.clone(),
        }
    }
}

impl Addition {
    pub(in crate::plan) fn label(key: &str, value: &str) -> Self {
        Self::Label(format!("{key}={value}"))
    }

    fn summary(&self) -> String {
        match self {
            Self::Constraint(constraint) => constraint.clone(),
            Self::Label(label) => format!("the label {label}"),
            Self::StopFirst => "the order stop-first".into(),
            Self::OneAtATime => "a parallelism of 1".into(),
            Self::OnePerNode => "a limit of one replica per node".into(),
            Self::Mount(mount) => short_syntax(mount),
        }
    }

    fn flag(&self) -> String {
        match self {
            Self::Constraint(constraint) => format!("--constraint-add {}", shell_quote(constraint)),
            Self::Label(label) => format!("--label-add {}", shell_quote(label)),
            Self::StopFirst => "--update-order stop-first".into(),
            Self::OneAtATime => "--update-parallelism 1".into(),
            Self::OnePerNode => "--replicas-max-per-node 1".into(),
            Self::Mount(mount) => {
                let Mount { kind, source, target, subpath, .. } = mount;
                let mut fields = format!("type={kind},src={source},dst={target}");
                if !subpath.is_empty() {
                    fields += &format!(",volume-subpath={subpath}");
                }
                if mount.read_only {
                    fields += ",readonly";
                }
                format!("--mount-add {}", shell_quote(&fields))
            }
        }
    }
}

/// Returns the clause that follows the advice to copy an image. A copy has no digest.
pub(in crate::plan) fn unpin_advice(service: &str, tag: &str, has_digest: bool) -> String {
    if has_digest {
        format!(
            ", and unpin the digest with 'skep service update {service} --no-resolve-image --image \
             {tag}'"
        )
    } else {
        String::new()
    }
}

fn short_syntax(mount: &Mount) -> String {
    format!("{}:{}{}", mount.source, mount.target, if mount.read_only { ":ro" } else { "" })
}

/// Returns the keys of a service in a Compose file that stand for `settings`.
fn compose_keys(settings: &[Addition]) -> String {
    let mut constraints = Vec::new();
    let mut placement = Vec::new();
    let mut update = Vec::new();
    let mut deploy = Vec::new();
    let mut keys = Vec::new();
    let mut declarations = String::new();
    for setting in settings {
        match setting {
            Addition::Constraint(constraint) => constraints.push(yaml_item(constraint)),
            Addition::Label(label) => deploy.push(format!("labels: [{}]", yaml_item(label))),
            Addition::StopFirst => update.push("order: stop-first"),
            Addition::OneAtATime => update.push("parallelism: 1"),
            Addition::OnePerNode => placement.push("max_replicas_per_node: 1".to_owned()),
            Addition::Mount(mount) => {
                let (entry, declaration) = compose_mount(mount);
                keys.push(format!("volumes: [{entry}]"));
                declarations += &declaration;
            }
        }
    }

    if !constraints.is_empty() {
        placement.insert(0, format!("constraints: [{}]", constraints.join(", ")));
    }
    if !placement.is_empty() {
        deploy.push(format!("placement: {{{}}}", placement.join(", ")));
    }
    if !update.is_empty() {
        deploy.push(format!("update_config: {{{}}}", update.join(", ")));
    }
    if !deploy.is_empty() {
        keys.push(format!("deploy: {{{}}}", deploy.join(", ")));
    }
    keys.join(" and ") + &declarations
}

/// Returns the entry for `mount` in a service's `volumes`, and the declaration that it needs.
fn compose_mount(mount: &Mount) -> (String, String) {
    if !mount.is_named_volume() {
        return (yaml_item(&short_syntax(mount)), String::new());
    }

    let key = mount.source.replace(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c), "");
    let entry = if mount.subpath.is_empty() {
        yaml_item(&short_syntax(&Mount { source: key.as_str().into(), ..mount.clone() }))
    } else {
        let target = yaml_item(&mount.target);
        let subpath = yaml_item(&mount.subpath);
        format!("{{type: volume, source: {key}, target: {target}, volume: {{subpath: {subpath}}}}}")
    };
    let name = yaml_item(&mount.source);
    (entry, format!(" and, at the top level, volumes: {{{key}: {{name: {name}}}}}"))
}

/// Quotes `text` unless it is a plain value in a YAML flow collection.
fn yaml_item(text: &str) -> String {
    if text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-/=!".contains(c)) {
        return text.to_owned();
    }
    // Compose would take a single dollar sign for a variable.
    serde_json::Value::from(text.replace('$', "$$")).to_string()
}
