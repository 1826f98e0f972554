package main

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

// A network connects nodes in virtual time. A datagram takes a millisecond.
type network struct {
	t        *testing.T
	now      int64
	nodes    []*Node
	inFlight []packet
	sent     []packet // all since the start
	isCut    func(from, to string) bool
	isPaused map[string]bool // by id
	log      []string
}

type packet struct {
	from, to string
	datagram []byte
	arrives  int64
}

const wall = 1_760_000_000_000

func newNetwork(t *testing.T) *network {
	return &network{t: t, isCut: func(_, _ string) bool { return false }, isPaused: map[string]bool{}}
}

// start adds a node that joins by the first one. Its wall clock is ahead of the others'.
func (w *network) start(id string, ahead int64, flags ...string) *Node {
	w.t.Helper()
	flags = append(flags, "--id", id, "--port", fmt.Sprint(9001+len(w.nodes)), "--seed", "127.0.0.1:9001")
	c, err := parseFlags(flags)
	if err != nil {
		w.t.Fatal(err)
	}
	n := newNode(c, wall+w.now+ahead, rand.New(rand.NewPCG(1, uint64(len(w.nodes)))))
	n.now = w.now
	n.log = func(format string, arguments ...any) {
		w.log = append(w.log, id+": "+fmt.Sprintf(format, arguments...))
	}
	n.send = func(to string, datagram []byte) {
		if m, err := decode(datagram, c.cluster); err != nil || len(m.skipped) > 0 || len(datagram) > 1_400 {
			w.t.Errorf("%s sends %d bytes that others reject: %v %v", id, len(datagram), err, m)
		}
		w.transmit(n.me.address, to, datagram)
	}
	w.nodes = append(w.nodes, n)
	return n
}

func (w *network) transmit(from, to string, datagram []byte) {
	w.sent = append(w.sent, packet{from, to, datagram, w.now + 1})
	if !w.isCut(from, to) {
		w.inFlight = append(w.inFlight, w.sent[len(w.sent)-1])
	}
}

func (w *network) run(milliseconds int64) {
	for end := w.now + milliseconds; w.now < end; {
		w.now++
		for _, n := range w.nodes {
			if w.isPaused[n.me.id] {
				continue
			}
			n.wall += w.now - n.now
			n.now = w.now
			isDue := func(p packet) bool { return p.to == n.me.address && p.arrives <= w.now }
			due := slices.Clone(w.inFlight)
			w.inFlight = slices.DeleteFunc(w.inFlight, isDue)
			for _, p := range due {
				if isDue(p) {
					n.receive(p.datagram, p.from)
				}
			}
			if n.now >= n.wake() {
				n.tick()
			}
		}
	}
}

// until runs the network until a condition holds, and fails after some time.
func (w *network) until(milliseconds int64, what string, holds func() bool) {
	w.t.Helper()
	for end := w.now + milliseconds; !holds(); w.run(1) {
		if w.now >= end {
			w.t.Fatalf("not within %d ms: %s\n%s", milliseconds, what, strings.Join(w.log, "\n"))
		}
	}
}

func (w *network) allSee(count int) func() bool {
	return func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *Node) bool { return len(n.live()) != count-1 })
	}
}

func (n *Node) stateOf(other *Node) string {
	if x := n.members[other.me.address]; x != nil {
		return x.state
	}
	return "unknown"
}

func TestNodesJoinThroughOneSeed(t *testing.T) {
	w := newNetwork(t)
	for i := range 12 {
		w.start(fmt.Sprint("n", i), 0)
	}
	w.until(5_000, "each node has all others as members", w.allSee(12))
	w.log = nil
	w.run(60_000)
	if len(w.log) > 0 {
		t.Error("an idle cluster reports ", w.log)
	}
}

func TestClocksOfOtherHostsDoNotMatter(t *testing.T) {
	w := newNetwork(t)
	for i := range 4 {
		w.start(fmt.Sprint("n", i), int64(i)*3_600_000)
	}
	w.until(5_000, "each node has all others as members", w.allSee(4))
	w.log = nil
	w.run(60_000)
	for _, line := range w.log {
		if !strings.Contains(line, "clock") {
			t.Error(line)
		}
	}
	if len(w.log) == 0 {
		t.Error("no node reports the clocks")
	}
}

