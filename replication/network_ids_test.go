package replication_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

const roundVerb, separateVerb = "look up IDs", "look for names"

// idCluster has three brokers and a topic in all their Raft groups.
type idCluster struct {
	*simNetwork
	brokers []*process
	led     [3][]*partition.Partition // by broker
}

func withIDs(t *testing.T, test func(c *idCluster)) {
	t.Helper()
	withNetwork(t, func(s *simNetwork) {
		c := &idCluster{simNetwork: s, brokers: s.grow(3)}
		topic, err := c.brokers[0].create("t", 12, 3)
		s.must(nil, err)
		s.until("each broker leads four partitions", func() bool {
			for i, b := range c.brokers {
				c.led[i] = nil
				for index := range int32(12) {
					if p, err := b.LeaderPartition(topic.ID, index); err == nil {
						c.led[i] = append(c.led[i], p)
					}
				}
			}
			return len(c.led[0]) == 4 && len(c.led[1]) == 4 && len(c.led[2]) == 4
		})
		s.awaitInSync(c.brokers...)
		for _, led := range c.led { // A Raft group serves rounds once a first lookup has stored the partition count.
			ended := make(chan error, 1)
			go func() {
				_, err := led[0].CancelID(s.t.Context(), "nothing", false)
				ended <- err
			}()
			s.until("the first lookup has ended", func() bool { synctest.Wait(); return len(ended) > 0 })
			s.must(nil, <-ended)
		}
		test(c)
	})
}

func (c *idCluster) intercept(change func(frame []byte) []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.change = change
}

// send pipelines a batch with a record for each message ID, or with one plain record.
func (c *idCluster) send(o *partition.Origin, p *partition.Partition, ids ...string) *progress.Ack {
	now := clock.ToMs(time.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for i := range max(len(ids), 1) {
		f := batch.RecordFields{TimestampMs: now}
		if len(ids) > 0 {
			f.Headers = []batch.Header{{Key: batch.HeaderMessageID, Value: []byte(ids[i])}}
		}
		if len(ids) > 0 && ids[i] == "scheduled" {
			f.Headers = append(f.Headers, batch.Header{Key: batch.HeaderScheduleDelay, Value: []byte("1h")})
		}
		c.must(nil, b.Append(f))
	}
	raw, _ := b.Build(nil)
	ack, err := p.Append(c.t.Context(), raw, partition.AppendOptions{Origin: o, Pipeline: true})
	c.must(nil, err)
	clear(raw[batch.HeaderBytes:])
	return ack
}

// offsetOf waits for an ack. The offset of a duplicate or a scheduled record is -1.
func (c *idCluster) offsetOf(ack *progress.Ack) batch.Offset {
	c.t.Helper()
	c.until("a batch is acknowledged", func() bool { synctest.Wait(); return ack.IsDone() })
	r, err := ack.Result()
	c.must(nil, err)
	return r.BaseOffset
}

func (c *idCluster) want(ack *progress.Ack, offset batch.Offset) {
	c.t.Helper()
	if got := c.offsetOf(ack); got != offset {
		c.t.Errorf("a batch has offset %d, want %d", got, offset)
	}
}

// lock holds an ID in the Raft group of p for a second.
func (c *idCluster) lock(p *partition.Partition, id string) {
	locks, keys := partition.NewProbe(p).IDLocks(), recordid.Hashes([]string{id})
	locks.Lock(c.t.Context(), 99, keys, nil)
	time.AfterFunc(time.Second, func() { locks.Unlock(keys) })
}

// TestRoundsAreSharedAndFresh withholds the responses to rounds. The lookups that start meanwhile
// must neither wait for those responses nor use them.
func TestRoundsAreSharedAndFresh(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		var withheld [][]byte
		var calls atomic.Int32
		sendSlowly := func(count int, prefix string, between func()) {
			calls.Store(0)
			c.intercept(func(frame []byte) []byte {
				if bytes.Contains(frame, []byte(roundVerb)) || bytes.Contains(frame, []byte(separateVerb)) {
					calls.Add(1)
				}
				if bytes.Contains(frame, []byte("Standings")) {
					withheld, frame = append(withheld, frame), nil
				}
				return frame
			})
			var acks []*progress.Ack
			for i := range count {
				acks = append(acks, c.send(partition.NewOrigin(), c.led[0][i%3], fmt.Sprint(prefix, i)))
			}
			c.advance(10 * time.Millisecond)
			c.intercept(nil)
			between()
			for ; len(withheld) > 0; withheld = withheld[1:] {
				c.must(nil, c.brokers[0].Receive(withheld[0]))
			}
			for _, ack := range acks {
				c.offsetOf(ack)
			}
		}
		sendSlowly(1, "a", func() {
			c.want(c.send(nil, c.led[1][0], "x"), 0)
			c.want(c.send(nil, c.led[0][3], "x"), -1)
		})
		sendSlowly(40, "b", func() {})
		if calls.Load() > 6 {
			t.Errorf("40 batches took %d RPCs", calls.Load())
		}
	})
}

