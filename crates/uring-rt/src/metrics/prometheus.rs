//! Formats counters in the Prometheus text format.

use std::collections::BTreeMap;
use std::fmt::{Display, Write as _};

use super::io_devices;
use crate::base::histogram::Histogram;
use crate::shard::run_queues::QueueStats;
use crate::shard::stats::ShardStats;
use crate::sys::RingStats;

/// Returns the counters of several shards as one page in the Prometheus text format, version 0.0.4. `shards`
/// contains the name and the counters of each shard. Names must be unique, as they become the label `shard`.
/// If several task queues of a shard have the same name, the page reports their sum.
///
/// See <https://prometheus.io/docs/instrumenting/exposition_formats/>. Metric names begin with `samestep_uring_`.
/// Durations are in seconds. The upper bound of each histogram bucket is 1 ns below a power of two, because the counts
/// are exact there.
pub fn prometheus_page<'a>(shards: impl IntoIterator<Item = (&'a str, &'a ShardStats)>) -> String {
    let shards: Vec<_> = shards.into_iter().map(|(name, stats)| (label("shard", name), stats)).collect();
    let mut page = Page::default();
    for (name, help, read) in COUNTERS {
        page.family(name, Kind::Counter, help);
        for (shard, stats) in &shards {
            page.sample(name, shard, read(stats));
        }
    }
    for (name, help, read) in GAUGES {
        page.family(name, Kind::Gauge, help);
        for (shard, stats) in &shards {
            page.sample(name, shard, read(stats));
        }
    }
    let queues: Vec<_> = shards.iter().map(|(shard, stats)| (shard, queues_by_name(&stats.queues))).collect();
    for (name, kind, help, read) in OF_QUEUES {
        page.family(name, kind, help);
        for (shard, queues) in &queues {
            for queue in queues {
                page.sample(name, &format!("{shard},{}", label("queue", &queue.name)), read(queue));
            }
        }
    }
    for (name, kind, help, read) in OF_RINGS {
        page.family(name, kind, help);
        for (shard, stats) in &shards {
            for ring in &stats.rings {
                page.sample(name, &format!("{shard},{}", label("ring", ring.name)), read(ring));
            }
        }
    }
    let devices = shards.iter().map(|(shard, stats)| (shard.as_str(), &stats.io_devices[..]));
    io_devices::to_prometheus(devices, &mut page);
    histograms(&mut page, &shards);
    page.into_text()
}

impl ShardStats {
    /// Returns the counters of this shard in the Prometheus text format. The name `shard` becomes the label `shard` of
    /// each sample. For several shards on one page, use [`prometheus_page`](crate::prometheus_page).
    pub fn to_prometheus(&self, shard: &str) -> String {
        prometheus_page([(shard, self)])
    }
}

/// Joins the queues that have the same name, because a label must occur only once.
fn queues_by_name(queues: &[QueueStats]) -> Vec<QueueStats> {
    joined(
        queues,
        |queue| &queue.name,
        |sum, more| {
            sum.shares = sum.shares.saturating_add(more.shares);
            sum.run_ns += more.run_ns;
            sum.polls += more.polls;
            sum.ready += more.ready;
            if let (Some(sum), Some(more)) = (&mut sum.delay, &more.delay) {
                sum.merge(more);
            }
        },
    )
}

/// Adds each item to the first one with the same name.
pub(crate) fn joined<T: Clone>(all: &[T], name: fn(&T) -> &str, add: fn(&mut T, &T)) -> Vec<T> {
    let (mut joined, mut indices) = (Vec::<T>::with_capacity(all.len()), BTreeMap::new());
    for one in all {
        let index = *indices.entry(name(one)).or_insert(joined.len());
        match joined.get_mut(index) {
            Some(sum) => add(sum, one),
            None => joined.push(one.clone()),
        }
    }
    joined
}

