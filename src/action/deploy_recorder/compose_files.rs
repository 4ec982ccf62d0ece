//! Reads and parses each Compose file of a deploy once, and enforces the limits on their size.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

use bytes::Bytes;
use serde_norway::Value;
use skep_cluster::{
    bounded_yaml,
    bounded_yaml::{Reason, Size},
};

use super::{
    CliError, DeployOptions,
    input::{decode, unreadable},
};

/// A Compose file. It has no documents if it is missing or invalid, which Docker reports itself.
#[derive(Default)]
pub(super) struct ComposeFile {
    bytes: Bytes,
    /// The YAML documents, with their merge keys applied.
    pub documents: Vec<Value>,
}

impl ComposeFile {
    /// Parses `bytes`, and adds their size to `total`. Fails only if that exceeds a limit.
    pub fn parse(bytes: Bytes, total: &mut Size) -> Result<Self, bounded_yaml::Error> {
        let text = decode(&bytes).unwrap_or_default();
        let mut documents = match bounded_yaml::parse(&text, total) {
            Err(error) if matches!(error.reason, Reason::Syntax(_)) => Vec::new(),
            parsed => parsed?,
        };
        for document in &mut documents {
            let _ = document.apply_merge();
        }
        Ok(Self { bytes, documents })
    }

    /// Returns the document of a file that has exactly one.
    pub fn document(&self) -> Option<&Value> {
        if let [document] = self.documents.as_slice() { Some(document) } else { None }
    }

    /// Returns the content with `version` appended. Returns `None` if the file has a version, or if
    /// an appended line would not become a top-level key.
    fn with_version(&self, version: &str) -> Option<Bytes> {
        let text = str::from_utf8(&self.bytes).ok()?;
        let mut lines = text.trim_start_matches('\u{feff}').lines().filter(|line| {
            let content = line.trim_start_matches("---").trim_start();
            !content.is_empty() && !content.starts_with(['#', '%'])
        });
        let is_open = match lines.next() {
            Some(first) => {
                let document = self.document()?;
                document.get("version").is_none()
                    && !first.starts_with([' ', '{', '-'])
                    && !lines.any(|line| line.starts_with("..."))
            }
            None => true,
        };
        let separator = if text.ends_with('\n') { "" } else { "\n" };
        is_open.then(|| format!("{text}{separator}version: {version:?}\n").into())
    }
}

/// The Compose files of one deploy, including those of `extends` and `include`.
#[derive(Default)]
pub(super) struct ComposeFiles {
    /// The files that the user has named, in their order.
    named: Vec<Arc<ComposeFile>>,
    by_path: BTreeMap<PathBuf, Arc<ComposeFile>>,
    total: Size,
}

impl ComposeFiles {
    /// Reads the files that `deploy` names.
    pub async fn load(deploy: &DeployOptions) -> Result<Self, CliError> {
        let mut files = Self::default();
        for path in &deploy.files {
            let file = files.get(deploy, path).await?;
            files.named.push(file);
        }
        Ok(files)
    }

    /// Returns the file at `path`, and reads it on first use. Fails only if it exceeds a limit.
    pub async fn get(
        &mut self,
        deploy: &DeployOptions,
        path: &Path,
    ) -> Result<Arc<ComposeFile>, CliError> {
        let canonical = tokio::fs::canonicalize(deploy.resolve(path)).await;
        let key = canonical.unwrap_or_else(|_| path.to_owned());
        if let Some(file) = self.by_path.get(&key) {
            return Ok(Arc::clone(file));
        }

        let bytes = deploy.read_if_possible(path).await?.unwrap_or_default();
        let mut total = self.total;
        // A large file must not delay signals or the UI.
        let parse = move || ComposeFile::parse(bytes, &mut total).map(|file| (file, total));
        let parsed = tokio::task::spawn_blocking(parse).await;
        let parsed = parsed.map_err(|error| unreadable(path, error))?;
        let (file, total) = parsed.map_err(|error| unreadable(path, error))?;
        self.total = total;
        Ok(Arc::clone(self.by_path.entry(key).or_insert(Arc::new(file))))
    }

    /// Returns the documents of the named files. Files with several documents are left out, because
    /// Docker and Compose read them differently.
    pub fn named(&self) -> Vec<&Value> {
        self.named.iter().filter_map(|file| file.document()).collect()
    }

    /// Returns true if [`Self::named`] leaves out no file.
    pub fn is_complete(&self) -> bool {
        self.named().len() == self.named.len()
    }

    /// Returns every document that has been read.
    pub fn all(&self) -> Vec<&Value> {
        self.by_path.values().flat_map(|file| &file.documents).collect()
    }

    /// Returns `deploy` with the version of its first file added to the files that have none.
    /// Docker requires the same version in all files.
    pub fn with_same_version(&self, deploy: &DeployOptions) -> DeployOptions {
        let mut deploy = deploy.clone();
        let first = self.named.first().and_then(|file| file.document());
        let Some(version) = first.and_then(|first| first["version"].as_str()) else {
            return deploy;
        };
        for (path, file) in deploy.files.iter().zip(&self.named) {
            if let Some(contents) = file.with_version(version) {
                deploy.buffered.insert(path.clone(), contents);
            }
        }
        deploy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_is_appended_only_where_it_becomes_a_key() {
        for (text, is_appended) in [
            ("", true),
            ("\u{feff}--- # override\r\nservices: {}", true),
            ("version: '3.8'", false),
            ("{ services: {} }", false),
            ("  services: {}", false),
            ("services: {}\n...\n", false),
            ("services: {}\n---\nservices: {}", false),
        ] {
            let file = ComposeFile::parse(text.into(), &mut Size::default()).unwrap();
            assert_eq!(file.with_version("3.9").is_some(), is_appended, "{text}");
        }
    }
}
