//! Shortens the stacks of all goroutines that Go prints at a timeout or a deadlock.

use super::go_frames::{Origin, origin};

/// One goroutine of a dump.
struct Goroutine<'a> {
    /// Such as `goroutine 7 [chan send]:`.
    heading: &'a str,
    /// A function and its file, from the innermost on.
    frames: Vec<[&'a str; 2]>,
}

/// Returns a heading, the error above a dump, and then its goroutines. Those of the tested module come first, and among them those that wait for a
/// lock. Equal stacks appear once. Leaves out the frames of Go's library, apart from the call in which a goroutine waits.
/// `None` without a dump, or if no goroutine would be left.
pub(crate) fn excerpt(lines: &[&str]) -> Option<(&'static str, Vec<String>)> {
    let error = lines.iter().rposition(|line| ERRORS.iter().any(|start| line.starts_with(start)))?;
    let first = error + lines[error..].iter().position(|line| is_heading(line))?;
    let mut goroutines: Vec<Goroutine<'_>> =
        lines[first..].chunk_by(|_, next| !is_heading(next)).map(Goroutine::parse).collect();
    goroutines.retain(|it| it.origin() < Origin::StandardLibrary);
    goroutines.sort_by_cached_key(|it| (it.origin(), !it.heading.contains("Mutex"), it.source_lines()));
    let stacks =
        goroutines.chunk_by(|one, other| one.source_lines() == other.source_lines()).flat_map(|equal| {
            let others =
                (equal.len() > 1).then(|| format!("\t.. and {} more with this stack", equal.len() - 1));
            equal[0].lines().map(str::to_owned).chain(others)
        });
    let shown = lines[error..first].iter().map(ToString::to_string).chain(stacks).take(LINES_MAX);
    (!goroutines.is_empty()).then(|| (HEADING, shown.collect()))
}

impl<'a> Goroutine<'a> {
    fn parse(lines: &[&'a str]) -> Self {
        let frames = lines[1..].windows(2).filter(|pair| pair[1].starts_with('\t'));
        Self { heading: lines[0], frames: frames.map(|pair| [pair[0], pair[1]]).collect() }
    }

    fn origin(&self) -> Origin {
        // The goroutine of `TestMain` only waits for the tests.
        if self.frames.iter().any(|[function, _]| function.starts_with("testing.(*M).Run(")) {
            return Origin::StandardLibrary;
        }
        self.frames.iter().map(origin).min().unwrap_or(Origin::StandardLibrary)
    }

    fn source_lines(&self) -> Vec<&'a str> {
        self.frames.iter().map(|[_, file]| *file).collect()
    }

    fn lines(&self) -> impl Iterator<Item = &'a str> {
        let is_own = |frame: &[&str; 2]| origin(frame) < Origin::StandardLibrary;
        let call = self.frames.iter().position(is_own).and_then(|index| index.checked_sub(1));
        let own = self.frames.iter().filter(move |frame| is_own(frame)).take(FRAMES_MAX).flatten();
        [self.heading].into_iter().chain(call.map(|index| self.frames[index][0])).chain(own.copied())
    }
}

fn is_heading(line: &str) -> bool {
    line.starts_with("goroutine ") && line.ends_with("]:")
}

const HEADING: &str = "output, without the goroutines and frames of Go's library";
const ERRORS: [&str; 3] =
    ["panic: test timed out", "fatal error: all goroutines are asleep", "SIGQUIT: quit"];
/// A deadlock has several goroutines, and the report should have space for all of them.
const FRAMES_MAX: usize = 4;
/// Enough for five goroutines.
const LINES_MAX: usize = 48;

#[cfg(test)]
mod tests {
    const DUMP: &str = "=== RUN   TestPool
panic: test timed out after 1m48s
\trunning tests:
goroutine 5 [running]:
testing.(*M).startAlarm.func1()
\t/go/src/testing/testing.go:2802 +0x34b
created by time.goFunc
\t/go/src/time/sleep.go:215 +0x2d
goroutine 1 [chan receive]:
testing.(*M).Run(0xc000)
\t/go/src/testing/testing.go:2443 +0x6ac
shop.TestMain(0xc000)
\t/app/main_test.go:6 +0x25
goroutine 2 [select]:
go.uber.org/zap.flush()
\t/root/go/pkg/mod/go.uber.org/zap@v1.2.0/flush.go:9 +0x25
goroutine 3 [IO wait]:
net/http.(*conn).serve(0xc000)
\t/go/src/net/http/server.go:9 +0x25
goroutine 6 [chan receive]:
shop.work(0xc001)
\t/app/idle.go:3 +0x25
goroutine 7 [chan receive]:
shop.work(0xc002)
\t/app/idle.go:3 +0x25
goroutine 4 [sync.Mutex.Lock]:
internal/sync.runtime_SemacquireMutex(0x0)
\t/go/src/runtime/sema.go:95 +0x25
sync.(*Mutex).Lock(...)
\t/go/src/sync/mutex.go:46
shop.(*Pool).Close(0xc000)
\t/app/pool.go:12 +0x25
testing.tRunner(0xc000)
\t/go/src/testing/testing.go:2036 +0xea
exit status 2";

    #[test]
    fn the_goroutines_of_the_tested_module_come_first() {
        let expected = [
            "panic: test timed out after 1m48s",
            "\trunning tests:",
            "goroutine 4 [sync.Mutex.Lock]:",
            "sync.(*Mutex).Lock(...)",
            "shop.(*Pool).Close(0xc000)",
            "\t/app/pool.go:12 +0x25",
            "goroutine 6 [chan receive]:",
            "shop.work(0xc001)",
            "\t/app/idle.go:3 +0x25",
            "\t.. and 1 more with this stack",
            "goroutine 2 [select]:",
            "go.uber.org/zap.flush()",
            "\t/root/go/pkg/mod/go.uber.org/zap@v1.2.0/flush.go:9 +0x25",
        ];
        let lines: Vec<&str> = DUMP.lines().collect();
        assert_eq!(super::excerpt(&lines).unwrap().1, expected);
        assert_eq!(super::excerpt(&lines[..13]), None);
        assert_eq!(super::excerpt(&lines[2..]), None);
    }
}
