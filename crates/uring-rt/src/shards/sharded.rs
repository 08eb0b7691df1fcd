//! Values that exist once per shard, and values that stay on one shard.

use std::fmt;
use std::future::{Future, poll_fn};
use std::marker::PhantomData;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Poll;

use crate::shard::locals::LocalId;
use crate::shards::call::{CallError, RemoteCall};
use crate::shards::{Caller, Shard};

/// One value per shard. Each value is created, used and dropped on its own shard. Clones are handles to the same
/// values.
///
/// In a server, the program of each shard creates its value, and passes it to [`Self::join`]. Alternatively, one
/// program or another thread creates all values with [`Self::start`].
///
/// [`Self::stop`] drops the values. Otherwise each value is dropped when its shard ends, on the shard's thread.
///
/// ```
/// use std::cell::Cell;
///
/// use samestep_uring_rt::{Runtime, Sharded, run_shards};
///
/// let builder = Runtime::builder();
/// let sums = run_shards(2, &builder, |shard| async move {
///     if shard.number() > 0 {
///         return Ok(0);
///     }
///     // A `Cell` is not `Sync`, and does not need to be.
///     let counters = Sharded::start(&shard.caller(), |shard| async move { Cell::new(shard.number()) }).await?;
///     counters.invoke_on(1, |counter| async move { counter.set(counter.get() + 10) }).await?;
///     let sum = counters.map_reduce(|counter| async move { counter.get() }, 0, |sum, count| sum + count).await?;
///     counters.stop(|_counter| async {}).await?;
///     Ok::<_, samestep_uring_rt::CallError>(sum)
/// })?;
/// assert_eq!(sums, [Ok(11), Ok(0)]);
/// # Ok::<_, Box<dyn std::error::Error>>(())
/// ```
pub struct Sharded<T> {
    caller: Caller,
    id: LocalId,
    of: PhantomData<fn() -> T>,
}

/// A handle to a value on one shard. The handle can be sent to any thread, but the value is used and dropped only on
/// its own shard. Created by [`Shard::share`].
pub struct ShardPtr<T: 'static> {
    caller: Caller,
    home: usize,
    id: LocalId,
    of: PhantomData<fn() -> T>,
}

