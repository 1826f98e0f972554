//! The event loop: advances virtual time, calls the nodes, and carries out their effects.
//!
//! Every input of a node goes through `call`. The node returns *effects*: datagrams, which are
//! queued for the times of their arrival, events, which become [`Report`]s, and the time at which
//! the node wants its next tick.

use std::net::SocketAddr;
use std::rc::Rc;

use simulation::time::Micros;

use super::wrong_events::is_incriminating;
use super::{Cluster, ClusterNode, DatagramInFlight, Event, Recorded, Report};
use crate::implementation::Adapter;
use crate::verdict::{CaseError, Direction};
use crate::virtual_time::{AdapterNode, Effects, Now, SentDatagram};

impl Cluster<'_> {
    /// Lets time pass.
    pub fn run_for(&mut self, time: Micros) -> Result<(), CaseError> {
        self.run_until(time, |_| Ok(false)).map(drop)
    }

    /// Lets time pass until `goal` holds. Returns how long that took, or `None` after `limit`. The
    /// goal is checked after each report of a node, and at the end, because a node need not report a
    /// change that readers cannot see.
    pub fn run_until(
        &mut self,
        limit: Micros,
        goal: impl FnMut(&mut Self) -> Result<bool, CaseError>,
    ) -> Result<Option<Micros>, CaseError> {
        let result = self.handle_events(limit, goal);
        self.log_time();
        result
    }

    fn handle_events(
        &mut self,
        limit: Micros,
        mut goal: impl FnMut(&mut Self) -> Result<bool, CaseError>,
    ) -> Result<Option<Micros>, CaseError> {
        let began = self.clock.now();
        let mut has_changed = true;
        loop {
            if has_changed && goal(self)? {
                return Ok(Some(self.clock.now().since(began)));
            }
            let Some(event) = self.clock.advance(began + limit) else {
                return Ok(goal(self)?.then_some(limit));
            };
            has_changed = self.handle(event)?;
        }
    }

    /// Handles an event. Returns whether a node reported something.
    fn handle(&mut self, event: Event) -> Result<bool, CaseError> {
        let before = self.changes;
        match event {
            Event::Start(node) => self.start(node)?,
            Event::Wake(node) => {
                self.nodes[node].wake = None;
                self.wake(node)?;
            }
            // The node has moved since the datagram was sent.
            Event::Arrive { to, datagram: DatagramInFlight::FromNode(sent), .. }
                if sent.to != self.nodes[to].address => {}
            Event::Arrive { from, to, datagram } => self.arrive(from, to, datagram)?,
        }
        Ok(self.changes != before)
    }

    /// Delivers a datagram. It waits if the node is paused, and is lost if the node is down.
    pub(super) fn arrive(
        &mut self,
        from: SocketAddr,
        to: usize,
        datagram: DatagramInFlight,
    ) -> Result<(), CaseError> {
        match &mut self.nodes[to] {
            ClusterNode { paused: Some(waiting), .. } => waiting.push((from, datagram)),
            ClusterNode { machine: None, .. } => {}
            _ => {
                self.remember(to, Direction::Received, from, &datagram);
                self.call(to, |machine, adapter, now| match &datagram {
                    DatagramInFlight::FromNode(sent) => {
                        machine.datagram_of(adapter, now, from, sent)
                    }
                    DatagramInFlight::Foreign(bytes) => machine.datagram(adapter, now, from, bytes),
                })?;
            }
        }
        Ok(())
    }

    /// Ticks a node if it is up and a tick is due. Otherwise the wake-up is outdated, or is the
    /// deadline of a stopping node.
    pub(super) fn wake(&mut self, number: usize) -> Result<(), CaseError> {
        let node = &self.nodes[number];
        if !node.is_up() {
            return Ok(());
        }

        let due = node.machine.as_ref().and_then(|machine| machine.wake);
        if due.is_some_and(|due| due <= self.clock.now().as_millis()) {
            self.call(number, |machine, adapter, now| machine.tick(adapter, now))?;
        } else {
            self.schedule_wake(number);
            self.depart(number)?;
        }
        Ok(())
    }

    /// Returns what the two clocks of a node show.
    pub(super) fn clocks(&self, number: usize) -> Now {
        Now { wall: self.clock.wall(self.nodes[number].clock), mono: self.clock.now().as_millis() }
    }

    /// Calls a node and handles its effects. Returns the reason of a refusal.
    pub(super) fn call(
        &mut self,
        number: usize,
        run: impl FnOnce(&mut AdapterNode, &mut dyn Adapter, Now) -> Result<Effects, CaseError>,
    ) -> Result<Option<String>, CaseError> {
        let now = self.clocks(number);
        let node = &mut self.nodes[number];
        let Some(machine) = &mut node.machine else {
            return Err(CaseError::Invalid(format!("{} is down", node.id)));
        };
        let mut effects = run(machine, self.adapter, now).map_err(|error| {
            let id = &self.nodes[number].id;
            let at_ms = self.clock.now().as_millis();
            let error = error.map_actual(|actual| format!("{id} at {at_ms} ms: {actual}"));
            self.add_conversation(number, error)
        })?;

        let refused = effects.refused.take();
        if refused.is_none() {
            self.apply_effects(number, effects)?;
        }
        if self.nodes[number].leaves_by.is_some() {
            self.depart(number)?;
        }
        Ok(refused)
    }

    /// Carries out the effects of a call.
    pub(super) fn apply_effects(
        &mut self,
        number: usize,
        effects: Effects,
    ) -> Result<(), CaseError> {
        let needs_check = effects.events.iter().any(is_incriminating);
        for event in effects.events {
            self.note_report(Report { at: self.clock.now(), node: number, event });
        }
        if needs_check {
            self.spot_check_events(number)?;
        }

        for sent in effects.sent {
            self.transmit(number, sent);
        }
        self.schedule_wake(number);
        Ok(())
    }

    /// Counts a node's datagram, and queues each of its arrivals.
    fn transmit(&mut self, number: usize, sent: SentDatagram) {
        self.bytes += sent.bytes.len() as u64;
        self.datagrams += 1;
        let sent = Rc::new(sent);
        let datagram = DatagramInFlight::FromNode(Rc::clone(&sent));
        self.remember(number, Direction::Sent, sent.to, &datagram);
        let Some(&to) = self.hosts.get(&sent.to) else {
            *self.bytes_to_others.entry(sent.to.ip()).or_default() += sent.bytes.len() as u64;
            return;
        };

        let from = self.nodes[number].address;
        let arrivals = self.draw_arrivals(number, to);
        if self.setup.is_recorded {
            self.recorded.push(Recorded {
                at: self.clock.now(),
                arrivals: arrivals.clone(),
                from,
                to: sent.to,
                bytes: sent.bytes.clone(),
            });
        }

        for at in arrivals {
            self.clock.schedule(at, Event::Arrive { from, to, datagram: datagram.clone() });
        }
    }

    /// Returns the times at which a datagram that is sent now arrives: none if it is lost.
    fn draw_arrivals(&mut self, from: usize, to: usize) -> Vec<Micros> {
        let delays = self.network.send(from, to);
        let mut arrivals: Vec<Micros> =
            delays.into_iter().map(|delay| self.clock.now() + delay).collect();

        if self.setup.in_order {
            // No datagram may arrive before an earlier one on the same link.
            let last = self.last_arrivals.entry((from, to)).or_default();
            for at in &mut arrivals {
                *last = (*last).max(*at);
                *at = *last;
            }
        }
        arrivals
    }

    /// Queues the tick that a node has asked for, unless an earlier tick is already queued.
    fn schedule_wake(&mut self, number: usize) {
        let node = &mut self.nodes[number];
        let Some(wanted) = node.machine.as_ref().and_then(|machine| machine.wake) else { return };
        if node.wake.is_none_or(|queued| wanted < queued) {
            node.wake = Some(wanted);
            self.clock.schedule(Micros::millis(wanted), Event::Wake(number));
        }
    }

    /// Updates what the cluster knows about a node from one of the node's events.
    fn note_report(&mut self, report: Report) {
        self.changes += 1;

        match report.event["event"].as_str() {
            Some("member") => self.note_member_change(report),
            Some("synchronized") => {
                self.nodes[report.node].is_synchronized = true;
                self.reports.push(report);
            }
            _ => self.reports.push(report),
        }
    }

    /// Updates the reporter's member list. The report is kept only if the member is now DEAD.
    fn note_member_change(&mut self, report: Report) {
        let address = report.event["address"].as_str().and_then(|text| text.parse().ok());
        let Some(address) = address else { return };

        let members = &mut self.nodes[report.node].members;
        match report.event["to"].as_str() {
            Some(state) => members.insert(address, state.to_owned()),
            None => members.remove(&address),
        };

        if report.event["to"] == "SUSPECT" {
            self.suspicions += 1;
        } else if report.event["to"] == "DEAD" {
            self.classify_death(&report, address);
            self.reports.push(report);
        }
    }
}
