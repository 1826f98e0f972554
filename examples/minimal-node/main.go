// minimal-node is a node of the Mumbai Gossip Protocol with only the standard library.
package main

import (
	"context"
	crypto "crypto/rand"
	"errors"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	c, err := parseFlags(os.Args[1:])
	if err == nil {
		ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
		err = run(ctx, c, log.Printf)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "minimal-node:", err)
		os.Exit(2)
	}
}

// run runs a node until ctx ends. One thread waits for datagrams until something else is due.
func run(ctx context.Context, c *Config, log func(string, ...any)) error {
	conn, err := listen(ctx, netip.MustParseAddrPort(c.address))
	if err != nil {
		return err
	}
	defer func() { conn.Close() }()
	c.address = addressText(conn.LocalAddr().(*net.UDPAddr)) // with the port that port 0 became
	listening := c.address
	if c.advertise != "" {
		c.address = c.advertise
	}

	var seed [32]byte
	crypto.Read(seed[:])
	started := time.Now()
	n := newNode(c, started.UnixMilli(), rand.New(rand.NewChaCha8(seed)))
	n.log = log
	n.send = func(to string, datagram []byte) {
		if _, err := conn.WriteToUDPAddrPort(datagram, netip.MustParseAddrPort(to)); err != nil {
			n.count(err)
		}
	}
	hello := &Message{Type: "PONG", Data: Data{PingID: "x", Metadata: c.metadata}}
	if _, err := decode(n.encode(hello), c.cluster); err != nil {
		return fmt.Errorf("other nodes would reject --id, --host, --cluster or --metadata: %w", err)
	}
	for registered, entries := range map[bool]map[string]any{false: c.set, true: c.register} {
		for key, value := range entries {
			if err := n.write(key, Entry{Value: value, Registered: registered}); err != nil {
				return fmt.Errorf("cannot write %q: %w", key, err)
			}
		}
	}
	log("%s listens on %s", c.id, listening)

	// On all addresses, the system chooses the source of each datagram. The node must send from the
	// address that it advertises (MGP1-ENV-002), so it moves there while the host has that address.
	local, advertised := netip.MustParseAddrPort(listening), netip.MustParseAddrPort(c.address)
	mayMove, hasMoved := local.Addr().IsUnspecified() && local.Port() == advertised.Port(), false
	var nextMove int64
	buffer := make([]byte, 65_535)
	// Non-members get a quarter of the time, and have used it up until this moment. The budget starts
	// full, because the seeds are not members yet.
	blocked := -time.Second
	for {
		n.now, n.wall = time.Since(started).Milliseconds(), time.Now().UnixMilli()
		if mayMove && n.now >= nextMove {
			nextMove = n.now + 1_000
			if isOwn(advertised) != hasMoved {
				hasMoved = !hasMoved
				conn.Close()
				moved, err := listen(ctx, map[bool]netip.AddrPort{true: advertised, false: local}[hasMoved])
				if err != nil {
					return err
				}
				conn = moved
				log("%s has moved to %s", c.id, conn.LocalAddr())
			}
		}
		n.tick()
		conn.SetReadDeadline(started.Add(time.Duration(n.wake()) * time.Millisecond))
		if ctx.Err() != nil {
			n.leave()
			return nil
		}
		size, source, err := conn.ReadFromUDP(buffer)
		now := time.Since(started)
		n.now, n.wall = now.Milliseconds(), time.Now().UnixMilli()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
		case err != nil:
			n.count(err)
		case n.members[addressText(source)] != nil:
			n.receive(buffer[:size], addressText(source))
		case now < blocked:
			n.count(reason("sender.unknown"))
		default:
			n.receive(buffer[:size], addressText(source))
			blocked = max(blocked, now-time.Second) + 4*(time.Since(started)-now)
		}
	}
}

// listen opens a socket that stops waiting for datagrams when ctx ends.
func listen(ctx context.Context, address netip.AddrPort) (*net.UDPConn, error) {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(address))
	if err == nil {
		conn.SetReadBuffer(1 << 20)
		context.AfterFunc(ctx, func() { conn.SetReadDeadline(time.Now()) })
	}
	return conn, err
}

