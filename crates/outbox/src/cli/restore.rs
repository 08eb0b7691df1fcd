//! The subcommand `restore`.

use std::path::PathBuf;
use std::process::ExitCode;

use super::address::parse_member;
use super::failure::Failure;
use super::serve::SegmentSize;
use super::text::{print, with_progress};
use crate::{Cluster, Options, Outbox};

/// Make a new outbox or cluster from a backup, or from the directory of a stopped server
///
/// Changes after the state of SOURCE are lost, and the tokens of lost events are refused. If a cluster has lost its
/// majority permanently, stop all its nodes and restore from the directory of a survivor. SOURCE stays usable.
///
/// From a corrupt directory, the command keeps every readable record, and lists the losses. It then exits with 3 if
/// anything is lost.
#[derive(clap::Args)]
pub(super) struct Arguments {
    /// A file that `backup` wrote, or the directory of a stopped server
    source: PathBuf,
    /// The directory of the new outbox. It must be empty or absent
    #[arg(long)]
    directory: PathBuf,
    /// Make the outbox the only node of a new cluster. Afterwards, `set-members` adds empty nodes
    #[arg(long, value_name = "ID=HOST:PORT", value_parser = parse_member)]
    founder: Option<(u64, String)>,
    #[command(flatten)]
    segment: SegmentSize,
}

impl Arguments {
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        let mut options = Options::default().segment_bytes(self.segment.segment_bytes);
        if let Some((id, address)) = self.founder.clone() {
            // A restore neither listens nor connects, so it needs no port and no secret.
            options = options.cluster(Cluster::new(id, 0, []).founders([(id, address)]));
        }
        let restore = Outbox::restore(self.source, self.directory, options);
        let restored = with_progress(restore, || "the restore copies the pending events".into()).await?;
        print(&restored)?;
        if self.founder.is_some() {
            print("This node is a whole cluster. Restore no other node: add empty ones with `set-members`.")?;
        }
        Ok(if restored.has_loss { ExitCode::from(EXIT_LOSS) } else { ExitCode::SUCCESS })
    }
}

/// The new outbox is usable, but lacks changes that the source had.
const EXIT_LOSS: u8 = 3;
