//! Runs measurements in rounds. The order alternates, so that a drift in the machine's speed favours no peer.

use std::io;
use std::process::{Command, Stdio};

/// The indices `0..count` in the order of `round`: ascending in even rounds, descending in odd ones.
pub fn order(round: usize, count: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |step| if round.is_multiple_of(2) { step } else { count - 1 - step })
}

/// Calls `measure` with each round and subject. Returns the results by subject, then by round, or the first error.
pub fn run<S, T, E>(
    rounds: usize,
    subjects: &[S],
    mut measure: impl FnMut(usize, &S) -> Result<T, E>,
) -> Result<Vec<Vec<T>>, E> {
    let mut results: Vec<Vec<T>> = subjects.iter().map(|_| Vec::new()).collect();
    for round in 0..rounds {
        for index in order(round, subjects.len()) {
            results[index].push(measure(round, &subjects[index])?);
        }
    }
    Ok(results)
}

/// Runs a measurement's process and returns the last line of its output.
///
/// If the process fails, the error has `name`, the exit status and the standard error.
pub fn last_line(name: &str, command: &mut Command) -> io::Result<String> {
    let output = command.stdin(Stdio::null()).output()?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        return Err(io::Error::other(format!("{name}: {}, {}", output.status, stderr.trim())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).lines().last().unwrap_or_default().to_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn odd_rounds_run_in_reverse() {
        let mut calls = 0..;
        let results = super::run(3, &["a", "b"], |_, _| calls.next().ok_or(()));
        assert_eq!(results, Ok(vec![vec![0, 3, 4], vec![1, 2, 5]]));
    }
}
