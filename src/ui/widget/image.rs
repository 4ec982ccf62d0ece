//! Shortens image references.

use crate::ui::widget::text;

/// Shortens `image`, which has no digest, to at most `max` columns.
///
/// Drops the registry and leading path first, then truncates the name, and finally the tag.
pub fn shorten(image: &str, max: usize) -> String {
    if text::width(image) <= max {
        return image.to_owned();
    }
    let mut suffixes = image.match_indices('/').map(|(at, _)| &image[at..]);
    if let Some(suffix) = suffixes.find(|suffix| text::width(suffix) < max) {
        return format!("…{suffix}");
    }
    let last = image.rsplit_once('/').map_or(image, |(_, last)| last);
    let Some((name, tag)) = last.split_once(':') else {
        return text::truncate(last, max).into_owned();
    };
    // A long tag, such as a commit hash, must leave room to recognize the name.
    let name = text::truncate(name, max.saturating_sub(text::width(tag) + 1).max(max / 2));
    text::truncate(&format!("{name}:{tag}"), max).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_and_tag_outlast_the_registry() {
        let image = "registry.example.org:5000/tools/backup:5";
        assert_eq!(
            [40, 20, 12, 8, 6].map(|max| shorten(image, max)),
            [image, "…/tools/backup:5", "…/backup:5", "backup:5", "bac…:5"]
        );
        assert_eq!(shorten("shop/api:0123456789abcdef", 12), "api:0123456…");
        assert_eq!(shorten("localhost:5000/backup", 6), "backup");
        assert_eq!(shorten(image, 0), "");
    }
}
