//! Validates, rewrites and compares the tar archives of volumes, one entry at a time.
//!
//! The `tar` crate decodes the headers, but its iterator is not used. That iterator treats the end
//! of the input like an end-of-archive marker, which is the only sign of a complete download.

use std::{
    collections::{BTreeSet, HashMap},
    io::{self, Read, Write},
};

use ring::digest::{Context, SHA256, digest};
use skep_action::plan::transfer::ArchiveInfo;
use skep_cluster::volumes::Lineage;
use skep_engine::is_portable_attribute;
use tar::{EntryType, Header};

const BLOCK_LEN: usize = 512;
const BUFFER_LEN: usize = 128 << 10;
/// The maximum size of the long names and the attributes of one entry, as in Go's `archive/tar`.
const MAX_EXTENSION_LEN: u64 = 1 << 20;
/// The maximum length of a path in bytes, as on Linux.
const MAX_PATH_LEN: usize = 4096;
/// The maximum number of entries. Each takes up to 100 bytes of memory.
const MAX_ENTRIES: usize = 20_000_000;
/// The maximum number of names in [`Manifest::top_level`].
const MAX_TOP_LEVEL: usize = 1_000;
/// The prefix of AppleDouble files, in which macOS stores another file's attributes.
const APPLE_DOUBLE: &str = "._";
/// The start of the root entry's PAX comment, which holds the archive's [`Lineage`] as JSON.
const LINEAGE_PREFIX: &[u8] = b"skep.source=";
/// The start of the key of a PAX record that holds an extended attribute.
const ATTRIBUTE_PREFIX: &[u8] = b"SCHILY.xattr.";
const DEFAULT_ACL_KEY: &[u8] = b"SCHILY.xattr.system.posix_acl_default";

/// The first half of a SHA-256 hash.
type Hash = [u8; 16];

/// The directory that holds an archive's entries.
#[derive(Clone, Copy, Debug)]
pub struct Root(pub &'static str);

impl Root {
    /// The layout of `tar -C DIRECTORY -c .`.
    pub const CONTENTS: Self = Self(".");
}

/// A summary of an archive that does not depend on the order of its entries.
#[derive(Debug, Default)]
pub struct Manifest {
    entries: HashMap<Hash, Node>,
    /// The hash of the extended attributes and ACLs of each entry that has any.
    attributes: HashMap<Hash, Hash>,
    /// True if an entry has its ACL only as text, which the engine doesn't restore.
    pub has_text_acls: bool,
    /// The total size of the regular files.
    pub bytes: u64,
    /// The first `MAX_TOP_LEVEL` top-level names. A directory's name ends with a slash.
    pub top_level: BTreeSet<String>,
    /// The directories without entries, with their modes. The root has an empty path.
    pub empty_directories: Vec<(Vec<u8>, u32)>,
    /// The longest path of a directory.
    pub deepest_directory: Vec<u8>,
}

/// The owner and the mode of a volume's root, and whether the volume has any entries.
pub struct VolumeRoot {
    entry: Entry,
    pub has_data: bool,
}

impl VolumeRoot {
    /// Reads the start of a volume's archive.
    ///
    /// # Errors
    /// Fails if the archive does not start with a directory.
    pub fn read(mut input: impl Read) -> io::Result<Self> {
        let entry = Entry::read_root(&mut input)?;
        Ok(Self { entry, has_data: Entry::read(&mut input)?.is_some() })
    }

    /// Writes the root as the first entry of an archive.
    ///
    /// # Errors
    /// Fails if `output` can't be written.
    pub fn write(&self, output: &mut impl Write, root: Root) -> io::Result<()> {
        self.entry.write_header(output, root)
    }
}

/// Reads an archive up to its first file. Damaged data ends the search.
///
/// # Errors
/// Fails if the operating system can't read `input`.
pub fn read_info(mut input: impl Read) -> io::Result<ArchiveInfo> {
    let mut info = ArchiveInfo::default();
    while !info.has_files {
        let entry = match Entry::read(&mut input) {
            Ok(Some(entry)) => entry,
            Err(error) if error.raw_os_error().is_some() => return Err(error),
            Ok(None) | Err(_) => break,
        };
        let json = entry.records.iter().find_map(|(key, value)| {
            value.strip_prefix(LINEAGE_PREFIX).filter(|_| key == b"comment")
        });
        info.lineage = info.lineage.or_else(|| serde_json::from_slice(json?).ok());
        info.has_files = !entry.header.entry_type().is_dir();
    }
    Ok(info)
}

/// An entry's type, owner, mode and content. Hard links to the same file have equal nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Node {
    /// A directory that appears in the paths of other entries, but has no entry of its own.
    Implied,
    Directory(Hash),
    Other(Hash),
}

