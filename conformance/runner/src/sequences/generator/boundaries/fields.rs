//! One short conversation, which is replayed with each awkward value in each of its fields and map
//! keys.
//!
//! A *place* is such a field or key, and a *cell* is one value in one place. A place's *edges* are
//! the values at and around its limits. Every `run` plays the *fixed* cells, which include all
//! edges, and a search draws from all cells.

use serde_json::{Value, json};

use super::{INTERVAL, absent_writer, empty_sequence, registration, request};
use crate::sequences::edit::Edit;
use crate::sequences::generator::motifs::{answer, bare};
use crate::sequences::sequence::{
    Action, Body, Heartbeat, Moment, Oddity, Sequence, SymbolicMessage,
};
use crate::spec::awkward::{self, addresses, integers, names, texts};
use crate::spec::limits::{self, Limit};

/// The writer of the varied entry, which is also that entry's key.
const WRITER: &str = "w";
/// The address in the varied heartbeat.
const STRANGER: &str = "10.0.1.1:9000";
/// A place gets one in this many awkward values, unless it needs them all.
const STRIDE: usize = 37;
/// The time in the varied item of `leases`.
const LONG_LEASE: i64 = 3 * INTERVAL;

/// The messages of the conversation that a cell changes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    All,
    Answer,
    Probe,
    Request,
    Response,
}

/// Which of the awkward values a `run` puts into a place, in addition to its edges.
#[derive(Clone, Copy)]
enum Share {
    /// Only a sample. The decoder's result shows what a node makes of the place, and `cases::grid`
    /// tries every value there.
    Sample,
    /// The sample and all strings. The place is not part of a message's meaning, so only later
    /// steps show a mistake.
    Strings,
    /// The sample and all values that are not strings, for the same reason.
    OtherTypes,
}

/// One awkward value in one place.
struct Cell {
    part: Part,
    edits: Vec<Edit>,
    /// Whether every `run` plays it.
    is_fixed: bool,
}

#[derive(Default)]
struct Cells(Vec<Cell>);

impl Cells {
    /// Adds a fixed cell.
    fn add(&mut self, part: Part, edits: Vec<Edit>) {
        self.0.push(Cell { part, edits, is_fixed: true });
    }

    /// Adds a cell that is fixed only if the place's share includes the value.
    fn add_awkward(&mut self, part: Part, share: Share, value: &Value, edits: Vec<Edit>) {
        let is_sampled = self.0.len().is_multiple_of(STRIDE);
        let is_needed = match share {
            Share::Sample => false,
            Share::Strings => value.is_string(),
            Share::OtherTypes => !value.is_string(),
        };
        self.0.push(Cell { part, edits, is_fixed: is_sampled || is_needed });
    }

    /// Varies the value of a field.
    fn field(&mut self, part: Part, pointer: &str, share: Share, edges: Vec<impl Into<Value>>) {
        let edits = |value| vec![Edit::Value(pointer.to_owned(), value)];
        for value in edges {
            self.add(part, edits(value.into()));
        }
        for value in awkward::values() {
            self.add_awkward(part, share, &value, edits(value.clone()));
        }
    }

    /// Varies a map key.
    fn key(
        &mut self,
        part: Part,
        share: Share,
        edges: Vec<String>,
        edits: impl Fn(String) -> Vec<Edit>,
    ) {
        for name in edges {
            self.add(part, edits(name));
        }
        for name in awkward::strings() {
            self.add_awkward(part, share, &json!(name), edits(name));
        }
    }

    fn envelope(&mut self) {
        use Part::{All, Probe};
        use Share::Sample;

        self.field(All, "/senderId", Sample, names(limits::NODE_ID));
        self.field(All, "/updated", Sample, integers(limits::INTEGER));
        self.field(All, "/timestamp", Sample, integers(limits::INTEGER));
        self.field(All, "/run", Share::Strings, names(limits::RUN));
        self.field(Probe, "/protocolVersion", Sample, integers(limits::VERSION));
        self.field(Probe, "/cluster", Sample, names(limits::CLUSTER));
        self.field(Probe, "/address", Sample, addresses());
        self.field(Probe, "/type", Sample, no_edges());
        self.field(Probe, "/data", Sample, no_edges());
        self.field(Probe, "/unknown", Sample, awkward::nested(limits::JSON_DEPTH, 1));

        for size in limits::TEXT.sizes() {
            self.add(Probe, vec![Edit::Padded(size), Edit::Compressed]);
        }
        // UDP cannot carry one byte more.
        for size in limits::DATAGRAM.sizes().filter(|size| *size <= limits::DATAGRAM.size()) {
            self.add(Probe, vec![Edit::Padded(size)]);
        }
    }

    fn members(&mut self) {
        use Part::{Answer, Probe};
        use Share::Sample;

        let heartbeat = format!("/data/heartbeats/{STRANGER}");
        self.field(Probe, "/data/pingId", Sample, names(limits::PING_ID));
        self.field(Answer, "/data/metadata", Sample, awkward::metadata());
        self.field(Answer, "/data/metadata/m", Sample, no_edges());
        self.key(Answer, Sample, Vec::new(), rename("/data/metadata/m"));

        self.field(Probe, "/data/heartbeats", Sample, no_edges());
        self.field(Probe, &heartbeat, Sample, integers(limits::HEARTBEAT));
        self.key(Answer, Sample, addresses(), rename(&heartbeat));
    }

