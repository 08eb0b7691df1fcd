//! The performance of devices, and the file that describes it.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::sys::Budget;

/// The performance of a device, from which the I/O scheduler computes the device time of each operation.
/// `samestep-uring tune` measures the values.
///
/// A read has a fixed cost and a cost per byte: a read of `n` bytes takes `1 / reads_per_s + n / read_bytes_per_s`
/// seconds of device time. The formula for writes is the same. All rates are those of a saturated device. A rate of 0
/// counts as 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DeviceProperties {
    /// Bytes read per second, if the fixed cost per read were zero.
    pub read_bytes_per_s: u64,
    /// Bytes written per second, if the fixed cost per write were zero.
    pub write_bytes_per_s: u64,
    /// Reads per second, if the cost per byte were zero. This is higher than the rate of 4 KiB reads.
    pub reads_per_s: u64,
    /// Writes per second, if the cost per byte were zero. This is higher than the rate of 4 KiB writes.
    pub writes_per_s: u64,
    /// The target for the maximum time that a new operation waits in the device's queue. The I/O scheduler
    /// limits the estimated total time of the operations in flight to this value. A high value raises
    /// latency, and a low one costs throughput.
    ///
    /// Two exceptions: each shard may always have one operation in flight, and for [latency-sensitive](crate::Latency)
    /// queues the limit is twice as high.
    pub latency_goal: Duration,
    /// Maximum length of a read or write, in bytes. Longer ones are split into parts of this length, rounded down to
    /// the alignment of the file.
    pub part_bytes_max: u32,
}

/// The devices that the I/O scheduler manages, with their properties. Pass this to
/// [`RuntimeBuilder::io_properties`](crate::RuntimeBuilder::io_properties).
///
/// Clones are handles to the same devices. Runtimes that are built with clones share the [latency
/// goal](DeviceProperties::latency_goal) of each device.
///
/// # File format
///
/// `samestep-uring tune` writes a file in this format, and [`Self::read`] reads it. A section is named after
/// a directory, and describes the device of its file system. A section can also be named after the major and
/// minor number of a device, such as `[259:0]`. Prefer a directory, because device numbers can change at a
/// reboot. Each section contains all values of [`DeviceProperties`], with times in microseconds. A `#` begins
/// a comment.
///
/// ```
/// use samestep_uring_rt::{IoProperties, Runtime};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let known = IoProperties::parse(
///     "[.]   # the disk of the working directory
///      read_bytes_per_s = 2100000000
///      write_bytes_per_s = 1500000000
///      reads_per_s = 95000
///      writes_per_s = 80000
///      latency_goal_us = 100
///      part_bytes_max = 65536",
/// )?;
/// let builder = Runtime::builder().io_properties(known);
/// # drop(builder);
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug, Default)]
pub struct IoProperties {
    devices: Vec<Arc<DeviceEntry>>,
}

/// A device and its shared budget.
#[derive(Debug)]
pub(crate) struct DeviceEntry {
    number: (u32, u32),
    /// The directory or number by which it was added.
    name: String,
    pub(crate) properties: DeviceProperties,
    pub(crate) budget: Budget,
}

