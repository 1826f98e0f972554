//! Reads and writes of single keys.

use axum::body::Body;
use hyper::{Method, Response, StatusCode};
use serde_json::Value;

use super::{Attempt, Client, ClientError, Session, path};
use crate::agent::http::confirmation::PREFERENCE_APPLIED;
use mumbai_gossip::wire::CanonicalJson;

/// How far a successful write is known to have got.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Written {
    /// The agent has not looked for a confirmation.
    Stored,
    /// The agent has looked for a confirmation in vain.
    Unconfirmed,
    /// A second node has the write.
    Confirmed,
    /// The agent that got a deletion did not respond, and the next agent lacks the key. That agent
    /// may have learned of the deletion, or may never have had the key.
    AbsentAtNext,
}

impl Client {
    pub(crate) async fn value_of(&mut self, key: &str) -> Result<Option<Value>, ClientError> {
        match self.get(&path(key)).await {
            Ok(value) => Ok(Some(value)),
            Err(ClientError::UnknownKey(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Sets a key to `value`, or deletes the key if there is no value. An agent that does not
    /// respond may have applied the write, so the next agent gets the write only if that cannot
    /// undo a later change of the key.
    pub(crate) async fn write(
        &mut self,
        key: &str,
        query: &str,
        value: Option<&Value>,
    ) -> Result<Written, ClientError> {
        let method = if value.is_some() { Method::PUT } else { Method::DELETE };
        let path = path(key) + query;
        let body = value.map_or_default(Value::to_string);
        if !self.can_fail_over() {
            let (session, response) = self.send(&method, &path, &body).await?;
            return self.finish_write(session, response).await;
        }

        let session = self.connect().await?;
        // An agent that is not ready accepts writes, but makes reads wait.
        let is_ready = self.session.insert(session).is_ready;
        let before = if is_ready { self.value_of(key).await? } else { None };
        let after = value.map(as_stored);

        let mut remaining = self.agents.len();
        // The error of the last agent that may have applied the write.
        let mut doubt = None;
        loop {
            remaining -= 1;
            match self.attempt(&method, &path, &body).await? {
                Attempt::Answered(session, response) => {
                    return match self.finish_write(session, response).await {
                        Err(ClientError::UnknownKey(_)) if doubt.is_some() && before.is_some() => {
                            Ok(Written::AbsentAtNext)
                        }
                        result => result,
                    };
                }
                Attempt::Refused(error) | Attempt::Unanswered(error) if remaining == 0 => {
                    return Err(doubt.unwrap_or(error));
                }
                Attempt::Refused(_) => {}
                Attempt::Unanswered(error) => doubt = Some(error),
            }

            let Some(error) = &doubt else { continue };
            let current = match self.value_of(key).await {
                // An agent that is not ready still accepts writes.
                Err(ClientError::NotReady(_)) => None,
                result => result?,
            };
            if current != before && current != after {
                return Err(ClientError::Failed(format!(
                    "{error}; that node may have applied the write, and {key} has a different \
                     value at {}; check the value with `get` before you retry",
                    self.agent()
                )));
            }
        }
    }

    async fn finish_write(
        &mut self,
        session: Session,
        response: Response<Body>,
    ) -> Result<Written, ClientError> {
        let written = if response.status() == StatusCode::ACCEPTED {
            Written::Unconfirmed
        } else if response.headers().contains_key(PREFERENCE_APPLIED) {
            Written::Confirmed
        } else {
            Written::Stored
        };
        self.finish(session, response).await.map(|_| written)
    }
}

/// A value as an agent returns it. For example, 1.0 becomes 1.
pub(crate) fn as_stored(value: &Value) -> Value {
    CanonicalJson::from_value(value).map_or_else(|_| value.clone(), |json| json.to_value())
}