func TestSilentMemberIsSuspectedThenDeadAndComesBack(t *testing.T) {
	w := newNetwork(t)
	a, b, c := w.start("a", 0), w.start("b", 0), w.start("c", 0)
	w.until(5_000, "each node has all others as members", w.allSee(3))
	w.isCut = func(from, to string) bool { return from == c.me.address || to == c.me.address }
	w.run(2_900)
	if a.stateOf(c) != alive {
		t.Error("suspected too early")
	}
	w.until(2_000, "c is suspected", func() bool { return a.stateOf(c) == suspect && b.stateOf(c) == suspect })
	w.until(4_000, "c is dead", func() bool { return a.stateOf(c) == dead && b.stateOf(c) == dead })
	w.until(61_000, "c is removed", func() bool { return a.stateOf(c) == "unknown" })
	c.seeds = nil // so that it can come back only as a lost member
	w.isCut = func(_, _ string) bool { return false }
	w.until(11_000, "c is back", w.allSee(3))
}

func TestPausedNodeSuspectsNoMember(t *testing.T) {
	w := newNetwork(t)
	a := w.start("a", 0)
	w.start("b", 0)
	w.until(5_000, "each node has all others as members", w.allSee(2))
	w.isPaused["a"] = true
	w.isCut = func(_, _ string) bool { return true }
	w.run(60_000)
	w.isPaused["a"] = false
	w.isCut = func(_, _ string) bool { return false }
	w.log = nil
	w.run(2_000)
	if slices.ContainsFunc(w.log, func(line string) bool { return strings.HasPrefix(line, "a: b") }) {
		t.Error(w.log)
	}
	w.isCut = func(_, _ string) bool { return true }
	w.until(10_000, "a marks b DEAD", func() bool { return len(a.live()) == 0 })
}

func TestRegistrationIsVisibleWhileItsWriterIsLive(t *testing.T) {
	w := newNetwork(t)
	a, b, c := w.start("a", 0), w.start("b", 0), w.start("c", 0)
	if err := b.write("service", Entry{Value: "x", Registered: true}); err != nil {
		t.Fatal(err)
	}
	isVisible := func() bool { value, found := a.read("service"); return found && value == "x" }
	w.until(5_000, "a reads the registration", isVisible)
	w.isCut = func(from, to string) bool { return from == b.me.address || to == b.me.address }
	w.until(8_000, "it is hidden when b is silent", func() bool { return !isVisible() })
	if a.stateOf(c) != alive {
		t.Error("c is not ALIVE")
	}
	w.isCut = func(_, _ string) bool { return false }
	w.until(12_000, "it is back with b", isVisible)
	b.leave()
	w.until(2_300, "it is hidden when b has left", func() bool { return !isVisible() })
}

func TestWritesWinAfterTheClockIsCorrected(t *testing.T) {
	const day = 86_400_000
	for _, ahead := range []int64{2 * day, -20_000 * day} {
		w := newNetwork(t)
		a, b := w.start("a", 0), w.start("b", ahead)
		w.until(5_000, "each node has all others as members", w.allSee(2))
		b.write("service", Entry{Registered: true})
		b.write("k", Entry{Value: "old"})
		b.wall -= ahead
		b.write("k", Entry{Value: "new"})
		w.until(1_000, "a has both entries", func() bool {
			value, _ := a.read("k")
			_, found := a.read("service")
			return value == "new" && found
		})
	}
}

func TestInvisibleRegistrationCannotBeDeleted(t *testing.T) {
	a := newNetwork(t).start("a", 0)
	e, _ := readEntry("k", map[string]any{"timestamp": 1.0, "sourceNode": "b", "registered": true})
	a.store.entries["k"] = e
	if err := a.write("k", Entry{Deleted: true}); err != reason("entry.unknown") {
		t.Error(err)
	}
}

// spreadWithLoss runs 20 nodes with 20% packet loss until each has 100 entries, and returns all datagrams.
func spreadWithLoss(t *testing.T) []packet {
	w := newNetwork(t)
	for i := range 20 {
		w.start(fmt.Sprint("n", i), 0)
	}
	w.until(8_000, "each node has all others as members", w.allSee(20))
	random := rand.New(rand.NewPCG(1, 2))
	w.isCut = func(_, _ string) bool { return random.IntN(5) == 0 }
	for i := range 100 {
		w.nodes[i%20].write(fmt.Sprint("k", i), Entry{Value: strings.Repeat("v", 500)})
	}
	w.until(5_000, "each node has all entries", func() bool {
		return !slices.ContainsFunc(w.nodes, func(n *Node) bool { return len(n.store.entries) != 100 })
	})
	return w.sent
}

// Without anti-entropy, a node can miss an entry by chance, so this test relies on its random seeds.
func TestEntriesSpreadDespiteLoss(t *testing.T) {
	if !reflect.DeepEqual(spreadWithLoss(t), spreadWithLoss(t)) {
		t.Error("two runs with the same random seeds differ; look for code that depends on the order of a map")
	}
}