/// The reason why device properties could not be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum PropertiesError {
    /// The file could not be read.
    #[error(
        "could not read the device properties in {}: check the path, or create the file with `samestep-uring tune`",
        path.display()
    )]
    Read {
        /// The path of the file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// The file is neither UTF-8, nor UTF-16 with a byte-order mark.
    #[error("the device properties in {} are not text: save the file as UTF-8", path.display())]
    Encoding {
        /// The path of the file.
        path: PathBuf,
    },
    /// A line is not valid. Correct it, or measure the device again with `samestep-uring tune`.
    #[error("line {line} of the device properties: expected {expected}, found {found:?}")]
    Line {
        /// The line number, counted from 1.
        line: usize,
        /// The text of the line.
        found: String,
        /// A description of the expected content.
        expected: &'static str,
    },
    /// A section lacks a property. Add it, or measure the device again with `samestep-uring tune`.
    #[error(
        "section [{section}] has no {name}: add that line, or measure the device with `samestep-uring tune`"
    )]
    Missing {
        /// The section's name.
        section: String,
        /// The name of the missing property.
        name: &'static str,
    },
    /// The directory of a section cannot be read.
    #[error("section [{}] names a directory that could not be read: correct its path", folder.display())]
    Folder {
        /// The path of the directory.
        folder: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

impl IoProperties {
    /// Creates an empty set of devices.
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads the file that `samestep-uring tune` writes. An editor may save it as UTF-8, or as UTF-16 with a
    /// byte-order mark, and with any line endings.
    ///
    /// # Errors
    ///
    /// [`PropertiesError`] if the file cannot be read or is not valid.
    pub fn read(path: &Path) -> Result<Self, PropertiesError> {
        let read = |source| PropertiesError::Read { path: path.to_owned(), source };
        let bytes = std::fs::read(path).map_err(read)?;
        let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
        if is_malformed || text.contains('\0') {
            return Err(PropertiesError::Encoding { path: path.to_owned() });
        }
        Self::parse(&text)
    }

    /// Parses the text of a file that `samestep-uring tune` wrote.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::read`], except [`PropertiesError::Read`] and [`PropertiesError::Encoding`].
    pub fn parse(text: &str) -> Result<Self, PropertiesError> {
        let mut this = Self::new();
        let mut section: Option<Section> = None;
        for (number, line) in (1..).zip(lines(text)) {
            let line = line.split_once('#').map_or(line, |(content, _)| content).trim();
            let wrong = |expected| PropertiesError::Line { line: number, found: line.to_owned(), expected };
            if line.is_empty() {
                continue;
            }
            if let Some(name) = line.strip_prefix('[') {
                let name = name.strip_suffix(']').ok_or_else(|| wrong("a section name in brackets"))?;
                let before = section.replace(Section { name: name.trim().to_owned(), values: [None; 6] });
                this = this.with_section(before)?;
                continue;
            }
            let (name, value) = line.split_once('=').ok_or_else(|| wrong("`name = number`"))?;
            let section =
                section.as_mut().ok_or_else(|| wrong("a section such as [8:0] before the first property"))?;
            let known = NAMES.iter().position(|known| *known == name.trim());
            let index = known.ok_or_else(|| wrong("a property that `samestep-uring tune` writes"))?;
            let value = value.trim().parse().map_err(|_| wrong("`name = number`"))?;
            if section.values[index].replace(value).is_some() {
                return Err(wrong("each property only once per section"));
            }
        }
        this.with_section(section)
    }

    /// Sets the properties of the device with this major and minor number. Adds the device if it is new.
    pub fn device(self, number: (u32, u32), properties: DeviceProperties) -> Self {
        self.with(number, name_of(number), properties)
    }

    /// Sets the properties of the device whose file system contains `dir`. Adds the device if it is new.
    ///
    /// If the file format cannot contain the path, `Display` writes the number of the device instead. This
    /// applies to paths that are not UTF-8, contain a `#` or a line end, or end with a space.
    ///
    /// # Errors
    ///
    /// If the directory cannot be read.
    #[doc(alias = "directory")]
    pub fn folder(self, dir: &Path, properties: DeviceProperties) -> io::Result<Self> {
        let number = device_of(dir)?;
        let name = section_name(dir).map_or_else(|| name_of(number), str::to_owned);
        Ok(self.with(number, name, properties))
    }

    /// Returns the properties of the device with this major and minor number, or `None` if the device was not added.
    pub fn properties(&self, number: (u32, u32)) -> Option<DeviceProperties> {
        self.known(number).map(|known| known.properties)
    }

    pub(crate) fn known(&self, number: (u32, u32)) -> Option<&Arc<DeviceEntry>> {
        self.devices.iter().find(|known| known.number == number)
    }

    fn with(mut self, number: (u32, u32), name: String, properties: DeviceProperties) -> Self {
        self.devices.retain(|known| known.number != number);
        self.devices.push(Arc::new(DeviceEntry { number, name, properties, budget: Budget::new() }));
        self
    }

    fn with_section(self, section: Option<Section>) -> Result<Self, PropertiesError> {
        let Some(Section { name, values }) = section else { return Ok(self) };
        let value = |index: usize| {
            let missing = || PropertiesError::Missing { section: name.clone(), name: NAMES[index] };
            values[index].ok_or_else(missing)
        };
        let properties = DeviceProperties {
            read_bytes_per_s: value(0)?,
            write_bytes_per_s: value(1)?,
            reads_per_s: value(2)?,
            writes_per_s: value(3)?,
            latency_goal: Duration::from_micros(value(4)?),
            part_bytes_max: u32::try_from(value(5)?).unwrap_or(u32::MAX),
        };
        if let Some(number) = number_of(&name) {
            return Ok(self.device(number, properties));
        }
        let dir = PathBuf::from(&name);
        let added = self.folder(&dir, properties);
        added.map_err(|source| PropertiesError::Folder { folder: dir, source })
    }
}

/// Writes the file format that [`IoProperties::parse`] reads.
impl fmt::Display for IoProperties {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for known in &self.devices {
            let DeviceProperties {
                read_bytes_per_s,
                write_bytes_per_s,
                reads_per_s,
                writes_per_s,
                latency_goal,
                part_bytes_max,
            } = known.properties;
            let goal_us = u64::try_from(latency_goal.as_micros()).unwrap_or(u64::MAX);
            let part = u64::from(part_bytes_max);
            let values = [read_bytes_per_s, write_bytes_per_s, reads_per_s, writes_per_s, goal_us, part];
            writeln!(f, "[{}]", known.name)?;
            for (name, value) in NAMES.iter().zip(values) {
                writeln!(f, "{name} = {value}")?;
            }
        }
        Ok(())
    }
}

