//! Words from Docker, kubectl and the shell that the palette accepts for its own commands.

/// Each synonym, with the command that it stands for.
const SYNONYMS: &[(&str, &str)] = &[
    ("restart", "force"),
    ("redeploy", "force"),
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
    ("grep", "filter"),
    ("color", "theme"),
    ("colors", "theme"),
    ("colour", "theme"),
    ("colours", "theme"),
];

/// Shorter prefixes would match too many synonyms to be useful.
const MIN_PREFIX_LEN: usize = 3;

/// Replaces the first word of `line` with its command if that word is a synonym.
pub fn expand(line: &str) -> String {
    let (word, arguments) = line.split_at(line.find(' ').unwrap_or(line.len()));
    let entry = SYNONYMS.iter().find(|(synonym, _)| *synonym == word);
    format!("{}{arguments}", entry.map_or(word, |(_, command)| command))
}

/// Returns the synonyms that `prefix` is an incomplete form of, with their commands.
pub fn completions(prefix: &str) -> impl Iterator<Item = (&'static str, &'static str)> {
    SYNONYMS.iter().copied().filter(move |(synonym, _)| {
        prefix.len() >= MIN_PREFIX_LEN && *synonym != prefix && synonym.starts_with(prefix)
    })
}
