//! The content of the config that the preview shows.

use base64::Engine as _;
use serde_json::Value;
use skep_action::spec::mask_file;
use skep_cluster::ConfigId;
use skep_session::{RawKind, Reply, Session};

use crate::{
    screen::describe::{DocumentResult, summary::ConfigContent},
    state::cluster::Cluster,
};

/// The size of the largest config that is read without being asked for.
const MAX_BYTES: u64 = 64 << 10;
/// A longer line is cut before it is masked, which bounds the time that masking takes.
pub(crate) const MAX_LINE_CHARS: usize = 500;

/// A config's content, which never changes and is therefore read once.
pub(super) struct PreviewedConfig {
    reply: Reply<DocumentResult>,
    pub content: ConfigContent,
}

impl PreviewedConfig {
    pub fn read(id: &ConfigId, cluster: &mut Cluster) -> Self {
        let config = cluster.model.store().config(id.as_str());
        if config.is_some_and(|config| config.size > MAX_BYTES) {
            let content = Err("Too large for the preview.".into());
            return Self { reply: Reply::default(), content };
        }

        let reply = cluster.call(Session::raw_document, (RawKind::Config, id.to_string()));
        Self { reply, content: Err("loading…".into()) }
    }

    pub fn receive(&mut self) {
        if let Some(document) = self.reply.take() {
            self.content = document.and_then(|document| masked_lines(&document));
        }
    }
}

fn masked_lines(document: &Value) -> ConfigContent {
    let encoded = document["Spec"]["Data"].as_str().unwrap_or_default();
    let bytes = base64::engine::general_purpose::STANDARD.decode(encoded).ok();
    let content = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    let content = content.ok_or("Binary content is not shown.")?;

    Ok(mask_file(&previewed_text(&content)))
}

/// Cuts the long lines of a file, and expands its tabs.
pub(crate) fn previewed_text(content: &str) -> String {
    let cut = |line: &str| String::from_iter(line.chars().take(MAX_LINE_CHARS));
    Vec::from_iter(content.lines().map(cut)).join("\n").replace('\t', "    ")
}
