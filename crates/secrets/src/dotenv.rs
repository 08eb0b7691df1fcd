//! Reads the `.env` files that a tested program may load itself.
//!
//! The libraries that load them disagree about escapes, comments and variables. So a line can have several values here,
//! and a wrong line is no error.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

/// Adds the variables of the files in `directory` and above it, up to the root of its repository.
pub(crate) fn add_all(directory: &Path, variables: &mut Vec<(String, String)>) {
    let Ok(directory) = directory.canonicalize() else { return };
    for directory in directory.ancestors() {
        let entries = fs::read_dir(directory).into_iter().flatten().flatten().map(|it| it.path());
        let files: BTreeSet<PathBuf> = entries.filter(|it| has_usual_name(it)).collect();
        files.iter().filter_map(|it| read(it)).for_each(|text| add(&text, variables));
        if directory.join(".git").exists() {
            return;
        }
    }
}

/// Adds the variables of the files in the nearest subdirectories. No simulator shows which of them a native run opens.
pub(crate) fn add_nested(directory: &Path, variables: &mut Vec<(String, String)>) {
    let mut left = VecDeque::from([directory.to_owned()]);
    for _ in 0..DIRECTORIES_MAX {
        let Some(directory) = left.pop_front() else { return };
        let mut entries: Vec<_> = fs::read_dir(directory).into_iter().flatten().flatten().collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        for entry in entries {
            let name = entry.file_name().to_string_lossy().into_owned();
            if has_usual_name(name.as_ref()) {
                read(&entry.path()).inspect(|text| add(text, variables));
            } else if entry.file_type().is_ok_and(|it| it.is_dir())
                && !name.starts_with('.')
                && !GENERATED.contains(&&*name)
            {
                left.push_back(entry.path());
            }
        }
    }
}

/// Whether this is `.env`, or a file such as `.env.test`.
pub(crate) fn has_usual_name(path: &Path) -> bool {
    path.file_name().and_then(|it| it.to_str()).is_some_and(|it| it == ".env" || it.starts_with(".env."))
}

/// The text of a small file that is no sample. A FIFO would block.
pub(crate) fn read(path: &Path) -> Option<String> {
    let is_sample = SAMPLES.iter().any(|end| path.to_string_lossy().ends_with(end));
    path.metadata().ok().filter(|it| it.is_file() && it.len() <= BYTES_MAX && !is_sample)?;
    Some(encoding_rs::UTF_8.decode(&fs::read(path).ok()?).0.into_owned())
}

pub(crate) fn add(text: &str, variables: &mut Vec<(String, String)>) {
    let text = text.replace("\r\n", "\n");
    let mut rest = text.as_str();
    while !rest.is_empty() {
        let line = rest.split('\n').next().unwrap_or_default();
        let mut end = line.len();
        if let Some((name, value)) =
            line.split_once(['=', ':']).filter(|_| !line.trim_start().starts_with('#'))
        {
            let (name, value) = (name.split_whitespace().last().unwrap_or_default(), value.trim_start());
            let start = line.len() - value.len();
            let mut values = if let Some(inner) = quoted(&rest[start..]) {
                end = end.max(start + inner.len() + 2);
                vec![inner.to_owned(), unescaped(inner)]
            } else {
                let bare = value.split(" #").next().unwrap_or_default().trim_end();
                vec![bare.to_owned(), bare.split('#').next().unwrap_or_default().trim_end().to_owned()]
            };
            values.extend(values.iter().map(|it| expanded(it, variables)).collect::<Vec<_>>());
            // A mask must not replace the names that it has inserted.
            let values: BTreeSet<String> = values.into_iter().filter(|it| !it.contains("${")).collect();
            variables.extend(values.into_iter().map(|value| (name.to_owned(), value)));
        }
        rest = rest[end..].strip_prefix('\n').unwrap_or(&rest[end..]);
    }
}

/// The text between the quote with which `text` begins, and the next one without a backslash.
fn quoted(text: &str) -> Option<&str> {
    let quote = text.chars().next().filter(|it| "\"'`".contains(*it))?;
    let inner = &text[1..];
    let (end, _) = inner.match_indices(quote).find(|(at, _)| {
        quote != '"' || inner[..*at].bytes().rev().take_while(|it| *it == b'\\').count() % 2 == 0
    })?;
    Some(&inner[..end])
}

