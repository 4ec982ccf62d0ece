//! Classifies the words between the dashes of a tag.

/// The length of an abbreviated commit in Git.
pub(super) const MIN_COMMIT_LEN: usize = 7;

/// The labels of pre-releases, earliest first.
const PRE_RELEASES: [&str; 17] = [
    "nightly", "snapshot", "unstable", "canary", "develop", "dev", "test", "next", "a", "alpha",
    "ea", "m", "b", "beta", "pre", "preview", "rc",
];

/// The labels of the counters with which a packager numbers its builds of one version.
const REVISIONS: [&str; 4] = ["r", "rev", "build", "ls"];

/// The prefixes of the names of operating systems and architectures.
const PLATFORMS: [&str; 14] = [
    "windows",
    "nanoserver",
    "servercore",
    "ltsc",
    "amd64",
    "x86",
    "i386",
    "32bit",
    "aarch64",
    "arm32",
    "arm64",
    "ppc64",
    "riscv64",
    "s390x",
];

pub(super) fn is_commit(word: &str) -> bool {
    // `git describe` puts a `g` in front.
    let hash = word.strip_prefix('g').unwrap_or(word);
    hash.len() >= MIN_COMMIT_LEN
        && hash.bytes().all(|byte| byte.is_ascii_hexdigit())
        && !hash.bytes().all(|byte| byte.is_ascii_digit())
}

pub(super) fn is_platform(word: &str) -> bool {
    matches!(label(word), "arm" | "armv" | "armhf")
        || PLATFORMS.iter().any(|platform| word.starts_with(platform))
}

/// Returns the rank of a word such as `rc1` or `.dev5` among the pre-releases of a version.
pub(super) fn pre_release_rank(word: &str) -> Option<usize> {
    let label = label(word);
    let rank = PRE_RELEASES.iter().position(|known| known.eq_ignore_ascii_case(label))?;
    // A single letter without a number can be a later release, as in `1.1.1a`.
    (label.len() > 1 || !numbers(word).is_empty()).then_some(rank)
}

pub(super) fn is_revision(word: &str) -> bool {
    REVISIONS.contains(&label(word)) && !numbers(word).is_empty()
}

/// Returns a word without the separators before it and the numbers after it.
fn label(word: &str) -> &str {
    let word = word.trim_start_matches(['.', '_']);
    word.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.')
}

pub(super) fn numbers(word: &str) -> Vec<u64> {
    let numbers = word.split(|c: char| !c.is_ascii_digit()).filter(|number| !number.is_empty());
    numbers.map(|number| number.parse().unwrap_or(u64::MAX)).collect()
}
