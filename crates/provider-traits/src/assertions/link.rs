//! Connects the macros of a program on a simulated node to its simulator.
//!
//! An executable can have another version of this crate than the test, so the JSON messages may only gain optional fields.

use std::fmt::{self, Write as _};
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::OnceLock;

use super::{Draw, Evaluation, FALSE_CHECK_SINK, Site, SiteKind, sites};

/// The file through which an executable reaches the simulator.
#[derive(Debug)]
pub struct Link(File);

/// Formats as a string of JSON.
struct Quoted<'a>(&'a str);

/// Formats as the fields of a JSON object that describe a site.
struct Fields<'a>(&'a Site);

impl Link {
    /// `None` unless this process is an executable on a node.
    pub fn get() -> Option<&'static Self> {
        static LINK: OnceLock<Option<Link>> = OnceLock::new();
        // A process with that sink runs a function, whose look for the file would be a call to its simulated disk.
        if cfg!(any(miri, not(target_os = "linux"))) || FALSE_CHECK_SINK.get().is_some() {
            return None;
        }
        LINK.get_or_init(Self::open).as_ref()
    }

    /// Sends a call of `mark_progress`.
    pub fn send_mark(&self, name: &str) {
        self.send(&format!("{{\"samestep_progress\":{}}}\n", Quoted(name)));
    }

    /// Without an evaluation, the message is an entry of the catalog.
    pub(super) fn send_check(&self, site: &Site, evaluation: Option<Evaluation<'_>>) {
        let evaluation = match evaluation {
            None => "null".to_owned(),
            Some(Evaluation::Condition(holds, message)) => {
                format!(r#"{{"Condition":{{"holds":{holds},"message":{}}}}}"#, Quoted(message))
            }
            Some(Evaluation::Numeric(holds, left, right)) => {
                format!(r#"{{"Numeric":{{"holds":{holds},"left":{left},"right":{right}}}}}"#)
            }
            Some(Evaluation::All(conditions)) => format!(r#"{{"All":{conditions:?}}}"#),
            Some(Evaluation::Each(values)) => format!(r#"{{"Each":{values:?}}}"#),
            Some(Evaluation::State(index, hash)) => format!(r#"{{"State":[{index},{hash}]}}"#),
        };
        self.send(&format!("{{\"samestep_check\":{{{},\"evaluation\":{evaluation}}}}}\n", Fields(site)));
    }

    /// The path is fixed, so a child with an empty environment finds it too.
    fn open() -> Option<Self> {
        // A node would note a failed open(2) in the error of its program.
        let path = Some(Path::new("/dev/samestep/sdk.jsonl")).filter(|path| path.exists())?;
        let link = Self(File::options().append(true).open(path).ok()?);
        for site in sites() {
            if site.kind() != SiteKind::Buggify && !site.is_of_dependency() {
                link.send_check(site, None);
            }
        }
        Some(link)
    }

    fn send(&self, line: &str) {
        (&self.0)
            .write_all(line.as_bytes())
            .expect("the program must not close the descriptor of its checks");
    }
}

/// Lets the simulator decide about a `buggify` site. The caller must be a program on a node.
pub fn ask_node(site: &Site, draw: Draw) -> Option<u64> {
    let draw = match draw {
        Draw::Firing(None) => String::new(),
        Draw::Firing(Some(probability)) => format!(r#","probability_bits":{}"#, probability.to_bits()),
        Draw::Knob(span) => format!(r#","span":{span}"#),
    };
    call_node(&format!(r#"{{{},"column":{}{draw}}}"#, Fields(site), site.column()))
}

#[cfg(all(target_os = "linux", target_arch = "x86_64"))]
fn call_node(question: &str) -> Option<u64> {
    let mut answer = 0_u64;
    let has_answer: i64;
    // SAFETY: the node reads `question`, and writes only `answer`. The instruction itself changes `rcx` and `r11`.
    unsafe {
        std::arch::asm!(
            "syscall",
            inlateout("rax") BUGGIFY_CALL => has_answer,
            in("rdi") question.as_ptr(),
            in("rsi") question.len(),
            in("rdx") &raw mut answer,
            lateout("rcx") _,
            lateout("r11") _,
        );
    }
    (has_answer == 1).then_some(answer)
}

/// Only Linux on x86-64 has nodes for programs.
#[cfg(not(all(target_os = "linux", target_arch = "x86_64")))]
const fn call_node(_: &str) -> Option<u64> {
    None
}

impl fmt::Display for Fields<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let site = self.0;
        let [kind, name, file] = [site.kind().name(), site.name(), site.file()].map(Quoted);
        write!(f, r#""kind":{kind},"name":{name},"file":{file},"line":{}"#, site.line())?;
        f.write_str(if site.is_of_dependency() { r#","is_of_dependency":true"# } else { "" })
    }
}

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        for character in self.0.chars() {
            match character {
                '"' | '\\' | '\0'..' ' => write!(f, "\\u{:04x}", u32::from(character))?,
                _ => f.write_char(character)?,
            }
        }
        f.write_char('"')
    }
}

/// The system call of [`ask_node`]. It takes the address and the length of a question, and the address of the answer. It
/// returns 1 if there is an answer. Linux has no calls near this number.
pub const BUGGIFY_CALL: i64 = 0x5_A003;
