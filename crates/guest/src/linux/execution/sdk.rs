//! Assembles the writes of one kernel into messages for the simulator.

use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;

use samestep_provider_traits::simulator::{self, MESSAGE_BYTES_MAX, Simulator, Writer};

use crate::linux::wire::{Channel, SdkReport, SdkVariable};

pub(super) struct Receiver {
    simulator: Rc<dyn Simulator>,
    kernel: u64,
    /// The unfinished messages of open files.
    open: BTreeMap<u64, Fragment>,
    /// The unfinished message of the last closed file. A script can continue it with another `>>`.
    closed: BTreeMap<Channel, Fragment>,
}

/// The beginning of a message.
struct Fragment {
    channel: Channel,
    process: u32,
    bytes: Vec<u8>,
    syntax: Syntax,
}

/// The position in a JSON text.
#[derive(Default)]
struct Syntax {
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// In a simulator, adds the variables that are missing or empty.
pub(super) fn add_variables(environment: &mut BTreeMap<Vec<u8>, Vec<u8>>) {
    if simulator::current().is_none() {
        return;
    }
    // No other program can stop the faults.
    environment.remove(SdkVariable::STOP_FAULTS.name.as_bytes());
    for variable in [
        SdkVariable::LOCAL_OUTPUT,
        SdkVariable::OUTPUT_DIRECTORY,
        SdkVariable::STOP_FAULTS,
        SdkVariable::HISTORY,
    ] {
        let value = environment.entry(variable.name.into()).or_default();
        if value.is_empty() {
            *value = variable.default.into();
        }
    }
}

impl Receiver {
    /// `None` outside of a simulator.
    pub(super) fn new() -> Option<Self> {
        let simulator = simulator::current()?;
        Some(Self {
            kernel: simulator.add_kernel(),
            simulator,
            open: BTreeMap::new(),
            closed: BTreeMap::new(),
        })
    }

    pub(super) fn draw_random(&self) -> u64 {
        self.simulator.draw_random()
    }

    pub(super) fn handle(&mut self, report: SdkReport) {
        match report {
            SdkReport::Message(bytes) => self.simulator.apply_message(&bytes),
            SdkReport::StopFaults(time) => self.simulator.stop_faults(time),
            SdkReport::Written { channel, file, process, bytes } => {
                self.append(channel, file, process, &bytes);
            }
            SdkReport::Closed { file } => {
                if let Some(fragment) = self.open.remove(&file)
                    && let Some(older) = self.closed.insert(fragment.channel, fragment)
                {
                    self.warn_of(&older);
                }
            }
        }
    }

    fn append(&mut self, channel: Channel, file: u64, process: u32, bytes: &[u8]) {
        let earlier = self.open.remove(&file).or_else(|| {
            // The message of another process does not continue that of a killed one.
            let continues = self.closed.get(&channel)?.process == process || !bytes.starts_with(b"{");
            continues.then(|| self.closed.remove(&channel))?
        });
        let mut fragment =
            earlier.unwrap_or(Fragment { channel, process, bytes: Vec::new(), syntax: Syntax::default() });
        for byte in bytes {
            if fragment.push(*byte) {
                self.deliver(&fragment, process);
                fragment.bytes.clear();
                fragment.syntax = Syntax::default();
            }
        }
        if !fragment.bytes.is_empty() {
            self.open.insert(file, fragment);
        }
    }

    fn deliver(&self, message: &Fragment, process: u32) {
        if message.channel == Channel::History {
            self.simulator.add_to_history(Writer { kernel: self.kernel, process }, &message.bytes);
        } else if message.is_for_simulator() {
            self.simulator.apply_message(&message.bytes);
        }
    }

    /// This is no failure, because a fault can kill a writer at any byte.
    fn warn_of(&self, fragment: &Fragment) {
        if fragment.is_for_simulator() {
            let text = String::from_utf8_lossy(&fragment.bytes[..fragment.bytes.len().min(SHOWN_BYTES_MAX)]);
            let message =
                format!("an unfinished message is not judged; write each line with one call: {text}");
            self.simulator.warn("unfinished message", &message);
        }
    }
}

impl Drop for Receiver {
    fn drop(&mut self) {
        self.closed.values().chain(self.open.values()).for_each(|fragment| self.warn_of(fragment));
    }
}

impl Fragment {
    /// Returns whether the message ends: with its line, with its object, or above the limit.
    fn push(&mut self, byte: u8) -> bool {
        if byte == b'\n' || (self.bytes.is_empty() && byte.is_ascii_whitespace()) {
            return !self.bytes.is_empty();
        }
        self.bytes.push(byte);
        if self.bytes == BYTE_ORDER_MARK {
            self.bytes.clear();
        }
        (self.bytes.starts_with(b"{") && self.syntax.closes_object(byte))
            || self.bytes.len() > MESSAGE_BYTES_MAX
    }

    fn is_for_simulator(&self) -> bool {
        self.channel != Channel::Mixed
            || self
                .bytes
                .strip_prefix(b"{")
                .is_some_and(|rest| rest.trim_ascii_start().starts_with(b"\"antithesis_"))
    }
}

impl Syntax {
    fn closes_object(&mut self, byte: u8) -> bool {
        match byte {
            _ if take(&mut self.is_escaped) => {}
            b'"' => self.is_in_string = !self.is_in_string,
            _ if self.is_in_string => self.is_escaped = byte == b'\\',
            b'{' => self.depth += 1,
            b'}' => self.depth -= 1,
            _ => {}
        }
        self.depth == 0
    }
}

const BYTE_ORDER_MARK: &[u8] = b"\xEF\xBB\xBF";
const SHOWN_BYTES_MAX: usize = 200;
