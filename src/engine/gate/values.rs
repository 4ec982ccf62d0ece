//! The limit on the number of values in JSON. Its size is no limit of memory: the three bytes `{},` become hundreds
//! when they are read as a mount.

/// Enough for 10,000 services with 400 values and 50 mounts, ports and the like each.
const VALUES: usize = 4_000_000;
const LISTED_OBJECTS: usize = 500_000;

/// The limit that this JSON exceeds, if any, in words.
pub(in crate::engine) fn too_many_values(json: &[u8]) -> Option<String> {
    // Nearly always there are too few commas and brackets for it, which are counted much faster.
    let count = |byte| memchr::memchr_iter(byte, json).count();
    if count(b',') + count(b'[') <= LISTED_OBJECTS && count(b'{') <= VALUES - LISTED_OBJECTS {
        return None;
    }
    let (mut values, mut objects, mut last) = (0, 0, 0);
    let mut bytes = json.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
    while let Some(byte) = bytes.next() {
        if byte == b'"' {
            while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(b'\\') {
                bytes.next();
            }
        }
        values += usize::from(matches!(byte, b',' | b'[' | b'{'));
        // serde reads an array as a struct, too.
        objects += usize::from(matches!((last, byte), (b',' | b'[', b'{' | b'[')));
        if values > VALUES {
            return Some(format!("more than {VALUES} values"));
        }
        if objects > LISTED_OBJECTS {
            return Some(format!("more than {LISTED_OBJECTS} objects"));
        }
        last = byte;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_but_not_what_looks_like_one_in_a_text() {
        let refused = |json: String| too_many_values(json.as_bytes()).is_some();
        let objects = "{} , ".repeat(LISTED_OBJECTS);
        assert!(refused(format!("[{objects}{{}}]")));
        assert!(!refused(format!("[{objects}1]")));
        assert!(!refused(format!(r#"["\"[{objects}{{}}]"]"#)));
        assert!(refused(format!("[{}[]]", "[],".repeat(LISTED_OBJECTS))));
        assert!(refused(format!("[{}1]", "1,".repeat(VALUES))));
    }
}
