//! The state of one node, as chapter 19 of the specification describes it.
//!
//! `Node` exposes its parts. Each part has private fields, changes only through its methods, and
//! hands out read-only records such as a member. A name in capitals, such as MERGE, refers to a
//! procedure of that chapter. The state never decides that the node is wrong. Where a later check
//! depends on why something happened, the state records the name of that check.
//!
//! The model cannot see inside the node, so much of the state records what is uncertain:
//!
//! - A *step* is one request to the adapter, together with the node's response.
//! - A *check* is one rule of `checks`, with a name such as `LIV-009/late`.
//! - A `Span` is the range of values that a hidden number, such as a deadline, can have.
//! - A `Duty` says whether the node must, may or must not do something.
//! - `FREEDOM.allows(x)` is just `x`. It marks a tolerance, and names its entry in `freedoms`.
//! - A method named `note_…` records what certainly happened. A method named `allow_…` records what
//!   may have happened, so that later checks accept both outcomes.
//!
//! | module | state in chapter 19 |
//! |---|---|
//! | `me` | `me`, the settings, the clocks and pauses |
//! | `members`, `reports` | `members`; the reports about ids and clocks |
//! | `probes`, `rates` | `probes`; when each address was last probed |
//! | `contacts` | `candidates`, `remembered`, `joined` |
//! | `store`, `registrations` | `entries`; `mine` |
//! | `archive` | `archive` |
//! | `gossip` | `recent`, `queue` |
//! | `exchanges` | `exchange`, `nextExchange`, `avoid`, `synchronized` |
//! | `preferences` | `preferred`, `lastDiffered` |
//! | `repairs`, `leaving` | the exchange's `repairs`; `writes` |
//! | `leases` | `running`, `keepUntil` |
//! | `counters`, `deadlines`, `handled` | what the model has to remember in order to check a step |
//! | `node` | all of these together |

pub mod archive;
pub mod contacts;
pub mod counters;
pub mod deadlines;
pub mod exchanges;
pub mod gossip;
pub mod handled;
pub mod leases;
pub mod leaving;
pub mod me;
pub mod members;
pub mod node;
pub mod preferences;
pub mod probes;
pub mod rates;
pub mod registrations;
pub mod repairs;
pub mod reports;
pub mod store;
