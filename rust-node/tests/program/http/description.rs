//! Compares an agent's responses with its OpenAPI description.
//!
//! A *kind* of response is a method, a path template and a status, as in `GET /keys/{key} 404`.

use std::collections::BTreeSet;

use serde_json::Value;

use super::client::Node;

/// The description, and the kinds of response that a test has caused so far.
pub struct Description {
    pub document: Value,
    pub seen: BTreeSet<String>,
}

impl Description {
    pub fn of(node: &Node) -> Self {
        Self { document: node.get("/openapi.json"), seen: BTreeSet::new() }
    }

    /// Sends a request such as `GET /keys`. Its response must have this status, have `text` in its
    /// body, and be documented. A request that is to get a 403 has a foreign `Host` header.
    pub fn check(&mut self, node: &Node, request: &str, body: &str, status: u16, text: &str) {
        let host = if status == 403 { "host: evil.example" } else { "host: localhost:7100" };
        let response = node.request(request, &[host], body);
        let exchange = format!("{request}: {} {}", response.head, response.body);
        assert_eq!(response.status, status, "{exchange}");
        assert!(response.body.contains(text), "{exchange}");

        let (method, path) = request.split_once(' ').unwrap();
        let template = template_of(path);
        let documented = self.response(method, template, status);
        assert!(documented.is_object(), "the description lacks {exchange}");
        for (content_type, _) in documented["content"].as_object().into_iter().flatten() {
            assert!(response.head.contains(&format!("content-type: {content_type}")), "{exchange}");
        }

        if status >= 400 {
            let body: Value = serde_json::from_str(&response.body).unwrap();
            assert!(body["error"].is_string(), "{exchange}");
        }

        self.seen.insert(format!("{method} {template} {status}"));
    }

    /// What the description says about a kind of response, or null.
    fn response(&self, method: &str, template: &str, status: u16) -> &Value {
        let operation = &self.document["paths"][template][method.to_lowercase()];
        let response = &operation["responses"][status.to_string()];
        match response["$ref"].as_str() {
            Some(reference) => self.document.pointer(reference.trim_start_matches('#')).unwrap(),
            None => response,
        }
    }

    /// All kinds of response in the description.
    pub fn documented(&self) -> BTreeSet<String> {
        let mut documented = BTreeSet::new();
        for (template, item) in self.document["paths"].as_object().unwrap() {
            for (method, operation) in item.as_object().unwrap() {
                if method == "parameters" {
                    continue;
                }
                for status in operation["responses"].as_object().unwrap().keys() {
                    documented.insert(format!("{} {template} {status}", method.to_uppercase()));
                }
            }
        }
        documented
    }
}

fn template_of(path: &str) -> &str {
    let path = path.split('?').next().unwrap();
    match path.get(1..).and_then(|path| path.split_once('/')) {
        Some(("keys", _)) => "/keys/{key}",
        Some(("hosts", _)) => "/hosts/{id}",
        _ => path,
    }
}