/// A header with its extensions applied.
#[derive(Clone)]
struct Entry {
    header: Header,
    path: Vec<u8>,
    link: Vec<u8>,
    size: u64,
    /// The remaining PAX records, such as extended attributes.
    records: Vec<(Vec<u8>, Vec<u8>)>,
}

fn invalid(message: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message.into())
}

fn invalid_entry(path: &[u8], problem: &str) -> io::Error {
    let path = String::from_utf8_lossy(if path.is_empty() { b"." } else { path });
    invalid(format!("{} {problem}", skep_base::text::truncate_message(&path)))
}

fn shorten(hash: &[u8]) -> Hash {
    std::array::from_fn(|index| hash[index])
}

fn key(path: &[u8]) -> Hash {
    shorten(digest(&SHA256, path).as_ref())
}

fn padding(size: u64) -> usize {
    (size.wrapping_neg() % BLOCK_LEN as u64) as usize
}

fn read_exact(input: &mut impl Read, buffer: &mut [u8]) -> io::Result<()> {
    input.read_exact(buffer).map_err(|error| match error.kind() {
        io::ErrorKind::UnexpectedEof => {
            invalid("the data is truncated, or is not a .tar or .tar.gz archive")
        }
        _ => error,
    })
}

impl Manifest {
    /// Reads the archive `input`, whose entries are in `from`, and writes it to `output` with its
    /// entries in `to`.
    ///
    /// # Errors
    /// Fails if the archive is truncated or malformed, or if an entry could escape the root.
    pub fn copy(input: impl Read, from: Root, output: impl Write, to: Root) -> io::Result<Self> {
        Self::copy_entries(input, (from, 0), output, to, |_, _| Ok(()))
    }

    /// Copies a volume's archive to a backup that records `lineage`.
    ///
    /// # Errors
    /// Fails if the archive does not start with a directory, or as [`Self::copy`] does.
    pub fn export(
        mut input: impl Read,
        from: Root,
        output: impl Write,
        lineage: &Lineage,
    ) -> io::Result<Self> {
        let mut root = Entry::read_root(&mut input)?;
        let mut start = Vec::new();
        let comment = [LINEAGE_PREFIX, &serde_json::to_vec(lineage)?].concat();
        root.records.push((b"comment".to_vec(), comment));
        root.write_header(&mut start, from)?;
        Self::copy(start.as_slice().chain(input), from, output, Root::CONTENTS)
    }

    /// Returns true if the archive has anything but directories.
    pub fn has_files(&self) -> bool {
        self.entries.values().any(|node| matches!(node, Node::Other(_)))
    }

    /// Copies a user's archive, and removes `strip` leading directories from each name.
    ///
    /// # Errors
    /// Fails if a file is outside those directories, or as [`Self::copy`] does.
    pub fn import(
        input: impl Read,
        strip: usize,
        output: impl Write,
        to: Root,
    ) -> io::Result<Self> {
        Self::copy_entries(input, (Root::CONTENTS, strip), output, to, |_, _| Ok(()))
    }

    /// Returns true if any entry has extended attributes or ACLs.
    pub fn has_attributes(&self) -> bool {
        !self.attributes.is_empty()
    }

    /// Checks that the archive `input` has the same names, types, owners, modes and contents.
    ///
    /// # Errors
    /// Fails at the first difference, or as [`Self::copy`] does.
    pub fn verify(&self, input: impl Read, root: Root) -> io::Result<()> {
        self.compare(input, root).map(drop)
    }

    /// Like [`Self::verify`], but also compares the extended attributes and ACLs.
    ///
    /// # Errors
    /// Fails if they differ, or as [`Self::verify`] does.
    pub fn verify_with_attributes(&self, input: impl Read, root: Root) -> io::Result<()> {
        if self.compare(input, root)?.attributes != self.attributes {
            return Err(invalid("the extended attributes or ACLs differ from the original"));
        }
        Ok(())
    }

