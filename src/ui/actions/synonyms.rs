//! Words from Docker, kubectl, the shell and skep's command line that the palette accepts for its
//! own commands. The help searches them too.

/// Each synonym, with the command that it stands for.
const SYNONYMS: &[(&str, &str)] = &[
    ("force", "restart"),
    ("redeploy", "restart"),
    ("env", "form"),
    ("environment", "form"),
    ("variables", "form"),
    ("settings", "form"),
    ("undo", "rollback"),
    ("revert", "rollback"),
    ("upgrade", "update"),
    ("replicas", "scale"),
    ("rm", "remove"),
    ("delete", "remove"),
    ("inspect", "describe"),
    ("exec", "shell"),
    ("sh", "shell"),
    ("bash", "shell"),
    ("ps", "tasks"),
    ("ls", "services"),
    ("ns", "stacks"),
    ("namespaces", "stacks"),
    ("tail", "logs"),
    ("cordon", "pause-node"),
    ("uncordon", "activate"),
    ("undrain", "activate"),
    ("deploy", "stack deploy"),
    ("unlock", "swarm"),
    ("join-token", "swarm"),
    ("search", "filter"),
    ("color", "theme"),
    ("colors", "theme"),
    ("check", "problems"),
    ("changed", "changes"),
    ("timeline", "events"),
    ("df", "nodes"),
    ("snapshot", "overview"),
    ("service ls", "services"),
    ("service ps", "tasks"),
    ("service inspect", "describe"),
    ("service rm", "remove"),
    ("service logs", "logs"),
    ("service scale", "scale"),
    ("service update", "update"),
    ("service rollback", "rollback"),
    ("service move", "move"),
    ("service stop", "stop"),
    ("service start", "start"),
    ("stack ls", "stacks"),
    ("stack ps", "services"),
    ("stack services", "services"),
    ("stack drift", "drift"),
    ("stack export", "export"),
    ("node drain", "drain"),
    ("node activate", "activate"),
    ("node logs", "node-logs"),
    ("task restart", "restart-task"),
    ("image copy", "copy-image"),
    ("volume files", "files"),
    ("volume cp", "files"),
    ("volume backup", "backup"),
    ("volume restore", "restore"),
    ("network check", "check-network"),
    ("silence add", "silence"),
    ("silence rm", "silence"),
    ("silence ls", "problems"),
    ("volume ls", "volumes"),
    ("network ls", "networks"),
    // These open the view whose footer has the key.
    ("volume rm", "volumes"),
    ("container rm", "containers"),
    ("network create", "networks"),
    ("network rm", "networks"),
    ("secret create", "secrets"),
    ("secret rotate", "secrets"),
    ("config create", "configs"),
    ("config rotate", "configs"),
];

/// Shorter prefixes would match too many synonyms to be useful.
const MIN_PREFIX_LEN: usize = 3;

/// Replaces a synonym at the start of `line` with its command.
pub fn expand(line: &str) -> String {
    let expanded = SYNONYMS.iter().find_map(|(synonym, command)| {
        let arguments = line.strip_prefix(synonym)?;
        (arguments.is_empty() || arguments.starts_with(' '))
            .then(|| format!("{command}{arguments}"))
    });
    expanded.unwrap_or_else(|| line.to_owned())
}

/// Returns the synonyms of `command`.
pub fn of(command: &str) -> impl Iterator<Item = &'static str> {
    SYNONYMS.iter().filter(move |(_, other)| *other == command).map(|(synonym, _)| *synonym)
}

/// Returns the synonyms that `prefix` is an incomplete form of, with their commands.
pub fn completions(prefix: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    SYNONYMS.iter().copied().filter(move |(synonym, _)| {
        prefix.len() >= MIN_PREFIX_LEN
            && *synonym != prefix
            && synonym.starts_with(prefix)
            && !synonym.contains(' ')
    })
}

/// Returns true if a command that takes a service's name also takes a stack's.
pub(crate) fn applies_to_stack(verb: &str) -> bool {
    const VERBS: [&str; 14] = [
        "tasks", "logs", "errors", "describe", "yaml", "why", "scale", "update", "rollback",
        "restart", "remove", "stop", "start", "export",
    ];
    VERBS.contains(&verb)
}
