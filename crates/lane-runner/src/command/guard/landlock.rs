//! Denies writes to the original with Landlock, which needs no privilege. See landlock(7).

use std::fs;
use std::path::Path;

use landlock::{
    ABI, AccessFs, CompatLevel, Compatible as _, Ruleset, RulesetAttr as _, RulesetCreated,
    RulesetCreatedAttr as _, RulesetError, path_beneath_rules,
};
use samestep_replay_traits::LaneError;

use crate::command::guard::Paths;

pub(super) fn is_available() -> bool {
    ruleset().is_ok()
}

/// Denies this process and its children all writes below the original.
///
/// A rule can only allow a whole tree, so the rules allow each tree beside the path to the original. As a side effect,
/// the directories on that path accept no new entries.
pub(super) fn deny_writes(paths: &Paths<'_>) -> Result<(), LaneError> {
    let entries = paths.original.ancestors().skip(1).flat_map(fs::read_dir).flatten().flatten();
    // A rule for a link would apply to its target, which may be the original.
    let is_beside = |path: &Path| !paths.original.starts_with(path) && !path.is_symlink();
    let beside = entries.map(|entry| entry.path()).filter(|path| is_beside(path));
    let own = paths.stage.into_iter().chain([paths.run]).map(Path::to_owned);
    let allowed = beside.chain(paths.targets.iter().cloned()).chain(own);
    ruleset()?.add_rules(path_beneath_rules(allowed, AccessFs::from_write(ABI::V3)))?.restrict_self()?;
    Ok(())
}

/// Version 1 would deny every rename between directories. Version 3 adds truncation.
fn ruleset() -> Result<RulesetCreated, RulesetError> {
    Ruleset::default()
        .set_compatibility(CompatLevel::HardRequirement)
        .handle_access(AccessFs::from_write(ABI::V2))?
        .set_compatibility(CompatLevel::BestEffort)
        .handle_access(AccessFs::from_write(ABI::V3))?
        .create()
}