// isOwn reports whether this host has the address. Binding alone does not show that, because
// ip_nonlocal_bind lets a socket bind to any address. IPv4 refuses to connect from a foreign source, and
// IPv6 chooses the destination as the source exactly if the host has it. Connecting sends nothing.
func isOwn(address netip.AddrPort) bool {
	target, source := net.UDPAddrFromAddrPort(address), &net.UDPAddr{}
	if address.Addr().Is4() {
		source.IP = target.IP
	}
	probe, err := net.DialUDP("udp", source, target)
	if err != nil {
		return false
	}
	defer probe.Close()
	return probe.LocalAddr().(*net.UDPAddr).IP.Equal(target.IP)
}

// A Config holds the command line. Times are in milliseconds.
type Config struct {
	id, address, cluster string
	advertise            string // the address that peers use, if it differs from the listen address
	seeds                []string
	metadata             map[string]any
	set, register        map[string]any // entries to write at the start

	gossipInterval, suspectTimeout, failureTimeout  int64
	verifyTimeout, reconnectInterval, deadRetention int64
}

func parseFlags(arguments []string) (*Config, error) {
	c := &Config{metadata: map[string]any{}, set: map[string]any{}, register: map[string]any{}}
	flags := flag.NewFlagSet("minimal-node", flag.ExitOnError)
	flags.StringVar(&c.id, "id", "", "name of the node; required")
	host := flags.String("host", "127.0.0.1", "address to listen on, at which others reach the node")
	port := flags.String("port", "0", "0 means any free port")
	flags.StringVar(&c.cluster, "cluster", "", "name of the cluster")
	flags.Func("seed", "`HOST:PORT` of a node to join by; can be repeated", func(text string) error {
		seed, err := net.ResolveUDPAddr("udp", text)
		if err == nil {
			c.seeds = append(c.seeds, addressText(seed))
		}
		return err
	})
	flags.Func("advertise", "`HOST:PORT` at which peers reach the node, if not --host and --port", func(text string) error {
		address, err := net.ResolveUDPAddr("udp", text)
		if err == nil {
			c.advertise = addressText(address)
		}
		return err
	})
	pairs := func(name, meaning string, values map[string]any) {
		flags.Func(name, "a `KEY=VALUE` "+meaning+"; can be repeated", func(text string) error {
			key, value, found := strings.Cut(text, "=")
			if !found {
				return errors.New("expected KEY=VALUE")
			}
			values[key] = value
			if parsed, err := parseJSON([]byte(value), maxDepth); err == nil {
				values[key] = parsed
			}
			return nil
		})
	}
	pairs("metadata", "of metadata", c.metadata)
	pairs("set", "to write at the start", c.set)
	pairs("register", "like -set, but visible only while this node runs", c.register)
	flags.Int64Var(&c.gossipInterval, "gossip-interval-ms", 1_000, "time between rounds")
	flags.Int64Var(&c.suspectTimeout, "suspect-timeout-ms", 3_500, "silence after which a member is SUSPECT")
	flags.Int64Var(&c.failureTimeout, "failure-timeout-ms", 6_000, "silence after which a member is DEAD")
	flags.Int64Var(&c.verifyTimeout, "verify-timeout-ms", 2_000, "time to answer for an unverified member")
	flags.Int64Var(&c.reconnectInterval, "reconnect-interval-ms", 10_000, "time between probes of lost members")
	flags.Int64Var(&c.deadRetention, "dead-retention-ms", 60_000, "how long a DEAD member stays listed")
	flags.Parse(arguments)
	switch {
	case flags.NArg() > 0:
		return nil, fmt.Errorf("unexpected argument %q", flags.Arg(0))
	case c.gossipInterval < 20 || c.suspectTimeout <= c.gossipInterval || c.failureTimeout <= c.suspectTimeout:
		return nil, errors.New("need 20 <= --gossip-interval-ms < --suspect-timeout-ms < --failure-timeout-ms")
	case min(c.verifyTimeout, c.reconnectInterval) < c.gossipInterval:
		return nil, errors.New("need --verify-timeout-ms and --reconnect-interval-ms >= --gossip-interval-ms")
	}
	address, err := net.ResolveUDPAddr("udp", net.JoinHostPort(*host, *port))
	if err == nil {
		c.address = addressText(address)
	}
	return c, err
}

// addressText returns the canonical text of an address (chapter 4).
func addressText(a *net.UDPAddr) string {
	return netip.AddrPortFrom(a.AddrPort().Addr().Unmap(), uint16(a.Port)).String()
}
