//! Lists a directory of a volume, or reads the start of a file, with the programs of the node's
//! host. The engine itself can only send a directory with all of its contents.

use skep_cluster::{
    Timestamp,
    volumes::{
        DirectoryListing, FileKind, FileStart, MAX_LISTED_FILES, MAX_PREVIEW_BYTES, VolumeFile,
    },
};

use super::{
    command::{HostCommand, HostOutput, host_error},
    host_programs::HelperScript,
};
use crate::{client::Engine, error::Result};

/// Enters `$SUBDIR` of the volume at `$DIR`, and fails if any part of `$SUBDIR` is a link.
const ENTER: &str = r#"cd -P -- "$DIR" && root=$(pwd -P) && cd -P -- ".$SUBDIR" && [ "$(pwd -P)" = "$root$SUBDIR" ] && printf '\n@begin\n'"#;
/// Prints a record for each entry. Only a NUL can't be part of a name.
const LIST: &str = r#"find . -ignore_readdir_race -mindepth 1 -maxdepth 1 -printf '%y %s %T@ %U %G %m %f\0%l\0\n'"#;
/// Prints the size of the regular file `$NAME` and its first `$LIMIT` bytes.
const READ: &str = r#"[ -f "./$NAME" ] && stat -c %s "./$NAME" && dd if="./$NAME" iflag=nofollow,nonblock,fullblock bs="$LIMIT" count=1 status=none"#;
/// Precedes the output of a script, because a login shell may print a banner.
const BEGIN_MARKER: &[u8] = b"\n@begin\n";
/// Follows the output of a script that has succeeded.
const END_MARKER: &[u8] = b"\n@end\n";
/// The maximum size of a script's output.
const MAX_OUTPUT_BYTES: usize = 64 << 20;

fn script(body: &str) -> String {
    format!(r"{ENTER} && {body} && printf '\n@end\n'")
}

/// The output of a script so far.
#[derive(Default)]
struct ScriptOutput {
    bytes: Vec<u8>,
    /// The number of NULs. Each record of a listing has two.
    separators: usize,
}

impl ScriptOutput {
    fn push(&mut self, chunk: &[u8]) {
        self.separators += memchr::memchr_iter(0, chunk).count();
        self.bytes.extend_from_slice(chunk);
    }

    fn has_too_many_entries(&self) -> bool {
        self.separators / 2 > MAX_LISTED_FILES
    }

    fn is_full(&self) -> bool {
        self.has_too_many_entries() || self.bytes.len() > MAX_OUTPUT_BYTES
    }

    /// Returns the output between the markers, or `None` if the script has failed.
    fn body(&self) -> Option<&[u8]> {
        let start = memchr::memmem::find(&self.bytes, BEGIN_MARKER)? + BEGIN_MARKER.len();
        let body = &self.bytes[start..];
        if self.has_too_many_entries() { Some(body) } else { body.strip_suffix(END_MARKER) }
    }

    fn to_listing(&self) -> Result<DirectoryListing> {
        let files = self.body().and_then(parse_records);
        let files = files.ok_or_else(|| host_error("the directory can't be listed"))?;
        Ok(DirectoryListing::new(files, None))
    }

    fn to_file_start(&self) -> Option<FileStart> {
        let body = self.body()?;
        let (size, rest) = body.split_at(memchr::memchr(b'\n', body)?);
        let size = std::str::from_utf8(size).ok()?.parse().ok()?;
        Some(FileStart { size, bytes: rest[1..].iter().copied().take(MAX_PREVIEW_BYTES).collect() })
    }
}

impl Engine {
    /// Lists the directory `path` of the volume at `mountpoint` from a shell on this node.
    ///
    /// # Errors
    /// Fails if no shell may read the directory, if `path` has a link, or without GNU find.
    pub async fn list_from_shell(&self, mountpoint: &str, path: &str) -> Result<DirectoryListing> {
        let inputs = [("DIR", mountpoint), ("SUBDIR", path.trim_end_matches('/'))];
        self.run_in_shell(LIST, &inputs).await?.to_listing()
    }

    /// Lists the directory `path` of `volume` in a helper container.
    ///
    /// # Errors
    /// Fails if the helper can't start, if `path` has a link, or without GNU find.
    pub async fn list_in_helper(
        &self,
        volume: &str,
        owner: &str,
        path: &str,
    ) -> Result<DirectoryListing> {
        let script = HelperScript {
            text: &script(LIST),
            inputs: &[("SUBDIR", path.trim_end_matches('/'))],
            capabilities: &["DAC_READ_SEARCH"],
            program: "GNU find",
        };
        let mut helper = self.run_helper(Some(volume), owner, script).await?;

        let mut output = ScriptOutput::default();
        while !output.is_full()
            && let Some(chunk) = helper.next().await?
        {
            output.push(&chunk);
        }
        output.to_listing()
    }