/// Splits at LF, CRLF and CR. Removes byte-order marks from the start of each line, where concatenation leaves them.
fn lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines().flat_map(|line| line.split('\r')).map(|line| line.trim_start_matches('\u{feff}'))
}

/// The device number of the file system that contains `path`.
fn device_of(path: &Path) -> io::Result<(u32, u32)> {
    let device = rustix::fs::stat(path)?.st_dev;
    Ok((rustix::fs::major(device), rustix::fs::minor(device)))
}

/// The section name of a device number, such as `259:0`.
fn name_of((major, minor): (u32, u32)) -> String {
    format!("{major}:{minor}")
}

/// The device number that a section is named after, or `None` if the name is a directory.
fn number_of(name: &str) -> Option<(u32, u32)> {
    let (major, minor) = name.split_once(':')?;
    Some((major.parse().ok()?, minor.parse().ok()?))
}

/// The path of `dir`, if a section with this name is parsed as the same directory.
fn section_name(dir: &Path) -> Option<&str> {
    let name = dir.to_str()?;
    let is_kept = name == name.trim() && !name.contains(['#', '\n', '\r']) && number_of(name).is_none();
    is_kept.then_some(name)
}

/// A parsed section of the file.
struct Section {
    name: String,
    values: [Option<u64>; 6],
}

const NAMES: [&str; 6] = [
    "read_bytes_per_s",
    "write_bytes_per_s",
    "reads_per_s",
    "writes_per_s",
    "latency_goal_us",
    "part_bytes_max",
];

#[cfg(test)]
mod tests {
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::time::Duration;

    use super::{DeviceProperties, IoProperties};

    const DISK: DeviceProperties = DeviceProperties {
        read_bytes_per_s: 2_100_000_000,
        write_bytes_per_s: 1_500_000_000,
        reads_per_s: 95_000,
        writes_per_s: 80_000,
        latency_goal: Duration::from_micros(100),
        part_bytes_max: 65_536,
    };

    #[test]
    fn a_file_that_the_first_release_tuned_is_read() {
        let known = IoProperties::parse(include_str!("../../tests/golden/io.properties")).unwrap();
        let expected = DeviceProperties {
            read_bytes_per_s: 427_217_092,
            write_bytes_per_s: 411_233_483,
            reads_per_s: 16_040,
            writes_per_s: 14_480,
            latency_goal: Duration::from_micros(76),
            part_bytes_max: 32_768,
        };
        assert_eq!(known.properties((259, 0)), Some(expected));
    }