    fn entries(&mut self) {
        use Part::Probe;
        use Share::Sample;

        let entry = format!("/data/localData/{WRITER}");
        let field = |name: &str| format!("{entry}/{name}");

        self.field(Probe, "/data/localData", Sample, no_edges());
        self.field(Probe, &entry, Sample, no_edges());
        self.key(Probe, Sample, texts(limits::KEY), rename(&entry));
        self.field(Probe, &field("value"), Sample, awkward::nested(limits::VALUE_DEPTH, 0));
        self.field(Probe, &field("timestamp"), Sample, integers(limits::INTEGER));
        self.field(Probe, &field("sourceNode"), Sample, names(limits::NODE_ID));
        self.field(Probe, &field("deleted"), Sample, no_edges());
        self.field(Probe, &field("registered"), Sample, no_edges());

        for text in awkward::json_texts() {
            self.add(Probe, vec![Edit::Text(field("value"), text)]);
        }
    }

    fn sync(&mut self) {
        use Part::{Request, Response};
        use Share::Sample;

        self.field(Request, "/data/prefix", Sample, names(limits::PREFIX));
        self.field(Request, "/data/digests", Sample, no_edges());
        self.field(Request, "/data/digests/a", Sample, names(limits::DIGEST));
        self.key(Request, Sample, Vec::new(), |name| {
            let digest = json!("0".repeat(limits::DIGEST.size()));
            vec![Edit::Value("/data/digests".to_owned(), json!({name: digest}))]
        });

        self.field(Response, "/data/prefix", Sample, names(limits::PREFIX));
        self.field(Response, "/data/more", Sample, no_edges());
    }

    fn leases(&mut self) {
        use Part::{Answer, Probe};
        use Share::OtherTypes;

        let item = format!("/leases/{WRITER}");
        self.field(Answer, "/lease", OtherTypes, integers(limits::LEASE));
        self.field(Probe, "/leases", Share::Sample, vec![json!([[LONG_LEASE, 0]]), json!(1)]);
        self.field(Probe, &item, Share::Sample, items(limits::LEASE_ITEM));
        self.field(Probe, &format!("{item}/0"), OtherTypes, integers(limits::INTEGER));
        self.field(Probe, &format!("{item}/1"), OtherTypes, integers(limits::INTEGER));
        self.key(Probe, Share::Strings, names(limits::NODE_ID), |name| {
            let writer = format!("/data/localData/{WRITER}/sourceNode");
            vec![Edit::Value(writer, json!(name)), Edit::Name(item.clone(), name)]
        });
    }
}

fn no_edges() -> Vec<Value> {
    Vec::new()
}

/// Returns the edits that give the field at this pointer another name.
fn rename(pointer: &str) -> impl Fn(String) -> Vec<Edit> {
    move |name| vec![Edit::Name(pointer.to_owned(), name)]
}

/// Arrays and objects with about as many integers as an item of `leases` has.
fn items(limit: Limit) -> Vec<Value> {
    let mut items = Vec::new();
    for count in limit.sizes() {
        let numbers = [LONG_LEASE, 0, 0].into_iter().take(count);
        let array: Value = numbers.clone().collect();
        let object: Value = ["0", "1", "2"].into_iter().zip(numbers).collect();
        items.extend([array, object]);
    }
    items
}

fn all_cells() -> Vec<Cell> {
    let mut cells = Cells::default();
    cells.envelope();
    cells.members();
    cells.entries();
    cells.sync();
    cells.leases();
    cells.0
}

/// The node has room for one member and one running lease. A node that keeps an item of `leases`
/// that it must ignore therefore loses the valid item, whichever lease it drops.
fn conversation(cell: &Cell) -> Sequence {
    let mut sequence =
        empty_sequence(json!({"maxMembers": 1, "maxEntries": 2, "maxTombstones": 1}), 2);
    sequence.peers[0].metadata.insert("m".to_owned(), json!(1));

    let send = |part: Part, message: SymbolicMessage| {
        let is_changed = cell.part == Part::All || cell.part == part;
        let edits = if is_changed { cell.edits.clone() } else { Vec::new() };
        Action::Send(SymbolicMessage { edits, ..message })
    };

    let heartbeats = Some(vec![Heartbeat { peer: Some(1), age: 1 }]);
    // Readers see a registration from before its writer's start only if the writer has no lease.
    let entries = vec![registration("p0", (-1, Moment::Now))];

    let varied = absent_writer(WRITER, LONG_LEASE);
    let probe = SymbolicMessage { body: Body::Probe, heartbeats: heartbeats.clone(), ..varied };
    let relocated = SymbolicMessage { oddity: Some(Oddity::OtherPort), ..probe.clone() };

    sequence.actions = vec![
        send(Part::All, bare(0, Body::Ping)),
        send(Part::Answer, SymbolicMessage { entries, heartbeats, ..answer(0) }),
        send(Part::Probe, probe),
        send(Part::All, absent_writer("away", INTERVAL)),
        send(Part::Probe, relocated),
        send(Part::Request, request()),
    ];

    if cell.part == Part::Response {
        let response = Body::Response { prefix: None, more: String::new(), is_partner: false };
        sequence.actions.push(Action::AwaitRequest { ms: INTERVAL });
        sequence.actions.push(send(Part::Response, bare(0, response)));
    }
    sequence.actions.push(Action::TickAfter { ms: INTERVAL / 4 });
    sequence
}

/// The conversations with the fixed cells.
pub(in crate::sequences) fn sequences() -> Vec<Sequence> {
    all_cells().iter().filter(|cell| cell.is_fixed).map(conversation).collect()
}

/// The conversation with the cell that this random seed selects, whether or not a `run` plays it.
pub(in crate::sequences) fn generate(seed: u64) -> Sequence {
    let cells = all_cells();
    conversation(&cells[(seed % cells.len() as u64) as usize])
}
