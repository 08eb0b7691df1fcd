//! `roll`, `chop` and `migrate`: print or run a plan.

use std::fs;
use std::io::Write;

use serde_json::json;

use super::play::chain;
use super::preflight::{check_space, check_writable};
use super::snapshots::HOW_TO_CHECK;
use super::{Failed, Outcome, Output, PierArgs, human_bytes, print_json, print_message};
use crate::vere::maintain::{
    ChopOptions, Plan, RollOptions, SnapshotClaim, Step, plan_chop, plan_migrate, plan_next_epoch, plan_roll,
};
use crate::vere::{Access, Pier};
use samestep_lmdb_log::{Layout, WriteOptions};

#[derive(Debug, clap::Args)]
struct ChangeArgs {
    #[command(flatten)]
    pier: PierArgs,
    /// Print the steps, and run none of them.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct RollArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// The last event in the live snapshot. Needed only if the command cannot read it from the snapshot.
    #[arg(long, value_name = "EVENT")]
    snapshot_at: Option<u64>,
    /// Address space that LMDB maps, in bytes. Also the maximum size of a data file.
    #[arg(long, value_name = "BYTES", default_value_t = WriteOptions::default().map_bytes)]
    lmdb_map_size: usize,
}

#[derive(Debug, clap::Args)]
pub(super) struct ChopArgs {
    #[command(flatten)]
    change: ChangeArgs,
    /// The number of epochs to keep, counted from the newest.
    ///
    /// Later replays depend on the snapshot of the oldest kept epoch. Check it first with `verify --replay --serf PROGRAM`.
    #[arg(long, default_value_t = 2)]
    keep: usize,
}

pub(super) fn run_roll(args: &RollArgs) -> Result<Outcome, Failed> {
    let pier = args.change.open()?;
    let plan = plan_roll(&pier, args.options())?;
    args.change.run(&pier, &plan)?;
    args.change.report(plan.steps())
}

pub(super) fn run_chop(args: &ChopArgs) -> Result<Outcome, Failed> {
    let pier = args.change.open()?;
    let plan = plan_chop(&pier, ChopOptions { keep: args.keep })?;
    if plan.steps().iter().any(|step| matches!(step, Step::Rename { .. })) {
        print_message(format_args!("the contents of the kept snapshots were not checked: {HOW_TO_CHECK}"));
    }
    print_removed_links(&plan);
    print_old_chop(&pier);
    args.change.run(&pier, &plan)?;
    args.change.report(plan.steps())
}

/// Prints the links to epochs and data files that a chop removes. Their targets remain, and still use space.
fn print_removed_links(plan: &Plan) {
    let dirs = plan.removed().filter(|path| !path.is_symlink());
    let deleted: Vec<_> = dirs.filter_map(|dir| fs::canonicalize(dir).ok()).collect();
    for epoch in plan.removed() {
        let link = if epoch.is_symlink() { epoch.clone() } else { epoch.join(Layout::VERE.data_file) };
        if link.is_symlink()
            && let Ok(target) = fs::canonicalize(&link)
            && !deleted.iter().any(|dir| target.starts_with(dir))
        {
            let (link, target) = (link.display(), target.display());
            print_message(format_args!("`chop` removes only the link {link}: its data remains in {target}"));
        }
    }
}

/// Prints the size of the events that Vere 2.x chopped. They remain, because the log has no other copy of them.
fn print_old_chop(pier: &Pier) {
    let dir = pier.log_dir().join("chop");
    let Ok(entries) = fs::read_dir(&dir) else { return };
    let bytes: u64 = entries.filter_map(|entry| Some(fs::metadata(entry.ok()?.path()).ok()?.len())).sum();
    if bytes > 0 {
        print_message(format_args!(
            "`chop` keeps {}, with {} of older events from a chop by Vere 2.x: \
             to free that space, move its files to another disk",
            dir.display(),
            human_bytes(bytes)
        ));
    }
}

pub(super) fn run_migrate(args: &RollArgs) -> Result<Outcome, Failed> {
    let mut pier = args.change.open()?;
    let migration = plan_migrate(&pier, args.options())?;
    args.change.run(&pier, &migration)?;
    let roll = if args.change.dry_run {
        match plan_next_epoch(&pier, args.options()) {
            Ok(plan) => plan,
            // The exit code says whether the log can be migrated.
            Err(error) => {
                print_message(format_args!("no new epoch can start: {}", chain(&error)));
                return args.change.show(migration.steps());
            }
        }
    } else {
        pier.reload()?;
        plan_roll(&pier, args.options())?
    };
    args.change.run(&pier, &roll)?;
    let mut steps = migration.steps().to_vec();
    // Before the migration has run, both plans remove the leftovers of an interrupted roll.
    steps.extend(roll.steps().iter().filter(|step| !migration.steps().contains(step)).cloned());
    args.change.report(&steps)
}

impl RollArgs {
    fn options(&self) -> RollOptions {
        let snapshot = self.snapshot_at.map_or(SnapshotClaim::InFile, SnapshotClaim::OfEvent);
        RollOptions { snapshot, write: WriteOptions { map_bytes: self.lmdb_map_size } }
    }
}

impl ChangeArgs {
    /// Opens the pier for writing, or for reading with --dry-run.
    fn open(&self) -> Result<Pier, Failed> {
        self.pier.open(if self.dry_run { Access::Read } else { Access::Write })
    }

    /// Prints and runs the steps of `plan`. With --dry-run, only checks that the disk allows them.
    fn run(&self, pier: &Pier, plan: &Plan) -> Result<(), Failed> {
        check_writable(pier, plan)?;
        if self.dry_run {
            return check_space(pier, plan);
        }
        plan.run(pier, |step| {
            if !self.pier.json {
                // The step runs, even if it cannot be printed.
                let _printed = writeln!(Output, "{step}");
            }
        })?;
        Ok(())
    }

    /// Prints all steps of the command, unless [`Self::run`] has printed them.
    fn report(&self, steps: &[Step]) -> Result<Outcome, Failed> {
        if steps.is_empty() && !self.pier.json {
            writeln!(Output, "nothing to do")?;
        }
        self.show(steps)
    }

    /// Prints the steps as JSON, or those that a run without --dry-run would perform.
    fn show(&self, steps: &[Step]) -> Result<Outcome, Failed> {
        if self.pier.json {
            let steps: Vec<String> = steps.iter().map(ToString::to_string).collect();
            print_json(&json!({ "is_done": !self.dry_run, "steps": steps }))?;
        } else if self.dry_run {
            for step in steps {
                writeln!(Output, "would {step}")?;
            }
        }
        Ok(Outcome::Sound)
    }
}
