//! Opens and checks one LMDB data file, and reads it without a mapping or a lock.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::lmdb::error::{Lost, MetaProblem, OpenError, PageProblem, ReadError};
use crate::lmdb::format::{
    DATA_VERSION, DUPLICATES, KNOWN_TABLE_FLAGS, META_BYTES, Meta, PAGE_BYTES_MAX, PAGE_BYTES_MIN, SUB_TREE,
    TREE_RECORD_BYTES, TreeRecord, other_platform,
};
use crate::lmdb::pages::{Limits, Pages};
use crate::lmdb::read_at::ReadAt;
use crate::lmdb::tree::{Cursor, Entry, Events, KeyOrder, is_big_endian_number};

/// One LMDB data file, open for reading.
///
/// Reading does not map, lock or change the file. Each page is checked before its offsets are used. So
/// corruption causes a typed error, and never a signal such as SIGBUS. Clones share the open file.
///
/// A `DataFile` reads the state after the last transaction that was committed before opening. Later
/// transactions can reuse the pages of that state, and reads then fail with [`ReadError::Changed`]. To
/// prevent this, hold the log's lock while you read (see [`lock::read`](crate::lock::read)).
///
/// ```
/// use samestep_lmdb_log::{DataFile, structure};
///
/// # let temporary = tempfile::tempdir()?;
/// # let (dir, layout) = (temporary.path(), samestep_lmdb_log::Layout::default());
/// # let epoch = dir.join(layout.epoch_name(0));
/// # std::fs::create_dir(&epoch)?;
/// # let guard = samestep_lmdb_log::lock::write(&dir.join("lock"), samestep_lmdb_log::lock::ProcessIds::Honour)?;
/// # let options = samestep_lmdb_log::WriteOptions::default().map_bytes(1 << 20);
/// # samestep_lmdb_log::EpochWriter::create(&epoch, 0, layout, options, &guard)?.append(["first", "second"])?;
/// // The directory `epoch` has events 1 and 2.
/// let file = DataFile::open(epoch.join("data.mdb"))?;
/// assert!(structure::check(&file)?.damages.is_empty());
/// let table = file.table(b"events")?.ok_or("no table of events")?;
/// assert_eq!(file.events(table)?.bounds()?, Some((1, 2)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct DataFile<R: ?Sized = File> {
    meta: Meta,
    metas: [Option<Meta>; 2],
    byte_len: u64,
    pages: Pages<R>,
}

/// Selects one of the two meta pages of a data file. Each meta page is the root of the state after one
/// transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetaChoice {
    /// The meta page of the newest transaction. Opening fails if a meta page is corrupt, or if a page of the file is
    /// missing.
    Newest,
    /// The newest valid meta page, even if pages of the file are missing. Use it to salvage a corrupt file.
    Surviving,
    /// The meta page with this number, 0 or 1, even if pages of the file are missing. Use it to salvage a
    /// corrupt file.
    Only(u8),
}

/// A table of a [`DataFile`]. To read its entries, pass it to [`DataFile::events`] or [`DataFile::pairs`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Table {
    /// The root page, the size and the flags of the table's tree.
    pub record: TreeRecord,
}

/// A key and its value.
pub type Pair = (Vec<u8>, Vec<u8>);

impl DataFile {
    /// Opens the file at `path` for reading.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if the file cannot be read, if a meta page is corrupt, or if a page in use is missing. Other pages
    /// are checked when they are read.
    pub fn open(path: impl AsRef<Path>) -> Result<Self, OpenError> {
        let path = path.as_ref();
        let file = File::open(path).map_err(|error| crate::links::explain(path, error))?;
        Self::with_reader(Arc::new(file), MetaChoice::Newest)
    }
}

impl<R: ReadAt + ?Sized> DataFile<R> {
    /// Opens the data file that `reader` reads, in the state that `choice` selects.
    ///
    /// # Errors
    ///
    /// [`OpenError`] if the file cannot be read, or if it lacks the pages that `choice` needs.
    pub fn with_reader(reader: Arc<R>, choice: MetaChoice) -> Result<Self, OpenError> {
        let byte_len = reader.byte_len()?;
        if byte_len == 0 {
            return Err(OpenError::Empty);
        }
        let mut found = read_metas(&*reader, byte_len)?;
        for _ in 1..ATTEMPTS {
            let error = match Self::with_metas(Arc::clone(&reader), &found, choice) {
                Err(error) if !matches!(error, OpenError::Io(_)) => error,
                opened => return opened,
            };
            // A meta page that is being written looks corrupt.
            let again = read_metas(&*reader, reader.byte_len()?)?;
            if std::mem::replace(&mut found, again) == again {
                return Err(error);
            }
        }
        Self::with_metas(reader, &found, choice)
    }

