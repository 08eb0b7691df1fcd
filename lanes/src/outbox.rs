//! The lane of samestep-outbox: an embedded outbox on real files, with its own threads.
//!
//! Tokens and files contain random numbers of the operating system, so the transcript has neither.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use samestep_lanes_scenario::{Random, Scenario};
use samestep_outbox::{Error, Options, Origin, Outbox, ProducerId, Published, Refusal};
use samestep_provider_traits::{RandomProvider, SeededRandom};
use samestep_replay_traits::{Event, LaneContext, LaneError, Transcript};

pub(crate) const EMBEDDED: Random = Random(Scenario {
    name: "outbox/embedded",
    about: "random calls, restarts, backups and restores: each subscriber gets each event of its topic in order",
    run: embedded,
});

/// An outbox, and the events that it must deliver.
struct Subject {
    outbox: Outbox,
    directory: PathBuf,
    random: SeededRandom,
    /// The payloads of each topic.
    published: BTreeMap<&'static str, Vec<Vec<u8>>>,
    /// The number of acknowledged events, by topic and subscriber.
    acknowledged: BTreeMap<(&'static str, &'static str), usize>,
    /// The highest number of the producer.
    number: u64,
}

fn embedded(context: &LaneContext, transcript: &mut Transcript) -> Result<(), LaneError> {
    tokio::runtime::Builder::new_current_thread().build()?.block_on(async {
        let mut subject = Subject::open(context).await?;
        for step in 1..=STEPS {
            let event = match subject.random.random_range(0..8) {
                _ if step % 32 == 0 => subject.restore(&context.scratch().join(step.to_string())).await?,
                _ if step % 16 == 0 => subject.restart().await?,
                0..5 => subject.publish().await?,
                _ => subject.consume().await?,
            };
            transcript.event(&event.field("backlog_bytes", subject.outbox.metrics().await?.backlog_bytes));
        }
        Ok(subject.outbox.close().await?)
    })
}

impl Subject {
    async fn open(context: &LaneContext) -> Result<Self, LaneError> {
        let directory = context.scratch().join("first");
        let outbox = Outbox::open_with(&directory, options()).await?;
        for (topic, subscriber) in SUBSCRIPTIONS {
            outbox.topic(topic).subscribe(subscriber).await?;
        }
        Ok(Self {
            outbox,
            directory,
            random: SeededRandom::new(context.seed().fork("calls").get()),
            published: SUBSCRIPTIONS.map(|(topic, _)| (topic, Vec::new())).into(),
            acknowledged: SUBSCRIPTIONS.map(|subscription| (subscription, 0)).into(),
            number: 0,
        })
    }

    /// Publishes a batch. Sometimes its number is used already, which must add no event.
    async fn publish(&mut self) -> Result<Event, LaneError> {
        let is_reused = self.number > 0 && self.random.random_range(0..6) == 0;
        let number = self.number + u64::from(!is_reused);
        let draw = |_| {
            let mut payload = vec![0; self.random.random_range(16..1000)];
            self.random.fill_bytes(&mut payload);
            (self.subscription().0, payload)
        };
        let events: Vec<_> = (0..self.random.random_range(1..4)).map(draw).collect();
        let origin = Origin { producer: ProducerId::new(1), number };
        let event = Event::new("publish").field("number", number).field("count", events.len());
        match self.outbox.publish_batch(events.clone(), Some(origin)).await {
            Ok(Published::New) if !is_reused => {
                self.number = number;
                for (topic, payload) in events {
                    self.published.entry(topic).or_default().push(payload);
                }
                Ok(event)
            }
            Ok(outcome) => Err(LaneError::failed(format!("number {number} has the outcome {outcome:?}"))),
            Err(Error::Refused(Refusal::Reused { .. })) if is_reused => Ok(event.field("refused", "reused")),
            Err(Error::Refused(Refusal::Full { .. })) if !is_reused => Ok(event.field("refused", "full")),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads all pending events of a subscriber, and acknowledges some of them.
    async fn consume(&mut self) -> Result<Event, LaneError> {
        let (topic, subscriber) = self.subscription();
        let first = self.acknowledged[&(topic, subscriber)];
        let pending = &self.published[topic][first..];
        let unacknowledged = self.random.random_range(0..3);
        let mut subscription = self.outbox.topic(topic).subscribe(subscriber).await?;
        let mut event = Event::new("consume").field("topic", topic).field("subscriber", subscriber);
        for (seq, expected) in (first + 1..).zip(pending) {
            let found =
                subscription.next().await.ok_or_else(|| LaneError::failed("the stream has ended"))??;
            if found.token.seq() != seq as u64 || found.payload != *expected {
                return Err(LaneError::failed(format!(
                    "{subscriber} gets another event than {seq} of {topic}"
                )));
            }
            event = event.field("seq", seq).bytes("start", &found.payload[..4]);
            if seq + unacknowledged == first + pending.len() {
                subscription.ack(&found).await?;
                self.acknowledged.insert((topic, subscriber), seq);
            }
        }
        Ok(event)
    }

    async fn restart(&mut self) -> Result<Event, LaneError> {
        self.outbox.clone().close().await?;
        self.outbox = Outbox::open_with(&self.directory, options()).await?;
        Ok(Event::new("restart"))
    }

    /// Continues in `directory`, from a backup.
    async fn restore(&mut self, directory: &Path) -> Result<Event, LaneError> {
        let file = directory.with_extension("backup");
        self.outbox.backup(&file).await?;
        let restored = Outbox::restore(&file, directory, options()).await?;
        self.directory = directory.into();
        self.restart().await?;
        let topics = restored.topics.iter();
        Ok(topics
            .fold(Event::new("restore"), |event, it| event.field("topic", &it.name).field("kept", it.kept)))
    }

    fn subscription(&self) -> (&'static str, &'static str) {
        SUBSCRIPTIONS[self.random.random_range(0..SUBSCRIPTIONS.len())]
    }
}

/// The run fills several segments, and sometimes the backlog.
fn options() -> Options {
    Options::default().segment_bytes(8 << 10).backlog_bytes_max(16 << 10)
}

const SUBSCRIPTIONS: [(&str, &str); 3] =
    [("orders", "billing"), ("orders", "shipping"), ("refunds", "billing")];
const STEPS: u64 = 80;