    /// Returns the manifest of `input` if it has the same entries.
    fn compare(&self, input: impl Read, root: Root) -> io::Result<Self> {
        let compare = |path: &[u8], found: Node| match (self.entries.get(&key(path)), found) {
            (Some(Node::Implied), Node::Directory(_)) => Ok(()),
            (Some(expected), _) if *expected == found => Ok(()),
            (Some(_), _) => Err(invalid_entry(path, "differs from the original")),
            (None, _) => Err(invalid_entry(path, "is not in the original")),
        };
        let found = Self::copy_entries(input, (root, 0), io::sink(), root, compare)?;
        match self.len().saturating_sub(found.len()) {
            0 => Ok(found),
            missing => Err(invalid(format!("{missing} of {} entries are missing", self.len()))),
        }
    }

    /// Returns the number of files, directories and links below the root.
    pub fn len(&self) -> usize {
        self.entries.len().saturating_sub(1)
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns true if the archive has no entries at all. The archive of an empty volume still has
    /// an entry for its root.
    pub fn has_no_entries(&self) -> bool {
        self.is_empty() && !self.has_root()
    }

    /// Returns true if the archive sets the owner and the mode of its root.
    pub fn has_root(&self) -> bool {
        self.entries.get(&key(b"")) != Some(&Node::Implied)
    }

    /// Returns the top-level directory that contains all other entries, if there is one. Returns
    /// `None` if the archive has an entry for its root.
    pub fn wrapper(&self) -> Option<&str> {
        let mut names = self.top_level.iter().filter(|name| !name.starts_with(APPLE_DOUBLE));
        names.next()?.strip_suffix('/').filter(|_| names.next().is_none() && !self.has_root())
    }

    /// Adds an entry to `top_level` and `empty_directories`. Relies on the engine listing a
    /// directory's contents right after the directory.
    fn record_layout(&mut self, Entry { path, header, .. }: &Entry) -> io::Result<()> {
        let is_directory = header.entry_type().is_dir();
        let slash = memchr::memchr(b'/', path);
        if !path.is_empty() && self.top_level.len() < MAX_TOP_LEVEL {
            let name = String::from_utf8_lossy(&path[..slash.unwrap_or(path.len())]);
            let suffix = if is_directory || slash.is_some() { "/" } else { "" };
            self.top_level.insert(format!("{name}{suffix}"));
        }
        let parent = &path[..memchr::memrchr(b'/', path).unwrap_or(0)];
        self.empty_directories.pop_if(|(last, _)| last == parent);
        if is_directory {
            self.empty_directories.push((path.clone(), header.mode()?));
            if path.len() > self.deepest_directory.len() {
                self.deepest_directory.clone_from(path);
            }
        }
        Ok(())
    }

    fn record_attributes(&mut self, entry: &Entry) {
        // Only the first name of a file with several has its attributes.
        let hash = if entry.header.entry_type() == EntryType::Link {
            self.attributes.get(&key(&entry.link)).copied()
        } else {
            entry.hash_attributes()
        };
        self.attributes.extend(hash.map(|hash| (key(&entry.path), hash)));

        let has_text =
            entry.has_record(b"SCHILY.acl.access") || entry.has_record(b"SCHILY.acl.default");
        let has_binary = entry.has_record(b"SCHILY.xattr.system.posix_acl_access")
            || entry.has_record(DEFAULT_ACL_KEY);
        self.has_text_acls |= has_text && !has_binary;
    }

    fn copy_entries(
        mut input: impl Read,
        (from, strip): (Root, usize),
        mut output: impl Write,
        to: Root,
        mut inspect: impl FnMut(&[u8], Node) -> io::Result<()>,
    ) -> io::Result<Self> {
        let mut manifest =
            Self { entries: HashMap::from([(key(b""), Node::Implied)]), ..Self::default() };
        let mut buffer = vec![0; BUFFER_LEN];
        let mut deferred = Vec::new();
        while let Some(mut entry) = Entry::read(&mut input)? {
            let kind = entry.header.entry_type();
            let path = relative_path(&entry.path, from)?;
            let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            entry.path = match strip_components(&path, strip) {
                Some(rest) if kind.is_dir() || !rest.is_empty() || strip == 0 => rest,
                // Skip the stripped directories and their AppleDouble files.
                _ if kind.is_dir() || name.starts_with(APPLE_DOUBLE.as_bytes()) => {
                    let length = entry.size.saturating_add(padding(entry.size) as u64);
                    io::copy(&mut input.by_ref().take(length), &mut io::sink())?;
                    continue;
                }
                _ => return Err(invalid_entry(&path, "would be lost with --strip-components")),
            };
            let linked = match kind {
                EntryType::Link => {
                    let link = relative_path(&entry.link, from)?;
                    entry.link = strip_components(&link, strip).unwrap_or_default();
                    match manifest.entries.get(&key(&entry.link)) {
                        Some(node @ Node::Other(_)) => Some(*node),
                        _ => return Err(invalid_entry(&entry.path, "links to no earlier file")),
                    }
                }
                _ => None,
            };
            manifest.register_path(&entry.path, kind.is_dir())?;
            manifest.record_layout(&entry)?;
            manifest.record_attributes(&entry);
            let mut hash = entry.hash_metadata()?;
            // Files inherit the default ACL of their directory, so the engine must set it last.
            if to.0 != Root::CONTENTS.0 && kind.is_dir() && entry.has_record(DEFAULT_ACL_KEY) {
                deferred.push(entry.clone());
                entry.records.retain(|(key, _)| key != DEFAULT_ACL_KEY);
            }
            entry.write_header(&mut output, to)?;
            let mut remaining = entry.size;
            while remaining > 0 {
                let chunk = &mut buffer[..remaining.min(BUFFER_LEN as u64) as usize];
                read_exact(&mut input, chunk)?;
                hash.update(chunk);
                output.write_all(chunk)?;
                remaining -= chunk.len() as u64;
            }
            read_exact(&mut input, &mut buffer[..padding(entry.size)])?;
            output.write_all(&[0; BLOCK_LEN][..padding(entry.size)])?;
            let hash = shorten(hash.finish().as_ref());
            let own = if kind.is_dir() { Node::Directory(hash) } else { Node::Other(hash) };
            inspect(&entry.path, linked.unwrap_or(own))?;
            manifest.entries.insert(key(&entry.path), linked.unwrap_or(own));
            manifest.bytes = manifest.bytes.saturating_add(entry.size);
        }
        // The end-of-archive marker has a second block. Reading to the end also makes gzip verify
        // its checksum.
        let mut length = BLOCK_LEN;
        read_exact(&mut input, &mut buffer[..length])?;
        while length > 0 {
            if buffer[..length].iter().any(|byte| *byte != 0) {
                return Err(invalid("the archive has data after its end"));
            }
            length = input.read(&mut buffer)?;
        }
        for directory in deferred {
            directory.write_header(&mut output, to)?;
        }
        output.write_all(&[0; 2 * BLOCK_LEN])?;
        output.flush()?;
        Ok(manifest)
    }

    /// Checks that `path` is not a duplicate and that all its ancestors are directories. Records
    /// the missing ancestors as implied directories.
    fn register_path(&mut self, path: &[u8], is_directory: bool) -> io::Result<()> {
        for slash in memchr::memrchr_iter(b'/', path) {
            match self.entries.get(&key(&path[..slash])) {
                Some(Node::Other(_)) => {
                    return Err(invalid_entry(path, "is below a link or a file"));
                }
                Some(_) => break,
                None => self.entries.insert(key(&path[..slash]), Node::Implied),
            };
        }
        match self.entries.get(&key(path)) {
            _ if self.entries.len() > MAX_ENTRIES => {
                Err(invalid(format!("the archive has more than {MAX_ENTRIES} entries")))
            }
            None => Ok(()),
            Some(Node::Implied | Node::Directory(_)) if is_directory => Ok(()),
            Some(_) => Err(invalid_entry(path, "is in the archive twice")),
        }
    }
}

/// Returns `path` relative to `root`, without empty and `.` components.
fn relative_path(path: &[u8], root: Root) -> io::Result<Vec<u8>> {
    let mut parts = path.split(|byte| *byte == b'/').filter(|part| !matches!(*part, b"" | b"."));
    let is_inside = root.0 == Root::CONTENTS.0 || parts.next() == Some(root.0.as_bytes());
    let parts: Vec<&[u8]> = parts.collect();
    if path.len() > MAX_PATH_LEN || path.contains(&0) {
        Err(invalid_entry(path, "is not a valid path"))
    } else if !is_inside || parts.iter().any(|part| *part == b"..") {
        Err(invalid_entry(path, "is outside the volume"))
    } else {
        Ok(parts.join(&b'/'))
    }
}

/// Removes `count` leading components from a relative path. Returns `None` if it has fewer.
fn strip_components(path: &[u8], count: usize) -> Option<Vec<u8>> {
    let parts: Vec<&[u8]> = path.split(|byte| *byte == b'/').filter(|p| !p.is_empty()).collect();
    Some(parts.get(count..)?.join(&b'/'))
}

impl Entry {
    /// Reads the first entry of a volume's archive.
    fn read_root(input: &mut impl Read) -> io::Result<Self> {
        let root = Self::read(input)?.filter(|entry| entry.header.entry_type().is_dir());
        let root = root.ok_or_else(|| invalid("the volume has no root directory"))?;
        Ok(Self { path: Vec::new(), ..root })
    }

