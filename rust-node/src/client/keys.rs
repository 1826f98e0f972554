//! Reads and writes of single keys.

use hyper::Method;
use serde_json::Value;

use super::{Attempt, Client, ClientError, path};
use mumbai_gossip::wire::CanonicalJson;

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
    ) -> Result<(), ClientError> {
        let method = if value.is_some() { Method::PUT } else { Method::DELETE };
        let path = path(key) + query;
        let body = value.map_or_default(Value::to_string);
        if !self.can_fail_over() {
            return self.request(method, &path, &body).await.map(drop);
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
                    return match self.finish(session, response).await {
                        // The unanswered request has deleted the key.
                        Err(ClientError::UnknownKey(_)) if doubt.is_some() && before.is_some() => {
                            Ok(())
                        }
                        result => result.map(drop),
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
}

/// A value as an agent returns it. For example, 1.0 becomes 1.
pub(crate) fn as_stored(value: &Value) -> Value {
    CanonicalJson::from_value(value).map_or_else(|_| value.clone(), |json| json.to_value())
}
