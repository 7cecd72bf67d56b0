package replication_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/garble"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// garbleSome gives some of the JSON frames one wrong field. They stay well-formed.
func garbleSome(rng *rand.Rand) func(frame []byte) []byte {
	const kindGroup, kindHeartbeat, kindJoinResponse = 1, 2, 6
	return func(frame []byte) []byte {
		oneIn := 3
		if frame[1] == kindHeartbeat {
			oneIn = 10
		}
		// Skip join responses, because a valid one can reject a broker or assign it any disk incarnation.
		if frame[1] == kindGroup || frame[1] == kindJoinResponse || rng.IntN(oneIn) > 0 {
			return frame
		}
		return garble.Frame(rng, frame)
	}
}

// work makes a broker call the others in all the ways that it can. Each step may fail.
func (p *process) work(ctx context.Context, round int) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	topic, id := p.m.Image().Topic("t"), fmt.Appendf(nil, "id%d", round%3)
	for i := range int32(len(topic.Partitions)) {
		led, err := p.LeaderPartition(topic.ID, i)
		if err != nil {
			continue
		}
		now := clock.ToMs(time.Now())
		b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
		_ = b.Append(batch.RecordFields{TimestampMs: now, Headers: []batch.Header{
			{Key: batch.HeaderScheduleDelay, Value: []byte("1h")}, {Key: batch.HeaderScheduleID, Value: id},
		}})
		raw, _ := b.Build(nil)
		_, _ = led.Append(ctx, raw, partition.AppendOptions{})
	}
	page, _ := p.m.ListPending(ctx, pending.Filter{Topic: "t", Partition: -1, Limit: 2})
	for _, r := range page.Records {
		_, _ = p.m.Execute(ctx, pending.Command{Op: pending.Cancel, Topic: "t", Partition: r.Partition, Position: r.Position})
	}
	if round%4 == 0 {
		_, _ = p.create(fmt.Sprint("u", round), 1, int16(1+round%3))
	}
	_, _ = p.Change(ctx, func(*metadata.Image) ([]metadata.Command, error) {
		return []metadata.Command{{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}}}, nil
	})
	p.AddressConflicts()
	p.m.ClusterReport().Stats()
}

// FuzzWrongFields garbles the frames between working brokers. No broker may panic or exit, and each
// must be able to restart from its disk.
func FuzzWrongFields(f *testing.F) {
	for seed := range uint64(seeds.Count(3)) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		withNetwork(t, func(s *simNetwork) {
			b := s.grow(3)
			s.must(b[0].create("t", 6, -1))
			s.mu.Lock()
			s.change = garbleSome(rand.New(rand.NewPCG(seed, 0)))
			s.mu.Unlock()
			for round := range 40 {
				b[round%3].work(s.t.Context(), round)
			}
			s.stop(b...)
			s.change = nil
			for i := range b {
				b[i] = s.start(flags(int32(i+1), i+1), b[i])
			}
			s.awaitInSync(b...)
			for _, p := range b {
				if offline := p.m.OfflinePartitions(); offline.Count > 0 {
					s.t.Errorf("broker %d has offline partitions: %v", p.Node(), offline.Names)
				}
			}
		})
	})
}
