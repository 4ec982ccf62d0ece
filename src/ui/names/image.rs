//! The short forms of an image reference and of a change of image.

use skep_cluster::image_parts;

use crate::widget::text;

/// The number of hexadecimal characters that identify a commit or a digest, as in Git.
const SHORT_HASH_LEN: usize = 7;
/// A shorter hexadecimal tag is shown whole.
const MIN_LONG_HASH_LEN: usize = 12;

/// Returns true for a commit hash. A tag of digits alone is a date or a build number.
fn is_long_hash(word: &str) -> bool {
    word.len() >= MIN_LONG_HASH_LEN
        && word.bytes().all(|byte| byte.is_ascii_hexdigit())
        && !word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Shortens a tag or a digest. A hash keeps seven characters, also in a tag such as `main-HASH`.
pub fn short_version(version: &str) -> &str {
    if let Some(digest) = version.strip_prefix("sha256:") {
        return text::prefix(digest, SHORT_HASH_LEN);
    }
    let last_word = version.rsplit(['-', '_', '.']).next().unwrap_or(version);
    if is_long_hash(last_word) {
        &version[..version.len() - last_word.len() + SHORT_HASH_LEN]
    } else {
        version
    }
}

fn last_segment(repository: &str) -> &str {
    repository.rsplit('/').next().unwrap_or(repository)
}

/// Returns `NAME:TAG`, or `NAME@DIGEST` if the reference has only a digest.
pub fn short(reference: &str) -> String {
    if reference.is_empty() {
        return String::new();
    }
    let (repository, version) = image_parts(reference);
    let separator = if version.starts_with("sha256:") { '@' } else { ':' };
    format!("{}{separator}{}", last_segment(repository), short_version(version))
}

/// Returns the part of a [`short`] reference that follows the name.
pub(super) fn version_of(short: &str) -> &str {
    short.split_once([':', '@']).map_or(short, |(_, version)| version)
}

/// Returns both sides of a change of image, with the name or the registry only if it has changed.
pub(super) fn change(old: &str, new: &str) -> [String; 2] {
    let (old_repository, old_version) = image_parts(old);
    let (new_repository, new_version) = image_parts(new);
    let has_same_name = last_segment(old_repository) == last_segment(new_repository);
    if old_repository != new_repository {
        return if has_same_name { [old.into(), new.into()] } else { [short(old), short(new)] };
    }
    let versions = [old_version, new_version];
    let [old_short, new_short] = versions.map(short_version);
    if old_short == new_short { versions } else { [old_short, new_short] }.map(str::to_owned)
}
