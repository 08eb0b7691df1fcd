//! A failure with the facts that its public text does not keep.

use crate::failure::Failure;
use crate::kernel::NodeId;

#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) failure: Failure,
    /// The node whose error this is, and that error without the node's name.
    pub(crate) origin: Option<(NodeId, String)>,
    /// The cause, if the reporter knows more than the text says.
    pub(crate) cause: Option<String>,
    /// The message that earlier releases gave this failure. Entries of `x-samestep.known` still match it.
    pub(crate) former_message: Option<String>,
}

impl Record {
    /// The error of the member `name`.
    pub(crate) fn of_member(node: Option<NodeId>, name: &str, error: String) -> Self {
        let failure = Failure::Error { message: format!("{name}: {error}") };
        Self { failure, origin: node.map(|node| (node, error)), cause: None, former_message: None }
    }
}

impl From<Failure> for Record {
    fn from(failure: Failure) -> Self {
        Self { failure, origin: None, cause: None, former_message: None }
    }
}
