//! A diagnosis in words, with the commands that reproduce it.

use std::fmt::Write as _;

use samestep_blame::Findings;

use crate::plan::factor::{Factor, Override};
use crate::plan::variation::Variation;
use crate::report::{LaneReport, Setting, WRITES};
use crate::verdict::Divergence;
use crate::verdict::diagnosis::{Cause, Diagnosis};
use crate::verdict::simulation::Simulation;

/// The cause in one line.
fn sentence(cause: &Cause) -> String {
    let join = |factors: &[Factor], word: &str| {
        factors.iter().map(|factor| factor.phrase()).collect::<Vec<_>>().join(word)
    };
    match cause {
        Cause::Each { factors } => format!("differs with {}", join(factors, ", and also with ")),
        Cause::Together { factors } => format!("differs with {} together", join(factors, " and ")),
        Cause::NothingVaried { .. } | Cause::NotReproduced => {
            "differs with nothing varied: hash order, threads, a clock or randomness".to_owned()
        }
        Cause::Unknown { why } => format!("unknown, because a further run {why}"),
    }
}

/// The kinds of the sources in one line.
fn sentence_of_sources(findings: &Findings) -> String {
    let mut kinds: Vec<String> = Vec::new();
    for kind in findings.sources().map(|source| source.kind.to_string()) {
        if !kinds.contains(&kind) {
            kinds.push(kind);
        }
    }
    format!("differs with {}", kinds.join(", and also with "))
}

fn write_sources(findings: Option<&Findings>, text: &mut String) {
    for line in findings.map_or_default(Findings::lines) {
        writeln!(text, "    {line}").expect(WRITES);
    }
}

/// The cause, its evidence, and two commands whose outputs differ. The lines are indented. `None` without a diagnosis.
pub(crate) fn explain(divergence: &Divergence, lane: &LaneReport, setting: &Setting) -> Option<String> {
    match divergence.simulated() {
        Some(simulated) => Some(explain_simulated(simulated, divergence, lane, setting)),
        None => Some(explain_native(divergence.diagnosis.as_ref()?, divergence, lane, setting)),
    }
}

fn explain_simulated(
    diagnosis: &Diagnosis,
    divergence: &Divergence,
    lane: &LaneReport,
    setting: &Setting,
) -> String {
    let Diagnosis { base, other, run_count, cause } = diagnosis;
    let factors = cause.factors();
    let native = divergence.diagnosis.as_ref().map(|native| &native.cause);
    let calls = divergence.sources.as_ref().filter(|it| it.sources().any(|source| source.kind.is_call()));
    // A node draws hash seeds and other random bytes from one stream, and has one date for all clocks.
    let is_coarse = factors.iter().all(|factor| matches!(factor, Factor::Date | Factor::RandomBytes));
    let headline = calls.filter(|_| is_coarse).map_or_else(|| sentence(cause), sentence_of_sources);
    let mut text = format!("  cause: {headline}");
    let native_factors = native.map_or(&[][..], Cause::factors);
    for factor in native_factors.iter().filter(|factor| !factors.contains(factor)) {
        write!(text, ", and also with {}", factor.phrase()).expect(WRITES);
    }
    let explains_native = factors.iter().any(|factor| factor.changes_natively());
    if matches!(native, Some(Cause::NothingVaried { .. } | Cause::NotReproduced)) && !explains_native {
        text.push_str(", and native runs differ with nothing varied");
    }
    text.push('\n');
    write_values(
        factors,
        &[base, other].map(|iteration| setting.surroundings(*iteration).simulated()),
        &mut text,
    );
    writeln!(text, "    found and confirmed in {run_count} simulated runs").expect(WRITES);
    write_sources(calls, &mut text);
    let show = |factors| {
        setting.show(&lane.name, lane.seed, &format!("{base} --simulated"), &Override::all(factors, *other))
    };
    writeln!(
        text,
        "  these commands reproduce both outputs exactly:\n    {}\n    {}",
        show(&[]),
        show(factors)
    )
    .expect(WRITES);
    text
}

fn write_values(factors: &[Factor], [left, right]: &[Variation; 2], text: &mut String) {
    for factor in factors {
        writeln!(text, "    {}: {} / {}", factor.label(), left.value(*factor), right.value(*factor))
            .expect(WRITES);
    }
}

fn explain_native(
    diagnosis: &Diagnosis,
    divergence: &Divergence,
    lane: &LaneReport,
    setting: &Setting,
) -> String {
    let Diagnosis { base, other, run_count, cause } = diagnosis;
    let show = |iteration: u32, factors: &[Factor]| {
        setting.show(&lane.name, lane.seed, &iteration.to_string(), &Override::all(factors, *other))
    };
    let sides @ [left, right] = &[base, other].map(|iteration| setting.surroundings(*iteration));
    let sources = divergence.sources.as_ref();
    let headline =
        sources.filter(|_| cause.factors().is_empty()).map_or_else(|| sentence(cause), sentence_of_sources);
    let mut text = format!("  cause: {headline}\n");
    let commands = match cause {
        Cause::Each { factors } | Cause::Together { factors } => {
            write_values(factors, sides, &mut text);
            writeln!(text, "    found and confirmed in {run_count} further runs").expect(WRITES);
            [show(*base, &[]), show(*base, factors)]
        }
        Cause::NothingVaried { taken } => {
            if sources.is_none() {
                text.push_str("    two further runs with equal conditions and paths differed\n");
            }
            let is_other = Factor::native()
                .all(|factor| taken.contains(&factor) || left.value(factor) == right.value(factor));
            let command = if is_other { show(*other, &[]) } else { show(*base, taken) };
            [command.clone(), command]
        }
        Cause::NotReproduced => {
            writeln!(
                text,
                "    {run_count} further runs of both iterations agreed, one at a time: the mismatch is rare, \
                 or needs runs in parallel"
            )
            .expect(WRITES);
            [show(*base, &[]), show(*other, &[])]
        }
        Cause::Unknown { .. } => [show(*base, &[]), show(*other, &[])],
    };
    write_sources(sources, &mut text);
    let is_unexplained = matches!(cause, Cause::NothingVaried { .. } | Cause::NotReproduced);
    match divergence.simulation.as_ref().filter(|_| is_unexplained && sources.is_none()) {
        Some(Simulation::Agreed { run_count, .. }) => writeln!(
            text,
            "    {run_count} simulated runs agreed: look for elapsed time, process ids, or a race between two system \
             calls"
        ),
        Some(Simulation::Unavailable { why }) => writeln!(text, "    simulated runs can tell these apart, but {why}"),
        _ => Ok(()),
    }
    .expect(WRITES);
    let hint = if is_unexplained { " (it may take several tries)" } else { "" };
    let [first, second] = commands;
    writeln!(
        text,
        "  to reproduce it, compare the output of these commands{hint}:\n    {first}\n    {second}"
    )
    .expect(WRITES);
    text
}
