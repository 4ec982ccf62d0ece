//! Tests how the archives of volumes are validated, rewritten and compared.

use std::io;

use skep::session::job::archive::{Manifest, Root};
use tar::{Archive, Builder, EntryType, Header};

/// An entry's type, its name, and its content or link target.
type Entry<'a> = (EntryType, &'a str, &'a str);

const FILE: EntryType = EntryType::Regular;

fn archive_with(entries: &[Entry<'_>], edit: impl Fn(&mut Header)) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for &(kind, name, data) in entries {
        let mut header = Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(0o640);
        header.set_uid(7);
        header.set_gid(8);
        // The builder's own methods reject the unsafe names that some tests need.
        let link = if kind == FILE { "" } else { data };
        let records = [("path", name.as_bytes()), ("linkpath", link.as_bytes())];
        builder.append_pax_extensions(records).unwrap();
        let content = if kind == FILE { data } else { "" };
        header.set_size(content.len() as u64);
        edit(&mut header);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

fn archive(entries: &[Entry<'_>]) -> Vec<u8> {
    archive_with(entries, |_| ())
}

fn read(archive: &[u8]) -> io::Result<Manifest> {
    Manifest::copy(archive, Root::CONTENTS, io::sink(), Root::CONTENTS)
}

#[test]
fn archive_that_is_cut_anywhere_is_rejected() {
    let whole = archive(&[(FILE, "a", "one"), (FILE, "b", "two")]);
    assert_eq!(read(&whole).unwrap().len(), 2);
    for length in (0..whole.len()).step_by(64) {
        assert!(read(&whole[..length]).is_err(), "{length} bytes");
    }
    assert!(read(&[whole.clone(), whole].concat()).is_err());
}

#[test]
fn entries_that_could_escape_or_overwrite_are_rejected() {
    let link = (EntryType::Symlink, "link", "/etc");
    assert!(read(&archive(&[link, (FILE, "/linked", "")])).is_ok());
    for entries in [
        &[(FILE, "../a", "")][..],
        &[(FILE, "a/../../b", "")],
        &[link, (FILE, "link/passwd", "")],
        &[link, (FILE, "./link", "")],
        &[(FILE, "link/a", ""), link],
        &[(EntryType::Symlink, ".", "/")],
        &[(EntryType::Link, "a", "/etc/passwd")],
        &[(EntryType::Link, "a", "../b")],
    ] {
        assert!(read(&archive(entries)).is_err(), "{entries:?}");
    }
}

#[test]
fn verification_ignores_order_and_detects_every_difference() {
    let file = (FILE, "dir/a", "one");
    let link = (EntryType::Link, "b", "dir/a");
    let manifest = read(&archive(&[file, link])).unwrap();
    let verify = |archive: Vec<u8>| manifest.verify(&archive[..], Root::CONTENTS).is_ok();
    let directory = (EntryType::Directory, "dir/", "");
    assert!(verify(archive(&[(FILE, "b", "one"), directory, (EntryType::Link, "dir/a", "b")])));
    assert!(!verify(archive(&[file])));
    assert!(!verify(archive(&[file, link, (FILE, "c", "")])));
    assert!(!verify(archive(&[(FILE, "dir/a", "two"), link])));
    assert!(!verify(archive_with(&[file, link], |header| header.set_uid(9))));
    assert!(!verify(archive_with(&[file, link], |header| header.set_mode(0o4640))));
}

#[test]
fn copy_moves_long_names_and_hard_links_to_the_new_root() {
    let name = format!("{}/file", "d".repeat(200));
    let mut copy = Vec::new();
    let root = Root("volume");
    let original = archive(&[(FILE, &name, "data"), (EntryType::Link, "./b", &name)]);
    let manifest = Manifest::copy(&original[..], Root::CONTENTS, &mut copy, root).unwrap();
    manifest.verify(&copy[..], root).unwrap();
    let mut reader = Archive::new(&copy[..]);
    let link = reader.entries().unwrap().nth(1).unwrap().unwrap();
    assert_eq!(&*link.path_bytes(), b"volume/b");
    assert_eq!(&*link.link_name_bytes().unwrap(), format!("volume/{name}").as_bytes());
}

const DIRECTORY: EntryType = EntryType::Directory;

#[test]
fn archive_is_wrapped_only_if_it_has_one_directory_and_no_root() {
    let wrapper =
        |entries: &[Entry<'_>]| read(&archive(entries)).unwrap().wrapper().map(String::from);
    let table = (FILE, "data/table", "rows");
    assert_eq!(wrapper(&[table]).as_deref(), Some("data"));
    assert_eq!(wrapper(&[(FILE, "._data", ""), table]).as_deref(), Some("data"));
    assert_eq!(wrapper(&[(DIRECTORY, "./", ""), table]), None);
    assert_eq!(wrapper(&[table, (FILE, "log", "")]), None);
    assert_eq!(wrapper(&[(FILE, "data", "")]), None);
}

#[test]
fn stripping_makes_a_directory_the_root_and_drops_no_file() {
    let strip = |entries: &[Entry<'_>]| {
        Manifest::import(&archive(entries)[..], 2, io::sink(), Root::CONTENTS)
    };
    let entries = [
        (DIRECTORY, "srv/", ""),
        (FILE, "srv/._data", "attributes"),
        (DIRECTORY, "srv/data/", ""),
        (FILE, "srv/data/._a", "kept"),
        (EntryType::Link, "srv/data/b", "srv/data/._a"),
    ];
    let manifest = strip(&entries).unwrap();
    assert!(manifest.has_root());
    assert_eq!(Vec::from_iter(manifest.top_level), ["._a", "b"]);
    assert!(strip(&[(FILE, "srv/notes", "")]).is_err() && strip(&[(FILE, "notes", "")]).is_err());
}

#[test]
fn attributes_of_macos_are_dropped_and_those_of_linux_are_kept() {
    let mut builder = Builder::new(Vec::new());
    let keys = ["SCHILY.xattr.com.apple.provenance", "SCHILY.xattr.security.capability"];
    builder.append_pax_extensions(keys.map(|key| (key, &b"1"[..]))).unwrap();
    let original = [builder.get_ref().clone(), archive(&[(FILE, "a", "one")])].concat();
    let mut copy = Vec::new();
    Manifest::import(&original[..], 0, &mut copy, Root::CONTENTS).unwrap();
    assert_eq!(keys.map(|key| String::from_utf8_lossy(&copy).contains(key)), [false, true]);
}

#[test]
fn manifest_lists_only_the_directories_without_entries() {
    let directories = ["./", "a/", "a/empty/", "b/"].map(|name| (DIRECTORY, name, ""));
    let manifest = read(&archive(&[&directories[..], &[(FILE, "b/c", "")]].concat())).unwrap();
    assert_eq!(manifest.empty_directories, [(b"a/empty".to_vec(), 0o640)]);
}
