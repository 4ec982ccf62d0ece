//! Parses the input of the deploy prompt: Compose files, Docker-style options and the stack name.

use std::path::{Path, PathBuf};

use crate::{
    action::plan::Rotation,
    session::{DeployOptions, DeployedFiles, StackRequest},
    text::shell_quote,
};

/// The supported options, split into lines for the prompt's hint.
pub const OPTIONS: [&str; 2] = [
    "--env-file FILE  --prune  --canary  --rotate  --rotate-secret NAME",
    "--with-registry-auth  --resolve-image WHEN  --compose-spec  --profile P",
];

/// The base directories for resolving paths that the user types.
#[derive(Clone, Copy, Debug)]
pub struct BaseDirs<'a> {
    /// The directory that skep was started in.
    pub working_dir: &'a Path,
    /// The user's home directory.
    pub home: Option<&'a Path>,
}

impl BaseDirs<'_> {
    /// Converts user input to a path, expanding a leading `~`.
    pub fn resolve(&self, typed: &str) -> PathBuf {
        let in_home = typed.strip_prefix("~/").or_else(|| (typed == "~").then_some(""));
        match (in_home, self.home) {
            (Some(rest), Some(home)) => home.join(rest),
            // Docker would treat a bare dash as standard input.
            _ if typed == "-" => PathBuf::from("./-"),
            _ => PathBuf::from(typed),
        }
    }

    /// Formats `path` as the user would type it: quoted, and relative where possible.
    pub fn format_path(&self, path: &str) -> String {
        let relative_to =
            |dir: &Path| Path::new(path).strip_prefix(dir).ok()?.to_str().map(shell_quote);
        let in_home = || self.home.and_then(relative_to).map(|rest| format!("~/{rest}"));
        relative_to(self.working_dir).or_else(in_home).unwrap_or_else(|| shell_quote(path))
    }

    /// Splits the last word of `line` into the directory to list and the prefix to complete.
    pub fn split_for_completion<'l>(&self, line: &'l str) -> (PathBuf, &'l str) {
        let word = &line[line.rfind(' ').map_or(0, |at| at + 1)..];
        let (dir, prefix) = word.split_at(word.rfind('/').map_or(0, |at| at + 1));
        let dir = shlex::split(dir).and_then(|mut parts| parts.pop()).unwrap_or_default();
        (self.working_dir.join(self.resolve(&dir)), prefix)
    }

    /// Returns the name of the directory that contains `file`, without resolving symlinks.
    fn parent_dir_name(&self, file: &Path) -> Option<String> {
        let file = self.working_dir.join(file);
        file.parent()?.file_name()?.to_str().map(str::to_owned)
    }
}

/// Returns the directories and YAML files that start with `prefix`. Falls back to any matching
/// files if there are none.
pub fn completions<'n>(prefix: &str, names: &'n [String]) -> Vec<&'n str> {
    // Hidden files are offered only if the prefix starts with a dot.
    let is_match = |name: &&str| {
        name.starts_with(prefix) && (name.starts_with('.') <= prefix.starts_with('.'))
    };
    let matches: Vec<&str> = names.iter().map(String::as_str).filter(is_match).collect();
    let is_preferred = |name: &&str| [".yml", ".yaml", "/"].iter().any(|end| name.ends_with(end));
    let preferred: Vec<&str> = matches.iter().copied().filter(is_preferred).collect();
    if preferred.is_empty() { matches } else { preferred }
}

/// Returns the longest common prefix of `names`.
pub fn common_prefix<'n>(names: &[&'n str]) -> &'n str {
    let Some((first, others)) = names.split_first() else { return "" };
    let shared_len = |name: &&str| {
        let pairs = first.chars().zip(name.chars()).take_while(|(a, b)| a == b);
        pairs.map(|(c, _)| c.len_utf8()).sum()
    };
    let end = others.iter().map(shared_len).min().unwrap_or(first.len());
    &first[..end]
}

/// The parsed input of the deploy prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeployArgs {
    /// Compose file paths, as typed.
    pub files: Vec<String>,
    /// The stack name, if one was typed.
    pub name: Option<String>,
    /// Plan the deploy as a canary rollout.
    pub canary: bool,
    env_files: Vec<String>,
    prune: bool,
    compose_spec: bool,
    profiles: Vec<String>,
    rotation: Rotation,
    registry_auth: bool,
    resolve_image: Option<String>,
}