fn unescaped(text: &str) -> String {
    let parts = text.split(r"\\").map(|it| it.replace(r"\n", "\n").replace("\\\"", "\"").replace(r"\$", "$"));
    parts.collect::<Vec<_>>().join(r"\")
}

/// Replaces `$NAME`, `${NAME}` and `${NAME:-DEFAULT}`. An unknown `$NAME` stays, because it may be a part of a password.
fn expanded(text: &str, variables: &[(String, String)]) -> String {
    let value_of = |name: &str| variables.iter().find(|it| it.0 == name).map(|it| it.1.as_str());
    let mut parts = text.split('$');
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        if let Some((inner, rest)) = part.strip_prefix('{').and_then(|it| it.split_once('}')) {
            let (name, default) = inner.split_once(":-").unwrap_or((inner, ""));
            result.extend([value_of(name).unwrap_or(default), rest]);
        } else {
            let end = part.find(|it: char| !it.is_ascii_alphanumeric() && it != '_').unwrap_or(part.len());
            result.extend(value_of(&part[..end]).map_or(["$", part], |value| [value, &part[end..]]));
        }
        // Each line can double a value.
        if result.len() > VALUE_BYTES_MAX {
            return text.to_owned();
        }
    }
    result
}

/// These files are committed, and have no true secrets.
const SAMPLES: [&str; 4] = [".example", ".sample", ".template", ".dist"];
const GENERATED: [&str; 2] = ["node_modules", "target"];
const DIRECTORIES_MAX: usize = 128;
const BYTES_MAX: u64 = 1 << 20;
const VALUE_BYTES_MAX: usize = 1 << 14;

#[cfg(test)]
mod tests {
    use std::fs;

    #[test]
    fn a_line_has_the_value_that_each_library_reads() {
        for (text, value) in [
            ("A=tulip", "tulip"),
            ("# A=x\r\nexport A = tulip # note\r\n", "tulip"),
            ("A=tul#ip", "tul#ip"),
            ("A=tul#ip", "tul"),
            ("wrong line\nB=\"x\nA: 'tu\\lip' # note", "tu\\lip"),
            ("A=\"tu\\\"lip\\nrose\"", "tu\"lip\nrose"),
            ("B=\"one\nA=two\"\nA='tulip\nrose'", "tulip\nrose"),
            ("B=tulip\nA=pg://${B}:$B@${C:-db}/$hop", "pg://tulip:tulip@db/$hop"),
        ] {
            let mut variables = Vec::new();
            super::add(text, &mut variables);
            assert!(variables.contains(&("A".to_owned(), value.to_owned())), "{text:?}: {variables:?}");
            assert!(variables.iter().all(|it| !it.1.contains("${") && it.1 != "two"), "{variables:?}");
        }
    }

    #[test]
    fn the_files_up_to_the_root_of_the_repository_count_in_any_encoding() {
        let top = tempfile::tempdir().unwrap();
        let path = |name| top.path().join(name);
        fs::create_dir_all(path("repository/.git")).unwrap();
        fs::create_dir_all(path("repository/package/.env.d")).unwrap();
        let utf_16: Vec<u8> = "\u{feff}B=2\r\n".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (name, bytes) in [
            ("repository/package/.env", "\u{feff}A=1".as_bytes()),
            ("repository/package/.env.test", &utf_16),
            ("repository/package/.env.example", b"X=0"),
            ("repository/.env", b"# caf\xe9\nC=3"),
            (".env", b"Y=0"),
        ] {
            fs::write(path(name), bytes).unwrap();
        }
        let mut variables = Vec::new();
        super::add_all(&path("repository/package"), &mut variables);
        assert_eq!(format!("{variables:?}"), r#"[("A", "1"), ("B", "2"), ("C", "3")]"#);
        variables.clear();
        super::add_nested(&path("repository"), &mut variables);
        assert_eq!(format!("{variables:?}"), r#"[("C", "3"), ("A", "1"), ("B", "2")]"#);
    }
}
