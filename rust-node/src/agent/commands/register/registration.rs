//! The service's key in the store.
//!
//! While the service is healthy, the key is written once per `RENEWAL`, with a `ttl` that removes
//! it if this process dies. A read before the write shows who holds the key, and the `Claim`
//! decides from that whether this instance may still write it.

use std::mem;
use std::time::Duration;

use futures_util::future::join;
use hyper::Method;
use serde_json::Value;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::check::Condition;
use super::claim::{Claim, Holder};
use super::first_agent::FirstAgent;
use super::status::Publisher;
use crate::agent::client::{Client, ClientError, SIDE_REQUEST, as_stored, encoded, path};
use crate::agent::commands::problem::Problem;
use crate::agent::services::{Address, Cause, dns_problem};
use crate::cli::error::CliError;
use crate::cli::terminal::report;

/// The time between two renewals. Renewing an unchanged value causes no traffic between nodes.
const RENEWAL: Duration = Duration::from_secs(1);
/// How long deregistering waits for an agent that is restarting.
const AGENT_RESTART: Duration = Duration::from_secs(3);
/// The pause before contacting an agent again after a failed deletion or a closed connection.
const RETRY: Duration = Duration::from_millis(200);
/// The seconds for which the status of a service that has crashed stays published.
const CRASH_STATUS_TTL: u32 = 3_600;

pub(super) struct Registration {
    client: Client,
    first_agent: FirstAgent,
    /// An agent that was left because it is cut off. Its side of the partition still needs the key.
    left_behind: Option<Client>,
    publisher: Option<Publisher>,
    key: String,
    value: Value,
    ttl: u32,
    claim: Claim,
    needs_ready_agent: bool,
    problem: Problem,
}

/// Why the service gives up its key.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    Stopped,
    Failed(Cause),
}

impl Registration {
    pub(super) fn new(client: Client, key: String, value: Value, ttl: u32) -> Self {
        Self {
            first_agent: FirstAgent::of(&client),
            client,
            left_behind: None,
            publisher: None,
            key,
            value: as_stored(&value),
            ttl,
            claim: Claim::Waiting,
            needs_ready_agent: false,
            problem: Problem::default(),
        }
    }

    /// Never registers at an agent that is not ready, because it may not know of a maintenance.
    pub(super) fn require_ready_agent(&mut self) {
        self.needs_ready_agent = true;
    }

    pub(super) fn publish_status(&mut self) {
        self.publisher = Some(Publisher::new(&self.key, Address::of(&self.value)));
    }

    /// Publishes why the service has crashed, or withdraws the status after a clean stop.
    pub(super) async fn leave_status(&mut self, crash: Option<String>) {
        let _ = timeout(SIDE_REQUEST, self.set_status(crash.as_deref(), CRASH_STATUS_TTL)).await;
    }

    async fn set_status(&mut self, failure: Option<&str>, ttl: u32) {
        match (&mut self.publisher, failure) {
            (Some(publisher), Some(failure)) => {
                publisher.publish(&mut self.client, failure, ttl).await
            }
            (Some(publisher), None) => publisher.withdraw(&mut self.client).await,
            (None, _) => {}
        }
    }

    /// Keeps the key registered while the service is healthy. Returns only if the entry is invalid.
    pub(super) async fn maintain(
        &mut self,
        mut health: watch::Receiver<Condition>,
    ) -> Result<!, CliError> {
        // An agent that is passed over from the start has no callers that need the key.
        self.client.prefer_connected().await;

        loop {
            // The next write replaces the fallback's entry, so the key never disappears.
            if let Some(first) = self.first_agent.take_if_settled() {
                report(&format!("returning from the node at {} to {first}", self.client.agent()));
                self.client.switch_to(first);
            }
            self.choose_agent().await;

            let condition = health.borrow_and_update().clone();
            match condition {
                // Maintenance may begin before the first check has passed.
                Condition::Starting => drop(timeout(SIDE_REQUEST, self.read_if_ready()).await),
                Condition::Healthy => {
                    self.renew().await?;
                    let _ = timeout(SIDE_REQUEST, self.renew_left_behind()).await;
                    self.set_status(None, self.ttl).await;
                }
                Condition::Failing(failure) => {
                    self.client.select_agent().await;
                    // The status goes first, so that other hosts log the reason with the removal.
                    let _ = timeout(SIDE_REQUEST, self.set_status(Some(&failure), self.ttl)).await;
                    self.end(Ending::Failed(Cause::Check)).await;
                }
            }

            let has_callers = self.has_callers();
            let in_use = self.client.agent().to_owned();
            tokio::select! {
                _ = join(sleep(RENEWAL), self.first_agent.observe(&in_use)) => {}
                Ok(()) = health.changed() => {}
                // An agent that restarts without peers has forgotten the service.
                () = self.client.disconnected(), if has_callers => sleep(RETRY).await,
            }
        }
    }

