//! Parses the input of the deploy prompt: Compose files, Docker-style options and the stack name.

use std::path::{Path, PathBuf};

use crate::{
    action::plan::Rotation,
    session::{Deploy, DeployedFiles, StackRequest},
    text::{quote, words},
};

/// The supported options, split into lines for the prompt's hint.
pub const OPTIONS: [&str; 2] = [
    "--env-file FILE  --prune  --canary  --rotate  --rotate-secret NAME",
    "--with-registry-auth  --resolve-image WHEN",
];

/// The base directories for resolving paths that the user types.
#[derive(Clone, Copy, Debug)]
pub struct Folders<'a> {
    /// The directory that skep was started in.
    pub here: &'a Path,
    /// The user's home directory.
    pub home: Option<&'a Path>,
}

impl Folders<'_> {
    /// Converts user input to a path, expanding a leading `~`.
    pub fn path(&self, typed: &str) -> PathBuf {
        let in_home = typed.strip_prefix("~/").or_else(|| (typed == "~").then_some(""));
        match (in_home, self.home) {
            (Some(rest), Some(home)) => home.join(rest),
            // Docker would treat a bare dash as standard input.
            _ if typed == "-" => PathBuf::from("./-"),
            _ => PathBuf::from(typed),
        }
    }

    /// Formats `path` as the user would type it: quoted, and relative where possible.
    pub fn typed(&self, path: &str) -> String {
        let inside = |dir: &Path| Path::new(path).strip_prefix(dir).ok()?.to_str().map(quote);
        let in_home = || self.home.and_then(inside).map(|rest| format!("~/{rest}"));
        inside(self.here).or_else(in_home).unwrap_or_else(|| quote(path))
    }

    /// Splits the last word of `line` into the directory to list and the prefix to complete.
    pub fn folder_of<'l>(&self, line: &'l str) -> (PathBuf, &'l str) {
        let word = &line[line.rfind(' ').map_or(0, |at| at + 1)..];
        let (folder, begun) = word.split_at(word.rfind('/').map_or(0, |at| at + 1));
        let folder = words(folder).and_then(|mut all| all.pop()).unwrap_or_default();
        (self.here.join(self.path(&folder)), begun)
    }

    /// Returns the name of the directory that contains `file`, without resolving symlinks.
    fn name_of(&self, file: &Path) -> Option<String> {
        let file = self.here.join(file);
        file.parent()?.file_name()?.to_str().map(str::to_owned)
    }
}

/// Returns the directories and YAML files that start with `begun`. Falls back to any matching
/// files if there are none.
pub fn completions<'n>(begun: &str, names: &'n [String]) -> Vec<&'n str> {
    // Hidden files are offered only if the prefix starts with a dot.
    let is_meant =
        |name: &&str| name.starts_with(begun) && (name.starts_with('.') <= begun.starts_with('.'));
    let all: Vec<&str> = names.iter().map(String::as_str).filter(is_meant).collect();
    let is_likely = |name: &&str| [".yml", ".yaml", "/"].iter().any(|end| name.ends_with(end));
    let likely: Vec<&str> = all.iter().copied().filter(is_likely).collect();
    if likely.is_empty() { all } else { likely }
}

/// Returns the longest common prefix of `names`.
pub fn common<'n>(names: &[&'n str]) -> &'n str {
    let Some((first, others)) = names.split_first() else { return "" };
    let same = |name: &&str| {
        let pairs = first.chars().zip(name.chars()).take_while(|(a, b)| a == b);
        pairs.map(|(c, _)| c.len_utf8()).sum()
    };
    let end = others.iter().map(same).min().unwrap_or(first.len());
    &first[..end]
}

/// The parsed input of the deploy prompt.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackLine {
    /// Compose file paths, as typed.
    pub files: Vec<String>,
    /// The stack name, if one was typed.
    pub name: Option<String>,
    /// Plan the deploy as a canary rollout.
    pub canary: bool,
    env_files: Vec<String>,
    prune: bool,
    rotation: Rotation,
    registry_auth: bool,
    resolve_image: Option<String>,
}