impl DeployArgs {
    /// Parses `FILE… [NAME] [--prune]` or Docker's form, `-c FILE NAME`. A word without a dot or
    /// slash is taken as the stack name unless `has_stack_name` is true.
    ///
    /// # Errors
    /// Returns a user-facing message if the line is invalid.
    pub fn parse(line: &str, has_stack_name: bool) -> Result<Self, String> {
        let mut args = shlex::split(line).ok_or("Unterminated quote")?.into_iter();
        let mut parsed = Self::default();
        while let Some(word) = args.next() {
            let (option, value) = match word.split_once('=') {
                Some((option, value)) if word.starts_with("--") => (option, Some(value.to_owned())),
                _ => (word.as_str(), None),
            };
            let flag = match value.as_deref().map(str::to_lowercase).as_deref() {
                None | Some("true" | "t" | "1") => Ok(true),
                Some("false" | "f" | "0") => Ok(false),
                Some(_) => Err(format!("{option} must be true or false")),
            };
            let mut value = || {
                value
                    .clone()
                    .or_else(|| args.next())
                    .ok_or_else(|| format!("{option} requires a value"))
            };
            match option {
                "-c" | "--compose-file" => parsed.files.push(value()?),
                "--env-file" => parsed.env_files.push(value()?),
                "--resolve-image" => parsed.resolve_image = Some(value()?),
                "--prune" => parsed.prune = flag?,
                "--compose-spec" => parsed.compose_spec = flag?,
                "--profile" => parsed.profiles.push(value()?),
                "--rotate" => parsed.rotation.configs = flag?,
                "--rotate-secret" => parsed.rotation.secrets.push(value()?),
                "--with-registry-auth" => parsed.registry_auth = flag?,
                "--canary" => parsed.canary = flag?,
                // Accepted so that a Docker command line can be pasted. The TUI always follows the
                // deploy in the background.
                "-d" | "--detach" | "-q" | "--quiet" => _ = flag?,
                "--rollback-on-failure" | "--go-back" => {
                    return Err(format!(
                        "{option} is only for the command line. Here, skep offers a rollback if the deploy fails."
                    ));
                }
                _ if option.len() > 1 && option.starts_with('-') => {
                    return Err(format!("Unknown option {option}. Options: {}", OPTIONS.join(" ")));
                }
                _ if has_stack_name || word.contains(['.', '/']) => parsed.files.push(word),
                _ => match parsed.name.replace(word.clone()) {
                    None => {}
                    Some(previous) => {
                        return Err(format!(
                            "Two stack names given: {previous} and {word}. For a file, use ./{word}"
                        ));
                    }
                },
            }
        }
        if !parsed.profiles.is_empty() && !parsed.compose_spec {
            return Err("--profile requires --compose-spec".into());
        }
        Ok(parsed)
    }

    /// Returns the line that repeats an earlier deploy.
    pub fn format(deployed: &DeployedFiles, folders: BaseDirs<'_>) -> String {
        let files = deployed.files.iter().map(|file| folders.format_path(file));
        let env_files = deployed
            .env_files
            .iter()
            .map(|file| format!("--env-file {}", folders.format_path(file)));
        let options = deployed.options.iter().map(|option| shell_quote(option));
        files.chain(env_files).chain(options).collect::<Vec<_>>().join(" ")
    }

    /// Returns the stack name, which defaults to the name of the first file's directory.
    pub fn stack(&self, folders: BaseDirs<'_>) -> Option<String> {
        let file = self.files.first().map(|file| folders.resolve(file));
        self.name.clone().or_else(|| folders.parent_dir_name(&file?))
    }