    async fn choose_agent(&mut self) {
        if let Some(left) = self.client.prefer_connected().await {
            self.left_behind = Some(self.client.only(&left));
        }
    }

    /// Deregisters the service, and tells the agent why. Returns whether callers may have known
    /// about the service.
    pub(super) async fn end(&mut self, ending: Ending) -> bool {
        let had_callers = self.has_callers();
        let query = self.deletion_query(ending);

        if self.claim == Claim::Registered {
            self.deregister(&query).await;
        }
        // Deregistering may have revealed that the key is in maintenance.
        if self.claim != Claim::Registered {
            let _ = timeout(SIDE_REQUEST, self.tell_catalog(&query)).await;
        }
        self.claim = self.claim.withdrawn();
        had_callers
    }

    /// Even without a key, the catalog must learn that a failure has begun or is over. The address
    /// in the query keeps the agent from ending a maintenance.
    async fn tell_catalog(&mut self, query: &str) {
        let Ok(holder) = self.read_if_ready().await else { return };
        let has_address = Address::of(&self.value).is_some();
        if holder == Holder::Nobody || (holder == Holder::Operator && has_address) {
            let path = path(&self.key) + query;
            let _ = self.client.request(Method::DELETE, &path, "").await;
        }
    }

    /// Deletes the key at the agent in use, and then at the agent that was left.
    async fn deregister(&mut self, query: &str) {
        // The agent may have frozen since the last renewal.
        self.choose_agent().await;
        let deadline = Instant::now() + AGENT_RESTART;
        while let Err(error) = self.delete(query).await {
            if Instant::now() >= deadline {
                report(&format!("cannot deregister {}: {error}", self.key));
                break;
            }
            sleep(RETRY).await;
        }

        if self.claim == Claim::Registered {
            let path = path(&self.key) + query;
            // If this fails, the key expires there after its `ttl`.
            let _ = timeout(SIDE_REQUEST, self.tell_left_behind(Method::DELETE, &path, "")).await;
        }
    }

    fn deletion_query(&self, ending: Ending) -> String {
        let address = Address::of(&self.value)
            .map(|address| format!("&address={}", encoded(&address.to_string())));
        match (ending, address) {
            (Ending::Stopped, address) => {
                format!("?force&keep-maintenance{}", address.unwrap_or_default())
            }
            (Ending::Failed(cause), Some(address)) => format!("?failed={}{address}", cause.name()),
            (Ending::Failed(_), None) => String::new(),
        }
    }

    /// Whether callers may know about the service, and still send it requests.
    fn has_callers(&self) -> bool {
        self.claim == Claim::Registered || self.claim.is_suspended()
    }

    fn has_never_registered(&self) -> bool {
        self.claim == Claim::Waiting
    }

    async fn renew(&mut self) -> Result<(), CliError> {
        match self.try_renew().await {
            Ok(()) => {}
            // If only a later agent refuses the entry, for example because its id is longer,
            // that is no reason to stop a running service.
            Err(ClientError::Invalid(reason)) if self.has_never_registered() => {
                return Err(CliError::usage(format!("cannot register {}: {reason}", self.key)));
            }
            Err(error) => {
                self.problem.report(format!("cannot register {}: {error}; retrying", self.key));
            }
        }
        Ok(())
    }

    /// Renews the key at the agent that was left, for as long as that agent is cut off.
    async fn renew_left_behind(&mut self) {
        let Some(client) = &mut self.left_behind else { return };
        if client.why_cut_off().await.is_none() {
            self.left_behind = None;
        } else if self.claim == Claim::Registered {
            self.tell_left_behind(Method::PUT, &self.renewal_path(), &self.value.to_string()).await;
        }
    }

    /// Sends a request to the agent that was left, unless the instance is in maintenance there.
    /// Errors are ignored, because the agent in use reports the errors that matter.
    async fn tell_left_behind(&mut self, method: Method, path: &str, body: &str) {
        if let Some(client) = &mut self.left_behind
            && let Ok((holder, _)) = look_up(client, &self.key, &self.value).await
            && holder != Holder::Operator
        {
            let _ = client.request(method, path, body).await;
        }
    }