/// Adds the histograms. A family without samples is left out, so the page has none if sampling is off.
fn histograms(page: &mut Page, shards: &[(String, &ShardStats)]) {
    if shards.iter().any(|(_, stats)| !stats.latencies.is_empty()) {
        let name = "operation_duration_seconds";
        page.family(name, Kind::Histogram, "Latency of sampled operations.");
        for (shard, stats) in shards {
            for of in &stats.latencies {
                page.histogram(name, &format!("{shard},{}", label("kind", of.kind.name())), &of.latency);
            }
        }
    }
    if shards.iter().any(|(_, stats)| stats.queues.iter().any(|queue| queue.delay.is_some())) {
        let name = "queue_delay_seconds";
        page.family(
            name,
            Kind::Histogram,
            "Time from the wake-up of a task to its next poll, for sampled tasks.",
        );
        for (shard, stats) in shards {
            for queue in queues_by_name(&stats.queues) {
                if let Some(delay) = &queue.delay {
                    page.histogram(name, &format!("{shard},{}", label("queue", &queue.name)), delay);
                }
            }
        }
    }
}

/// A page under construction, family by family.
#[derive(Default)]
pub(crate) struct Page(String);

/// The type of a family.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Counter,
    Gauge,
    Histogram,
}

impl Page {
    /// Begins a family. All its samples must follow, with the same name.
    pub(crate) fn family(&mut self, name: &str, kind: Kind, help: &str) {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let _ = writeln!(self.0, "# HELP {PREFIX}{name} {help}\n# TYPE {PREFIX}{name} {kind}");
    }

    /// Adds a sample. `labels` are made by [`label`] and joined by commas.
    pub(crate) fn sample(&mut self, name: &str, labels: &str, value: impl Display) {
        let _ = writeln!(self.0, "{PREFIX}{name}{{{labels}}} {value}");
    }

    /// The whole page.
    pub(crate) fn into_text(self) -> String {
        self.0
    }

    fn histogram(&mut self, name: &str, labels: &str, histogram: &Histogram) {
        let bucket = format!("{name}_bucket");
        for bits in BUCKET_BITS.step_by(2) {
            let labels = format!("{labels},le=\"{}\"", seconds((1 << bits) - 1));
            self.sample(&bucket, &labels, histogram.below_power(bits));
        }
        self.sample(&bucket, &format!("{labels},le=\"+Inf\""), histogram.count());
        self.sample(&format!("{name}_sum"), labels, seconds(histogram.sum_ns()));
        self.sample(&format!("{name}_count"), labels, histogram.count());
    }
}

/// A label and its value. Backslashes, quotes and line ends are escaped.
pub(crate) fn label(name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
    format!("{name}=\"{value}\"")
}

/// Seconds with nine decimals.
pub(crate) fn seconds(ns: u64) -> String {
    format!("{}.{:09}", ns / 1_000_000_000, ns % 1_000_000_000)
}

type Row<S> = (&'static str, &'static str, fn(&S) -> u64);
type KindRow<S> = (&'static str, Kind, &'static str, fn(&S) -> String);

