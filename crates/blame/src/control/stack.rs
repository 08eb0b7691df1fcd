//! Turns the stacks of a recording into sources with lines.
//!
//! The symbols come from the text of [`Backtrace`]. The standard library is optimized in each build, and needs no further
//! dependency in the programs of users.

use std::backtrace::Backtrace;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::control::sys;
use crate::findings::{Frame, Kind, Sharing, Source};
use crate::plan::{Call, Generator, Site};

/// The sites of a recording so far.
#[derive(Default)]
pub(super) struct Recorder {
    stacks: Vec<Stack>,
    keys: BTreeSet<u64>,
    /// The return addresses that [`Self::backtraces`] contain.
    offsets: BTreeSet<usize>,
    backtraces: Vec<Backtrace>,
}

struct Stack {
    key: u64,
    call: Call,
    variable: String,
    /// Return addresses as offsets in the executable, innermost first.
    offsets: Vec<usize>,
}

/// A function at a return address. Inlined functions share an address.
#[derive(Clone, Debug)]
struct Symbol {
    offset: usize,
    name: String,
    line: Option<(PathBuf, u32)>,
    owner: Owner,
}

/// The origin of a function. The later ones are closer to the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Owner {
    /// This crate.
    Experiment,
    Standard,
    /// The function has no debug information.
    Unknown,
    /// A package that Cargo has downloaded.
    Downloaded,
    /// Other code outside of the root, such as a dependency by path.
    Outside,
    User,
}

impl Recorder {
    pub(super) fn handle_site(&mut self, key: u64, call: Call, variable: &str, offsets: Vec<usize>) {
        if self.stacks.len() == SITES_MAX || !self.keys.insert(key) {
            return;
        }
        let known_count = self.offsets.len();
        self.offsets.extend(&offsets);
        if self.offsets.len() > known_count {
            self.backtraces.push(Backtrace::force_capture());
        }
        self.stacks.push(Stack { key, call, variable: variable.to_owned(), offsets });
    }

    pub(super) fn into_sites(self, root: &Path) -> Vec<Site> {
        let mut symbols: BTreeMap<usize, Vec<Symbol>> = BTreeMap::new();
        let mut owners = BTreeMap::new();
        for backtrace in &self.backtraces {
            let parsed = parse(&format!("{backtrace:#}"), |offset| !symbols.contains_key(&offset));
            for mut symbol in parsed {
                symbol.owner = match &symbol.line {
                    Some((file, _)) => {
                        *owners.entry(file.clone()).or_insert_with(|| owner_of_file(file, root))
                    }
                    None => owner_of_name(&symbol.name),
                };
                // A recursive function repeats its address in one backtrace.
                let known = symbols.entry(symbol.offset).or_default();
                if !known.iter().any(|other| other.name == symbol.name && other.line == symbol.line) {
                    known.push(symbol);
                }
            }
        }
        let symbols_of =
            |stack: &Stack| stack.offsets.iter().filter_map(|it| symbols.get(it)).flatten().collect();
        let stacks: Vec<Vec<&Symbol>> = self.stacks.iter().map(symbols_of).collect();
        let mut sites: Vec<Site> =
            self.stacks.iter().zip(&stacks).map(|(stack, it)| stack.to_site(it, root)).collect();
        link_reseeds(&mut sites, &stacks);
        sites
    }
}

/// Attributes random bytes that a package requests to that package's shared generator, which may be seeding itself again.
/// If that guess is wrong, the search only repeats its bisection.
fn link_reseeds(sites: &mut [Site], stacks: &[Vec<&Symbol>]) {
    let mut generators = BTreeMap::new();
    for (site, symbols) in sites.iter().zip(stacks).filter(|(site, _)| site.source.kind == Kind::Generator) {
        let inner = symbols.iter().take_while(|it| !it.name.contains(INITIALIZE));
        let declaration = inner.filter(|it| it.owner > Owner::Standard).last();
        generators.extend(declaration.map(|it| it.package()).zip(site.generator.clone()));
    }
    for (site, symbols) in
        sites.iter_mut().zip(stacks).filter(|(site, _)| site.source.kind == Kind::RandomBytes)
    {
        site.generator = symbols.iter().find_map(|it| generators.get(&it.package())).cloned();
    }
}

