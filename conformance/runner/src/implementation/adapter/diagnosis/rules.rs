//! The rules of `conformance/ADAPTER.md` that the diagnosis checks, and how adapters break them.

/// A rule of the adapter protocol.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rule {
    statement: &'static str,
    /// The likely bugs in an adapter. This completes the sentence "Check if …".
    adapter_bug: &'static str,
    /// The bug in a node that would look the same, if there is one.
    node_bug: Option<&'static str>,
    section: &'static str,
}

/// A broken rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Mistake {
    pub(super) rule: &'static Rule,
    /// What the suite saw.
    pub(crate) seen: String,
}

impl Mistake {
    /// Names the program in which to look.
    pub(crate) fn suspect(&self) -> &'static str {
        match self.rule.node_bug {
            Some(_) => "the adapter or the node",
            None => "the adapter",
        }
    }

    /// Describes the mistake as labeled texts.
    pub(crate) fn facts(&self) -> Vec<(&'static str, String)> {
        let Rule { statement, adapter_bug, node_bug, section } = *self.rule;
        let mut facts = vec![
            ("seen", self.seen.clone()),
            ("protocol", statement.to_owned()),
            ("check if", adapter_bug.to_owned()),
        ];
        if let Some(bug) = node_bug {
            facts.push(("or if", format!("the node itself {bug}")));
        }
        facts.push(("see", format!("`mumbai-conformance spec adapter`, section {section}")));
        facts
    }

    /// Returns whether later steps would only repeat this mistake, or wait for a hanging adapter.
    pub(super) fn affects_every_step(&self) -> bool {
        [&RESPONDS, &FIELDS, &WAKE].contains(&self.rule)
    }
}

pub(super) const RESPONDS: Rule = Rule {
    statement: "a valid request gets a response with `ok`, even if the node rejects the datagram or \
                refuses the write",
    adapter_bug: "an operation is missing, or the node's refusal is sent as `error` instead of as \
                  `outcome` or `refused`",
    node_bug: Some("crashes or hangs (MGP1-ERR-004)"),
    section: "core",
};

pub(super) const FIELDS: Rule = Rule {
    statement: "a response has all fields of its operation, in the documented form",
    adapter_bug: "the field is misspelled or set only for some operations, or the serializer omits \
                  empty values or writes them as null",
    node_bug: None,
    section: "core",
};

pub(super) const WAKE: Rule = Rule {
    statement: "`wake` is a time on the `mono` clock, and after a `tick` it is later than now",
    adapter_bug: "`wake` is a delay or the time since `create`, or `tick` leaves \
                  a timer that is due in the queue",
    node_bug: Some("leaves a timer due after it has run"),
    section: "time",
};

pub(super) const TIMERS: Rule = Rule {
    statement: "`wake` is the time of the node's next timer, and `tick` runs all timers that are due",
    adapter_bug: "the node still uses real timers or the real clock, `wake` is not in milliseconds \
                  of `mono`, or `seeds` does not reach the node",
    node_bug: Some("does not keep probing its seeds (MGP1-LIV-014)"),
    section: "time",
};

pub(super) const EXACT_WAKE: Rule = Rule {
    statement: "`wake` is the time of the node's next timer, to the millisecond",
    adapter_bug: "the adapter polls at a fixed interval, rounds `wake`, or does not know all of the \
                  node's timers",
    node_bug: Some("broadcasts late (MGP1-DIS-004)"),
    section: "time",
};

pub(super) const IDLE: Rule = Rule {
    statement: "a response has all effects of its own request, and none of an earlier request",
    adapter_bug: "the adapter responds before all of the node's tasks are idle, does not empty \
                  `sent` after a response, or does not pass on `from`",
    node_bug: Some("does not answer each PING once, at its source address (MGP1-LIV-001)"),
    section: "time",
};

pub(super) const PAUSE: Rule = Rule {
    statement: "a node runs only during a request, so a gap beyond `wake` is a pause",
    adapter_bug: "a stock fake clock fires every timer on the way to `now`, instead of setting the \
                  clocks first and then firing each overdue timer once",
    node_bug: Some("makes up for the ticks that it missed (MGP1-DIS-005)"),
    section: "time",
};

pub(super) const CLOCKS: Rule = Rule {
    statement: "the node's clocks show exactly `now.wall` and `now.mono`, which are independent",
    adapter_bug: "one fake clock serves as both clocks, or some code still reads the real clock",
    node_bug: Some("uses one clock for both timestamps and timers"),
    section: "time",
};

pub(super) const EVENTS: Rule = Rule {
    statement: "`events` reports each change once, including the changes during `create`",
    adapter_bug: "the adapter subscribes too late or not to all kinds of events, or does not empty \
                  `events` after a response",
    node_bug: Some("does not report the change correctly"),
    section: "effects",
};

pub(super) const OUTCOME: Rule = Rule {
    statement: "`outcome` says what the node did with the datagram, including what it rejected or \
                skipped because of its state",
    adapter_bug: "`outcome` is a constant, or comes from the decoder instead of the node",
    node_bug: Some("does not report the reasons of chapter 10"),
    section: "effects",
};

pub(super) const STATE: Rule = Rule {
    statement: "`state` shows all that the node holds, including tombstones and hidden registrations",
    adapter_bug: "the adapter fills it with constants, or from an API that shows only what readers see",
    node_bug: Some("does not keep this information"),
    section: "state",
};

pub(super) const READS: Rule = Rule {
    statement: "`get` returns the entry that a reader sees, which is null for a deleted key",
    adapter_bug: "the adapter reads the store directly, instead of calling the node's own `get`",
    node_bug: Some("shows tombstones to readers (MGP1-STO-009)"),
    section: "core",
};

pub(super) const VALUES: Rule = Rule {
    statement: "a `value` in a request or a response is the JSON value itself",
    adapter_bug: "the node keeps values as JSON text or bytes, and the adapter does not convert them",
    node_bug: Some("changes values (MGP1-JSN-014)"),
    section: "state",
};

pub(super) const ENCODING: Rule = Rule {
    statement: "a response is in UTF-8",
    adapter_bug: "standard output uses the locale's encoding, as Java's `System.out` does, \
                  instead of UTF-8 or `\\u` escapes",
    node_bug: Some("changes characters outside ASCII (MGP1-JSN-001)"),
    section: "stdio",
};

pub(super) const INPUT: Rule = Rule {
    statement: "every field of a request reaches the node, including each parameter of chapter 11 in \
                `config`",
    adapter_bug: "the adapter copies only some fields, such as those for which the node has a flag, or \
                  converts a time to the wrong unit",
    node_bug: Some("does not apply that field"),
    section: "core",
};

pub(super) const SEPARATE_NODES: Rule = Rule {
    statement: "an adapter holds several independent nodes at once",
    adapter_bug: "the adapter keeps only the last node, or its nodes share a fake socket",
    node_bug: Some("keeps its state in global variables"),
    section: "core",
};

pub(super) const AFTER_LEAVE: Rule = Rule {
    statement: "a node that has left still gets `tick`, `datagram` and `state`, until `destroy`",
    adapter_bug: "the adapter forgets the node, or delivers to a fake socket that the node has closed",
    node_bug: Some("crashes or hangs after it has left"),
    section: "after leave",
};