    fn with_metas(
        reader: Arc<R>,
        found: &[Result<Meta, MetaProblem>; 2],
        choice: MetaChoice,
    ) -> Result<Self, OpenError> {
        // A transaction extends the file before it writes its meta page, so the length is read second.
        let byte_len = reader.byte_len()?;
        let metas = [found[0].ok(), found[1].ok()];
        let meta = choose(found, choice)?;
        let meta_page = u64::from(metas[0] != Some(meta));
        let page_bytes = meta.page_bytes as usize;
        let count = (meta.last_page + 1).min(byte_len / u64::from(meta.page_bytes));
        let pages = Pages { reader, page_bytes, count, limits: Limits::default(), meta: (meta, meta_page) };
        let file = Self { meta, metas, byte_len, pages };
        if choice == MetaChoice::Newest {
            file.check_end()?;
        }
        Ok(file)
    }

    /// Sets the limits for reading. By default, the maximum length of a value is 1 GiB.
    pub fn with_limits(self, limits: Limits) -> Self {
        Self { pages: Pages { limits, ..self.pages }, ..self }
    }

    /// The meta page that was selected when the file was opened: the newest one, unless [`MetaChoice`] selected
    /// another. All reads start from it.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// Both meta pages at the time of opening. A corrupt one is `None`.
    pub fn metas(&self) -> [Option<Meta>; 2] {
        self.metas
    }

    /// Reads both meta pages again. If they equal [`Self::metas`], no transaction was committed since the file was
    /// opened.
    pub fn reread_metas(&self) -> Result<[Option<Meta>; 2], OpenError> {
        let found = read_metas(&*self.pages.reader, self.pages.reader.byte_len()?)?;
        Ok(found.map(Result::ok))
    }

    /// The length of the file at the time of opening, in bytes.
    pub fn byte_len(&self) -> u64 {
        self.byte_len
    }

    /// The table `name`, or `None` if it does not exist. The empty name means the unnamed table, which contains the
    /// names of all other tables.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the unnamed table is corrupt.
    pub fn table(&self, name: &[u8]) -> Result<Option<Table>, ReadError> {
        if name.is_empty() {
            return Ok(Some(Table { record: self.meta.main }));
        }
        let mut names = self.names();
        while let Some(entry) = names.next_entry()? {
            if entry.key == name && entry.flags & SUB_TREE != 0 {
                return self.table_of(&entry).map(Some);
            }
        }
        Ok(None)
    }

    /// All tables except the unnamed one, sorted by name.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::table`].
    pub fn tables(&self) -> Result<Vec<(Vec<u8>, Table)>, ReadError> {
        let mut tables = Vec::new();
        let mut names = self.names();
        while let Some(entry) = names.next_entry()? {
            if entry.flags & SUB_TREE != 0 {
                tables.push((entry.key.to_vec(), self.table_of(&entry)?));
            }
        }
        Ok(tables)
    }

    /// All keys and values of a table, in ascending order of keys. The whole result is loaded into memory, so
    /// use this method only for small tables.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the table is corrupt, [`ReadError::Flags`] if the table allows duplicate keys.
    pub fn pairs(&self, table: Table) -> Result<Vec<Pair>, ReadError> {
        refuse_duplicates(table)?;
        let mut cursor = Cursor::new(self.pages.clone(), table.record, KeyOrder::of(&table.record));
        let mut pairs = Vec::new();
        while let Some(entry) = cursor.next_entry()? {
            pairs.push((entry.key.to_vec(), entry.value.to_vec()));
        }
        Ok(pairs)
    }

    /// The events of `table`, oldest first.
    ///
    /// The keys must be numbers of 4 or 8 bytes: native integers, or big-endian numbers in a table of byte strings.
    ///
    /// # Errors
    ///
    /// [`ReadError::Flags`] if the keys are not numbers, or if the table allows duplicate keys.
    pub fn events(&self, table: Table) -> Result<Events<R>, ReadError> {
        let flags = table.record.flags;
        let order = self.number_order(table)?.ok_or(ReadError::Flags { flags })?;
        Ok(Events::new(Cursor::new(self.pages.clone(), table.record, order)))
    }

