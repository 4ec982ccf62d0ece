//! Tests how the archives of volumes are validated, rewritten and compared.

use std::io;

use skep::job::archive::{Manifest, Root};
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
    let (file, link) = ((FILE, "dir/a", "one"), (EntryType::Link, "b", "dir/a"));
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
    let (mut copy, root) = (Vec::new(), Root("volume"));
    let original = archive(&[(FILE, &name, "data"), (EntryType::Link, "./b", &name)]);
    let manifest = Manifest::copy(&original[..], Root::CONTENTS, &mut copy, root).unwrap();
    manifest.verify(&copy[..], root).unwrap();
    let mut reader = Archive::new(&copy[..]);
    let link = reader.entries().unwrap().nth(1).unwrap().unwrap();
    assert_eq!(&*link.path_bytes(), b"volume/b");
    assert_eq!(&*link.link_name_bytes().unwrap(), format!("volume/{name}").as_bytes());
}
