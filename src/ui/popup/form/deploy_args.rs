//! Parses the arguments of a deploy: Compose files, Docker-style options and the stack name.

use clap::{ArgAction, CommandFactory, FromArgMatches, Parser, builder::BoolishValueParser};
use skep_base::{sort::SharedSort, text::shell_quote};
use skep_session::{DeployFlags, DeployedFiles, StackRequest};

use crate::state::paths::BaseDirs;

/// The arguments of a deploy. Like Docker, it accepts `--flag=false`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Parser)]
#[command(no_binary_name = true, disable_help_flag = true, args_override_self = true)]
#[command(mut_args = |arg| match arg.get_action() {
    ArgAction::SetTrue => arg.action(ArgAction::Set).num_args(0..=1).require_equals(true)
        .required(false).default_value("false").default_missing_value("true")
        .value_parser(BoolishValueParser::new()),
    _ => arg,
})]
pub struct DeployArgs {
    /// Compose file paths, as typed.
    #[arg(short = 'c', long = "compose-file")]
    pub files: Vec<String>,
    /// Further files, and the stack name.
    words: Vec<String>,
    /// The stack name, if one was typed.
    #[arg(skip)]
    pub name: Option<String>,
    #[command(flatten)]
    pub flags: DeployFlags,
    /// Ignored, like `quiet`, so that a Docker command line can be pasted.
    #[arg(short, long)]
    detach: bool,
    #[arg(short, long)]
    quiet: bool,
    #[arg(long)]
    rollback_on_failure: bool,
}

impl DeployArgs {
    /// Parses `FILE… [NAME] [--prune]` or Docker's form, `-c FILE NAME`. A word without a dot or
    /// slash is taken as the stack name unless `has_stack_name` is true.
    ///
    /// # Errors
    /// Returns a user-facing message if the line is invalid.
    pub fn parse(line: &str, has_stack_name: bool) -> Result<Self, String> {
        let words = shlex::split(line).ok_or("Unterminated quote")?;
        let (mut parsed, matches) = Self::command()
            .try_get_matches_from(words)
            .and_then(|matches| Ok((Self::from_arg_matches(&matches)?, matches)))
            .map_err(|error| {
                let text = error.to_string();
                text.lines().next().unwrap_or_default().trim_start_matches("error: ").to_owned()
            })?;
        // Later files override earlier ones, so keep the order in which they were typed.
        let indexed = |id, words: &[String]| -> Vec<(usize, String)> {
            matches.indices_of(id).into_iter().flatten().zip(words.iter().cloned()).collect()
        };
        let mut files = indexed("files", &parsed.files);
        for (index, word) in indexed("words", &parsed.words) {
            if has_stack_name || word.contains(['.', '/']) {
                files.push((index, word));
            } else if let Some(previous) = parsed.name.replace(word.clone()) {
                return Err(format!(
                    "Two stack names given: {previous} and {word}. For a file, use ./{word}"
                ));
            }
        }
        files.shared_sort();
        parsed.files = files.into_iter().map(|(_, file)| file).collect();
        if parsed.rollback_on_failure {
            return Err("Omit --rollback-on-failure. Here, skep offers a rollback if the deploy \
                fails."
                .into());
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
        let stack = stack.ok_or("Enter the stack name")?;
        let files = self.files.iter().map(|file| folders.resolve(file)).collect();

        let mut deploy = self.flags.options(stack, files).map_err(|error| error.to_string())?;
        deploy.env_files = self.env_files().iter().map(|file| folders.resolve(file)).collect();
        deploy.dir = Some(folders.working_dir.to_owned());
        Ok(StackRequest::Deploy(Box::new(deploy), self.flags.rotation()))
    }

    /// Returns the paths of the environment files, as typed.
    pub fn env_files(&self) -> Vec<String> {
        self.flags.env_files.iter().map(|path| path.display().to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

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
            ("a.yml -c b.yml c.yml", Some("web"), "web: a.yml b.yml c.yml"),
            ("compose", Some("web"), "web: compose"),
            ("-", Some("web"), "web: ./-"),
            ("web", None, "Enter a Compose file, such as compose.yml"),
            ("a.yml web api", None, "Two stack names given: web and api. For a file, use ./api"),
            ("a.yml --prun", None, "unexpected argument '--prun'"),
            ("a.yml -c", None, "a value is required for '--compose-file"),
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
        let remembered = request.deployed_files(line.flags.canary).unwrap();
        assert_eq!(remembered.env_files, ["/srv/infra/my env"]);

        // A remembered --rotate-secret would undo a later rotation.
        let repeated = typed.replace(" --rotate-secret=pw", "");
        assert_eq!(DeployArgs::format(&remembered, base_dirs()), repeated);
    }

    #[test]
    fn flags_accept_explicit_values() {
        let prune = |line| DeployArgs::parse(line, true).map(|line| line.flags.prune).ok();
        assert_eq!(prune("a.yml --prune=false --detach=true"), Some(false));
        assert_eq!(prune("a.yml --prune=true"), Some(true));
        assert_eq!(prune("a.yml --prune=maybe"), None);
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