    /// Reads the next header and its extensions. Returns `None` at the end-of-archive marker.
    fn read(input: &mut impl Read) -> io::Result<Option<Self>> {
        let mut records = Vec::new();
        let mut extension_len = 0_u64;
        loop {
            let mut header = Header::new_old();
            read_exact(input, header.as_mut_bytes())?;
            if header.as_bytes().iter().all(|byte| *byte == 0) {
                return Ok(None);
            }
            let mut expected = header.clone();
            expected.set_cksum();
            if header.cksum().ok() != expected.cksum().ok() {
                return Err(invalid("the data is damaged, or is not a .tar or .tar.gz archive"));
            }
            let kind = header.entry_type();
            let size = header.entry_size()?;
            let long_key: &[u8] = match kind {
                EntryType::GNULongName => b"path",
                EntryType::GNULongLink => b"linkpath",
                EntryType::XHeader | EntryType::XGlobalHeader => b"",
                _ => return Self::new(header, records).map(Some),
            };
            extension_len = extension_len.saturating_add(size);
            if extension_len > MAX_EXTENSION_LEN {
                return Err(invalid("an entry has more than 1 MiB of attributes"));
            }
            let mut data = vec![0; size as usize + padding(size)];
            read_exact(input, &mut data)?;
            data.truncate(size as usize);
            match kind {
                EntryType::XGlobalHeader => {}
                EntryType::XHeader => parse_records(&data, &mut records)
                    .ok_or_else(|| invalid("an entry has malformed attributes"))?,
                _ => {
                    data.truncate(memchr::memchr(0, &data).unwrap_or(data.len()));
                    records.push((long_key.to_vec(), data));
                }
            }
        }
    }

