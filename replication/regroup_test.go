package replication_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// createInTwoGroups creates the topic "t", whose even and odd partitions are in two Raft groups on brokers 1 to 3.
func (s *simNetwork) createInTwoGroups(all []*process) *metadata.Topic {
	s.t.Helper()
	topic, err := all[0].m.CreateTopic(replication.TopicSpec{
		Name: "t", Partitions: -1, ReplicationFactor: -1,
		Assignment: map[int32][]int32{0: {2, 1, 3}, 1: {3, 1, 2}, 2: {2, 1, 3}, 3: {3, 1, 2}},
	}, false)
	s.must(topic, err)
	s.awaitInSync(all...)
	return topic
}

// regroup merges the Raft groups of some partitions of the topic "t", splits off others, and waits for the result.
func (s *simNetwork) regroup(p *process, merged []int32, split ...int32) {
	s.t.Helper()
	seal, partitions := &metadata.Seal{}, p.m.Image().Topic("t").Partitions
	for _, i := range merged {
		if !slices.Contains(seal.Sources, partitions[i].Group) {
			seal.Sources = append(seal.Sources, partitions[i].Group)
		}
	}
	for _, i := range split {
		seal.Parts = append(seal.Parts, metadata.Part{Partitions: []metadata.PartitionNumber{partitions[i].Number}})
	}
	s.must(p.Change(s.t.Context(), func(*metadata.Image) ([]metadata.Command, error) {
		return []metadata.Command{{Seal: seal}}, nil
	}))
	s.until("the groups are replaced", func() bool { return p.m.Image().ReplicaGroup(seal.Sources[0]) == nil })
}

// insist sends a record with one header to the leader of a partition until it is acknowledged.
func (s *simNetwork) insist(all []*process, topic metadata.TopicID, index int32, key, value string) {
	now := clock.ToMs(time.Now())
	b := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	err := b.Append(batch.RecordFields{TimestampMs: now, Headers: []batch.Header{{Key: key, Value: []byte(value)}}})
	raw, buildErr := b.Build(nil)
	err = errors.Join(err, buildErr)
	for attempt := range 3000 {
		var p *partition.Partition
		if p, err = all[attempt%len(all)].LeaderPartition(topic, index); err == nil {
			ack, appendErr := p.Append(s.t.Context(), slices.Clone(raw), partition.AppendOptions{})
			if err = appendErr; err == nil {
				<-ack.Done()
				_, err = ack.Result()
			}
		}
		s.advance(5 * time.Millisecond)
		if err == nil {
			return
		}
	}
	s.t.Errorf("partition %d takes no record: %v", index, err)
}

func TestAMessageIDIsStoredOnceWhileGroupsAreSplitAndMerged(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		const ids = 60
		all := s.grow(3)
		topic := s.createInTwoGroups(all)
		var producers sync.WaitGroup
		var sent atomic.Int32
		for index := range int32(4) {
			producers.Go(func() {
				for i := range ids {
					s.insist(all, topic.ID, index, batch.HeaderMessageID, fmt.Sprint("m", i))
					sent.Add(1)
				}
			})
		}
		regroups := int32(0)
		for ; sent.Load() < 4*ids && regroups < 200; regroups++ {
			s.regroup(all[0], []int32{0, 1, 2, 3}, []int32{regroups % 4, (regroups + 1) % 4}[:regroups%3]...)
		}
		producers.Wait()
		s.awaitInSync(all...)
		s.advance(time.Second)
		for _, broker := range all {
			stored := batch.Offset(0)
			for index := range int32(4) {
				p, err := broker.m.Partition(topic.ID, index)
				s.must(p, err)
				stored += p.HighWatermark()
			}
			if stored != ids || regroups < 3 {
				t.Errorf("broker %d has %d records after %d regroups, want %d", broker.Node(), stored, regroups, ids)
			}
		}
	})
}

// isMetadataFor reports whether a frame has a message of the metadata Raft group for a broker. cluster/FORMAT.md
// describes the header.
func isMetadataFor(frame []byte, node int32) bool {
	body := frame[3+int(frame[2])+2:]
	if frame[1] != 1 || body[0] != 0 {
		return false
	}
	m, err := raftgroup.Decode(body[1:])
	return err == nil && m.To%10_000_000_000 == raftgroup.MemberID(node)
}

func TestPendingRecordsAreCountedOnceAcrossRegroups(t *testing.T) {
	withNetwork(t, func(s *simNetwork) {
		all := s.grow(3)
		topic := s.createInTwoGroups(all)
		all = append(all, s.start(flags(4, 4, 1), nil))
		s.awaitInSync(all...)
		for index := range int32(4) {
			s.insist(all, topic.ID, index, batch.HeaderScheduleTs, fmt.Sprint(time.Now().Add(time.Hour).UnixMilli()))
		}
		// Broker 4 gets the counts of one Raft group, and waits for the other until both have been merged.
		var isStale atomic.Bool
		isStale.Store(true)
		s.mu.Lock()
		s.change = func(frame []byte) []byte {
			if isStale.Load() && isMetadataFor(frame, 4) {
				return nil
			}
			return frame
		}
		s.mu.Unlock()
		s.regroup(all[0], []int32{1})
		var counting sync.WaitGroup
		counting.Go(func() {
			counts, err := all[3].m.CountPending(s.t.Context(), "t")
			var counted []int32
			for _, c := range counts {
				counted = append(counted, c.Partition)
			}
			if err != nil || !slices.Equal(counted, []int32{0, 1, 2, 3}) {
				t.Errorf("the counts are of the partitions %v: %v", counted, err)
			}
		})
		s.advance(500 * time.Millisecond)
		s.regroup(all[0], []int32{0, 1})
		isStale.Store(false)
		counting.Wait()
	})
}
