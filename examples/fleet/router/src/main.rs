//! A router: forwards requests such as `GET /llama` to a worker that serves this model. It learns
//! from the cluster which workers there are.
#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::error::Error;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use clap::Parser;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use mumbai_gossip::{Config, Node, NodeError};
use rand::seq::SliceRandom;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

/// A worker that takes longer is replaced by another one.
const PATIENCE: Duration = Duration::from_secs(2);

/// Forward requests for a model to the workers that serve it.
#[derive(Parser)]
struct Arguments {
    /// Unique node id
    #[arg(long)]
    id: String,
    /// UDP address of the embedded node
    #[arg(long, value_name = "HOST:PORT")]
    gossip: SocketAddr,
    /// Address on which to serve HTTP requests
    #[arg(long, value_name = "HOST:PORT")]
    http: SocketAddr,
    /// Seed nodes through which to join the cluster
    #[arg(long, value_name = "HOST:PORT", num_args = 1..)]
    seed: Vec<SocketAddr>,
}

/// What a worker registers.
#[derive(Debug, Clone, Deserialize)]
struct Worker {
    model: String,
    address: SocketAddr,
}

#[derive(Default)]
struct Shared {
    /// By key, such as `worker/w7`.
    workers: Mutex<BTreeMap<String, Worker>>,
    answered: AtomicU64,
    retried: AtomicU64,
    failed: AtomicU64,
}

impl Shared {
    fn update(&self, key: String, value: Option<Value>) {
        let mut workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        // Other programs can write anything: a value of another form is no worker.
        match value.and_then(|value| serde_json::from_value(value).ok()) {
            Some(worker) => workers.insert(key, worker),
            None => workers.remove(&key),
        };
    }

    /// The addresses of the workers that serve a model, in random order.
    fn serving(&self, model: &str) -> Vec<SocketAddr> {
        let workers = self.workers.lock().unwrap_or_else(PoisonError::into_inner);
        let serving = workers.values().filter(|worker| worker.model == model);
        let mut addresses: Vec<_> = serving.map(|worker| worker.address).collect();
        addresses.shuffle(&mut rand::rng());
        addresses
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Arguments::parse();
    let mut config = Config::new(arguments.id.as_str(), arguments.gossip);
    config.seeds = arguments.seed;
    let node = Node::start(config).await?;
    let key = format!("router/{}", arguments.id);
    node.try_register(key, json!(format!("http://{}/", arguments.http))).await?;

    let shared = Arc::new(Shared::default());
    let routes = Router::new()
        .route("/status", get(status))
        .route("/{model}", get(forward))
        .with_state(Arc::clone(&shared));
    let listener = TcpListener::bind(arguments.http).await?;
    tokio::select! {
        result = follow_workers(&node, &shared) => result?,
        result = axum::serve(listener, routes) => result?,
        () = end() => {}
    }
    node.stop().await?;
    Ok(())
}

/// Keeps the list of workers up to date.
async fn follow_workers(node: &Node, shared: &Shared) -> Result<(), Box<dyn Error>> {
    loop {
        let mut changes = node.watch_keys("worker/");
        shared.workers.lock().unwrap_or_else(PoisonError::into_inner).clear();
        let workers = match node.entries("worker/").await {
            // No seed has answered yet. The changes bring the workers once one does.
            Err(NodeError::NotLoaded { .. }) => BTreeMap::new(),
            workers => workers?,
        };
        for (key, value) in workers {
            shared.update(key, Some(value));
        }
        // After an error, changes are missing: begin again with all entries.
        while let Some(Ok(change)) = changes.next().await {
            shared.update(change.key, change.after);
        }
    }
}

/// Sends a request to a worker, and to the next one if that does not answer.
async fn forward(State(shared): State<Arc<Shared>>, Path(model): Path<String>) -> Response {
    for address in shared.serving(&model) {
        if let Ok(Ok(answer)) = timeout(PATIENCE, ask(address)).await {
            shared.answered.fetch_add(1, Ordering::Relaxed);
            return answer;
        }
        shared.retried.fetch_add(1, Ordering::Relaxed);
    }
    shared.failed.fetch_add(1, Ordering::Relaxed);
    (StatusCode::SERVICE_UNAVAILABLE, format!("no worker serves {model}\n")).into_response()
}

async fn ask(worker: SocketAddr) -> Result<Response, Box<dyn Error + Send + Sync>> {
    let stream = TcpStream::connect(worker).await?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    let request = Request::get("/").header(header::HOST, worker.to_string()).body(Body::empty())?;
    Ok(sender.send_request(request).await?.map(Body::new))
}

async fn status(State(shared): State<Arc<Shared>>) -> impl IntoResponse {
    let workers = shared.workers.lock().unwrap_or_else(PoisonError::into_inner);
    let count = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let status = json!({
        "workers": workers.keys().collect::<Vec<_>>(),
        "answered": count(&shared.answered),
        "retried": count(&shared.retried),
        "failed": count(&shared.failed),
    });
    ([(header::CONTENT_TYPE, "application/json")], status.to_string())
}

/// Completes when the process is asked to end.
async fn end() {
    #[cfg(unix)]
    {
        use tokio::signal::unix::{SignalKind, signal};
        if let Ok(mut terminate) = signal(SignalKind::terminate()) {
            tokio::select! {
                _ = terminate.recv() => {}
                _ = tokio::signal::ctrl_c() => {}
            }
            return;
        }
    }
    let _ = tokio::signal::ctrl_c().await;
}
