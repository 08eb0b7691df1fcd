//! The bytes of commands, events and the parts of snapshots. Logs and snapshots store them, so they must never change.

/// An action on one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action<'a> {
    /// Reads the value.
    Get,
    /// Removes the key.
    Delete,
    /// Sets a value that never expires.
    Set(&'a [u8]),
    /// Sets a value that expires. In a command, the number is its lifetime in milliseconds. In a snapshot, it is the
    /// deadline in milliseconds since 1970.
    SetExpiring(&'a [u8], u64),
}

/// Encodes an operation: the kind of the action, the length of the key, the key, and the action's fields.
pub fn encode(key: &[u8], action: Action<'_>) -> Vec<u8> {
    let (kind, millis, value) = match action {
        Action::Delete => (0, None, &[][..]),
        Action::Set(value) => (1, None, value),
        Action::SetExpiring(value, millis) => (2, Some(millis.to_le_bytes()), value),
        Action::Get => (3, None, &[][..]),
    };
    [&[kind][..], &len_of(key), key, millis.as_slice().as_flattened(), value].concat()
}

/// The key and the action of an operation. The payload of each event is a [`Action::Set`] or a [`Action::Delete`].
pub fn decode(operation: &[u8]) -> Option<(&[u8], Action<'_>)> {
    let (kind, rest) = operation.split_first()?;
    let (key, rest) = split_field(rest)?;
    let action = match kind {
        0 => Action::Delete,
        1 => Action::Set(rest),
        2 => rest
            .split_first_chunk()
            .map(|(millis, value)| Action::SetExpiring(value, u64::from_le_bytes(*millis)))?,
        3 => Action::Get,
        _ => return None,
    };
    Some((key, action))
}

/// Joins operations into one command.
pub fn batch(operations: &[Vec<u8>]) -> Vec<u8> {
    let mut command =
        Vec::with_capacity(1 + operations.iter().map(|operation| 4 + operation.len()).sum::<usize>());
    command.push(BATCH);
    for operation in operations {
        command.extend(len_of(operation));
        command.extend(operation);
    }
    command
}

/// The operations of a command, which is a batch or a single operation.
pub fn split(command: &[u8]) -> impl Iterator<Item = &[u8]> {
    let batch = command.strip_prefix(&[BATCH]);
    let fields = std::iter::successors(batch.and_then(split_field), |(_, rest)| split_field(rest));
    fields.map(|(operation, _)| operation).chain(batch.is_none().then_some(command))
}

fn len_of(field: &[u8]) -> [u8; 4] {
    u32::try_from(field.len()).expect("a request has at most 1 MiB").to_le_bytes()
}

/// Returns the field at the start of `bytes`, which begins with its length, and the rest.
fn split_field(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (len, rest) = bytes.split_first_chunk()?;
    rest.split_at_checked(u32::from_le_bytes(*len) as usize)
}

const BATCH: u8 = 4;
