//! Checks the encoding of the env files that Docker or Compose reads without skep.
//!
//! Both programs misread some encodings in silence, and quote a line of the file for others. That
//! line may be a password, so the check runs before either program does.

use std::{
    collections::{BTreeSet, VecDeque},
    path::{Path, PathBuf},
};

use serde_norway::Value;

use super::{
    CliError, DeployOptions,
    compose_files::ComposeFiles,
    env_file,
    input::unreadable,
    variables::{Variables, inherited},
};

/// Maximum number of Compose files to search. `include` and `extends` may form a cycle.
const MAX_SEARCHES: usize = 1000;

/// The reason why Docker or Compose would misread an env file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum Error {
    #[error("is UTF-16 or binary, which Docker can't read. Save the file as UTF-8.")]
    Utf16,
    #[error("line {0} is not valid UTF-8. Save the file as UTF-8.")]
    InvalidUtf8(usize),
    #[error("line {0} ends with CR instead of LF. Save the file with LF line endings.")]
    CarriageReturn(usize),
}

/// Fails if an env file of `deploy` would be misread, or if a file exceeds a limit. Docker itself
/// reports missing files.
pub(super) async fn check_env_files(
    deploy: &DeployOptions,
    variables: &Variables,
    sources: &mut ComposeFiles,
) -> Result<(), CliError> {
    for file in find_env_files(deploy, variables, sources).await? {
        if let Some(bytes) = deploy.read_regular(&file).await? {
            check(&bytes, deploy.compose_spec).map_err(|error| unreadable(&file, error))?;
        }
    }
    Ok(())
}

/// Checks the content of an env file. Compose accepts any bytes in a comment, but Docker doesn't.
fn check(bytes: &[u8], skips_comments: bool) -> Result<(), Error> {
    if bytes.contains(&0) || matches!(bytes, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
        return Err(Error::Utf16);
    }
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii)) {
        if line.contains(&b'\r') {
            return Err(Error::CarriageReturn(number));
        }
        if str::from_utf8(line).is_err() && !(skips_comments && line.starts_with(b"#")) {
            return Err(Error::InvalidUtf8(number));
        }
    }
    Ok(())
}

/// Returns the env files and label files of the active services, and the `.env` of each project.
async fn find_env_files(
    deploy: &DeployOptions,
    variables: &Variables,
    sources: &mut ComposeFiles,
) -> Result<BTreeSet<PathBuf>, CliError> {
    let mut found = BTreeSet::from_iter(deploy.dot_env_files());
    // Compose reports syntax errors itself, and accepts more than skep does.
    let (known, _) = variables.with_dot_env(deploy).await;
    let lookup = |name: &str| inherited(name).or_else(|| known.get(name).cloned());
    let paths = |dir: &Path, value: &Value| -> Vec<PathBuf> {
        let texts = items(value).iter().filter_map(|item| item.as_str().or(item["path"].as_str()));
        texts.filter_map(|text| Some(dir.join(env_file::expand(text, lookup)?))).collect()
    };
    let parent = |file: &PathBuf| file.parent().map(Path::to_owned).unwrap_or_default();
    let from_variable = lookup("COMPOSE_PROFILES").filter(|_| deploy.profiles.is_empty());
    let profiles = from_variable.unwrap_or_else(|| deploy.profiles.join(","));

    // Each entry is a file, the base of its relative paths, and the only service to search.
    let mut pending: VecDeque<(PathBuf, PathBuf, Option<Value>)> =
        deploy.files.iter().map(|file| (file.clone(), deploy.project_dir(), None)).collect();
    for _ in 0..MAX_SEARCHES {
        let Some((file, dir, only)) = pending.pop_front() else { break };
        let source = sources.get(deploy, &file).await?;
        let services = source.documents.iter().filter_map(|root| root["services"].as_mapping());
        for (name, service) in services.flatten() {
            let own = items(&service["profiles"]).iter().filter_map(Value::as_str);
            if !only.as_ref().map_or_else(|| is_active(own, &profiles), |only| only == name) {
                continue;
            }
            found.extend(["env_file", "label_file"].iter().flat_map(|k| paths(&dir, &service[k])));
            let extends = &service["extends"];
            let base = Some(extends.get("service").unwrap_or(extends).clone());
            match paths(&dir, &extends["file"]).pop() {
                Some(other) => pending.push_back((other.clone(), parent(&other), base)),
                None if !extends.is_null() => pending.push_back((file.clone(), dir.clone(), base)),
                None => {}
            }
        }
        let includes = source.documents.iter().flat_map(|root| items(&root["include"]));
        for include in includes.filter(|_| only.is_none()) {
            let files = paths(&dir, include.get("path").unwrap_or(include));
            let project_dir = paths(&dir, &include["project_directory"]).pop();
            let Some(project_dir) = project_dir.or(files.first().map(parent)) else { continue };
            let explicit = include.get("env_file").map(|files| paths(&dir, files));
            found.extend(explicit.unwrap_or_else(|| vec![project_dir.join(".env")]));
            pending.extend(files.into_iter().map(|file| (file, project_dir.clone(), None)));
        }
    }
    Ok(found)
}