    fn new(mut header: Header, all_records: Vec<(Vec<u8>, Vec<u8>)>) -> io::Result<Self> {
        let mut path = header.path_bytes().into_owned();
        let mut link = header.link_name_bytes().unwrap_or_default().into_owned();
        let mut size = header.entry_size()?;
        let mut records = Vec::new();
        let mut is_sparse = header.entry_type().is_gnu_sparse();
        for (key, value) in all_records {
            let number =
                || parse_number(&value).ok_or_else(|| invalid("an entry has an invalid number"));
            match key.as_slice() {
                b"path" => path = value,
                b"linkpath" => link = value,
                b"size" => size = number()?,
                b"uid" => header.set_uid(number()?),
                b"gid" => header.set_gid(number()?),
                name if name.starts_with(b"GNU.sparse.") => is_sparse = true,
                name if is_foreign_attribute(name) => {}
                // Linux can't set the attributes of macOS.
                name if name.starts_with(b"LIBARCHIVE.xattr.com.apple.") => {}
                _ => records.push((key, value)),
            }
        }
        let kind = match header.entry_type() {
            _ if is_sparse => {
                return Err(invalid_entry(&path, "is sparse. Create the archive without --sparse"));
            }
            EntryType::Regular if path.ends_with(b"/") => EntryType::Directory,
            EntryType::Regular | EntryType::Continuous => EntryType::Regular,
            kind @ (EntryType::Directory | EntryType::Link | EntryType::Symlink) => kind,
            kind @ (EntryType::Char | EntryType::Block | EntryType::Fifo) => kind,
            _ => return Err(invalid_entry(&path, "has an unsupported type")),
        };
        header.set_entry_type(kind);
        let size = if kind == EntryType::Regular { size } else { 0 };
        Ok(Self { header, path, link, size, records })
    }

    fn has_record(&self, key: &[u8]) -> bool {
        self.records.iter().any(|(other, _)| other == key)
    }

    /// Hashes the entry's extended attributes and ACLs. Returns `None` if it has none.
    fn hash_attributes(&self) -> Option<Hash> {
        let is_attribute =
            |key: &[u8]| key.strip_prefix(ATTRIBUTE_PREFIX).is_some_and(is_portable_attribute);
        let attributes =
            BTreeSet::from_iter(self.records.iter().filter(|(key, _)| is_attribute(key)));
        if attributes.is_empty() {
            return None;
        }

        let mut records = Vec::new();
        attributes.into_iter().for_each(|(key, value)| push_record(&mut records, key, value));
        Some(key(&records))
    }