    fn renewal_path(&self) -> String {
        format!("{}?register&ttl={}", path(&self.key), self.ttl)
    }

    /// Reads the key, and writes it unless it must be left to another process.
    async fn try_renew(&mut self) -> Result<(), ClientError> {
        let mut unready = self.why_unready().await?;
        // An agent that has just started delays the read until it has synced, for a few seconds at
        // most. After that the write goes ahead, because a host that boots alone needs its services.
        let holder = self.read().await?;

        // The agent may have become ready during the read.
        if unready.is_some() {
            unready = self.why_unready().await?;
        }

        if self.claim.is_suspended() {
            return Ok(());
        }
        if self.needs_ready_agent
            && let Some(reason) = &unready
        {
            return Err(ClientError::Failed(format!("the node is not ready ({reason})")));
        }

        // Without an address, the agent would mistake a permanent copy of this value for
        // maintenance, so a guarded write would fail.
        let is_guarded = Address::of(&self.value).is_some()
            || matches!(holder, Holder::Nobody | Holder::Unknown);

        // If the service exits or is stopped during the write, this future is dropped. The agent
        // may have applied the write by then, so `end` must delete the key.
        let before = mem::replace(&mut self.claim, Claim::Registered);
        let written = self.write(is_guarded).await;
        self.claim = before;
        written?;

        if self.claim != Claim::Registered {
            self.report_registration();
            self.claim = Claim::Registered;
        }
        match unready {
            Some(reason) => self.problem.report(format!(
                "the node at {} is not ready ({reason}), so other hosts may not see {}",
                self.client.agent(),
                self.key
            )),
            None => self.problem.clear(),
        }
        Ok(())
    }

    /// Writes the key. If it `is_guarded`, the agent makes sure that no maintenance has begun.
    async fn write(&mut self, is_guarded: bool) -> Result<(), ClientError> {
        let path = self.renewal_path() + if is_guarded { "&keep-maintenance" } else { "" };
        self.client.request(Method::PUT, &path, &self.value.to_string()).await.map(drop)
    }

    fn report_registration(&self) {
        let address = Address::of(&self.value);
        if self.has_never_registered()
            && address.is_some()
            && let Some(problem) = dns_problem(&self.key)
        {
            report(&format!("{}: {problem}", self.key));
        }

        let note = match address {
            Some(_) => "",
            None => "; the value has no HOST:PORT, so proxies and DNS ignore it",
        };
        report(&format!("registered {} as {}{note}", self.key, self.value));
    }

    /// Returns the reason if the agent is not ready. Fails only if the agent is unreachable.
    async fn why_unready(&mut self) -> Result<Option<ClientError>, ClientError> {
        match self.client.check_ready().await {
            Err(error @ ClientError::Unreachable(_)) => Err(error),
            ready => Ok(ready.err()),
        }
    }

    async fn read_if_ready(&mut self) -> Result<Holder, ClientError> {
        self.client.check_ready().await?;
        self.read().await
    }

    /// Finds out who has the key. Without that, two processes would keep overwriting it.
    async fn read(&mut self) -> Result<Holder, ClientError> {
        let (holder, found) = look_up(&mut self.client, &self.key, &self.value).await?;
        let before = self.claim;
        self.claim = before.after(holder);

        let is_newly_suspended = self.claim.is_suspended() && before != self.claim;
        if is_newly_suspended && let Some(other) = found {
            report(&format!(
                "another process has set {} to {other}; not registering until the key is deleted",
                self.key
            ));
        }
        Ok(holder)
    }

    /// Deletes the key, unless it belongs to another process by now.
    async fn delete(&mut self, query: &str) -> Result<(), ClientError> {
        if let Holder::Other | Holder::Operator = self.read().await? {
            return Ok(());
        }
        match self.client.write(&self.key, query, None).await {
            Ok(_) | Err(ClientError::UnknownKey(_) | ClientError::NotReady(_)) => Ok(()),
            Err(error) => Err(error),
        }
    }
}

/// Reads a key whose value should be `own`. Returns its holder, and the value that it has.
async fn look_up(
    client: &mut Client,
    key: &str,
    own: &Value,
) -> Result<(Holder, Option<Value>), ClientError> {
    match client.value_of(key).await {
        Ok(found) => Ok((Holder::of(found.as_ref(), own), found)),
        Err(ClientError::NotReady(_)) => Ok((Holder::Unknown, None)),
        Err(error) => Err(error),
    }
}