func TestRoundDoesNotPassALock(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		c.lock(c.led[1][0], "x")
		blocked := c.send(partition.NewOrigin(), c.led[0][0], "x")
		c.advance(100 * time.Millisecond)
		c.want(c.send(nil, c.led[0][0], "y"), 0)
		c.want(blocked, 1)
	})
}

func TestRoundIsServedOnlyInItsTerm(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		siblings, term := partition.NewProbe(c.led[0][0]).Siblings(), raftgroup.Term(c.led[0][0].LeaderEpoch())
		l := &recordid.Lookup{Header: make([]byte, batch.HeaderBytes), MessageIDs: []string{"a"}}
		if siblings.TryLookup(l, term) == nil || siblings.TryLookup(l, term-1) != nil {
			t.Error("the lookup must succeed in the leader's term, and in no other")
		}
	})
}

func TestPipelineKeepsThePartitionsOrder(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		o, p := partition.NewOrigin(), c.led[0][0]
		c.lock(p, "a")
		acks := []*progress.Ack{c.send(o, p, "a"), c.send(o, p, "b"), c.send(o, p, "scheduled"), c.send(o, p)}
		for i, offset := range []batch.Offset{0, 1, -1, 2} {
			c.want(acks[i], offset)
		}
	})
}

func TestPipelineKeepsTheOrderOfAnID(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		o := partition.NewOrigin()
		c.lock(c.led[0][0], "a")
		first, second := c.send(o, c.led[0][0], "a", "x"), c.send(o, c.led[0][1], "x")
		c.want(first, 0)
		c.want(second, -1)
	})
}

func TestWaitingBatchGivesUpItsLocks(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		o, p := partition.NewOrigin(), c.led[0][0]
		c.lock(p, "a")
		first, second := c.send(o, p, "a"), c.send(o, p, "x")
		c.advance(100 * time.Millisecond)
		c.want(c.send(nil, c.led[1][0], "x"), 0)
		c.want(first, 0)
		c.want(second, -1)
	})
}

// TestPipelinesCompeteForIDs sends the same IDs on six connections, each in another order. Some
// rounds are refused.
func TestPipelinesCompeteForIDs(t *testing.T) {
	const ids = 30
	withIDs(t, func(c *idCluster) {
		frames := 0
		c.intercept(func(frame []byte) []byte {
			frames++
			if frames%3 == 0 {
				return bytes.Replace(frame, []byte(roundVerb), []byte("unknown"), 1)
			}
			return frame
		})
		var connections sync.WaitGroup
		var acks [ids][6]*progress.Ack
		for i := range 6 {
			connections.Go(func() {
				o, rng := partition.NewOrigin(), rand.New(rand.NewPCG(uint64(i), 0))
				for _, id := range rng.Perm(ids) {
					acks[id][i] = c.send(o, c.led[i%3][rng.IntN(4)], fmt.Sprint(id))
				}
			})
		}
		connections.Wait()
		for id := range acks {
			stored := slices.DeleteFunc(acks[id][:], func(a *progress.Ack) bool { return c.offsetOf(a) < 0 })
			if len(stored) != 1 {
				t.Errorf("ID %d is stored %d times", id, len(stored))
			}
		}
	})
}

func TestRecurringRecordOnAnotherBrokerIsWarnedOf(t *testing.T) {
	withIDs(t, func(c *idCluster) {
		send := func(broker int, header string) string {
			now := clock.ToMs(time.Now())
			b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
			c.must(nil, b.Append(batch.RecordFields{TimestampMs: now, Value: []byte{byte(broker)}, Headers: []batch.Header{
				{Key: batch.HeaderScheduleID, Value: []byte("sync")}, {Key: header, Value: []byte("1h")},
			}}))
			raw, _ := b.Build(nil)
			ack, err := c.led[broker][0].Append(c.t.Context(), raw,
				partition.AppendOptions{Origin: partition.NewOrigin(), Pipeline: true})
			c.must(nil, err)
			c.offsetOf(ack)
			r, _ := ack.Result()
			return fmt.Sprint(r.Warnings)
		}
		send(0, batch.HeaderScheduleEvery)
		if got := send(1, batch.HeaderScheduleEvery); got != "[]" {
			t.Errorf("a changed declaration has the warnings %s", got)
		}
		page, err := c.brokers[2].m.ListPending(c.t.Context(), pending.Filter{Topic: "t", Partition: -1, Limit: 9})
		if err != nil || len(page.Records) != 1 || page.Records[0].Partition != c.led[0][0].Index() {
			t.Errorf("the acknowledged edit has left %+v: %v", page.Records, err)
		}
		if got := send(2, batch.HeaderScheduleDelay); !strings.Contains(got, "schedule trigger") {
			t.Errorf("a single record has the warnings %s", got)
		}
	})
}