/// Returns true if a service with the profiles `own` is deployed. `enabled` is comma-separated.
pub(super) fn is_active<'p>(own: impl Iterator<Item = &'p str>, enabled: &str) -> bool {
    let mut own = own.peekable();
    own.peek().is_none() || own.any(|name| enabled.split(',').any(|e| e == name || e == "*"))
}

/// Returns the elements of a setting that is either a list or a single value.
fn items(value: &Value) -> &[Value] {
    value.as_sequence().map_or(std::slice::from_ref(value), Vec::as_slice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misread_encodings_are_rejected() {
        for (bytes, error) in [
            (&b"\xff\xfeA\0=\0"[..], Error::Utf16),
            (b"A\0=\0", Error::Utf16),
            (b"A=1\r\nB=s\xa3cret\r\n", Error::InvalidUtf8(2)),
            (b"A=1\rB=2\r", Error::CarriageReturn(1)),
            (b"# comment\rA=1\r\n", Error::CarriageReturn(1)),
        ] {
            assert_eq!([check(bytes, false), check(bytes, true)], [Err(error); 2]);
        }
    }

    #[test]
    fn encodings_that_are_read_correctly_pass() {
        for text in ["", "\u{feff}A=£\r\n\r\nB=\u{fffd}", "A=1\r"] {
            assert_eq!(check(text.as_bytes(), false), Ok(()), "{text}");
        }
        let comment = b"# caf\xe9\nA=1";
        assert_eq!(check(comment, true), Ok(()));
        assert_eq!(check(comment, false), Err(Error::InvalidUtf8(1)));
    }

    /// Writes `files`, and returns the env files of a deploy of `app/compose.yml`.
    async fn found(files: &[(&str, &str)], deploy: DeployOptions) -> Vec<String> {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let files = vec!["app/compose.yml".into()];
        let deploy = DeployOptions { files, dir: Some(dir.path().into()), ..deploy };
        let found = find_env_files(&deploy, &Variables::default(), &mut ComposeFiles::default())
            .await
            .unwrap();
        found.iter().map(|path| path.display().to_string()).collect()
    }

    #[tokio::test]
    async fn compose_project_is_searched_through_includes_and_extends() {
        let main = "
include: [a/compose.yml, { path: [b/compose.yml], project_directory: c, env_file: b.env }]
services:
  web: { env_file: ['${SKEP_TEST_STAGE}.env', { path: long.env }], label_file: labels }
  api: { extends: { file: lib/base.yml, service: base }, profiles: [api] }
  debug: { env_file: inactive.env, profiles: [debug] }
";
        let base = "services: { base: { extends: root }, root: { env_file: root.env }, \
                    unused: { env_file: unused.env } }";
        let files = [
            ("app/compose.yml", main),
            ("app/.env", "SKEP_TEST_STAGE=prod"),
            ("app/lib/base.yml", base),
            ("app/a/compose.yml", "include: [compose.yml]"),
            ("app/b/compose.yml", "services: { db: { env_file: db.env } }"),
        ];
        let profiles = vec!["api".into()];
        let deploy = DeployOptions { compose_spec: true, profiles, ..DeployOptions::default() };
        let expected = ".env a/.env b.env c/db.env labels lib/root.env long.env prod.env";
        let expected: Vec<_> = expected.split(' ').map(|name| format!("app/{name}")).collect();
        assert_eq!(found(&files, deploy).await, expected);
    }

    #[tokio::test]
    async fn dot_env_is_skipped_if_nothing_reads_it() {
        let files = [("app/compose.yml", "services: { web: { env_file: web.env } }")];
        let env_files = vec!["other.env".into()];
        let replaced = DeployOptions { compose_spec: true, env_files, ..DeployOptions::default() };
        for deploy in [DeployOptions::default(), replaced] {
            assert_eq!(found(&files, deploy).await, ["app/web.env"]);
        }
    }
}
