//! Identifies the user for the audit log and the history.

/// Returns the name of the user running skep.
pub fn whoami() -> String {
    let candidates = ["SUDO_USER", "USER", "LOGNAME"].iter().filter_map(|v| std::env::var(v).ok());
    candidates.into_iter().find(|name| !name.is_empty()).unwrap_or_else(|| {
        let passwd = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
        user_name(rustix::process::getuid().as_raw(), &passwd)
    })
}

/// Looks up `uid` in the contents of `/etc/passwd`. Returns `uid N` if there is no entry.
fn user_name(uid: u32, passwd: &str) -> String {
    let name_of = |line: &str| {
        let fields: Vec<&str> = line.split(':').collect();
        let matches_uid = fields.get(2)?.parse() == Ok(uid);
        matches_uid.then(|| fields[0].to_owned())
    };
    passwd.lines().find_map(name_of).unwrap_or_else(|| format!("uid {uid}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_comes_from_passwd_or_falls_back_to_the_uid() {
        let passwd = "root:x:0:0:root:/root:/bin/sh\nann:x:1000:1000::/home/ann:/bin/sh\n";
        assert_eq!(user_name(0, passwd), "root");
        assert_eq!(user_name(1000, passwd), "ann");
        assert_eq!(user_name(7, passwd), "uid 7");
    }
}
