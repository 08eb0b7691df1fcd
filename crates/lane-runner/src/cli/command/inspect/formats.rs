//! Lists the members of tar, gzip and zip files, and the sections of ELF files.

use std::io::{self, Read};

use flate2::read::MultiGzDecoder;
use object::{Object as _, ObjectSection as _};
use xxhash_rust::xxh3::Xxh3;

use crate::command::transcribe::escape;

/// A part of a file.
#[derive(Debug)]
pub(super) struct Member {
    /// The kind and the name, such as `section .text`.
    pub(super) title: String,
    /// The properties, each with its name. Members with equal titles have the same names, in the same order.
    pub(super) facts: Vec<(&'static str, String)>,
}

/// The parts of a file, in their order. Empty if the format is unknown, or the file is corrupt or too large.
pub(super) fn members(bytes: &[u8]) -> Vec<Member> {
    let members = match bytes {
        [0x7f, b'E', b'L', b'F', ..] => elf(bytes),
        [0x1f, 0x8b, ..] => gzip(bytes),
        // A zip file may begin with anything, such as a script. A tar file may end with a zip file, so it comes first.
        _ => tar(bytes).or_else(|| zip(bytes)),
    };
    members.unwrap_or_default()
}

fn elf(bytes: &[u8]) -> Option<Vec<Member>> {
    let file = object::File::parse(bytes).ok()?;
    let mut budget_bytes = UNPACKED_BYTES_MAX;
    let member = |section: object::Section<'_, '_>| {
        let facts = vec![(CONTENT, digest(section.data().ok()?, &mut budget_bytes)?)];
        Some(Member { title: title("section", section.name_bytes().ok()?), facts })
    };
    file.sections().take(MEMBERS_MAX).map(member).collect()
}

fn gzip(bytes: &[u8]) -> Option<Vec<Member>> {
    let decoder = MultiGzDecoder::new(bytes);
    let header = decoder.header()?;
    let facts = vec![
        (MODIFIED, header.mtime().to_string()),
        ("file name", text(header.filename().unwrap_or_default())),
    ];
    let members = tar(decoder.take(UNPACKED_BYTES_MAX)).unwrap_or_default();
    Some([Member { title: "gzip header".to_owned(), facts }].into_iter().chain(members).collect())
}

fn tar(reader: impl Read) -> Option<Vec<Member>> {
    let mut archive = tar::Archive::new(reader);
    let mut members = Vec::new();
    let mut budget_bytes = UNPACKED_BYTES_MAX;
    for entry in archive.entries().ok()?.take(MEMBERS_MAX) {
        let mut entry = entry.ok()?;
        let header = entry.header();
        let owner = |id: io::Result<u64>, name: Option<&[u8]>| {
            format!("{} {}", id.unwrap_or_default(), text(name.unwrap_or_default())).trim_end().to_owned()
        };
        let mut facts = vec![
            ("mode", format!("{:o}", header.mode().unwrap_or_default())),
            (MODIFIED, header.mtime().unwrap_or_default().to_string()),
            ("owner", owner(header.uid(), header.username_bytes())),
            ("group", owner(header.gid(), header.groupname_bytes())),
            ("link target", text(&entry.link_name_bytes().unwrap_or_default())),
        ];
        let extensions = entry.pax_extensions().ok()?.into_iter().flatten().flatten();
        let extensions = extensions.map(|field| [field.key_bytes(), field.value_bytes()].join(&b'='));
        facts.push(("pax header", text(&extensions.collect::<Vec<_>>().join(&b' '))));
        let title = title("member", &entry.path_bytes());
        facts.push((CONTENT, digest(entry, &mut budget_bytes)?));
        members.push(Member { title, facts });
    }
    Some(members).filter(|members| !members.is_empty())
}

fn zip(bytes: &[u8]) -> Option<Vec<Member>> {
    let archive = rawzip::ZipArchive::from_slice(bytes).ok()?;
    let mut entries = archive.entries();
    let mut members = Vec::new();
    while members.len() < MEMBERS_MAX
        && let Some(entry) = entries.next_entry().ok()?
    {
        let time = entry.last_modified_dos();
        // Only the local header has the access time.
        let local = archive.get_entry(entry.wayfinder()).ok()?.local_header();
        let extra: Vec<u8> = local.extra_fields().flat_map(|(_, field)| field).copied().collect();
        let facts = vec![
            ("mode", format!("{:o}", entry.mode().permissions())),
            (MODIFIED, entry.last_modified().to_string()),
            ("MS-DOS time", format!("{:02}:{:02}:{:02}", time.hour(), time.minute(), time.second())),
            ("extra fields", text(&extra)),
            (CONTENT, format!("{} bytes, CRC {:08x}", entry.uncompressed_size_hint(), entry.crc32())),
        ];
        members.push(Member { title: title("member", entry.file_path().as_ref()), facts });
    }
    Some(members)
}

fn title(kind: &str, name: &[u8]) -> String {
    format!("{kind} {}", text(name))
}

/// The bytes as one line without control characters.
fn text(bytes: &[u8]) -> String {
    escape(&bytes[..bytes.len().min(TEXT_BYTES_MAX)])
}

/// The size and the digest of the content. All members share `budget_bytes`, because they may be sparse or overlap.
fn digest(content: impl Read, budget_bytes: &mut u64) -> Option<String> {
    let mut hasher = Xxh3::new();
    let size_bytes = io::copy(&mut content.take(*budget_bytes), &mut hasher).ok()?;
    *budget_bytes -= size_bytes;
    (*budget_bytes > 0).then(|| format!("{size_bytes} bytes, digest {:08x}", hasher.digest() >> 32))
}

const CONTENT: &str = "content";
const MODIFIED: &str = "modification time";
const MEMBERS_MAX: usize = 200_000;
const TEXT_BYTES_MAX: usize = 512;
const UNPACKED_BYTES_MAX: u64 = 1 << 30;
