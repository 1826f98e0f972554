//! The claims of one step, in the specification's words.

use serde_json::{Map, Value, json};

use super::ranges::list;
use super::rows::{Period, Row};
use super::{Narrator, Visit};
use crate::notation::values;
use crate::oracle::pattern;
use crate::spec::fixtures::TimelineStep;
use crate::spec::message::without;
use crate::trace::{Mark, Step};
use crate::virtual_time::{Claim, config};

/// A claim in words. Neighbors that differ only in their subjects share a line.
#[derive(Default)]
struct Phrase {
    before: String,
    /// What the subject is, in the singular and the plural.
    noun: [&'static str; 2],
    /// The name of the subject, or nothing if the claim shares no line.
    subject: String,
    after: String,
}

impl Phrase {
    fn whole(text: String) -> Self {
        Self { before: text, ..Self::default() }
    }

    fn about(noun: [&'static str; 2], subject: String, predicate: &str) -> Self {
        Self { before: String::new(), noun, subject, after: format!(" {predicate}") }
    }
}

/// A claim, and what became of it.
struct Finding {
    phrase: Phrase,
    mark: Mark,
    has_period: bool,
    remark: &'static str,
}

impl Finding {
    fn shares_line_with(&self, next: &Self) -> bool {
        let Phrase { before, noun, subject, after } = &self.phrase;
        let is_alike = *before == next.phrase.before
            && *noun == next.phrase.noun
            && *after == next.phrase.after;
        is_alike && !subject.is_empty() && self.mark == next.mark && self.remark == next.remark
    }
}

impl Narrator<'_> {
    /// Returns the rows of a step's claims, up to the claim that has failed.
    pub(super) fn expectations(
        &self,
        step: &TimelineStep,
        claims: &[Claim<'_>],
        visit: &Visit<'_>,
        period: Period,
    ) -> Vec<Row> {
        let findings = self.findings(claims, visit);
        let rule = step.requirement.as_ref().map_or_default(|rule| format!(" ({rule})"));

        let mut rows = Vec::new();
        for alike in findings.chunk_by(Finding::shares_line_with) {
            let Finding { phrase, mark, has_period, remark } = &alike[0];
            let Phrase { before, noun: [singular, plural], after, .. } = phrase;
            let names = list(&Vec::from_iter(alike.iter().map(|it| it.phrase.subject.clone())));
            let subject = match alike.len() {
                1 => format!("{singular}{names}"),
                _ => format!("each of {plural}{names}"),
            };

            let lead = if *has_period { "" } else { "expect that " };
            let text = format!("{lead}{before}{subject}{after}{rule}{remark}");
            let period = has_period.then_some(period);
            rows.push(Row { period, ..Row::new(visit.checked, Step::check(*mark, text)) });
        }
        rows
    }

    fn findings(&self, claims: &[Claim<'_>], visit: &Visit<'_>) -> Vec<Finding> {
        let mark_of = |index: usize| {
            if visit.failed_claim == Some(index) {
                Mark::Failed
            } else if visit.played.is_some_and(|played| played.held.contains(&index)) {
                Mark::Held
            } else {
                Mark::NotJudged
            }
        };

        let mut findings = Vec::new();
        let mut index = 0;
        while let Some(claim) = claims.get(index) {
            let mut mark = mark_of(index);
            index += 1;
            let phrase = match claims.get(index).and_then(|next| range(claim, next)) {
                Some((wanted, count)) => {
                    if mark == Mark::Held || mark_of(index) == Mark::Failed {
                        mark = mark_of(index);
                    }
                    index += 1;
                    self.sent(wanted, &count)
                }
                None => self.phrase(claim),
            };

            let remark = self.remark(claim, mark, visit);
            findings.push(Finding { phrase, mark, has_period: claim.has_period(), remark });
            if mark == Mark::Failed {
                break;
            }
        }
        findings
    }

    /// Says why a claim over UDP has no mark.
    fn remark(&self, claim: &Claim<'_>, mark: Mark, visit: &Visit<'_>) -> &'static str {
        if !self.is_over_udp() {
            return "";
        }
        match claim {
            Claim::Outcome(_)
            | Claim::Synchronized(_)
            | Claim::Counter(..)
            | Claim::Refused(_)
            | Claim::Unsent(false)
            | Claim::Event(_)
            | Claim::NoEvent(_) => " [not checked, because no peer can see it]",
            Claim::Member(_, Value::Object(fields))
                if fields.keys().any(|name| name != "state") =>
            {
                " [a peer can see only the state]"
            }
            Claim::Member(_, wanted) if wanted.is_null() || wanted["state"] == "DEAD" => {
                " [a peer can see only whether it is live]"
            }
            _ if mark == Mark::NotJudged && visit.played.is_some() => {
                " [not checked in this attempt]"
            }
            _ => "",
        }
    }

    fn phrase(&self, claim: &Claim<'_>) -> Phrase {
        const MEMBER: [&str; 2] = ["the member ", "the members "];
        match *claim {
            Claim::Outcome(wanted) => Phrase::whole(outcome(wanted)),
            Claim::Member(address, Value::Null) => {
                Phrase::about(["", ""], self.name(address), "is not in the member list")
            }
            Claim::Member(address, wanted) => match wanted["state"].as_str() {
                Some(state) if *wanted == json!({"state": state}) => {
                    Phrase::about(MEMBER, self.name(address), &format!("is {state}"))
                }
                _ => Phrase::about(MEMBER, self.name(address), &self.predicate(wanted)),
            },
            Claim::Entry(key, wanted) => {
                let noun = ["the stored entry ", "the stored entries "];
                Phrase::about(noun, values::string(key), &self.predicate(wanted))
            }
            Claim::Read(key, wanted) => {
                let entry = match wanted {
                    Value::Null => "gives no entry".to_owned(),
                    _ => format!("gives an entry that {}", self.predicate(wanted)),
                };
                let phrase = Phrase::about(["", ""], values::string(key), &entry);
                Phrase { before: "reading ".to_owned(), ..phrase }
            }
            Claim::Count(table, wanted) => {
                let counted = match table {
                    "members" => "members, including DEAD ones,",
                    "entries" => "stored entries, including tombstones,",
                    _ => values::UNKNOWN,
                };
                Phrase::whole(format!("the number of {counted} is {}", self.matching(wanted)))
            }
            Claim::Counter(reason, wanted) => {
                Phrase::whole(format!("the counter {reason} is {}", self.matching(wanted)))
            }
            Claim::Synchronized(true) => Phrase::whole("the node is synchronized".to_owned()),
            Claim::Synchronized(false) => Phrase::whole("the node is not synchronized".to_owned()),
            Claim::Refused(Value::Null) => Phrase::whole("the node accepts that write".to_owned()),
            Claim::Refused(reason) => {
                Phrase::whole(format!("the node refuses that write with {}", self.matching(reason)))
            }
            Claim::Unsent(true) => Phrase::whole(
                "the stopping node still waits before it sends its leave message".to_owned(),
            ),
            Claim::Unsent(false) => Phrase::whole(
                "the node does not wait any longer before it sends its leave message".to_owned(),
            ),
            Claim::Event(wanted) => Phrase::whole(format!("the node has {}", self.event(wanted))),
            Claim::NoEvent(unwanted) => {
                Phrase::whole(format!("the node has not {}", self.event(unwanted)))
            }
            Claim::Sent(wanted) => match wanted.get("count") {
                None => self.sent(wanted, "at least 1"),
                Some(Value::Number(count)) if count.as_u64() == Some(0) => self.sent(wanted, "no"),
                Some(Value::Number(count)) => self.sent(wanted, &format!("exactly {count}")),
                Some(count) => self.sent(wanted, &self.matching(count)),
            },
            Claim::NotSent(unwanted) => self.sent(unwanted, "no"),
        }
    }

    /// Completes the sentence "The node has …".
    fn event(&self, wanted: &Value) -> String {
        let what = match wanted["event"].as_str() {
            Some("synchronized") => "that it is synchronized",
            Some("member") => "a change of a member's state",
            Some("restarted") => "that a member has restarted",
            Some("entry") => "a changed entry",
            Some("idConflict") => "another node with its own id",
            Some("clockSkew") => "a member whose clock differs too much from its own",
            _ => values::UNKNOWN,
        };
        let fields = config(without(wanted.clone(), "event"));
        format!("reported {what}{}", self.restriction(fields))
    }

    /// Returns the phrase for `count` datagrams that match a pattern.
    fn sent(&self, wanted: &Value, count: &str) -> Phrase {
        let mut fields = config(without(wanted.clone(), "count"));
        let to = fields.remove("to");
        fields.extend(config(fields.get("message").cloned().unwrap_or_default()));
        fields.remove("message");

        let Kind { name, detail } = take_kind(&mut fields);
        let plural = if count == "no" || count.ends_with(" 1") { "" } else { "s" };
        let before = format!("the node has sent {count} {name}{plural}{detail}");
        let after = self.restriction(fields);
        match to {
            Some(Value::String(to)) => {
                Phrase { before: before + " to ", noun: ["", ""], subject: self.name(&to), after }
            }
            Some(to) => Phrase::whole(format!("{before} to {} {to}{after}", values::UNKNOWN)),
            None => Phrase::whole(format!("{before}{after}")),
        }
    }

    /// Returns ` where …`, unless there is no condition.
    fn restriction(&self, fields: Map<String, Value>) -> String {
        if fields.is_empty() {
            return String::new();
        }
        format!(" where {}", self.clauses(&pattern::conditions(&fields.into())))
    }
}

/// Returns the pattern and the range, if two claims are the bounds for the same datagrams.
fn range<'a>(one: &Claim<'a>, next: &Claim<'a>) -> Option<(&'a Value, String)> {
    let (Claim::Sent(one), Claim::Sent(next)) = (*one, *next) else { return None };
    let bound = |name: &str| one["count"].get(name).or(next["count"].get(name));
    let range = format!("{} to {}", bound("$ge")?, bound("$le")?);
    (without(one.clone(), "count") == without(next.clone(), "count")).then_some((one, range))
}

/// The specification's name for some datagrams.
struct Kind {
    name: String,
    /// What follows the name, and its plural ending.
    detail: &'static str,
}

/// Removes the conditions that decide about the kind of a message, and returns that kind.
fn take_kind(fields: &mut Map<String, Value>) -> Kind {
    let kind = fields.get("type").and_then(Value::as_str).map(str::to_owned);
    if kind.is_some() {
        fields.remove("type");
    }

    let any = json!({"$any": true});
    let mut data = config(fields.get("data").cloned().unwrap_or_default());
    let (name, detail, implied) = match (kind.as_deref(), data.get("pingId"), data.get("digests")) {
        (Some("GOSSIP"), Some(Value::Null), _) => {
            ("broadcast", " (GOSSIP without a pingId)", "pingId")
        }
        (name, Some(id), _) if *id == any => {
            (name.unwrap_or("datagram"), " with a pingId", "pingId")
        }
        (Some("SYNC"), _, Some(Value::Null)) => ("SYNC response", "", "digests"),
        (Some("SYNC"), _, Some(digests)) if *digests == any || *digests == json!({}) => {
            ("SYNC request", "", "digests")
        }
        (Some("SYNC"), _, Some(_)) => ("SYNC request", "", ""),
        (Some("MEMBERSHIP"), ..) => ("leave message", " (MEMBERSHIP)", ""),
        (name, ..) => (name.unwrap_or("datagram"), "", ""),
    };

    if data.remove(implied).is_some() {
        fields.remove("data");
        if !data.is_empty() {
            fields.insert("data".to_owned(), data.into());
        }
    }
    Kind { name: name.to_owned(), detail }
}

/// Says how the node must take the datagram of its step.
fn outcome(wanted: &Value) -> String {
    let mut fields = config(wanted.clone());
    let verdict = fields.remove("verdict").unwrap_or_default();
    let mut sentence = match fields.remove("reason") {
        Some(reason) => format!("the node rejects that datagram with {reason}"),
        None if verdict == "rejected" => "the node rejects that datagram".to_owned(),
        None => "the node accepts that datagram".to_owned(),
    };

    match fields.remove("skipped") {
        Some(skipped) if skipped == json!([]) => sentence += ", and skips nothing",
        Some(skipped) => {
            sentence += &format!(", and skips exactly {}", values::json(&skipped, None))
        }
        None => {}
    }
    if !fields.is_empty() {
        sentence += &format!(" {} {}", values::UNKNOWN, Value::from(fields));
    }
    sentence
}