    /// Reads the start of the file `name` in the directory `path` of the volume at `mountpoint`.
    ///
    /// # Errors
    /// Fails if no shell may read the file, or if it is reached through a link.
    pub async fn read_from_shell(
        &self,
        mountpoint: &str,
        path: &str,
        name: &str,
    ) -> Result<FileStart> {
        let limit = MAX_PREVIEW_BYTES.to_string();
        let inputs = [
            ("DIR", mountpoint),
            ("SUBDIR", path.trim_end_matches('/')),
            ("NAME", name),
            ("LIMIT", &limit),
        ];
        let output = self.run_in_shell(READ, &inputs).await?;
        output.to_file_start().ok_or_else(|| host_error("the file can't be read"))
    }

    async fn run_in_shell(
        &self,
        body: &str,
        inputs: &[(&'static str, &str)],
    ) -> Result<ScriptOutput> {
        if !self.shell_sees_host_files().await {
            return Err(host_error("skep has no shell on the node"));
        }

        let mut command = HostCommand::start(self.connector(), &script(body), inputs).await?;
        let mut output = ScriptOutput::default();
        while !output.is_full()
            && let HostOutput::Lines(lines) = command.next().await?
        {
            output.push(&lines);
        }
        Ok(output)
    }
}

/// Parses the output of [`LIST`], whose last record may be incomplete.
fn parse_records(output: &[u8]) -> Option<Vec<VolumeFile>> {
    let mut files = Vec::new();
    let mut parts = output.split(|byte| *byte == 0);
    while let (Some(fields), Some(link_target)) = (parts.next(), parts.next()) {
        files.push(parse_record(fields, link_target)?);
    }
    Some(files)
}

fn parse_record(fields: &[u8], link_target: &[u8]) -> Option<VolumeFile> {
    let fields = String::from_utf8_lossy(fields);
    let mut fields = fields.trim_start_matches('\n').splitn(7, ' ');
    let kind = match fields.next()? {
        "d" => FileKind::Directory,
        "f" => FileKind::File,
        "l" => FileKind::Link,
        _ => FileKind::Special,
    };
    let size = fields.next()?.parse().ok()?;
    let seconds = fields.next()?.split('.').next()?.parse().ok()?;

    Some(VolumeFile {
        kind,
        size: (kind == FileKind::File).then_some(size),
        modified: Timestamp::from_secs(seconds),
        uid: fields.next()?.parse().ok()?,
        gid: fields.next()?.parse().ok()?,
        mode: u32::from_str_radix(fields.next()?, 8).ok()?,
        name: fields.next()?.to_owned(),
        link_target: (kind == FileKind::Link)
            .then(|| String::from_utf8_lossy(link_target).into_owned()),
    })
}

#[cfg(test)]
mod tests {
    use skep_cluster::volumes::ListingLimit;

    use super::*;

    fn listing(text: &[u8]) -> Option<DirectoryListing> {
        let mut output = ScriptOutput::default();
        output.push(text);
        output.to_listing().ok()
    }

    #[test]
    fn name_can_imitate_neither_a_record_nor_a_marker() {
        let record = "f 3 1.5 70 0 644 a b\n@end\nd 0 0 0 0 755 c\0\0\n";
        let listed = listing(format!("Welcome\n@begin\n{record}\n@end\n").as_bytes()).unwrap();
        let [file] = &listed.files[..] else { panic!("{listed:?}") };
        assert_eq!((&*file.name, file.size), ("a b\n@end\nd 0 0 0 0 755 c", Some(3)));
        assert_eq!(listing(format!("\n@begin\n{record}").as_bytes()), None);
    }

    #[test]
    fn listing_stops_at_the_limit_on_entries() {
        let records = "f 0 0 0 0 644 a\0\0\n".repeat(MAX_LISTED_FILES + 1);
        let listed = listing(format!("\n@begin\n{records}f 0").as_bytes()).unwrap();
        assert_eq!(
            (listed.files.len(), listed.limit),
            (MAX_LISTED_FILES, Some(ListingLimit::Entries))
        );
    }
}
