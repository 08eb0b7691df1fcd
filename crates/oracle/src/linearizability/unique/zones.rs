//! Finds calls whose times contradict the order within a chain, or every order of the chains.

use super::values::{Evidence, INITIAL, Moment, Values};

/// The times of a chain. One chain can precede another only if its last invocation precedes the other's first return.
pub(super) struct Zone {
    pub(super) head: usize,
    /// [`Moment::NEVER`] if the chain is optional.
    pub(super) first_return: Moment,
    pub(super) last_invocation: Moment,
    /// The last value.
    tail: usize,
}

/// Returns the zones in the order of their first returns. Without mismatches, `Ok` means linearizable.
pub(super) fn check(values: &Values) -> Result<Vec<Zone>, Evidence> {
    let mut zones = values.heads().map(|head| zone(values, head)).collect::<Result<Vec<_>, _>>()?;
    zones.sort_unstable_by_key(|zone| (zone.first_return, zone.last_invocation));
    check_pairs(&zones)?;
    check_overwrites(values, &zones)?;
    Ok(zones)
}

/// Checks the order within a chain.
fn zone(values: &Values, head: usize) -> Result<Zone, Evidence> {
    let mut zone = Zone { head, first_return: Moment::NEVER, last_invocation: Moment::START, tail: head };
    // The value to which the last invocation belongs.
    let mut last_invoked = head;
    for id in values.chain(head) {
        let value = &values.by_id[id];
        let written = values.earliest_write(id);
        if value.first_return < written {
            return Err(Evidence::new(&[value.first_return, written], values.start_before(id)));
        }
        if value.first_return < zone.last_invocation {
            let moments = [value.first_return, zone.last_invocation];
            return Err(Evidence::new(&moments, values.start_before(last_invoked)));
        }
        let next_write = value.successor.map_or(Moment::START, |next| values.earliest_write(next));
        let held_until = value.last_invocation.max(next_write);
        let mismatch = values.overwrite_deadline(id, value.first_return);
        if mismatch < held_until {
            // Without the overwriter, the mismatch alone would look wrong.
            let mut moments = vec![value.first_return, mismatch, held_until];
            moments.extend(values.overwriter(id, mismatch));
            return Err(Evidence::new(&moments, values.start_before(id)));
        }
        if value.last_invocation > zone.last_invocation {
            zone.last_invocation = value.last_invocation;
            last_invoked = id;
        }
        zone.first_return = zone.first_return.min(value.first_return);
        zone.tail = id;
    }
    Ok(zone)
}

/// Finds two chains of which neither can precede the other. Every longer cycle of chains contains such a pair.
fn check_pairs(zones: &[Zone]) -> Result<(), Evidence> {
    // For each prefix of `zones`, its zone with the last invocation.
    let mut latest: Vec<&Zone> = Vec::with_capacity(zones.len());
    for (index, zone) in zones.iter().enumerate() {
        let preceding = zones[..index].partition_point(|other| other.first_return < zone.last_invocation);
        if let Some(other) = latest[..preceding].last()
            && zone.first_return < other.last_invocation
        {
            let moments =
                [other.first_return, other.last_invocation, zone.first_return, zone.last_invocation];
            return Err(Evidence::new(&moments, INITIAL));
        }
        let later = latest.last().filter(|other| other.last_invocation > zone.last_invocation);
        latest.push(later.copied().unwrap_or(zone));
    }
    Ok(())
}

/// Finds a mismatch on the last value of a chain, although no call can have overwritten that value in time.
fn check_overwrites(values: &Values, zones: &[Zone]) -> Result<(), Evidence> {
    // For each suffix of `zones`, the two earliest invocations of its first writes.
    let mut earliest = vec![[Moment::NEVER; 2]; zones.len() + 1];
    for (index, zone) in zones.iter().enumerate().rev() {
        let [first, second] = earliest[index + 1];
        let written = values.earliest_write(zone.head);
        earliest[index] = [first.min(written), second.min(first.max(written))];
    }
    for zone in zones {
        let tail = &values.by_id[zone.tail];
        let mismatch = values.overwrite_deadline(zone.tail, tail.first_return);
        if mismatch == Moment::NEVER {
            continue;
        }
        let [first, second] =
            earliest[zones.partition_point(|other| other.first_return <= zone.last_invocation)];
        let other_chain = if first == values.earliest_write(zone.head) { second } else { first };
        let pending = tail.pending_successors.iter().map(|&next| values.earliest_write(next));
        if pending.chain([other_chain]).all(|overwritten| mismatch < overwritten) {
            return Err(Evidence::new(&[tail.first_return, mismatch], values.start_before(zone.tail)));
        }
    }
    Ok(())
}