impl Stack {
    fn to_site(&self, symbols: &[&Symbol], root: &Path) -> Site {
        // A program may define these functions itself, and forward the calls to the C library.
        let wrapper =
            symbols.iter().rposition(|it| it.owner != Owner::Standard && WRAPPERS.contains(&&*it.name));
        let symbols = &symbols[wrapper.map_or(0, |index| index + 1)..];
        let closest = symbols.iter().map(|it| it.owner).max().filter(|owner| *owner > Owner::Standard);
        let is_hash_seed = symbols.iter().any(|it| it.name.contains("hashmap_random_keys"));

        let first_own = symbols.iter().position(|it| Some(it.owner) == closest).unwrap_or(symbols.len());
        let (inner, own) = symbols.split_at(first_own);
        // If no function has a line, the user's functions look like those of the dependency that has the generator.
        let searched = if closest > Some(Owner::Unknown) { inner } else { symbols };
        let initialize = searched.iter().position(|it| it.name.contains(INITIALIZE));
        let is_private =
            initialize.is_some_and(|it| symbols.get(it + 1).is_some_and(|it| it.owner == Owner::Experiment));
        let (inner, own) = match initialize {
            Some(index) if index < inner.len() => (&inner[index..], own),
            Some(index) => (&[][..], &symbols[index..]),
            None => (inner, own),
        };
        let sharing = if !is_private && (is_hash_seed || initialize.is_some()) {
            Sharing::Thread
        } else if inner.iter().any(|it| it.is_lazy_static()) {
            Sharing::Process
        } else {
            Sharing::None
        };
        let kind = match self.call {
            _ if is_hash_seed => Kind::HashSeed,
            Call::Random | Call::Clock if initialize.is_some() => Kind::Generator,
            Call::Random => Kind::RandomBytes,
            Call::Clock => Kind::Clock,
            Call::Variable => Kind::Variable(self.variable.clone()),
            Call::CpuCount => Kind::CpuCount,
            Call::Directory => Kind::DirectoryOrder,
            Call::ProcessId => Kind::ProcessId,
        };
        let source = if sharing == Sharing::Thread {
            Source { sharing, ..Source::class(kind) }
        } else {
            let mut frames: Vec<Frame> =
                own.iter().filter(|it| Some(it.owner) == closest).map(|it| it.to_frame(root)).collect();
            frames.dedup_by(|outer, inner| outer.line.is_some() && outer.line == inner.line);
            frames.truncate(FRAMES_MAX);
            let mut dependencies: Vec<_> = inner.iter().filter(|it| it.owner > Owner::Standard).collect();
            dependencies.dedup_by_key(|it| it.package());
            let outermost = &dependencies[dependencies.len().saturating_sub(FRAMES_MAX)..];
            Source {
                kind,
                frames,
                dependencies: outermost.iter().map(|it| it.to_frame(root)).collect(),
                sharing,
            }
        };
        let generator = initialize.and_then(|index| generator(&symbols[index..]));
        Site { key: self.key, call: self.call, source, generator }
    }
}

/// The generator whose `get_or_init_slow` is the first of `symbols`, unless one of its two functions is inlined.
fn generator(symbols: &[&Symbol]) -> Option<(Generator, String)> {
    let [initialize, access, caller, ..] = symbols else { return None };
    let is_separate = initialize.offset != access.offset && access.offset != caller.offset;
    if !is_separate || !access.name.contains("get_or_init") {
        return None;
    }
    let functions = Generator {
        access: sys::function_at(access.offset)?,
        initialize: sys::function_at(initialize.offset)?,
    };
    Some((functions, access.name.clone()))
}

impl Symbol {
    fn to_frame(&self, root: &Path) -> Frame {
        let relative = |file: &Path| {
            let package = (self.owner == Owner::Downloaded).then(|| downloaded_package(file, root)?.parent());
            file.strip_prefix(package.flatten().unwrap_or(root)).unwrap_or(file).display().to_string()
        };
        let line = self.line.as_ref().map(|(file, line)| (relative(file), *line));
        Frame { function: without_generics(&self.name), line }
    }

    /// Whether the function initializes a static at its first use. A wrong answer only adds or omits a remark.
    fn is_lazy_static(&self) -> bool {
        let file = self.line.as_ref().map_or_default(|(file, _)| file.to_string_lossy());
        ["::once", "once_cell", "/once"].iter().any(|word| self.name.contains(word) || file.contains(word))
    }

    /// A text that is equal for the functions of one package.
    fn package(&self) -> String {
        match &self.line {
            Some((file, _)) => {
                file.to_string_lossy().rsplit_once("/src/").map_or_default(|(it, _)| it.to_owned())
            }
            None => crate_of(&self.name).to_owned(),
        }
    }
}

/// Reads the long form of a backtrace. It returns only the symbols in the executable that are `wanted`.
///
/// ```text
///    4:     0x562c9208212a - bank[37827e3f307116d9]::main
///                                at /home/ann/bank/src/main.rs:2:102
/// ```
fn parse(text: &str, wanted: impl Fn(usize) -> bool) -> Vec<Symbol> {
    let mut symbols = Vec::new();
    let mut lines = text.lines().map(str::trim_start).peekable();
    while let Some(line) = lines.next() {
        let location = lines.next_if(|next| next.starts_with("at "));
        let symbol = || {
            let (address, name) = line.split_once(" 0x")?.1.split_once(" - ")?;
            let offset = sys::offset_of(usize::from_str_radix(address, 16).ok()?).filter(|it| wanted(*it))?;
            let line = location.and_then(|location| parse_location(&location["at ".len()..]));
            Some(Symbol { offset, name: without_hashes(name), line, owner: Owner::Unknown })
        };
        symbols.extend(symbol());
    }
    symbols
}