    #[test]
    fn properties_round_trip_through_text() {
        let here = std::path::Path::new(".");
        let slow = DeviceProperties { reads_per_s: 100, ..DISK };
        let written = IoProperties::new().folder(here, DISK).unwrap().device((7, 1), slow);
        let read = IoProperties::parse(&format!("# a disk\n\n{written}")).unwrap();
        assert_eq!(read.to_string(), written.to_string());
        assert_eq!(read.properties((7, 1)), Some(slow));
        assert_eq!(read.properties(super::device_of(here).unwrap()), Some(DISK));
        assert_eq!(read.properties((7, 2)), None);
    }

    #[test]
    fn any_directory_name_round_trips() {
        let root = tempfile::tempdir().unwrap();
        for name in [&b"with space"[..], b"[a]", b"disk #1", b"disk ", b"disk\n", b"di\rsk", b"disk\xff"] {
            let dir = root.path().join(OsStr::from_bytes(name));
            std::fs::create_dir(&dir).unwrap();
            let written = IoProperties::new().folder(&dir, DISK).unwrap().to_string();
            let read = IoProperties::parse(&written).unwrap_or_else(|error| panic!("{error}: {written:?}"));
            assert_eq!(read.properties(super::device_of(&dir).unwrap()), Some(DISK), "{written:?}");
        }
    }

    #[test]
    fn text_is_read_with_each_mark_and_line_ending_and_other_bytes_are_refused() {
        let written = IoProperties::new().device((7, 1), DISK).to_string();
        let file = tempfile::NamedTempFile::new().unwrap();
        for (mark, ending) in
            ["", "\u{feff}"].into_iter().flat_map(|it| [(it, "\n"), (it, "\r\n"), (it, "\r")])
        {
            let text = format!("{mark}# 100 µs\n{}", written.trim_end()).replace('\n', ending);
            let code_points = || text.chars().map(u32::from);
            let latin_1 = text.chars().filter_map(|character| u8::try_from(character).ok());
            let forms: [(Vec<u8>, bool); 6] = [
                (text.clone().into_bytes(), true),
                (text.encode_utf16().flat_map(u16::to_le_bytes).collect(), !mark.is_empty()),
                (text.encode_utf16().flat_map(u16::to_be_bytes).collect(), !mark.is_empty()),
                (code_points().flat_map(u32::to_le_bytes).collect(), false),
                (code_points().flat_map(u32::to_be_bytes).collect(), false),
                (latin_1.collect(), false),
            ];
            let refusal = format!(
                "the device properties in {} are not text: save the file as UTF-8",
                file.path().display()
            );
            for (bytes, is_text) in forms {
                std::fs::write(file.path(), &bytes).unwrap();
                let read =
                    IoProperties::read(file.path()).map_or_else(|it| it.to_string(), |it| it.to_string());
                assert_eq!(&read, if is_text { &written } else { &refusal }, "{bytes:?}");
            }
            assert_eq!(IoProperties::parse(&text).unwrap().to_string(), written);
        }
    }

    #[test]
    fn parse_errors_name_the_cause() {
        let whole = IoProperties::new().device((7, 1), DISK).to_string();
        for (text, expected) in [
            (
                whole.replace("80000", "many"),
                "line 5 of the device properties: expected `name = number`, found \"writes_per_s = many\"",
            ),
            (
                whole.replace("reads_per_s", "reads"),
                "line 4 of the device properties: expected a property that `samestep-uring tune` writes, \
                 found \"reads = 95000\"",
            ),
            (
                whole.replace(']', ""),
                "line 1 of the device properties: expected a section name in brackets, found \"[7:1\"",
            ),
            (
                whole.replace("[7:1]\n", ""),
                "line 1 of the device properties: expected a section such as [8:0] before the first property, \
                 found \"read_bytes_per_s = 2100000000\"",
            ),
            (
                whole.replace("part_bytes_max", "reads_per_s"),
                "line 7 of the device properties: expected each property only once per section, \
                 found \"reads_per_s = 65536\"",
            ),
            (
                whole.replace("part_bytes_max = 65536", ""),
                "section [7:1] has no part_bytes_max: add that line, or measure the device with `samestep-uring tune`",
            ),
            (
                whole.replace("7:1", "/no/such"),
                "section [/no/such] names a directory that could not be read: correct its path",
            ),
        ] {
            assert_eq!(IoProperties::parse(&text).unwrap_err().to_string(), expected);
        }
        assert!(IoProperties::parse("# nothing\n").unwrap().devices.is_empty());
    }
}
