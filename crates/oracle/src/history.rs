//! Records the calls of clients to an object, with their order and outcomes.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use crate::clock::now;
use crate::linearizability::{Entry, STEPS_MAX, check};
use crate::specification::{Register, RegisterOperation, Specification};
use crate::verdict::Verdict;

/// Records the calls of all clients to one object, and checks whether the object is linearizable. Clones share one
/// history, on one thread.
///
/// ```
/// use samestep_oracle::{History, Register, RegisterOperation, RegisterOutcome, Verdict};
///
/// let history = History::new(Register::new());
/// let write = history.invoke("a", RegisterOperation::Write(Some(1)));
/// let read = history.invoke("b", RegisterOperation::Read);
/// // The write has not returned, so the read may see it or not. A lost answer to the write changes nothing.
/// read.returned(RegisterOutcome::Value(Some(1)));
/// drop(write);
/// assert!(matches!(history.check(), Verdict::Linearizable));
///
/// // After a read has seen the value, later reads must see it too.
/// history.invoke("b", RegisterOperation::Read).returned(RegisterOutcome::Value(None));
/// assert!(matches!(history.check(), Verdict::Violation(_)));
/// ```
pub struct History<S: Specification> {
    shared: Rc<RefCell<Shared<S>>>,
}

struct Shared<S: Specification> {
    specification: Rc<S>,
    calls: BTreeMap<CallId, Call<S>>,
    /// Number of invocations and returns so far. Gives their order.
    events: u64,
}

/// Identifies a call of a history. Ids ascend in the order in which calls began.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub(crate) u64);

impl fmt::Display for CallId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// One call of an operation, as a [`History`] recorded it.
pub struct Call<S: Specification> {
    pub(crate) id: CallId,
    pub(crate) client: String,
    pub(crate) operation: S::Operation,
    pub(crate) invoked: u64,
    pub(crate) began: Option<Duration>,
    pub(crate) returned: Option<Returned<S>>,
}

/// The return of a call.
pub(crate) struct Returned<S: Specification> {
    pub(crate) moment: u64,
    pub(crate) ended: Option<Duration>,
    pub(crate) outcome: S::Outcome,
}

impl<S: Specification> History<S> {
    /// Creates an empty history of an object that behaves like `specification`.
    pub fn new(specification: S) -> Self {
        let shared = Shared { specification: Rc::new(specification), calls: BTreeMap::new(), events: 0 };
        Self { shared: Rc::new(RefCell::new(shared)) }
    }

    /// Records that `client` starts `operation`. Record the outcome through the returned handle. A call without an
    /// outcome may have taken effect at any later time, or not at all.
    pub fn invoke(&self, client: impl Into<String>, operation: S::Operation) -> OpenCall<S> {
        let client = client.into();
        let began = now();
        let mut shared = self.shared.borrow_mut();
        let invoked = shared.events;
        shared.events += 1;
        let id = CallId(invoked);
        shared.calls.insert(id, Call { id, client, operation, invoked, began, returned: None });
        OpenCall { history: self.clone(), id }
    }

    /// Checks whether the history is linearizable, as defined by Herlihy and Wing ("Linearizability", 1990).
    ///
    /// A history is linearizable if there is an order of the calls in which the object behaves as specified. The order
    /// must contain all calls that returned, and may contain others. Each call must come after all calls that had
    /// returned before it began.
    ///
    /// A [`Register`] to which no value is written twice is checked in O(n log n) time. The initial empty
    /// state counts as one written value. Other histories need a search, whose time can grow exponentially
    /// with the number of concurrent calls. In rare cases, so does a compare-and-set with a mismatch.
    ///
    /// Returns [`Verdict::Undecided`] after ten million steps of the search.
    pub fn check(&self) -> Verdict<S> {
        self.check_within(STEPS_MAX)
    }

    /// Like [`Self::check`], but returns [`Verdict::Undecided`] after `steps_max` steps of the search.
    pub fn check_within(&self, steps_max: u64) -> Verdict<S> {
        check_all(&[self], steps_max).map_or(Verdict::Linearizable, |(_, verdict)| verdict)
    }