const COUNTERS: [Row<ShardStats>; 26] = [
    ("turns_total", "Turns of the event loop.", |stats| stats.turns),
    ("parks_total", "Times the shard slept.", |stats| stats.parks),
    ("parks_spared_total", "Times spinning found work before a sleep.", |stats| stats.parks_spared),
    ("polls_total", "Task polls.", |stats| stats.polls),
    ("tasks_spawned_total", "Tasks spawned.", |stats| stats.tasks_spawned),
    ("preemptions_total", "Times a running task was asked to yield.", |stats| stats.preemptions),
    ("stalls_total", "Stalls of the event loop, if it is watched.", |stats| stats.stalls),
    ("timers_fired_total", "Timers fired.", |stats| stats.timers_fired),
    ("bell_rings_total", "Wake-ups from other threads.", |stats| stats.bell_rings),
    ("ring_messages_total", "Wake-ups by a message to the ring.", |stats| stats.ring_messages),
    ("operations_total", "Operations started.", |stats| stats.operations),
    ("operations_at_once_total", "Operations that ended in one plain system call.", |stats| {
        stats.operations_at_once
    }),
    ("completions_total", "Completions.", |stats| stats.completions),
    ("enters_total", "Calls of io_uring_enter.", |stats| stats.enters),
    ("enters_retried_total", "Calls of io_uring_enter that were repeated.", |stats| stats.enters_retried),
    ("orphans_total", "Operations whose future was dropped.", |stats| stats.orphans),
    ("cancels_total", "Operations cancelled.", |stats| stats.cancels),
    ("submissions_delayed_total", "Submissions that found the ring full.", |stats| stats.submissions_delayed),
    ("poll_enters_total", "Calls of io_uring_enter that polled a device.", |stats| stats.poll_enters),
    ("poll_completions_total", "Completions from polled devices.", |stats| stats.poll_completions),
    ("poll_refusals_total", "Operations that the device refused to poll.", |stats| stats.poll_refusals),
    ("overflows_total", "Times the completion queue was full.", |stats| stats.overflows),
    ("registered_operations_total", "Operations on registered memory.", |stats| stats.registered_operations),
    ("reads_shared_total", "Reads answered by another read of the same bytes.", |stats| stats.reads_shared),
    ("arena_misses_total", "Buffers from the heap because the arena was full.", |stats| stats.arena_misses),
    ("completions_unknown_total", "Completions that match no operation.", |stats| stats.completions_unknown),
];

const GAUGES: [Row<ShardStats>; 5] = [
    ("tasks", "Tasks.", |stats| stats.tasks as u64),
    ("timers", "Timers that are set.", |stats| stats.timers as u64),
    ("operations_in_flight", "Operations in flight.", |stats| stats.operations_in_flight as u64),
    ("arena_bytes_taken", "Arena bytes in use.", |stats| stats.arena_bytes_taken),
    ("receive_buffers_out", "Receive buffers in use.", |stats| stats.receive_buffers_out),
];

const OF_QUEUES: [KindRow<QueueStats>; 4] = [
    ("queue_run_seconds_total", Kind::Counter, "Run time with others ready.", |queue| seconds(queue.run_ns)),
    ("queue_polls_total", Kind::Counter, "Task polls of the queue.", |queue| queue.polls.to_string()),
    ("queue_ready", Kind::Gauge, "Tasks that are ready to run.", |queue| queue.ready.to_string()),
    ("queue_shares", Kind::Gauge, "Shares of the queue.", |queue| queue.shares.to_string()),
];

const OF_RINGS: [KindRow<RingStats>; 5] = [
    ("ring_enters_total", Kind::Counter, "Calls of io_uring_enter, by ring.", |ring| ring.enters.to_string()),
    ("ring_submissions_total", Kind::Counter, "Submissions to the kernel, by ring.", |ring| {
        ring.submissions.to_string()
    }),
    ("ring_completions_total", Kind::Counter, "Completions, by ring.", |ring| ring.completions.to_string()),
    ("ring_in_flight", Kind::Gauge, "Operations in flight, by ring.", |ring| ring.in_flight.to_string()),
    ("ring_backlog", Kind::Gauge, "Submissions that wait for a free entry.", |ring| ring.backlog.to_string()),
];

const PREFIX: &str = "samestep_uring_";
/// Buckets end just below every second power of two nanoseconds in this range, from 1 us to 1 min.
const BUCKET_BITS: std::ops::RangeInclusive<u32> = 10..=36;

#[cfg(test)]
mod tests {
    use super::label;

    #[test]
    fn label_values_are_escaped() {
        assert_eq!(label("name", "a\\b\"c\nd"), "name=\"a\\\\b\\\"c\\nd\"");
    }
}