impl StackLine {
    /// Parses `FILE… [NAME] [--prune]` or Docker's form, `-c FILE NAME`. A word without a dot or
    /// slash is taken as the stack name unless `is_named` is true.
    ///
    /// # Errors
    /// Returns a user-facing message if the line is invalid.
    pub fn parse(line: &str, is_named: bool) -> Result<Self, String> {
        let mut all = words(line).ok_or("Unterminated quote")?.into_iter();
        let mut read = Self::default();
        while let Some(word) = all.next() {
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
                    .or_else(|| all.next())
                    .ok_or_else(|| format!("{option} requires a value"))
            };
            match option {
                "-c" | "--compose-file" => read.files.push(value()?),
                "--env-file" => read.env_files.push(value()?),
                "--resolve-image" => read.resolve_image = Some(value()?),
                "--prune" => read.prune = flag?,
                "--rotate" => read.rotation.configs = flag?,
                "--rotate-secret" => read.rotation.secrets.push(value()?),
                "--with-registry-auth" => read.registry_auth = flag?,
                "--canary" => read.canary = flag?,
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
                _ if is_named || word.contains(['.', '/']) => read.files.push(word),
                _ => match read.name.replace(word.clone()) {
                    None => {}
                    Some(one) => {
                        return Err(format!(
                            "Two stack names given: {one} and {word}. For a file, use ./{word}"
                        ));
                    }
                },
            }
        }
        Ok(read)
    }

    /// Returns the line that repeats an earlier deploy.
    pub fn format(deployed: &DeployedFiles, folders: Folders<'_>) -> String {
        let files = deployed.files.iter().map(|file| folders.typed(file));
        let env_files =
            deployed.env_files.iter().map(|file| format!("--env-file {}", folders.typed(file)));
        let options = deployed.options.iter().map(|option| quote(option));
        files.chain(env_files).chain(options).collect::<Vec<_>>().join(" ")
    }

    /// Returns the stack name, which defaults to the name of the first file's directory.
    pub fn stack(&self, folders: Folders<'_>) -> Option<String> {
        let file = self.files.first().map(|file| folders.path(file));
        self.name.clone().or_else(|| folders.name_of(&file?))
    }

    /// Builds the deploy request.
    ///
    /// # Errors
    /// Returns a user-facing message if the files or the stack name are missing.
    pub fn request(
        &self,
        stack: Option<&str>,
        folders: Folders<'_>,
    ) -> Result<StackRequest, String> {
        if self.files.is_empty() {
            return Err("Enter a Compose file, such as compose.yml".into());
        }
        let stack = stack.map(str::to_owned).or_else(|| self.stack(folders));
        let deploy = Deploy {
            stack: stack.ok_or("Enter the stack name after the files")?,
            files: self.files.iter().map(|file| folders.path(file)).collect(),
            env_files: self.env_files.iter().map(|file| folders.path(file)).collect(),
            prune: self.prune,
            registry_auth: self.registry_auth,
            resolve_image: self.resolve_image.clone(),
            dir: Some(folders.here.to_owned()),
            ..Deploy::default()
        };
        Ok(StackRequest::Deploy(Box::new(deploy), self.rotation.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn folders() -> Folders<'static> {
        Folders { here: Path::new("/srv/infra"), home: Some(Path::new("/home/ann")) }
    }

    /// Summarizes the request that `line` produces, or returns the error message.
    fn meant(line: &str, stack: Option<&str>) -> String {
        let request =
            StackLine::parse(line, stack.is_some()).and_then(|read| read.request(stack, folders()));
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
            Err(why) => why,
        }
    }

    #[test]
    fn parses_files_name_and_options() {
        for (line, stack, said) in [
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
            let got = meant(line, stack);
            assert!(got.starts_with(said), "{line}: {got}");
        }
    }

    #[test]
    fn remembered_options_reproduce_the_line() {
        let typed = "a.yml --env-file 'my env' --prune --with-registry-auth --rotate --canary \
                     --rotate-secret=pw --resolve-image=never";
        let line = StackLine::parse(typed, true).unwrap();
        let request = line.request(Some("web"), folders()).unwrap();
        let remembered = request.deployed_files(line.canary).unwrap();
        assert_eq!(remembered.env_files, ["/srv/infra/my env"]);
        assert_eq!(StackLine::format(&remembered, folders()), typed);
    }

    #[test]
    fn flags_accept_explicit_values() {
        let prune = |line| StackLine::parse(line, true).map(|line| line.prune).ok();
        assert_eq!(prune("a.yml --prune=false --detach=true"), Some(false));
        assert_eq!(prune("a.yml --prune=true"), Some(true));
        assert_eq!(prune("a.yml --prune=maybe"), None);
    }

    #[test]
    fn completes_partial_paths() {
        for (line, folder, begun) in [
            ("a.yml sho", "/srv/infra/", "sho"),
            ("shop/com", "/srv/infra/shop/", "com"),
            ("~/x", "/home/ann/", "x"),
            ("", "/srv/infra/", ""),
        ] {
            assert_eq!(folders().folder_of(line), (PathBuf::from(folder), begun), "{line}");
        }
        let names = ["a.sh", "compose.prod.yml", "compose.yml", "conf/", ".env", ".github/"];
        let names = names.map(str::to_owned);
        let of = |begun: &str| {
            let found = completions(begun, &names);
            (common(&found).to_owned(), found.len())
        };
        assert_eq!(of("c"), ("co".into(), 3));
        assert_eq!(of("com"), ("compose.".into(), 2));
        assert_eq!(
            (of("a"), of(".e"), of("x")),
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
            assert_eq!(folders().typed(path), typed);
            let read = StackLine::parse(typed, true).unwrap();
            assert_eq!(folders().here.join(folders().path(&read.files[0])), Path::new(path));
        }
    }
}
