package relays

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

type fate int

const (
	passes fate = iota
	losesRequest
	losesResponse
)

// tapped is a connection whose requests each get a fate.
type tapped struct {
	net.Conn
	decide func(kmsg.Key) fate
	isDeaf atomic.Bool
}

func (c *tapped) Write(p []byte) (int, error) {
	f := c.decide(kmsg.Key(binary.BigEndian.Uint16(p[4:])))
	c.isDeaf.Store(f == losesResponse)
	if f == losesRequest {
		_ = c.Close()
	}
	return c.Conn.Write(p)
}

func (c *tapped) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.isDeaf.Load() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (s side) tap(decide func(kmsg.Key) fate) *side {
	s.more = []kgo.Opt{kgo.Dialer(func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := harness.DialClient(ctx, network, addr)
		return &tapped{Conn: conn, decide: decide}, err
	})}
	return &s
}

var writes = []kmsg.Key{kmsg.Produce, kmsg.InitProducerID, kmsg.AddPartitionsToTxn, kmsg.EndTxn}

func TestStandbyAndIdleRelayWriteNothing(t *testing.T) {
	from, to := pair(t, 1, 1)
	var written atomic.Int64
	counted := to.tap(func(key kmsg.Key) fate {
		if slices.Contains(writes, key) || key == kmsg.OffsetCommit {
			written.Add(1)
		}
		return passes
	})
	from.produce(record(0, "a"))
	first := start(from, counted, relay.Options{})
	first.await("Copied:1 ")
	written.Store(0)
	second := start(from, counted, relay.Options{})
	second.await("Role:standby")
	other := newSide(t)
	other.create("in", 1)
	stranger := start(other, counted, relay.Options{})
	stranger.await("its own --name")
	stranger.stop()
	if written.Load() > 0 {
		t.Errorf("%d requests have written", written.Load())
	}
	first.stop()
	from.produce(record(0, "b"))
	to.expect("out", "a b")
	second.await(isWell)
}

func TestFrozenInstanceYields(t *testing.T) {
	from, to := pair(t, 1, 1)
	var isArmed, isFrozen atomic.Bool
	thawed, thaw := context.WithCancel(t.Context())
	defer thaw()
	first := start(from, to.tap(func(key kmsg.Key) fate {
		if isArmed.Load() && key == kmsg.EndTxn || isFrozen.Load() {
			isFrozen.Store(true)
			<-thawed.Done()
		}
		if isFrozen.Load() && key == kmsg.InitProducerID {
			t.Error("the frozen instance fences its successor")
		}
		return passes
	}), relay.Options{})
	from.produce(record(0, "a"))
	first.await("Copied:1 ")
	second := start(from, to, relay.Options{})
	second.await("Role:standby")
	isArmed.Store(true)
	from.produce(record(0, "b"))
	second.await("Copied:1 ")
	thaw()
	first.await(`Role:standby.*Copied:1 .*Problems:\[\]`)
	from.produce(record(0, "c"))
	to.expect("out", "a b c")
	first.stop()
}

// Each record must arrive in the order of its key, and with transactions only once.
func TestLostRequestsAndResponses(t *testing.T) {
	t.Parallel()
	for seed := range seeds.Many(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runWithLosses(t, seed, false) })
		t.Run(fmt.Sprint(seed, " at least once"), func(t *testing.T) { runWithLosses(t, seed, true) })
	}
}

func runWithLosses(t *testing.T, seed uint64, atLeastOnce bool) {
	from, to := pair(t, 3, 5)
	const losses, keys = 6, 20
	var mu sync.Mutex
	var lost atomic.Int64
	network, rng := rand.New(rand.NewPCG(seed, 1)), rand.New(rand.NewPCG(seed, 2))
	start(from, to.tap(func(key kmsg.Key) fate {
		mu.Lock()
		defer mu.Unlock()
		if atLeastOnce && slices.Contains(writes[1:], key) {
			t.Errorf("the relay sends %s", key.Name())
		}
		if !slices.Contains(writes, key) || network.IntN(12) > 0 || lost.Add(1) > losses {
			return passes
		}
		return losesRequest + fate(network.IntN(2))
	}), relay.Options{AtLeastOnce: atLeastOnce, RejectedTopic: "rejected"})
	sent := map[string]int{}
	for lost.Load() < losses {
		var records []*kgo.Record
		for range 30 {
			key := rng.Int32N(keys)
			r := record(key%3, fmt.Sprint(key))
			if key == 0 {
				r = record(0, "bad", delay, "soon")
			}
			r.Value = []byte(fmt.Sprint(sent[string(r.Key)]))
			sent[string(r.Key)]++
			records = append(records, r)
		}
		from.must(nil, from.client.ProduceSync(t.Context(), records...).FirstErr())
		to.must(nil, harness.Eventually(testenv.Patience, func() error {
			got := map[string]int{}
			for _, r := range append(to.read("out"), to.read("rejected")...) {
				key := string(r.Key)
				n, _ := strconv.Atoi(string(r.Value))
				if n > got[key] || n < got[key] && !atLeastOnce || (key == "bad") != (r.Topic == "rejected") {
					t.Fatalf("%s has record %d of key %s after %d others", r.Topic, n, key, got[key])
				}
				got[key] = max(got[key], n+1)
			}
			if fmt.Sprint(got) != fmt.Sprint(sent) {
				return fmt.Errorf("the counts are %v, want %v", got, sent)
			}
			return nil
		}))
	}
}
