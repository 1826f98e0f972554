//! Publishes why the service is failing, for the catalogs of other hosts.

use hyper::Method;

use crate::agent::client::{Client, ClientError, path};
use crate::agent::commands::problem::Problem;
use crate::agent::services::{Address, CheckStatus};

pub(super) struct Publisher {
    key: String,
    address: Option<Address>,
    /// The status may exist. That is assumed at first, because a previous run may have left one.
    may_exist: bool,
    problem: Problem,
}

impl Publisher {
    pub(super) fn new(instance_key: &str, address: Option<Address>) -> Self {
        let key = CheckStatus::key(instance_key);
        Self { key, address, may_exist: true, problem: Problem::default() }
    }

    /// Writes or renews the status, which then lasts for `ttl` seconds.
    pub(super) async fn publish(&mut self, client: &mut Client, failure: &str, ttl: u32) {
        let instance = self.address.as_ref().map(Address::to_string);
        let value = CheckStatus { instance, failure: failure.to_owned() }.into_value(&self.key);
        let path = format!("{}?register&ttl={ttl}", path(&self.key));

        self.may_exist = true;
        match client.request(Method::PUT, &path, &value.to_string()).await {
            Ok(_) => self.problem.clear(),
            Err(error) => self.problem.report(format!("cannot publish {}: {error}", self.key)),
        }
    }

    /// Deletes the status. If that fails, the status expires by itself.
    pub(super) async fn withdraw(&mut self, client: &mut Client) {
        if self.may_exist {
            let result = client.request(Method::DELETE, &path(&self.key), "").await;
            self.may_exist = matches!(result, Err(ClientError::Unreachable(_)));
        }
    }
}
