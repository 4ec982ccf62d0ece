//! Parses, compares and validates image references.

/// The reason why an image reference is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImageError {
    #[error("the image name is empty")]
    Empty,
    #[error("an image name can't exceed 255 characters")]
    TooLong,
    #[error("an image name can't contain {0:?}")]
    InvalidCharacter(char),
    #[error("invalid image '{0}': the repository name must be lowercase")]
    Uppercase(String),
    #[error("invalid image '{0}': expected a reference like registry:5000/shop/api:1.9")]
    InvalidName(String),
    #[error("invalid image '{0}': expected a name, not an image ID")]
    ImageId(String),
    #[error("invalid tag '{0}': use letters, digits, _ and (except at the start) . or -")]
    InvalidTag(String),
    #[error("invalid digest '{0}': expected sha256: and 64 hexadecimal digits")]
    InvalidDigest(String),
}

/// A parsed image reference, such as `registry:5000/shop/api:1.9@sha256:…`.
#[derive(Clone, Copy)]
struct ImageReference<'i> {
    /// The registry and repository, without the tag or digest.
    name: &'i str,
    tag: Option<&'i str>,
    digest: Option<&'i str>,
}

impl<'i> ImageReference<'i> {
    fn parse(image: &'i str) -> Self {
        let (rest, digest) =
            image.split_once('@').map_or((image, None), |(rest, digest)| (rest, Some(digest)));
        // A colon before the last slash introduces the registry's port, not a tag.
        let name_start = rest.rfind('/').map_or(0, |index| index + 1);
        match rest[name_start..].find(':').map(|index| name_start + index) {
            Some(index) => Self { name: &rest[..index], tag: Some(&rest[index + 1..]), digest },
            None => Self { name: rest, tag: None, digest },
        }
    }
}

/// Returns the registry that serves `image`, such as `registry:5000` or `docker.io`.
pub fn registry_name(image: &str) -> &str {
    match image.split_once('/') {
        Some((first, _)) if is_registry(first) && first != "index.docker.io" => first,
        _ => "docker.io",
    }
}

/// Returns the name and tag of `image`, or `None` if it is empty or has only a digest.
pub fn tagged_name(image: &str) -> Option<String> {
    let ImageReference { name, tag, digest } = ImageReference::parse(image);
    let tag = tag.or(digest.is_none().then_some("latest")).filter(|_| !name.is_empty())?;
    Some(format!("{name}:{tag}"))
}

/// Returns true if two references differ at most in their tags and digests.
pub fn is_same_repository(first: &str, second: &str) -> bool {
    ImageReference::parse(first).name == ImageReference::parse(second).name
}

/// Pins `image` to `digest`, unless it already has a digest.
pub fn with_digest(image: &str, digest: &str) -> String {
    match tagged_name(image).filter(|_| !image.contains('@')) {
        Some(tagged) => format!("{tagged}@{digest}"),
        None => image.to_owned(),
    }
}

/// Returns true if `image` is the tag of the pinned image `before`, without a digest.
pub fn drops_only_digest(before: &str, image: &str) -> bool {
    before.contains('@') && !image.contains('@') && tagged_name(before) == tagged_name(image)
}

/// Strips the digest from `image` if the tag differs from `before` but the digest does not.
///
/// Nodes pull by digest, so the new tag would otherwise run the old image. Returns `None` if the
/// digest should stay, as when the same tag moves to another registry or there is no tag.
pub fn strip_stale_digest<'i>(before: &str, image: &'i str) -> Option<&'i str> {
    let old = ImageReference::parse(before);
    let new = ImageReference::parse(image);
    let same_digest = new.digest.is_some() && new.digest == old.digest;
    let tag_changed = new.tag.is_some() && new.tag != old.tag;
    (same_digest && tag_changed).then(|| image.split('@').next().unwrap_or(image))
}

/// Validates the requested image and strips any digest left over from the current image.
pub fn normalize<'i>(current: &str, requested: &'i str) -> Result<&'i str, ImageError> {
    let image = strip_stale_digest(current, requested).unwrap_or(requested);
    validate(image).map(|()| image)
}

/// Checks the syntax of an image reference. Any further validation is left to the engine.
pub fn validate(image: &str) -> Result<(), ImageError> {
    if image.is_empty() {
        return Err(ImageError::Empty);
    }
    // Docker's maximum lengths for a full reference and for a name (distribution/reference).
    if image.len() > 520 || ImageReference::parse(image).name.len() > 255 {
        return Err(ImageError::TooLong);
    }
    if let Some(bad) = image.chars().find(|c| c.is_whitespace() || c.is_control()) {
        return Err(ImageError::InvalidCharacter(bad));
    }
    let ImageReference { name, tag, digest } = ImageReference::parse(image);
    let (registry, path) = match name.split_once('/') {
        Some((first, rest)) if is_registry(first) => (Some(first), rest),
        _ => (None, name),
    };
    let is_path = |path: &str| path.split('/').all(is_component);
    // Hostnames can't contain underscores, but Docker's grammar accepts `my_host.com/app` by
    // treating all of it as a path.
    let is_valid_name = registry.is_none_or(is_address) && is_path(path) || is_path(name);
    if !is_valid_name {
        return Err(if path.chars().any(|c| c.is_ascii_uppercase()) {
            ImageError::Uppercase(image.into())
        } else {
            ImageError::InvalidName(image.into())
        });
    }
    if image.len() == 64 && image.bytes().all(is_hex) {
        return Err(ImageError::ImageId(image.into()));
    }
    if let Some(tag) = tag.filter(|tag| !is_tag(tag)) {
        return Err(ImageError::InvalidTag(tag.into()));
    }
    if let Some(digest) = digest.filter(|digest| !is_digest(digest)) {
        return Err(ImageError::InvalidDigest(digest.into()));
    }
    Ok(())
}