/// Reads `FILE:LINE:COLUMN` or `FILE:LINE`.
fn parse_location(text: &str) -> Option<(PathBuf, u32)> {
    let split =
        |text| str::rsplit_once(text, ':').and_then(|(file, number)| Some((file, number.parse().ok()?)));
    let last = split(text)?;
    let (file, line) = split(last.0).unwrap_or(last);
    // This drops each `.` that Cargo has put into the path.
    Some((Path::new(file).components().collect(), line))
}

fn owner_of_file(file: &Path, root: &Path) -> Owner {
    let text = file.to_string_lossy();
    let own_directory = file!().rsplit_once("control").map_or(file!(), |(directory, _)| directory);
    if text.contains(own_directory) {
        Owner::Experiment
    } else if text.starts_with("/rustc/") || text.starts_with("/rust/deps/") || text.contains("/rustlib/src/")
    {
        Owner::Standard
    } else if downloaded_package(file, root).is_some() {
        Owner::Downloaded
    } else if file.starts_with(root) {
        Owner::User
    } else {
        Owner::Outside
    }
}

/// The directory of the package that contains `file`, if Cargo has downloaded that package.
fn downloaded_package<'a>(file: &'a Path, root: &Path) -> Option<&'a Path> {
    let is_package = |directory: &&Path| CARGO_MARKERS.iter().any(|name| directory.join(name).exists());
    file.ancestors().skip(1).take_while(|directory| *directory != root).find(is_package)
}

fn owner_of_name(name: &str) -> Owner {
    let own = crate_of(module_path!());
    match crate_of(name) {
        "std" | "core" | "alloc" | "hashbrown" => Owner::Standard,
        other if other == own => Owner::Experiment,
        _ => Owner::Unknown,
    }
}

/// The first crate that the name of a function mentions.
fn crate_of(name: &str) -> &str {
    let (before, _) = name.split_once("::").unwrap_or((name, ""));
    before
        .rsplit(|character: char| !character.is_alphanumeric() && character != '_')
        .next()
        .unwrap_or_default()
}

/// Removes the hash from each `bank[37827e3f307116d9]::`.
fn without_hashes(name: &str) -> String {
    let mut parts: Vec<&str> = name.split("]::").collect();
    let last = parts.len() - 1;
    for part in &mut parts[..last] {
        *part = part.rsplit_once('[').map_or(part, |(before, _)| before);
    }
    parts.join("::")
}

/// Removes the arguments from each `Map<u8>` and `collect::<T>`, and keeps `<Bank as Default>`.
fn without_generics(name: &str) -> String {
    let mut kept = String::new();
    let mut depth = 0_usize;
    for character in name.replace("->", "").chars() {
        match character {
            '<' if depth > 0
                || kept.ends_with(|last: char| last.is_alphanumeric() || "_:}".contains(last)) =>
            {
                kept.truncate(kept.trim_end_matches(':').len());
                depth += 1;
            }
            '>' if depth > 0 => depth -= 1,
            _ if depth == 0 => kept.push(character),
            _ => {}
        }
    }
    kept
}

/// Further sites are always fixed.
const SITES_MAX: usize = 20_000;
/// The function of the standard library that initializes a thread-local variable.
const INITIALIZE: &str = "get_or_init_slow";
const FRAMES_MAX: usize = 3;
const WRAPPERS: [&str; 4] = ["clock_gettime", "gettimeofday", "getrandom", "syscall"];
/// Cargo writes one of these into each package that it unpacks, checks out or vendors.
const CARGO_MARKERS: [&str; 2] = [".cargo-ok", ".cargo-checksum.json"];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Owner, owner_of_file, parse_location, without_generics, without_hashes};

    #[test]
    fn names_lose_hashes_and_generic_arguments() {
        for (name, expected) in [
            ("bank[37827e3f307116d9]::main", "bank::main"),
            (
                "<a[1f]::Map<[u8; 4], fn() -> u8> as core[2e]::Default>::default",
                "<a::Map as core::Default>::default",
            ),
            ("a[1f]::run::<a[1f]::Disk>::{closure#0}", "a::run::{closure#0}"),
        ] {
            assert_eq!(without_generics(&without_hashes(name)), expected);
        }
    }

    #[test]
    fn a_location_may_lack_its_column() {
        for text in ["/a: b/./c.rs:7:19", "/a: b/c.rs:7"] {
            assert_eq!(parse_location(text), Some(("/a: b/c.rs".into(), 7)));
        }
    }

    /// CI often has Cargo's home inside the project.
    #[test]
    fn a_download_inside_the_project_is_not_the_users_code() {
        let root = tempfile::tempdir().unwrap();
        let package = root.path().join("cargo-home/rand");
        std::fs::create_dir_all(&package).unwrap();
        std::fs::write(package.join(".cargo-ok"), "").unwrap();
        let owner = |file: &Path| owner_of_file(file, root.path());
        assert_eq!(owner(&package.join("src/lib.rs")), Owner::Downloaded);
        assert_eq!(owner(&root.path().join("src/lib.rs")), Owner::User);
        assert_eq!(owner(Path::new("/elsewhere/src/lib.rs")), Owner::Outside);
    }
}