    /// Hashes the entry's metadata. The caller adds the content to the returned hash.
    fn hash_metadata(&self) -> io::Result<Context> {
        let header = &self.header;
        let kind = self.header.entry_type();
        // Linux ignores the mode of a symbolic link.
        let mode = if kind.is_symlink() { 0 } else { header.mode()? & 0o7777 };
        let device = match kind {
            EntryType::Char | EntryType::Block => [header.device_major()?, header.device_minor()?],
            _ => [None; 2],
        };
        let [major, minor] = device.map(Option::unwrap_or_default);
        let mut hash = Context::new(&SHA256);
        let small = [kind.as_byte().into(), mode, major, minor].map(u64::from);
        for number in small.into_iter().chain([header.uid()?, header.gid()?, self.size]) {
            hash.update(&number.to_le_bytes());
        }
        if kind.is_symlink() {
            hash.update(&self.link);
        }
        Ok(hash)
    }

    /// Writes the header, preceded by a PAX header for whatever does not fit.
    fn write_header(&self, output: &mut impl Write, root: Root) -> io::Result<()> {
        let mut header = self.header.clone();
        let kind = self.header.entry_type();
        let rooted = |path: &[u8]| [root.0.as_bytes(), b"/", path].concat();
        let mut path = rooted(&self.path);
        path.extend((kind.is_dir() && !self.path.is_empty()).then_some(b'/'));
        let link = match kind {
            EntryType::Link => rooted(&self.link),
            EntryType::Symlink => self.link.clone(),
            _ => Vec::new(),
        };
        let mut records = Vec::new();
        let old = header.as_old_mut();
        for (key, value, field) in
            [("path", path, &mut old.name), ("linkpath", link, &mut old.linkname)]
        {
            *field = std::array::from_fn(|index| value.get(index).copied().unwrap_or(0));
            if value.len() > field.len() {
                push_record(&mut records, key.as_bytes(), &value);
            }
        }
        for (key, value) in &self.records {
            push_record(&mut records, key, value);
        }
        if !records.is_empty() {
            let mut extension = Header::new_ustar();
            extension.set_path("PaxHeader")?;
            extension.set_entry_type(EntryType::XHeader);
            extension.set_size(records.len() as u64);
            extension.set_cksum();
            records.resize(records.len().next_multiple_of(BLOCK_LEN), 0);
            output.write_all(extension.as_bytes())?;
            output.write_all(&records)?;
        }
        if let Some(ustar) = header.as_ustar_mut() {
            ustar.prefix.fill(0);
        }
        header.set_size(self.size);
        header.set_cksum();
        output.write_all(header.as_bytes())
    }
}

/// Returns true for the PAX key of an attribute that belongs to another system, as an SELinux label
/// does.
fn is_foreign_attribute(key: &[u8]) -> bool {
    let is_kept = |name: &[u8]| is_portable_attribute(name) || name == b"security.capability";
    key.strip_prefix(ATTRIBUTE_PREFIX).is_some_and(|name| !is_kept(name))
}

fn parse_number(digits: &[u8]) -> Option<u64> {
    std::str::from_utf8(digits).ok()?.parse().ok()
}

/// Parses records of the form `LENGTH KEY=VALUE\n`. A value may contain any byte.
fn parse_records(mut data: &[u8], records: &mut Vec<(Vec<u8>, Vec<u8>)>) -> Option<()> {
    while !data.is_empty() {
        let space = memchr::memchr(b' ', data)?;
        let length = usize::try_from(parse_number(&data[..space])?).ok()?;
        let record = data.get(space + 1..length)?.strip_suffix(b"\n")?;
        let equals = memchr::memchr(b'=', record)?;
        records.push((record[..equals].to_vec(), record[equals + 1..].to_vec()));
        data = &data[length..];
    }
    Some(())
}

fn push_record(records: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    // The length includes its own digits.
    let rest = key.len() + value.len() + " =\n".len();
    let digits = |number: usize| number.ilog10() as usize + 1;
    let length = rest + digits(rest + digits(rest));
    records.extend([format!("{length} ").as_bytes(), key, b"=", value, b"\n"].concat());
}