    /// Number of calls in the history.
    pub fn len(&self) -> usize {
        self.shared.borrow().calls.len()
    }

    /// Whether the history is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Checks objects of one specification. Returns the index of one that does not pass, with the verdict on it.
fn check_all<S: Specification>(histories: &[&History<S>], steps_max: u64) -> Option<(usize, Verdict<S>)> {
    let histories: Vec<_> = histories.iter().map(|history| history.shared.borrow()).collect();
    let objects: Vec<Vec<_>> =
        histories.iter().map(|history| history.calls.values().map(Call::to_entry).collect()).collect();
    let (index, failure) = check(histories.first()?.specification.as_ref(), &objects, steps_max)?;
    let calls: Vec<_> = histories[index].calls.values().collect();
    Some((index, Verdict::of(failure, &calls, steps_max)))
}

impl<S: Specification> Clone for History<S> {
    fn clone(&self) -> Self {
        Self { shared: Rc::clone(&self.shared) }
    }
}

impl<S: Specification> fmt::Debug for History<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.shared.borrow().calls.values()).finish()
    }
}

/// A call without a known outcome. Dropping it leaves the outcome unknown.
#[must_use = "a call without an outcome may have taken effect at any time, or not at all"]
pub struct OpenCall<S: Specification> {
    history: History<S>,
    id: CallId,
}

impl<S: Specification> OpenCall<S> {
    /// Records that the call returned `outcome`.
    pub fn returned(self, outcome: S::Outcome) {
        let ended = now();
        let mut shared = self.history.shared.borrow_mut();
        let moment = shared.events;
        shared.events += 1;
        if let Some(call) = shared.calls.get_mut(&self.id) {
            call.returned = Some(Returned { moment, ended, outcome });
        }
    }

    /// Records that the call had no effect and never will, because it was refused. Do not use this method after a
    /// timeout or a lost connection: the call may still take effect.
    pub fn refused(self) {
        let call = self.history.shared.borrow_mut().calls.remove(&self.id);
        drop(call);
    }

    /// The id of the call.
    pub fn id(&self) -> CallId {
        self.id
    }
}

impl<S: Specification> fmt::Debug for OpenCall<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OpenCall").field(&self.id).finish()
    }
}

impl<S: Specification> Clone for Call<S> {
    fn clone(&self) -> Self {
        let returned = self.returned.as_ref();
        Self {
            id: self.id,
            client: self.client.clone(),
            operation: self.operation.clone(),
            invoked: self.invoked,
            began: self.began,
            returned: returned.map(|returned| Returned {
                moment: returned.moment,
                ended: returned.ended,
                outcome: returned.outcome.clone(),
            }),
        }
    }
}

impl<S: Specification> Call<S> {
    /// The id of the call.
    pub fn id(&self) -> CallId {
        self.id
    }

    /// The client that made the call.
    pub fn client(&self) -> &str {
        &self.client
    }

    /// The operation that the client called.
    pub fn operation(&self) -> &S::Operation {
        &self.operation
    }

    /// The outcome, if the call returned.
    pub fn outcome(&self) -> Option<&S::Outcome> {
        self.returned.as_ref().map(|returned| &returned.outcome)
    }

    fn to_entry(&self) -> Entry<'_, S> {
        let returned = self.returned.as_ref().map(|returned| (returned.moment, &returned.outcome));
        Entry { operation: &self.operation, invoked: self.invoked, returned }
    }
}

/// `#3 a: Read -> Value(None)`, with its times if there is a [clock](crate::set_clock).
impl<S: Specification> fmt::Display for Call<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}: {:?}", self.id, self.client, self.operation)?;
        match &self.returned {
            Some(returned) => write!(f, " -> {:?}", returned.outcome)?,
            None => f.write_str(" -> unknown")?,
        }
        write!(f, "{}", Times(self.began, self.returned.as_ref().and_then(|returned| returned.ended)))
    }
}

