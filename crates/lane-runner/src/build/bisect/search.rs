//! A binary search among commits, some of which cannot be judged.

use std::ops::RangeInclusive;

/// The verdict on a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    Good,
    Bad,
    /// The commit does not build, or the lane does not run there.
    Unknown,
}

impl Judgement {
    /// The verdict in words.
    pub(super) fn word(self) -> &'static str {
        match self {
            Self::Good => "same transcript",
            Self::Bad => "different transcript",
            Self::Unknown => "no transcript",
        }
    }
}

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// The last commit is good: nothing changed.
    NotBad,
    /// The first bad commit.
    At(usize),
    /// The first bad commit is in this range. All but the last commit in it cannot be judged.
    Among(RangeInclusive<usize>),
}

/// Searches `count` commits for the first bad one. The commit before them is good. Judges each commit at most once.
pub(super) fn search<E>(
    count: usize,
    mut judge: impl FnMut(usize) -> Result<Judgement, E>,
) -> Result<Found, E> {
    let mut bad = count - 1;
    match judge(bad)? {
        Judgement::Good => return Ok(Found::NotBad),
        Judgement::Bad => {}
        Judgement::Unknown => return Ok(Found::Among(0..=bad)),
    }
    // All commits below `start` are good, or lie before a good one.
    let mut start = 0;
    let mut unknown = vec![false; count];
    loop {
        let middle = start + (bad - start) / 2;
        // The commit nearest to the middle that is not known to be `Unknown`.
        let open = (start..bad).filter(|at| !unknown[*at]);
        let Some(at) = open.min_by_key(|at| at.abs_diff(middle)) else {
            return Ok(if start == bad { Found::At(bad) } else { Found::Among(start..=bad) });
        };
        match judge(at)? {
            Judgement::Good => start = at + 1,
            Judgement::Bad => bad = at,
            Judgement::Unknown => unknown[at] = true,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Found, Judgement, search};

    /// `g` is good, `b` is bad, `?` cannot be judged.
    fn check(commits: &str, expected: &Found) -> usize {
        let mut judged = 0;
        let found = search(commits.len(), |at| {
            judged += 1;
            Ok::<_, ()>(match commits.as_bytes()[at] {
                b'g' => Judgement::Good,
                b'b' => Judgement::Bad,
                _ => Judgement::Unknown,
            })
        });
        assert_eq!(found.as_ref(), Ok(expected), "{commits}");
        judged
    }

    #[test]
    fn first_bad_commit_is_found_at_any_index() {
        for count in 1..20 {
            for first_bad in 0..count {
                let commits = "g".repeat(first_bad) + &"b".repeat(count - first_bad);
                let judged = check(&commits, &Found::At(first_bad));
                assert!(judged <= 2 + count.ilog2() as usize, "{commits}: {judged}");
            }
        }
    }

    #[test]
    fn untestable_commits_are_skipped() {
        check("g?gbb", &Found::At(3));
        check("ggg??b", &Found::Among(3..=5));
        check("??b??b", &Found::Among(0..=2));
        check("?g?b?b", &Found::Among(2..=3));
        check("gg?", &Found::Among(0..=2));
        check("ggg", &Found::NotBad);
    }
}