    /// The order of the keys of `table`, if they are numbers.
    pub(crate) fn number_order(&self, table: Table) -> Result<Option<KeyOrder>, ReadError> {
        refuse_duplicates(table)?;
        match KeyOrder::of(&table.record) {
            KeyOrder::Bytes => {}
            order => return Ok(Some(order).filter(|order| order.is_numeric())),
        }
        let mut rows = Cursor::new(self.pages.clone(), table.record, KeyOrder::Bytes);
        let is_log = match rows.first_key() {
            Ok(first) => first.is_some_and(|(flags, key)| flags & SUB_TREE == 0 && is_big_endian_number(key)),
            Err(ReadError::Changed) => return Err(ReadError::Changed),
            // If the first leaf is corrupt, the page above it still has the first key of the next leaf.
            Err(error) => is_big_endian_number(rows.key_after_leaf().ok_or(error)?),
        };
        Ok(is_log.then_some(KeyOrder::BigEndian))
    }

    /// Whether the keys of `table` are native integers of 8 bytes. An empty table can have either length.
    pub(crate) fn has_native_keys(&self, table: Table) -> Result<bool, ReadError> {
        let mut rows = Cursor::new(self.pages.clone(), table.record, KeyOrder::of(&table.record));
        let first = rows.first_key()?;
        Ok(table.record.has_integer_keys() && first.is_none_or(|(_, key)| key.len() == 8))
    }

    /// The pages, without the caller's limits. For entries that the caller does not read.
    pub(crate) fn unlimited(&self) -> Pages<R> {
        Pages { limits: Limits::default().value_bytes_max(u64::MAX), ..self.pages.clone() }
    }

    /// The page size, in bytes.
    pub fn page_bytes(&self) -> usize {
        self.pages.page_bytes
    }

    pub(crate) fn pages(&self) -> &Pages<R> {
        &self.pages
    }

    /// Number of pages in the file, up to the last one that LMDB ever used. This includes the meta pages and free
    /// pages.
    pub fn page_count(&self) -> u64 {
        self.pages.count
    }

    /// The lists of free pages, by transaction.
    pub(crate) fn free_lists(&self) -> Cursor<R> {
        Cursor::new(self.unlimited(), self.meta.free, KeyOrder::Integer)
    }

    /// The names of the tables, with their records.
    pub(crate) fn names(&self) -> Cursor<R> {
        Cursor::new(self.unlimited(), self.meta.main, KeyOrder::of(&self.meta.main))
    }

    /// Decodes the record of a table from an entry of the tree of names.
    pub(crate) fn table_of(&self, entry: &Entry<'_>) -> Result<Table, ReadError> {
        let lost = Lost { first: None, last: None, is_events: false };
        let problem = |problem| ReadError::Damaged { page: entry.page, problem, lost };
        if entry.value.len() != TREE_RECORD_BYTES {
            return Err(problem(PageProblem::Record));
        }
        let record = TreeRecord::decode(entry.value);
        if record.flags & !KNOWN_TABLE_FLAGS != 0 {
            return Err(ReadError::Flags { flags: record.flags });
        }
        record.check(self.meta.last_page).map_err(problem)?;
        Ok(Table { record })
    }

    /// Fails if a page in use is after the end of the file. Free pages at the end may never have been written.
    fn check_end(&self) -> Result<(), OpenError> {
        let needed_bytes = self.meta.bytes_needed();
        if self.byte_len >= needed_bytes {
            return Ok(());
        }
        let truncated = || OpenError::Truncated { found_bytes: self.byte_len, needed_bytes };
        let first_missing = self.page_count();
        let mut missing = self.meta.last_page + 1 - first_missing;
        let mut lists = self.free_lists();
        // If a list is corrupt or beyond the end of the file, its pages count as missing.
        let unreadable = |error| match error {
            ReadError::Io { source, .. } if source.kind() != io::ErrorKind::UnexpectedEof => {
                OpenError::Io(source)
            }
            _ => truncated(),
        };
        while let Some(entry) = lists.next_entry().map_err(unreadable)? {
            let pages = crate::lmdb::free_list::pages(entry.value)
                .filter(|page| *page >= first_missing)
                .count() as u64;
            missing = missing.checked_sub(pages).ok_or_else(truncated)?;
        }
        if missing == 0 { Ok(()) } else { Err(truncated()) }
    }
}

impl<R: ?Sized> Clone for DataFile<R> {
    fn clone(&self) -> Self {
        Self { pages: self.pages.clone(), ..*self }
    }
}

fn refuse_duplicates(table: Table) -> Result<(), ReadError> {
    let flags = table.record.flags;
    if flags & DUPLICATES == 0 { Ok(()) } else { Err(ReadError::Flags { flags }) }
}

