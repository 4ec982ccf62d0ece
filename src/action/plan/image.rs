//! Validates image references and detects digests left over from another tag.

/// A parsed image reference, such as `registry:5000/shop/api:1.9@sha256:…`.
#[derive(Clone, Copy)]
struct ImageReference<'i> {
    /// The registry and repository, without the tag or digest.
    name: &'i str,
    tag: Option<&'i str>,
    digest: Option<&'i str>,
}

impl<'i> ImageReference<'i> {
    fn read(image: &'i str) -> Self {
        let (rest, digest) =
            image.split_once('@').map_or((image, None), |(rest, digest)| (rest, Some(digest)));
        // A colon before the last slash introduces the registry's port, not a tag.
        let path = rest.rfind('/').map_or(0, |at| at + 1);
        match rest[path..].find(':').map(|at| path + at) {
            Some(at) => Self { name: &rest[..at], tag: Some(&rest[at + 1..]), digest },
            None => Self { name: rest, tag: None, digest },
        }
    }
}

/// Strips the digest from `image` if the tag differs from `before` but the digest does not.
///
/// Nodes pull by digest, so the new tag would otherwise run the old image. Returns `None` if the
/// digest should stay, as when the same tag moves to another registry or there is no tag.
pub fn without_old_digest<'i>(before: &str, image: &'i str) -> Option<&'i str> {
    let (old, new) = (ImageReference::read(before), ImageReference::read(image));
    let left_over = new.digest.is_some() && new.digest == old.digest;
    let other_tag = new.tag.is_some() && new.tag != old.tag;
    (left_over && other_tag).then(|| image.split('@').next().unwrap_or(image))
}

/// Checks the syntax of an image reference. Any further validation is left to the engine.
///
/// # Errors
/// Returns a user-facing message if the reference is invalid.
pub(super) fn check(image: &str) -> Result<(), String> {
    if image.is_empty() {
        return Err("the image name is empty".into());
    }
    // Docker's maximum lengths for a full reference and for a name (distribution/reference).
    if image.len() > 520 || ImageReference::read(image).name.len() > 255 {
        return Err("an image name can't exceed 255 characters".into());
    }
    if let Some(bad) = image.chars().find(|c| c.is_whitespace() || c.is_control()) {
        return Err(format!("an image name can't contain {bad:?}"));
    }
    let ImageReference { name, tag, digest } = ImageReference::read(image);
    let (registry, path) = match name.split_once('/') {
        Some((first, rest)) if is_registry(first) => (Some(first), rest),
        _ => (None, name),
    };
    let is_path = |path: &str| path.split('/').all(is_component);
    // Hostnames can't contain underscores, but Docker's grammar accepts `my_host.com/app` by
    // treating all of it as a path.
    let is_name = registry.is_none_or(is_address) && is_path(path) || is_path(name);
    if !is_name {
        let why = match path.chars().any(|c| c.is_ascii_uppercase()) {
            true => "the repository name must be lowercase",
            false => "expected a reference like registry:5000/shop/api:1.9",
        };
        return Err(format!("invalid image '{image}': {why}"));
    }
    if image.len() == 64 && image.bytes().all(is_hex) {
        return Err(format!("invalid image '{image}': expected a name, not an image ID"));
    }
    if let Some(tag) = tag.filter(|tag| !is_tag(tag)) {
        return Err(format!(
            "invalid tag '{tag}': use letters, digits, _ and (except at the start) . or -"
        ));
    }
    if let Some(digest) = digest.filter(|digest| !is_digest(digest)) {
        return Err(format!(
            "invalid digest '{digest}': expected sha256: and 64 hexadecimal digits"
        ));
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
        let is_word = |c: char| c.is_ascii_alphanumeric();
        label.starts_with(is_word)
            && label.ends_with(is_word)
            && label.chars().all(|c| is_word(c) || c == '-')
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
    let is_word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_separator =
        |text: &str| matches!(text, "." | "_" | "__") || text.bytes().all(|b| b == b'-');
    part.starts_with(is_word) && part.ends_with(is_word) && part.split(is_word).all(is_separator)
}

fn is_hex(byte: u8) -> bool {
    matches!(byte, b'0'..=b'9' | b'a'..=b'f')
}

/// Returns true if `tag` is valid in Docker's reference grammar (distribution/reference).
fn is_tag(tag: &str) -> bool {
    let word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    tag.len() <= 128
        && tag.starts_with(word)
        && tag.chars().all(|c| word(c) || c == '.' || c == '-')
}

/// Checks for a known algorithm (opencontainers/go-digest) and the length of its digests.
fn is_digest(digest: &str) -> bool {
    let Some((algorithm, sum)) = digest.split_once(':') else { return false };
    let length = match algorithm {
        "sha256" => 64,
        "sha384" => 96,
        "sha512" => 128,
        _ => return false,
    };
    sum.len() == length && sum.bytes().all(is_hex)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUM: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn stale_digest_is_dropped_when_tag_changes() {
        let with = |image: &str| format!("{image}@{SUM}");
        let before = with("reg:5000/shop/api:1.8");
        let dropped = |image: &str| without_old_digest(&before, image).map(str::to_owned);
        assert_eq!(
            dropped(&with("reg:5000/shop/api:1.9")).as_deref(),
            Some("reg:5000/shop/api:1.9")
        );
        assert_eq!(dropped(&before), None, "nothing was changed");
        assert_eq!(dropped(&with("mirror/api:1.8")), None, "same tag in another registry");
        assert_eq!(dropped(&with("reg:5000/shop/api")), None, "pinned by the digest alone");
        assert_eq!(dropped("reg:5000/shop/api:1.9"), None);
        let other = "a".repeat(64);
        assert_eq!(dropped(&format!("api:1.9@sha256:{other}")), None, "the digest changed too");
        assert_eq!(without_old_digest(&with("api"), &with("api:2")), Some("api:2"));
    }

    #[test]
    fn check_accepts_valid_references_and_explains_invalid_ones() {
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
            assert_eq!(check(good), Ok(()));
            assert_eq!(check(&format!("{good}@{SUM}")), Ok(()));
        }
        for (bad, says) in [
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
            (&SUM[7..], "not an image ID"),
        ] {
            assert!(check(bad).is_err_and(|why| why.contains(says)), "{bad}");
        }
        let upper = SUM.to_uppercase().replace("SHA", "sha");
        assert!(check(&format!("api@{upper}")).is_err());
        assert!(check(&format!("api@{SUM}0")).is_err(), "the digest is one digit too long");
    }
}
