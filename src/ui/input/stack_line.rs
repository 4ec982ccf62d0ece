//! The line of a deploy as it is typed: compose files, options as docker has them, the name of the stack.

use std::path::{Path, PathBuf};

use crate::{
    action::plan::Rotation,
    session::{Deploy, DeployedFiles, StackRequest},
    text::{quote, words},
};

/// The lines of the hint that lists the options.
pub const OPTIONS: [&str; 2] = [
    "--env-file FILE  --prune  --canary  --rotate  --rotate-secret NAME",
    "--with-registry-auth  --resolve-image WHEN",
];

/// Folders that paths are written against.
#[derive(Clone, Copy, Debug)]
pub struct Folders<'a> {
    /// The one that skep was started in.
    pub here: &'a Path,
    /// The user's home.
    pub home: Option<&'a Path>,
}

impl Folders<'_> {
    /// A typed path; `~` is the home.
    pub fn path(&self, typed: &str) -> PathBuf {
        let in_home = typed.strip_prefix("~/").or_else(|| (typed == "~").then_some(""));
        match (in_home, self.home) {
            (Some(rest), Some(home)) => home.join(rest),
            // Docker reads its standard input for a dash.
            _ if typed == "-" => PathBuf::from("./-"),
            _ => PathBuf::from(typed),
        }
    }

    /// A path as it would be typed.
    pub fn typed(&self, path: &str) -> String {
        let inside = |dir: &Path| Path::new(path).strip_prefix(dir).ok()?.to_str().map(quote);
        let in_home = || self.home.and_then(inside).map(|rest| format!("~/{rest}"));
        inside(self.here).or_else(in_home).unwrap_or_else(|| quote(path))
    }

    /// The folder whose names complete the last word of a line, and the beginning of the name.
    pub fn folder_of<'l>(&self, line: &'l str) -> (PathBuf, &'l str) {
        let word = &line[line.rfind(' ').map_or(0, |at| at + 1)..];
        let (folder, begun) = word.split_at(word.rfind('/').map_or(0, |at| at + 1));
        let folder = words(folder).and_then(|mut all| all.pop()).unwrap_or_default();
        (self.here.join(self.path(&folder)), begun)
    }

    /// The name of the folder that a file is in, as it is written there.
    fn name_of(&self, file: &Path) -> Option<String> {
        let file = self.here.join(file);
        file.parent()?.file_name()?.to_str().map(str::to_owned)
    }
}

/// Names that go on like this: of folders and compose files, or of any files if there are none.
pub fn completions<'n>(begun: &str, names: &'n [String]) -> Vec<&'n str> {
    // What is hidden is asked for.
    let is_meant =
        |name: &&str| name.starts_with(begun) && (name.starts_with('.') <= begun.starts_with('.'));
    let all: Vec<&str> = names.iter().map(String::as_str).filter(is_meant).collect();
    let is_likely = |name: &&str| [".yml", ".yaml", "/"].iter().any(|end| name.ends_with(end));
    let likely: Vec<&str> = all.iter().copied().filter(is_likely).collect();
    if likely.is_empty() { all } else { likely }
}

/// The beginning that all of these have.
pub fn common<'n>(names: &[&'n str]) -> &'n str {
    let Some((first, others)) = names.split_first() else { return "" };
    let same = |name: &&str| {
        let pairs = first.chars().zip(name.chars()).take_while(|(a, b)| a == b);
        pairs.map(|(c, _)| c.len_utf8()).sum()
    };
    let end = others.iter().map(same).min().unwrap_or(first.len());
    &first[..end]
}

/// The line, taken apart.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StackLine {
    /// Compose files as typed.
    pub files: Vec<String>,
    /// Name of the stack.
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
    /// Reads `FILE… [NAME] [--prune]`, also as docker has it: `-c FILE NAME`. A word without a dot or a slash
    /// is the name, unless that is known already.
    ///
    /// # Errors
    /// The part that can't be, for the user.
    pub fn parse(line: &str, is_named: bool) -> Result<Self, String> {
        let mut all = words(line).ok_or("a quote has no end")?.into_iter();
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
                    .ok_or_else(|| format!("{option} lacks its value"))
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
                // Accepted so that a Docker command line can be pasted. The TUI always follows in the background.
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
                        return Err(format!("{one} or {word}? A file without a dot is ./{word}"));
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

    /// The name of the stack: as typed, or else after the folder of the first file.
    pub fn stack(&self, folders: Folders<'_>) -> Option<String> {
        let file = self.files.first().map(|file| folders.path(file));
        self.name.clone().or_else(|| folders.name_of(&file?))
    }

    /// The deploy that is meant.
    ///
    /// # Errors
    /// What is missing, for the user.
    pub fn request(
        &self,
        stack: Option<&str>,
        folders: Folders<'_>,
    ) -> Result<StackRequest, String> {
        if self.files.is_empty() {
            return Err("type a compose file, as in compose.yml".into());
        }
        let stack = stack.map(str::to_owned).or_else(|| self.stack(folders));
        let deploy = Deploy {
            stack: stack.ok_or("type the name of the stack after the files")?,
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

    /// The stack and the files that a line means, or what is wrong with it.
    fn meant(line: &str, stack: Option<&str>) -> String {
        let request =
            StackLine::parse(line, stack.is_some()).and_then(|read| read.request(stack, folders()));
        match request {
            Ok(StackRequest::Deploy(deploy, rotation)) => {
                let files: Vec<_> = deploy.files.iter().map(|f| f.display().to_string()).collect();
                let prune = if deploy.prune { " pruned" } else { "" };
                let rotates = if rotation.configs { " rotated" } else { "" };
                let secrets = rotation.secrets.iter().map(|name| format!(" {name} anew"));
                let secrets: String = secrets.collect();
                format!("{}: {}{prune}{rotates}{secrets}", deploy.stack, files.join(" "))
            }
            Ok(other) => format!("{other:?}"),
            Err(why) => why,
        }
    }

    #[test]
    fn files_a_name_and_options_are_told_apart() {
        for (line, stack, said) in [
            ("shop/compose.yml", None, "shop: shop/compose.yml"),
            ("compose.yml", None, "infra: compose.yml"),
            ("a.yml b.yml Web --prune", None, "Web: a.yml b.yml pruned"),
            ("-c a.yml --compose-file=b.yml --rotate web", None, "web: a.yml b.yml rotated"),
            (
                "a.yml --rotate-secret=pw --rotate-secret key",
                Some("web"),
                "web: a.yml pw anew key anew",
            ),
            ("'my files/a.yml' ~/b.yml", None, "my files: my files/a.yml /home/ann/b.yml"),
            ("../x/../web/a.yml", None, "web: ../x/../web/a.yml"),
            ("compose", Some("web"), "web: compose"),
            ("-", Some("web"), "web: ./-"),
            ("web", None, "type a compose file, as in compose.yml"),
            ("a.yml web api", None, "web or api? A file without a dot is ./api"),
            ("a.yml --prun", None, "Unknown option --prun."),
            ("a.yml -c", None, "-c lacks its value"),
            ("a.yml 'web", None, "a quote has no end"),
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
    fn a_path_is_completed() {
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
    fn a_path_is_offered_as_it_would_be_typed() {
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