/// Reads both meta pages. The trace of a failed commit counts as an older copy of the current page.
fn read_metas<R: ReadAt + ?Sized>(
    reader: &R,
    byte_len: u64,
) -> Result<[Result<Meta, MetaProblem>; 2], OpenError> {
    let mut found = find_metas(reader, byte_len)?;
    if let [Ok(current), Err(MetaProblem::Tree { .. })] | [Err(MetaProblem::Tree { .. }), Ok(current)] = found
    {
        let (page, page_bytes) = (u64::from(found[0].is_ok()), u64::from(current.page_bytes));
        let mut bytes = [0; META_BYTES];
        reader.read_exact_at(&mut bytes, page * page_bytes)?;
        if current.precedes_failed_commit(bytes, page, byte_len / page_bytes) {
            let older = Meta { transaction: current.transaction.saturating_sub(1), ..current };
            found = found.map(|meta| meta.or(Ok(older)));
        }
    }
    Ok(found)
}

/// The second meta page is one page after the first, so its offset depends on the page size in one of them.
fn find_metas<R: ReadAt + ?Sized>(
    reader: &R,
    byte_len: u64,
) -> Result<[Result<Meta, MetaProblem>; 2], OpenError> {
    let first = read_meta(reader, byte_len, 0, 0)?;
    if let Ok(meta) = first {
        let mut second = read_meta(reader, byte_len, 1, u64::from(meta.page_bytes))?;
        if let Ok(other) = second
            && other.page_bytes != meta.page_bytes
        {
            second = Err(MetaProblem::PageBytes { found: other.page_bytes });
        }
        return Ok([first, second]);
    }
    let mut page_bytes = PAGE_BYTES_MIN;
    while page_bytes <= PAGE_BYTES_MAX {
        let second = read_meta(reader, byte_len, 1, u64::from(page_bytes))?;
        let is_same_version = matches!(first, Err(MetaProblem::Version { .. })) && first == second;
        if second.is_ok_and(|meta| meta.page_bytes == page_bytes) || is_same_version {
            return Ok([first, second]);
        }
        page_bytes *= 2;
    }
    refuse_other_platform(reader, byte_len)?;
    // The first meta page is corrupt, and no page size leads to a sound second one.
    Ok([first, Err(MetaProblem::Missing)])
}

/// Fails if both meta pages have the format of another kind of host.
fn refuse_other_platform<R: ReadAt + ?Sized>(reader: &R, byte_len: u64) -> Result<(), OpenError> {
    let platform_at = |page, offset: u32| {
        let bytes = read_meta_bytes(reader, byte_len, offset.into());
        bytes.map(|bytes| other_platform(&bytes?, page))
    };
    let Some(platform) = platform_at(0, 0)? else { return Ok(()) };
    for shift in PAGE_BYTES_MIN.ilog2()..=PAGE_BYTES_MAX.ilog2() {
        if platform_at(1, 1 << shift)? == Some(platform) {
            return Err(OpenError::OtherPlatform { platform });
        }
    }
    Ok(())
}

fn read_meta<R: ReadAt + ?Sized>(
    reader: &R,
    byte_len: u64,
    page: u64,
    offset: u64,
) -> Result<Result<Meta, MetaProblem>, OpenError> {
    let bytes = read_meta_bytes(reader, byte_len, offset)?;
    Ok(bytes.map_or(Err(MetaProblem::Missing), |bytes| Meta::decode(&bytes, page)))
}

/// Returns `None` if the file is too short.
fn read_meta_bytes<R: ReadAt + ?Sized>(
    reader: &R,
    byte_len: u64,
    offset: u64,
) -> Result<Option<[u8; META_BYTES]>, OpenError> {
    if byte_len < offset + META_BYTES as u64 {
        return Ok(None);
    }
    let mut bytes = [0; META_BYTES];
    reader.read_exact_at(&mut bytes, offset)?;
    Ok(Some(bytes))
}

fn choose(found: &[Result<Meta, MetaProblem>; 2], choice: MetaChoice) -> Result<Meta, OpenError> {
    // If both pages have the same unknown version, the file is not corrupt.
    if let [Err(MetaProblem::Version { found }), Err(MetaProblem::Version { found: other })] = *found
        && found == other
        && found > DATA_VERSION
    {
        return Err(OpenError::NewerVersion { found });
    }
    let one = |page: u8| found[usize::from(page & 1)].map_err(|problem| OpenError::Meta { page, problem });
    let newer = |a: Meta, b: Meta| if b.transaction > a.transaction { b } else { a };
    match choice {
        MetaChoice::Newest => Ok(newer(one(0)?, one(1)?)),
        MetaChoice::Only(page) => one(page),
        MetaChoice::Surviving => match (one(0), one(1)) {
            (Ok(a), Ok(b)) => Ok(newer(a, b)),
            (whole, Err(_)) | (Err(_), whole) => whole,
        },
    }
}

/// Maximum number of attempts to read from a file that a writer changes.
pub(crate) const ATTEMPTS: u32 = 100;
