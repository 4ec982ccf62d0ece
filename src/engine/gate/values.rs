//! Limits the number of values in a JSON document. A size limit alone doesn't bound memory use,
//! because the three bytes `{},` take hundreds of bytes once they are deserialized as a mount.

/// Enough for 10,000 services, each with 400 values and 50 listed objects such as mounts and ports.
const MAX_VALUES: usize = 4_000_000;
const MAX_LISTED_OBJECTS: usize = 500_000;

/// Returns a description of the limit that `json` exceeds, if any.
pub(crate) fn too_many_values(json: &[u8]) -> Option<String> {
    // Fast path: almost every document has too few commas and brackets to reach either limit.
    let count = |byte| memchr::memchr_iter(byte, json).count();
    if count(b',') + count(b'[') <= MAX_LISTED_OBJECTS
        && count(b'{') <= MAX_VALUES - MAX_LISTED_OBJECTS
    {
        return None;
    }
    let mut values = 0;
    let mut objects = 0;
    let mut last = 0;
    let mut bytes = json.iter().copied().filter(|byte| !byte.is_ascii_whitespace());
    while let Some(byte) = bytes.next() {
        if byte == b'"' {
            while bytes.find(|byte| matches!(byte, b'"' | b'\\')) == Some(b'\\') {
                bytes.next();
            }
        }
        values += usize::from(matches!(byte, b',' | b'[' | b'{'));
        // Count nested arrays as objects, because serde can deserialize a struct from an array.
        objects += usize::from(matches!((last, byte), (b',' | b'[', b'{' | b'[')));
        if values > MAX_VALUES {
            return Some(format!("more than {MAX_VALUES} values"));
        }
        if objects > MAX_LISTED_OBJECTS {
            return Some(format!("more than {MAX_LISTED_OBJECTS} objects"));
        }
        last = byte;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_counted_outside_strings_only() {
        let is_rejected = |json: String| too_many_values(json.as_bytes()).is_some();
        let objects = "{} , ".repeat(MAX_LISTED_OBJECTS);
        assert!(is_rejected(format!("[{objects}{{}}]")));
        assert!(!is_rejected(format!("[{objects}1]")));
        assert!(!is_rejected(format!(r#"["\"[{objects}{{}}]"]"#)));
        assert!(is_rejected(format!("[{}[]]", "[],".repeat(MAX_LISTED_OBJECTS))));
        assert!(is_rejected(format!("[{}1]", "1,".repeat(MAX_VALUES))));
    }
}