func TestEarlyWriteIsBroadcastAsSoonAsThereIsAMember(t *testing.T) {
	w := newNetwork(t)
	w.start("a", 0)
	b := w.start("b", 0)
	b.write("k", Entry{Value: 1})
	w.until(1_000, "b has a member", func() bool { return len(b.live()) > 0 })
	w.until(1, "b has broadcast its entry", func() bool { return len(b.unsent) == 0 })
}

func TestNewNodeGetsRecentEntries(t *testing.T) {
	w := newNetwork(t)
	a := w.start("a", 0)
	w.start("b", 0)
	w.until(5_000, "each node has all others as members", w.allSee(2))
	a.write("k", Entry{Value: 1})
	w.run(500)
	c := w.start("c", 0)
	w.until(2_000, "c has the entry", func() bool { _, found := c.read("k"); return found })
}

func TestEntriesOfSyncResponseAreMergedButNotBroadcast(t *testing.T) {
	w := newNetwork(t)
	a, b := w.start("a", 0), w.start("b", 0)
	w.until(5_000, "each node has all others as members", w.allSee(2))
	b.write("k", Entry{Value: "v"})
	w.sent = nil
	a.receive(b.syncResponse(&Message{Data: Data{Prefix: ""}}), b.me.address)
	if value, _ := a.read("k"); value != "v" || a.recent["k"] != a.now {
		t.Errorf("the value is %v, and the recent entries are %v", value, a.recent)
	}
	if len(w.sent) > 0 || len(a.unsent) > 0 {
		t.Errorf("a sends %d datagrams, and will broadcast %v", len(w.sent), a.unsent)
	}
}

func TestUnknownSenderIsProbedAndItsDataIgnored(t *testing.T) {
	w := newNetwork(t)
	a, b := w.start("a", 0), w.start("b", 0)
	w.until(5_000, "each node has all others as members", w.allSee(2))
	say := func(from, address, kind string, data string) {
		text := fmt.Sprintf(`{"protocolVersion":1,"type":%q,"senderId":"b","address":%q,"updated":1,"timestamp":1,"data":%s}`,
			kind, address, data)
		a.receive([]byte(text), from)
	}
	entry := `{"localData":{"k":{"value":1,"timestamp":1,"sourceNode":"b"}},"heartbeats":{"10.0.0.1:1":1}}`
	w.sent = nil
	for port := range 100 {
		address := fmt.Sprint("10.0.0.9:", 1+port)
		say(address, address, "GOSSIP", entry)
	}
	if len(w.sent) != 1 || len(a.members) != 1 || len(a.store.entries) != 0 {
		t.Errorf("%d probes, %d members, %d entries", len(w.sent), len(a.members), len(a.store.entries))
	}
	if a.counters["sender.unknown"] != 100 {
		t.Error(a.counters)
	}
	probe, _ := decode(w.sent[0].datagram, "")
	say("10.0.0.8:1", "10.0.0.8:1", "PONG", fmt.Sprintf(`{"pingId":%q}`, probe.PingID))
	if a.counters["pong.unsolicited"] != 1 || len(a.members) != 1 {
		t.Error("a accepts an answer from an address that it did not probe")
	}
	say(b.me.address, b.me.address, "MEMBERSHIP", "{}") // forged
	w.run(5_000)
	if a.stateOf(b) != alive {
		t.Error("a accepts a forged leave message")
	}
}

// vectors calls a function with each golden vector of a kind (fixtures/README.md).
func vectors[T any](t *testing.T, kind string, play func(t *testing.T, vector T)) {
	files, _ := filepath.Glob("../../fixtures/v1/" + kind + "/*.json")
	if len(files) == 0 {
		t.Skip("no vectors")
	}
	for _, file := range files {
		text, _ := os.ReadFile(file)
		var content struct{ Vectors []json.RawMessage }
		if err := json.Unmarshal(text, &content); err != nil {
			t.Fatal(file, err)
		}
		for _, text := range content.Vectors {
			var vector T
			var name struct{ ID string }
			if err := errors.Join(json.Unmarshal(text, &vector), json.Unmarshal(text, &name)); err != nil {
				t.Fatal(file, err)
			}
			t.Run(name.ID, func(t *testing.T) { play(t, vector) })
		}
	}
}

// verdict returns the meaning of a datagram, with the defaults of absent members.
func verdict(datagram []byte) map[string]any {
	m, err := decode(datagram, anyCluster)
	if err != nil {
		return map[string]any{"verdict": "rejected", "reason": err}
	}
	parsed, _ := parseJSON(canonical(m), maxDepth)
	message := parsed.(map[string]any)
	message["cluster"] = m.Cluster
	entries, _ := message["data"].(map[string]any)["localData"].(map[string]any)
	for key, e := range m.LocalData {
		entry := entries[key].(map[string]any)
		entry["deleted"], entry["registered"] = e.Deleted, e.Registered
	}
	skipped := append([]skip{}, m.skipped...) // [] and not null
	return map[string]any{"verdict": "accepted", "message": message, "skipped": skipped}
}

