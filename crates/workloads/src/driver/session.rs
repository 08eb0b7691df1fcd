//! The calls of one client: it connects when needed, enforces the timeout, and records each call.

use std::fmt;
use std::rc::Rc;

use samestep_oracle::Answer;
use samestep_provider_traits::{Providers, TimeProvider};
use samestep_sim::SimContext;

use super::Driver;
use super::large::is_large;
use super::refusals::Refusal;
use crate::client::Fallible;
use crate::connector::{ConnectionError, Connector, mark_write};
use crate::generators::Model;

pub(super) struct Session<'a, M: Model, C: Connector<M>> {
    driver: &'a Driver<M, C>,
    node: &'a SimContext,
    client: u64,
    /// A reader stays with its server. If that is down, this is no sign of a new outage.
    pub(super) is_reader: bool,
    connection: Option<(Rc<str>, C::Connection)>,
}

/// The end of an attempt to call a server.
pub(super) enum Attempt {
    Done {
        is_write: bool,
    },
    Refused,
    /// The outcome is unknown or there is no connection, for this reason.
    Unknown(String),
}

impl<'a, M: Model, C: Connector<M>> Session<'a, M, C> {
    pub(super) const fn new(driver: &'a Driver<M, C>, node: &'a SimContext, client: u64) -> Self {
        Self { driver, node, client, is_reader: false, connection: None }
    }

    /// Performs `operations` in order, until one is not done.
    pub(super) async fn call_all(
        &mut self,
        server: &Rc<str>,
        operations: &[M::Operation],
    ) -> Fallible<Attempt> {
        for operation in operations {
            match self.call(server, || operation.clone()).await? {
                Attempt::Done { .. } => {}
                other => return Ok(other),
            }
        }
        Ok(Attempt::Done { is_write: false })
    }

    /// Calls `server` with the result of `operation`, which is made only if there is a connection.
    pub(super) async fn call(
        &mut self,
        server: &Rc<str>,
        operation: impl FnOnce() -> M::Operation,
    ) -> Fallible<Attempt> {
        match self.try_call(server, operation).await {
            Ok(attempt) => Ok(attempt),
            Err(ConnectionError::Fatal(error)) => Err(error),
            Err(ConnectionError::Broken(reason)) => {
                if !self.is_reader {
                    self.driver.generator.borrow_mut().handle_outage();
                }
                self.node.providers().note_error(&format!("{server}: {reason}"));
                Ok(Attempt::Unknown(reason))
            }
        }
    }

    async fn try_call(
        &mut self,
        server: &Rc<str>,
        operation: impl FnOnce() -> M::Operation,
    ) -> Result<Attempt, ConnectionError> {
        let driver = self.driver;
        let connection = match self.connection.take().filter(|(connected, _)| connected == server) {
            Some((_, connection)) => connection,
            None => self.with_timeout("no connection", driver.connector.connect(self.node, server)).await?,
        };
        let operation = operation();
        let call = driver.recording.borrow_mut().invoke(self.client, operation.clone());
        driver.targets.borrow_mut().insert(call, Rc::clone(server));
        let answer = self.with_timeout("no answer", C::call(connection, operation.clone())).await;
        let ((answer, reason), connection) =
            answer.inspect_err(|_| driver.recording.borrow_mut().answer(call, Answer::Unknown))?;
        self.connection = Some((Rc::clone(server), connection));
        let attempt = match &answer {
            Answer::Done(outcome) => {
                driver.generator.borrow_mut().handle_done(&operation, outcome);
                self.note_success(server, &operation);
                let is_write = M::is_write(&operation, outcome);
                if is_write {
                    driver.refusals.borrow_mut().handle_write(&operation);
                }
                Attempt::Done { is_write }
            }
            Answer::Refused => {
                let (time, server) = (self.node.time().now(), Rc::clone(server));
                driver.refusals.borrow_mut().handle_refusal(Refusal { time, server, operation, reason });
                Attempt::Refused
            }
            Answer::Unknown => Attempt::Unknown("the adapter answered `Unknown`".to_owned()),
        };
        driver.recording.borrow_mut().answer(call, answer);
        if matches!(attempt, Attempt::Done { is_write: true }) {
            driver.confirmed.borrow_mut().insert(call, driver.recording.borrow().calls().len());
            if !C::MARKS_WRITES {
                mark_write();
            }
        }
        Ok(attempt)
    }

    /// Each kind of call must go on under a lasting fault, and so must the reads at each healthy server.
    fn note_success(&self, server: &str, operation: &M::Operation) {
        let kind = M::kind(operation).name;
        self.node.note_success(|| match M::new_value(&mut operation.clone()) {
            Some(value) if is_large(*value) => format!("{kind} of a large value"),
            _ if self.is_reader => format!("{kind} at {server}"),
            _ => kind.to_owned(),
        });
    }

    async fn with_timeout<T>(
        &self,
        failure: &str,
        future: impl Future<Output = Result<T, ConnectionError>>,
    ) -> Result<T, ConnectionError> {
        let extra = self.driver.large.as_ref().map(|large| large.extra_time(self.node));
        let timeout = self.driver.settings.timeout.saturating_add(extra.unwrap_or_default());
        let result = self.node.time().timeout(timeout, future).await;
        result.unwrap_or_else(|_| Err(ConnectionError::Broken(format!("{failure} within {timeout:?}"))))
    }
}

/// Continues a sentence that begins with the server's name.
impl fmt::Display for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Done { .. } => f.write_str("answers with the outcome of another operation"),
            Self::Refused => f.write_str("refuses the call"),
            Self::Unknown(reason) => write!(f, "fails: {reason}"),
        }
    }
}
