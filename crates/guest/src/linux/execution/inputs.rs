//! The executables and libraries of a run. They are inputs that the seed does not decide.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::SystemTime;

use object::Object;
use object::read::elf::ElfFile64;
use samestep_provider_traits::simulator;

use crate::linux::patch::accesses::Accesses;
use crate::linux::patch::random::RandomSites;
use crate::linux::patch::{self, Table};
use crate::linux::wire::inode_by_name;

/// The facts about one version of a file. Each is found at its first use.
pub(super) struct Inspected {
    path: PathBuf,
    /// The length and the time of the last change.
    version: Option<(u64, SystemTime)>,
    table: OnceLock<Option<Table>>,
    accesses: OnceLock<Option<Accesses>>,
    contents: OnceLock<Contents>,
}

#[derive(Default)]
pub(super) struct Contents {
    pub(super) digest: u64,
    pub(super) random: RandomSites,
}

static FILES: Mutex<BTreeMap<PathBuf, Arc<Inspected>>> = Mutex::new(BTreeMap::new());

/// Notes a path of the machine on which a cached disk would depend.
pub(super) fn note_file(path: &Path) {
    simulator::current().inspect(|simulator| simulator.note_file(path));
}

/// Returns the same value until the file changes.
pub(super) fn inspect(path: &[u8]) -> Arc<Inspected> {
    let path = PathBuf::from(OsStr::from_bytes(path));
    let version = path.metadata().and_then(|metadata| Ok((metadata.len(), metadata.modified()?))).ok();
    let mut files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    if files.get(&path).is_none_or(|known| known.version != version) {
        let new = Inspected {
            path: path.clone(),
            version,
            table: OnceLock::new(),
            accesses: OnceLock::new(),
            contents: OnceLock::new(),
        };
        files.insert(path.clone(), Arc::new(new));
    }
    Arc::clone(&files[&path])
}

/// Finds the functions of all files so far, as a run with code sites does.
pub(crate) fn find_all_functions() {
    for file in FILES.lock().unwrap_or_else(PoisonError::into_inner).values() {
        file.accesses();
    }
}

impl Inspected {
    pub(super) fn name(&self) -> String {
        self.path.file_name().unwrap_or_default().to_string_lossy().into_owned()
    }

    pub(super) fn table(&self) -> Option<&Table> {
        self.table.get_or_init(|| Table::of_executable(&self.path)).as_ref()
    }

    pub(super) fn accesses(&self) -> Option<&Accesses> {
        self.accesses.get_or_init(|| Accesses::of_file(&self.path)).as_ref()
    }

    pub(super) fn contents(&self) -> &Contents {
        self.contents.get_or_init(|| {
            let Ok(file) = patch::map_file(&self.path) else { return Contents::default() };
            // The linker has hashed most files already.
            let elf = ElfFile64::<object::LittleEndian>::parse(&*file).ok();
            let digest = elf.and_then(|elf| elf.build_id().ok()?).map_or_else(|| hash(&file), inode_by_name);
            Contents { digest, random: RandomSites::find(&file) }
        })
    }
}

/// FNV-1a over words, with a rotation that lets their high bits reach the low ones.
fn hash(bytes: &[u8]) -> u64 {
    let (words, rest) = bytes.as_chunks();
    let step = |hash: u64, word: &[u8; 8]| {
        (hash ^ u64::from_le_bytes(*word)).wrapping_mul(0x0100_0000_01B3).rotate_left(29)
    };
    words.iter().fold(inode_by_name(rest), step)
}