impl<S: Specification> fmt::Debug for Call<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The start and the end of a call, such as ` (1.000000000s to 1.000250000s)`. It is empty without a clock.
pub(crate) struct Times(pub(crate) Option<Duration>, pub(crate) Option<Duration>);

impl fmt::Display for Times {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self(Some(began), Some(ended)) => write!(f, " ({} to {})", Seconds(began), Seconds(ended)),
            Self(Some(began), None) => write!(f, " (from {} on)", Seconds(began)),
            Self(None, _) => Ok(()),
        }
    }
}

/// Seconds with nine digits: `1.000250000s`.
struct Seconds(Duration);

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:09}s", self.0.as_secs(), self.0.subsec_nanos())
    }
}

/// Records the calls of all clients to a store of keys and values, and checks whether the store is linearizable. Clones
/// share one history, on one thread.
///
/// Each key is a separate register, and its history is checked independently. That is sufficient: a history
/// is linearizable if and only if the history of each object is (Herlihy and Wing, theorem 1).
///
/// ```
/// use samestep_oracle::{KvHistory, RegisterOutcome};
///
/// let history = KvHistory::new();
/// history.put("a", "stock", 7).returned(RegisterOutcome::Done);
/// history.get("b", "stock").returned(RegisterOutcome::Value(None));
/// let (key, _verdict) = history.check().expect("the read is stale");
/// assert_eq!(key, "stock");
/// ```
pub struct KvHistory<K, V: Clone + Ord + fmt::Debug> {
    keys: Rc<RefCell<BTreeMap<K, History<Register<V>>>>>,
}

impl<K: Clone + Ord, V: Clone + Ord + fmt::Debug> KvHistory<K, V> {
    /// Creates an empty history of an empty store.
    pub fn new() -> Self {
        Self { keys: Rc::default() }
    }

    /// Records that `client` reads `key`. The outcome is [`RegisterOutcome::Value`](crate::RegisterOutcome::Value).
    pub fn get(&self, client: impl Into<String>, key: K) -> OpenCall<Register<V>> {
        self.key(key).invoke(client, RegisterOperation::Read)
    }

    /// Records that `client` writes `value` to `key`. The outcome is
    /// [`RegisterOutcome::Done`](crate::RegisterOutcome::Done).
    pub fn put(&self, client: impl Into<String>, key: K, value: V) -> OpenCall<Register<V>> {
        self.key(key).invoke(client, RegisterOperation::Write(Some(value)))
    }

    /// Records that `client` starts `operation` on `key`.
    pub fn invoke(
        &self,
        client: impl Into<String>,
        key: K,
        operation: RegisterOperation<V>,
    ) -> OpenCall<Register<V>> {
        self.key(key).invoke(client, operation)
    }

    /// Checks the history of each key. Returns a key whose history is not linearizable, or else the first undecided
    /// one, with the verdict on it. Returns `None` if all histories are linearizable.
    ///
    /// The keys are searched round-robin with increasing step limits, so a long search on one key does not
    /// delay the report of a violation on another. Among violations that are found within the same limit, the
    /// first key is returned.
    pub fn check(&self) -> Option<(K, Verdict<Register<V>>)> {
        let keys = self.keys.borrow();
        let (index, verdict) = check_all(&keys.values().collect::<Vec<_>>(), STEPS_MAX)?;
        Some((keys.keys().nth(index)?.clone(), verdict))
    }

    fn key(&self, key: K) -> History<Register<V>> {
        self.keys.borrow_mut().entry(key).or_insert_with(|| History::new(Register::new())).clone()
    }
}

impl<K: Clone + Ord, V: Clone + Ord + fmt::Debug> Default for KvHistory<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K, V: Clone + Ord + fmt::Debug> Clone for KvHistory<K, V> {
    fn clone(&self) -> Self {
        Self { keys: Rc::clone(&self.keys) }
    }
}

impl<K: fmt::Debug, V: Clone + Ord + fmt::Debug> fmt::Debug for KvHistory<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.keys.borrow().iter()).finish()
    }
}