impl<T: 'static> Sharded<T> {
    /// Calls `make` on each shard, and stores the output of its future as the shard's value.
    ///
    /// # Errors
    ///
    /// [`CallError`] if a shard has ended or `make` panicked. The values that were already created are then dropped.
    pub async fn start<M, Fut>(caller: &Caller, make: M) -> Result<Self, CallError>
    where
        M: Fn(Shard) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = T> + 'static,
    {
        let sharded = Self { caller: caller.clone(), id: LocalId::next(), of: PhantomData };
        let id = sharded.id;
        let all = sharded.on_all(|target| {
            let make = make.clone();
            caller.submit_within(target, move |shard| async move {
                let core = Rc::clone(shard.core());
                core.locals.insert(id, Rc::new(make(shard).await));
            })
        });
        match all.await {
            Ok(_) => Ok(sharded),
            Err(error) => {
                // A shard that has ended has already dropped its value.
                let _ = sharded.stop(|_| async {}).await;
                Err(error)
            }
        }
    }

    /// Stores `value` as the value of `shard`, waits until all shards have stored theirs, and returns a handle to all
    /// values. The program of each shard must call this. If there are several such calls, their order and their types
    /// must be the same on all shards.
    ///
    /// A program creates its value itself, so it can return an error, and can share the `Rc` with its own tasks.
    ///
    /// ```
    /// use std::cell::Cell;
    /// use std::rc::Rc;
    ///
    /// use samestep_uring_rt::{CallError, Runtime, Sharded, run_shards};
    ///
    /// let builder = Runtime::builder();
    /// let outputs = run_shards(2, &builder, |shard| async move {
    ///     let own = Rc::new(Cell::new(10 + shard.number()));
    ///     let all = Sharded::join(&shard, Rc::clone(&own)).await?;
    ///     let other = all.invoke_on(1 - shard.number(), |value| async move { value.get() }).await?;
    ///     Ok::<_, CallError>((own.get(), other))
    /// })?;
    /// assert_eq!(outputs, [Ok((10, 11)), Ok((11, 10))]);
    /// # Ok::<_, Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`CallError::Ended`] if the program of another shard has returned or panicked without this call. The value is
    /// then not stored.
    pub async fn join(shard: &Shard, value: Rc<T>) -> Result<Self, CallError> {
        Ok(Self { caller: shard.caller(), id: shard.join(value).await?, of: PhantomData })
    }

    /// Returns the value that belongs to `shard`, or `None` if that value was stopped.
    pub fn local(&self, shard: &Shard) -> Option<Rc<T>> {
        shard.core().locals.get(self.id)
    }

    /// Calls `call` on shard `target` with that shard's value. Runs the returned future there, and returns its output.
    ///
    /// As with [`Caller::submit_to`], the call is sent at its first poll, and a sent call continues if its future is
    /// dropped. To keep several calls in flight, pass them to `join_all` of the crate futures-util.
    ///
    /// # Errors
    ///
    /// [`CallError`] if there is no such shard, if the shard has ended, if the value was stopped, or if the call
    /// panicked.
    pub async fn invoke_on<C, Fut, R>(&self, target: usize, call: C) -> Result<R, CallError>
    where
        C: FnOnce(Rc<T>) -> Fut + Send + 'static,
        Fut: Future<Output = R> + 'static,
        R: Send + 'static,
    {
        self.submit(target, call).await?.ok_or(CallError::Stopped { shard: target })
    }

    /// Calls `call` on all shards concurrently, each time with the shard's value. Runs the returned futures there, and
    /// returns their outputs in the order of the shards.
    ///
    /// # Errors
    ///
    /// The first error of [`Self::invoke_on`], after all calls have ended.
    pub async fn invoke_on_all<C, Fut, R>(&self, call: C) -> Result<Vec<R>, CallError>
    where
        C: Fn(Rc<T>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = R> + 'static,
        R: Send + 'static,
    {
        let outputs = self.on_all(|target| self.submit(target, call.clone())).await?;
        (0..).zip(outputs).map(|(shard, output)| output.ok_or(CallError::Stopped { shard })).collect()
    }

    /// Calls `map` on all shards like [`Self::invoke_on_all`], and combines the outputs with `reduce`, in the order of
    /// the shards.
    ///
    /// # Errors
    ///
    /// The errors of [`Self::invoke_on_all`].
    pub async fn map_reduce<C, Fut, R, A>(
        &self,
        map: C,
        initial: A,
        reduce: impl FnMut(A, R) -> A,
    ) -> Result<A, CallError>
    where
        C: Fn(Rc<T>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = R> + 'static,
        R: Send + 'static,
    {
        Ok(self.invoke_on_all(map).await?.into_iter().fold(initial, reduce))
    }

    /// Removes the value of each shard, so that later calls fail. Then calls `end` with the value on its shard, and
    /// runs the returned future there. The value is dropped on its shard after the last call that uses it.
    ///
    /// # Errors
    ///
    /// The first [`CallError`], after all shards have finished. Values that were already stopped are not an error.
    pub async fn stop<C, Fut>(&self, end: C) -> Result<(), CallError>
    where
        C: Fn(Rc<T>) -> Fut + Clone + Send + 'static,
        Fut: Future<Output = ()> + 'static,
    {
        let id = self.id;
        let ended = self.on_all(|target| {
            let end = end.clone();
            self.caller.submit_within(target, move |shard| async move {
                let value = shard.core().locals.remove::<T>(id);
                if let Some(value) = value {
                    end(value).await;
                }
            })
        });
        ended.await.map(|_| ())
    }

    fn submit<C, Fut, R>(&self, target: usize, call: C) -> RemoteCall<Option<R>>
    where
        C: FnOnce(Rc<T>) -> Fut + Send + 'static,
        Fut: Future<Output = R> + 'static,
        R: Send + 'static,
    {
        submit_to_local(&self.caller, target, self.id, call)
    }

    async fn on_all<R>(&self, submit: impl Fn(usize) -> RemoteCall<R>) -> Result<Vec<R>, CallError> {
        join_all((0..self.caller.count()).map(submit).collect()).await.into_iter().collect()
    }
}

impl<T: 'static> ShardPtr<T> {
    pub(crate) fn new(shard: &Shard, value: T) -> Self {
        let id = LocalId::next();
        shard.core().locals.insert(id, Rc::new(value));
        Self { caller: shard.caller(), home: shard.number(), id, of: PhantomData }
    }

    /// The number of the shard on which the value is stored.
    pub fn home(&self) -> usize {
        self.home
    }

    /// Returns the value if it belongs to `shard`. Otherwise returns `None`.
    pub fn local(&self, shard: &Shard) -> Option<Rc<T>> {
        shard.core().locals.get(self.id)
    }

    /// Calls `call` with the value on the value's shard. Runs the returned future there, and returns its output.
    ///
    /// # Errors
    ///
    /// [`CallError`] if the shard has ended or the call panicked.
    pub async fn invoke<C, Fut, R>(&self, call: C) -> Result<R, CallError>
    where
        C: FnOnce(Rc<T>) -> Fut + Send + 'static,
        Fut: Future<Output = R> + 'static,
        R: Send + 'static,
    {
        let output = submit_to_local(&self.caller, self.home, self.id, call).await?;
        Ok(output.expect("the value must exist as long as its handle"))
    }
}

impl<T: 'static> Drop for ShardPtr<T> {
    fn drop(&mut self) {
        let id = self.id;
        // A drop cannot wait for capacity in the inbox. The number of such values bounds these calls instead.
        self.caller.post(self.home, move |core| drop(core.locals.remove::<T>(id)));
    }
}

fn submit_to_local<T: 'static, C, Fut, R>(
    caller: &Caller,
    target: usize,
    id: LocalId,
    call: C,
) -> RemoteCall<Option<R>>
where
    C: FnOnce(Rc<T>) -> Fut + Send + 'static,
    Fut: Future<Output = R> + 'static,
    R: Send + 'static,
{
    caller.submit_within(target, move |shard| async move {
        let value = shard.core().locals.get(id)?;
        Some(call(value).await)
    })
}

/// Returns all results, in order, once all are available.
async fn join_all<R>(mut calls: Vec<RemoteCall<R>>) -> Vec<Result<R, CallError>> {
    let mut outcomes: Vec<Option<Result<R, CallError>>> = calls.iter().map(|_| None).collect();
    poll_fn(move |cx| {
        for (call, outcome) in calls.iter_mut().zip(&mut outcomes) {
            if outcome.is_none()
                && let Poll::Ready(ended) = Pin::new(call).poll(cx)
            {
                *outcome = Some(ended);
            }
        }
        if outcomes.iter().any(Option::is_none) {
            return Poll::Pending;
        }
        Poll::Ready(outcomes.drain(..).flatten().collect())
    })
    .await
}

impl<T> Clone for Sharded<T> {
    fn clone(&self) -> Self {
        Self { caller: self.caller.clone(), ..*self }
    }
}

impl<T> fmt::Debug for Sharded<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sharded").field("shards", &self.caller.count()).finish_non_exhaustive()
    }
}

impl<T: 'static> fmt::Debug for ShardPtr<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardPtr").field("home", &self.home).finish_non_exhaustive()
    }
}