    /// Builds the deploy request.
    ///
    /// # Errors
    /// Returns a user-facing message if the files or the stack name are missing.
    pub fn request(
        &self,
        stack: Option<&str>,
        folders: BaseDirs<'_>,
    ) -> Result<StackRequest, String> {
        if self.files.is_empty() {
            return Err("Enter a Compose file, such as compose.yml".into());
        }
        let stack = stack.map(str::to_owned).or_else(|| self.stack(folders));
        let deploy = DeployOptions {
            stack: stack.ok_or("Enter the stack name after the files")?,
            files: self.files.iter().map(|file| folders.resolve(file)).collect(),
            env_files: self.env_files.iter().map(|file| folders.resolve(file)).collect(),
            prune: self.prune,
            compose_spec: self.compose_spec,
            profiles: self.profiles.clone(),
            registry_auth: self.registry_auth,
            resolve_image: self.resolve_image.clone(),
            dir: Some(folders.working_dir.to_owned()),
            ..DeployOptions::default()
        };
        Ok(StackRequest::Deploy(Box::new(deploy), self.rotation.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn base_dirs() -> BaseDirs<'static> {
        BaseDirs { working_dir: Path::new("/srv/infra"), home: Some(Path::new("/home/ann")) }
    }

    /// Summarizes the request that `line` produces, or returns the error message.
    fn summarize(line: &str, stack: Option<&str>) -> String {
        let request = DeployArgs::parse(line, stack.is_some())
            .and_then(|parsed| parsed.request(stack, base_dirs()));
        match request {
            Ok(StackRequest::Deploy(deploy, rotation)) => {
                let files: Vec<_> = deploy.files.iter().map(|f| f.display().to_string()).collect();
                let prune = if deploy.prune { " pruned" } else { "" };
                let rotates = if rotation.configs { " rotated" } else { "" };
                let secrets = rotation.secrets.iter().map(|name| format!(" {name} rotated"));
                let secrets: String = secrets.collect();
                format!("{}: {}{prune}{rotates}{secrets}", deploy.stack, files.join(" "))
            }
            Ok(other) => format!("{other:?}"),
            Err(error) => error,
        }
    }

    #[test]
    fn parses_files_name_and_options() {
        for (line, stack, expected) in [
            ("shop/compose.yml", None, "shop: shop/compose.yml"),
            ("compose.yml", None, "infra: compose.yml"),
            ("a.yml b.yml Web --prune", None, "Web: a.yml b.yml pruned"),
            ("-c a.yml --compose-file=b.yml --rotate web", None, "web: a.yml b.yml rotated"),
            (
                "a.yml --rotate-secret=pw --rotate-secret key",
                Some("web"),
                "web: a.yml pw rotated key rotated",
            ),
            ("'my files/a.yml' ~/b.yml", None, "my files: my files/a.yml /home/ann/b.yml"),
            ("../x/../web/a.yml", None, "web: ../x/../web/a.yml"),
            ("compose", Some("web"), "web: compose"),
            ("-", Some("web"), "web: ./-"),
            ("web", None, "Enter a Compose file, such as compose.yml"),
            ("a.yml web api", None, "Two stack names given: web and api. For a file, use ./api"),
            ("a.yml --prun", None, "Unknown option --prun."),
            ("a.yml -c", None, "-c requires a value"),
            ("a.yml 'web", None, "Unterminated quote"),
        ] {
            let actual = summarize(line, stack);
            assert!(actual.starts_with(expected), "{line}: {actual}");
        }
    }

    #[test]
    fn remembered_options_reproduce_the_line() {
        let typed = "a.yml --env-file 'my env' --prune --with-registry-auth --rotate --canary \
                     --compose-spec --rotate-secret=pw --profile=debug --resolve-image=never";
        let line = DeployArgs::parse(typed, true).unwrap();
        let request = line.request(Some("web"), base_dirs()).unwrap();
        let remembered = request.deployed_files(line.canary).unwrap();
        assert_eq!(remembered.env_files, ["/srv/infra/my env"]);
        assert_eq!(DeployArgs::format(&remembered, base_dirs()), typed);
    }

    #[test]
    fn flags_accept_explicit_values() {
        let prune = |line| DeployArgs::parse(line, true).map(|line| line.prune).ok();
        assert_eq!(prune("a.yml --prune=false --detach=true"), Some(false));
        assert_eq!(prune("a.yml --prune=true"), Some(true));
        assert_eq!(prune("a.yml --prune=maybe"), None);
    }

    #[test]
    fn completes_partial_paths() {
        for (line, dir, prefix) in [
            ("a.yml sho", "/srv/infra/", "sho"),
            ("shop/com", "/srv/infra/shop/", "com"),
            ("~/x", "/home/ann/", "x"),
            ("", "/srv/infra/", ""),
        ] {
            assert_eq!(
                base_dirs().split_for_completion(line),
                (PathBuf::from(dir), prefix),
                "{line}"
            );
        }
        let names = ["a.sh", "compose.prod.yml", "compose.yml", "conf/", ".env", ".github/"];
        let names = names.map(str::to_owned);
        let complete = |prefix: &str| {
            let found = completions(prefix, &names);
            (common_prefix(&found).to_owned(), found.len())
        };
        assert_eq!(complete("c"), ("co".into(), 3));
        assert_eq!(complete("com"), ("compose.".into(), 2));
        assert_eq!(
            (complete("a"), complete(".e"), complete("x")),
            (("a.sh".into(), 1), (".env".into(), 1), (String::new(), 0))
        );
    }

    #[test]
    fn formatted_path_parses_back_to_the_same_file() {
        for (path, typed) in [
            ("/srv/infra/shop/a b.yml", "'shop/a b.yml'"),
            ("/home/ann/a.yml", "~/a.yml"),
            ("/home/ann/a b.yml", "~/'a b.yml'"),
            ("/etc/a.yml", "/etc/a.yml"),
        ] {
            assert_eq!(base_dirs().format_path(path), typed);
            let parsed = DeployArgs::parse(typed, true).unwrap();
            assert_eq!(
                base_dirs().working_dir.join(base_dirs().resolve(&parsed.files[0])),
                Path::new(path)
            );
        }
    }
}