/// Returns true if the component before the first slash is a registry, following Docker's
/// `splitDockerDomain`. Older engines do not treat uppercase letters as a sign of a registry.
fn is_registry(first: &str) -> bool {
    first.contains(['.', ':']) || first == "localhost" || first.contains(char::is_uppercase)
}

/// Returns true if `registry` is a valid hostname or IP address with an optional port.
fn is_address(registry: &str) -> bool {
    let (host, port) = match registry.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (registry, None),
    };
    let is_v6 = |text: &str| !text.is_empty() && text.bytes().all(|b| is_hex(b) || b == b':');
    let is_label = |label: &str| {
        let is_alphanumeric = |c: char| c.is_ascii_alphanumeric();
        label.starts_with(is_alphanumeric)
            && label.ends_with(is_alphanumeric)
            && label.chars().all(|c| is_alphanumeric(c) || c == '-')
    };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => is_v6(&address.to_ascii_lowercase()),
        None => host.split('.').all(is_label),
    };
    is_host && port.is_none_or(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
}

/// Returns true if `part` is a valid repository path component: runs of lowercase letters and
/// digits, joined by separators.
fn is_component(part: &str) -> bool {
    let is_lower_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|b| b == b'-');
    part.starts_with(is_lower_alphanumeric)
        && part.ends_with(is_lower_alphanumeric)
        && part.split(is_lower_alphanumeric).all(is_separator)
}

fn is_hex(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

/// Returns true if `tag` is valid in Docker's reference grammar (distribution/reference).
pub fn is_tag(tag: &str) -> bool {
    let is_word_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
    tag.len() <= 128
        && tag.starts_with(is_word_char)
        && tag.chars().all(|c| is_word_char(c) || c == '.' || c == '-')
}

/// Checks for a known algorithm (opencontainers/go-digest) and the length of its digests.
fn is_digest(digest: &str) -> bool {
    let Some((algorithm, hex)) = digest.split_once(':') else { return false };
    let length = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    hex.len() == length && hex.bytes().all(is_hex)
}

/// Returns the container image of a service spec.
pub fn image_of(spec: &serde_json::Value) -> Option<&str> {
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn stale_digest_is_dropped_when_tag_changes() {
        let with_digest = |image: &str| format!("{image}@{DIGEST}");
        let before = with_digest("reg:5000/shop/api:1.8");
        let dropped = |image: &str| strip_stale_digest(&before, image).map(str::to_owned);
        assert_eq!(
            dropped(&with_digest("reg:5000/shop/api:1.9")).as_deref(),
            Some("reg:5000/shop/api:1.9")
        );
        assert_eq!(dropped(&before), None, "nothing was changed");
        assert_eq!(dropped(&with_digest("mirror/api:1.8")), None, "same tag in another registry");
        assert_eq!(dropped(&with_digest("reg:5000/shop/api")), None, "pinned by the digest alone");
        assert_eq!(dropped("reg:5000/shop/api:1.9"), None);
        let other = "a".repeat(64);
        assert_eq!(dropped(&format!("api:1.9@sha256:{other}")), None, "the digest changed too");
        assert_eq!(strip_stale_digest(&with_digest("api"), &with_digest("api:2")), Some("api:2"));
    }

    #[test]
    fn validate_accepts_valid_references_and_explains_invalid_ones() {
        for good in [
            "api",
            "api:1.9",
            "reg:5000/a/b",
            "reg:5000/a/b:v1.0_x-y",
            "Reg.example/a__b/c--d.e_f",
            "localhost/a",
            "[2001:DB8::1]:5000/a:1",
            "[::1]/a",
            "my_host.com/app",
        ] {
            assert_eq!(validate(good), Ok(()));
            assert_eq!(validate(&format!("{good}@{DIGEST}")), Ok(()));
        }
        for (bad, expected) in [
            ("api@", "digest"),
            ("api:1@sha256:0123", "digest"),
            ("api:1@sha256", "digest"),
            ("api:1@md5:0123456789abcdef0123456789abcdef", "digest"),
            ("api:1.8:1.9", "invalid tag"),
            ("api:", "invalid tag"),
            ("api:-1", "invalid tag"),
            ("API", "lowercase"),
            ("shop/Old/api", "lowercase"),
            ("a b", "can't contain"),
            ("http://reg/lab/app:1", "invalid image"),
            ("lab//app:1.1", "invalid image"),
            ("/tmp/x.yml", "invalid image"),
            ("lab-/app:1", "invalid image"),
            ("reg:5000/", "invalid image"),
            ("reg:port/a", "invalid image"),
            ("my_host:5000/app", "invalid image"),
            ("My_host.com/app", "invalid image"),
            ("-reg.example/a", "invalid image"),
            ("a..b", "invalid image"),
            ("a___b", "invalid image"),
            ("a/.b", "invalid image"),
            ("[::x]/a", "invalid image"),
            (&DIGEST[7..], "not an image ID"),
        ] {
            assert!(
                validate(bad).is_err_and(|reason| reason.to_string().contains(expected)),
                "{bad}"
            );
        }
        let upper = DIGEST.to_uppercase().replace("SHA", "sha");
        assert!(validate(&format!("api@{upper}")).is_err());
        assert!(validate(&format!("api@{DIGEST}0")).is_err(), "the digest is one digit too long");
    }
}