func TestDecodeVectors(t *testing.T) {
	type vector struct {
		Datagram  string
		Expect    map[string]any
		OrReasons []any
	}
	vectors(t, "decode", func(t *testing.T, v vector) {
		datagram, err := hex.DecodeString(v.Datagram)
		if err != nil {
			t.Fatal(err)
		}
		var got map[string]any
		json.Unmarshal(canonical(verdict(datagram)), &got)
		if !reflect.DeepEqual(got, v.Expect) && !slices.Contains(v.OrReasons, got["reason"]) {
			t.Errorf("%v instead of %v", got, v.Expect)
		}
	})
}

func TestMergeVectors(t *testing.T) {
	type vector struct {
		Wall      int64
		Config    struct{ MaxEntries, MaxTombstones int }
		LocalData []map[string]any
		Expect    struct{ Entries map[string]map[string]any }
	}
	vectors(t, "merge", func(t *testing.T, v vector) {
		for range 20 {
			s := newStore()
			s.maxEntries = cmp.Or(v.Config.MaxEntries, s.maxEntries)
			s.maxTombstones = cmp.Or(v.Config.MaxTombstones, s.maxTombstones)
			rand.Shuffle(len(v.LocalData), func(i, j int) {
				v.LocalData[i], v.LocalData[j] = v.LocalData[j], v.LocalData[i]
			})
			for _, localData := range v.LocalData {
				for key, value := range localData {
					if e, err := readEntry(key, value); err == nil {
						s.merge(key, e, v.Wall)
					}
				}
			}
			for key, want := range v.Expect.Entries {
				held, found := s.entries[key]
				if found != (want != nil) {
					t.Fatalf("%s: %v instead of %v", key, held, want)
				}
				var got map[string]any
				json.Unmarshal(canonical(held), &got)
				for name, value := range want {
					if value != false && !reflect.DeepEqual(got[name], value) || value == false && got[name] != nil && got[name] != false {
						t.Fatalf("%s: %v instead of %v", key, held, want)
					}
				}
			}
		}
	})
}

func TestStoreRefusesEntriesThatOthersWouldSkip(t *testing.T) {
	w := newNetwork(t)
	n := w.start("a", 0)
	n.store.maxEntries = 2
	for _, c := range []struct {
		key, want string
		entry     Entry
	}{
		{"", "entry.key", Entry{}},
		{strings.Repeat("k", 257), "entry.key", Entry{}},
		{"\xff", "entry.key", Entry{}},
		{"k", "entry.unknown", Entry{Deleted: true}},
		{"k", "entry.size", Entry{Value: strings.Repeat("v", 640)}},
		{"k", "entry.shape", Entry{Value: json.RawMessage(strings.Repeat("[", 29) + strings.Repeat("]", 29))}},
		{"k", "", Entry{Value: json.RawMessage(strings.Repeat("[", 28) + strings.Repeat("]", 28))}},
		{"l", "", Entry{}},
		{"m", "entry.capacity", Entry{}},
		{"k", "", Entry{Deleted: true}},
		{"m", "", Entry{}},
	} {
		if err := n.write(c.key, c.entry); fmt.Sprint(err) != c.want && (err != nil || c.want != "") {
			t.Errorf("%.9q %v: %v", c.key, c.entry, err)
		}
	}
}

func TestTwoNodesOverLoopback(t *testing.T) {
	lines := make(chan string, 1_000)
	start := func(flags ...string) (stop func() error) {
		flags = append(flags, "--gossip-interval-ms", "40", "--suspect-timeout-ms", "400",
			"--failure-timeout-ms", "800", "--verify-timeout-ms", "80")
		c, err := parseFlags(flags)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() {
			ended <- run(ctx, c, func(format string, a ...any) { lines <- c.id + ": " + fmt.Sprintf(format, a...) })
		}()
		return func() error { cancel(); return <-ended }
	}
	deadline := time.After(10 * time.Second)
	await := func(part string) string {
		for {
			select {
			case line := <-lines:
				if strings.Contains(line, part) {
					return line
				}
			case <-deadline:
				t.Fatal("no line in time with ", part)
			}
		}
	}
	stopA := start("--id", "a", "--set", "color=red")
	address := strings.Fields(await("a: a listens on"))[4]
	stopB := start("--id", "b", "--seed", address)
	await("b: entry color")
	if err := stopB(); err != nil {
		t.Error(err)
	}
	await("is DEAD")
	if err := stopA(); err != nil {
		t.Error(err)
	}
}
