//! The program `mumbai-gossip`, and nodes with files.

#[cfg(unix)]
mod agent;
#[cfg(unix)]
mod catalog;
#[cfg(unix)]
mod failover;
#[cfg(unix)]
mod follow;
mod http;
#[cfg(unix)]
mod isolation;
mod key_file;
#[cfg(target_os = "linux")]
mod limits;
mod losses;
mod operation;
mod process;
#[cfg(unix)]
mod proxy;
#[cfg(unix)]
mod register;
#[cfg(target_os = "linux")]
mod terminal;
#[cfg(unix)]
mod tokens;
#[cfg(unix)]
mod unready;
mod validate;

use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(60);

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    let end = Instant::now() + DEADLINE;
    while !holds().await {
        assert!(Instant::now() < end, "still not so: {what}");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}
