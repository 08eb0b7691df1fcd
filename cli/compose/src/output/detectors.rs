//! Sums up the first report of AddressSanitizer, or of Go's race detector, in one line.

use samestep_sim::command::{ends_detector_report, has_detector_headline};

use super::go_frames::{Origin, origin};

/// Reads the lines of one stream.
#[derive(Debug, Default)]
pub(super) struct Detector {
    /// The lines of the first report so far.
    lines: Vec<String>,
    is_complete: bool,
}

impl Detector {
    pub(super) fn read_line(&mut self, line: &str) {
        if self.is_reading() || (self.lines.is_empty() && has_detector_headline(line)) {
            self.is_complete = ends_detector_report(line) || self.lines.len() == LINES_MAX;
            self.lines.push(line.to_owned());
        }
    }

    pub(super) const fn is_reading(&self) -> bool {
        !self.lines.is_empty() && !self.is_complete
    }

    /// The text is equal for two reports of one bug.
    pub(super) fn summary(&self) -> Option<String> {
        let headline = self.lines.first()?;
        let Some((_, error)) = headline.split_once("ERROR: ") else { return Some(self.race()) };
        let summary = self.lines.last()?.strip_prefix("SUMMARY: ");
        let error = summary.unwrap_or(error).split(' ').take(2).collect::<Vec<_>>().join(" ");
        // The runtime's own summary can name an interceptor, such as that of `memcpy`.
        let mut frames = self.lines.iter().filter_map(|line| line.trim_start().strip_prefix('#'));
        let own = frames.find(|frame| !RUNTIME_MARKS.iter().any(|mark| frame.contains(mark)));
        let location = own.and_then(|frame| frame.split_once(" in ")?.1.rsplit_once(' '));
        Some(
            location.map_or_else(
                || error.clone(),
                |(function, file)| format!("{error} in {}", at(function, file)),
            ),
        )
    }

    /// Either access can be the later one, so they are sorted.
    fn race(&self) -> String {
        let stacks = self.lines[1..].chunk_by(|_, next| next.starts_with(' '));
        let mut sides: Vec<String> =
            stacks.filter(|it| it[0].contains(" at 0x")).filter_map(|it| access(&it[1..])).collect();
        sides.sort();
        match &sides[..] {
            [one, other] => format!("DATA RACE between {one} and {other}"),
            [one] => format!("DATA RACE in {one}"),
            _ => "DATA RACE".to_owned(),
        }
    }
}

/// The innermost frame of a goroutine outside of Go's library, or else outside of its runtime.
fn access(stack: &[String]) -> Option<String> {
    let frames =
        || stack.as_chunks().0.iter().map(|[function, file]: &[String; 2]| (function.trim(), file.trim()));
    let is_own = |(function, _): &(&str, &str)| {
        !["runtime.", "internal/", "sync.", "sync/"].iter().any(|package| function.starts_with(package))
    };
    let is_of_library =
        |(function, file): &(&str, &str)| origin(&[function, file]) == Origin::StandardLibrary;
    let mut own = frames().filter(is_own);
    let (function, file) =
        own.clone().find(|it| !is_of_library(it)).or_else(|| own.next()).or_else(|| frames().next())?;
    let file = file.rsplit_once(" +0x").map_or(file, |(file, _)| file);
    Some(at(function.rsplit('/').next()?.trim_end_matches("()"), file))
}

fn at(function: &str, file: &str) -> String {
    format!("{function} ({})", file.rsplit('/').next().unwrap_or(file).trim_end_matches(')'))
}

const RUNTIME_MARKS: [&str; 6] =
    ["__interceptor_", "__asan", "__sanitizer", "libsanitizer/", "compiler-rt/", "libasan.so"];
const LINES_MAX: usize = 1000;

#[cfg(test)]
mod tests {
    use super::Detector;

    const FREED: &str = "==7==ERROR: AddressSanitizer: heap-use-after-free on address 0x602000000010 at pc 0x1
READ of size 1 at 0x602000000010 thread T1
    #0 0x7fc515eb76a8 in __interceptor_strlen ../../../../src/libsanitizer/sanitizer_common/interceptors.inc:52
    #1 0x56345f50c238 in show(char const*, int) /app/names.cc:6

SUMMARY: AddressSanitizer: heap-use-after-free ../../../../src/libsanitizer/interceptors.inc:52 in __interceptor_strlen
==7==ABORTING";
    const WRITE: &str = "  runtime.mapassign_faststr()\n      /go/src/runtime/map.go:9 +0x0\n  container/list.(*List).Len()\n      /go/src/container/list/list.go:66 +0x0\n  a.org/shop.(*Cart).Add()\n      /app/cart.go:14 +0x1d\n";
    const READ: &str = "  a.org/shop.TestCart.func1()\n      /app/cart_test.go:10 +0x3c\n";

    #[test]
    fn a_summary_names_the_error_and_the_program_s_own_code() {
        let race = |later, earlier| {
            format!(
                "log\nWARNING: DATA RACE\nWrite at 0x00c0 by goroutine 8:\n{later}\nPrevious read at 0x00c0 by main goroutine:\n{earlier}\n\
                 Goroutine 8 (running) created at:\n{READ}==================\nWARNING: DATA RACE\nRead at 0x00c0 by goroutine 9:\n{READ}"
            )
        };
        let both =
            "DATA RACE between shop.(*Cart).Add (cart.go:14) and shop.TestCart.func1 (cart_test.go:10)";
        for (output, expected) in [
            (
                FREED.to_owned(),
                Some("AddressSanitizer: heap-use-after-free in show(char const*, int) (names.cc:6)"),
            ),
            (FREED[..60].to_owned(), Some("AddressSanitizer: heap-use-after-free")),
            (race(WRITE, READ), Some(both)),
            (race(READ, WRITE), Some(both)),
            // A build with `-trimpath` has no directory `src`.
            (
                race(&format!("  time.(*Timer).Reset()\n      time/sleep.go:9 +0x0\n{READ}"), WRITE),
                Some(both),
            ),
            (
                race(WRITE, "  [failed to restore the stack]\n"),
                Some("DATA RACE in shop.(*Cart).Add (cart.go:14)"),
            ),
            ("error: lost".to_owned(), None),
        ] {
            let mut detector = Detector::default();
            output.lines().for_each(|line| detector.read_line(line));
            assert_eq!(detector.summary().as_deref(), expected, "{output}");
        }
    }
}
