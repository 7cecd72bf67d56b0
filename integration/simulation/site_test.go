package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// The topics that a site never deletes. Retention and DeleteRecords shorten the first. The second is compacted, like
// the offsets topic. The third is the log of the transaction coordinator.
var mainTopic, offsetsTopic, decisionsTopic = metadata.TopicID{1}, metadata.TopicID{3}, metadata.TopicID{4}

// site is a fleet or a single node, with a model of all that its clients have written and read.
type site struct {
	*regrouper
	writes   []*write
	payments []*payment
	edits    []*edit
	// consumed has every committed record by offset. The consumer reads a record before anything can remove it.
	consumed  map[partitionOf][]logged
	starts    map[partitionOf]batch.Offset // the highest log start offset of any replica
	dueTimes  map[string]time.Time         // by value
	createdAt map[metadata.TopicID]int
}

// logged is a record or a transaction marker in a partition log.
type logged struct {
	key, value, position         string
	producer                     batch.ProducerID
	epoch                        batch.LeaderEpoch
	isInTxn, isMarker, isACommit bool
	seenAt                       int // the logical time at which the consumer read it
}

// newSite returns a site whose machines have empty disks. Size 1 is a single node.
func newSite(seed uint64, size int) *site {
	s := &site{
		regrouper: newRegrouper(newScenario(seed)), consumed: map[partitionOf][]logged{},
		starts: map[partitionOf]batch.Offset{}, dueTimes: map[string]time.Time{}, createdAt: map[metadata.TopicID]int{},
	}
	s.main = mainTopic
	peers := map[int32]string{}
	for range size {
		m := s.add()
		m.isSingle = size == 1
		if !m.isSingle {
			m.flags.Peers, peers[m.id] = peers, m.addr
		}
	}
	s.afterRound = s.afterStep
	return s
}

func (s *site) isSingle() bool { return s.machines[0].isSingle }

// stamp returns the next logical time.
func (s *site) stamp() int {
	s.events++
	return s.events
}

// open starts the machines and creates the topics. Broker 1 prefers to lead main-0, broker 2 main-1, and so on.
func (s *site) open() {
	s.settle()
	for i, spec := range []replication.TopicSpec{
		{ID: mainTopic, Name: "main", Partitions: 4, Configs: map[string]string{metadata.ConfigRetentionBytes: "20000"}},
		{ID: offsetsTopic, Name: "offsets", Partitions: 1, Configs: map[string]string{
			metadata.ConfigCleanupPolicy: "compact", metadata.ConfigMinCleanableRatio: "0.01",
		}},
		{ID: decisionsTopic, Name: "decisions", Partitions: 1, Configs: map[string]string{}},
	} {
		spec.ReplicationFactor, spec.Configs[metadata.ConfigInternalSegmentBytes] = -1, "16384"
		if size := int32(len(s.machines)); size > 1 {
			spec.Assignment = map[int32][]int32{}
			for index := range spec.Partitions {
				first := index + int32(i)
				spec.Assignment[index] = []int32{first%size + 1, (first+1)%size + 1, (first+2)%size + 1}
			}
			spec.Partitions = -1
		}
		s.create(s.machines[0], spec)
	}
	s.created = []metadata.TopicID{mainTopic}
	s.settle()
}

// settle clears all faults, and waits until the clients have their responses and all replicas agree.
func (s *site) settle() {
	if !s.isSingle() {
		s.converge()
		return
	}
	s.clearFaults()
	s.until("the clients have their responses", func() bool { return s.clients == 0 })
	s.rounds(4)
}

// serving returns the machines whose server is open.
func (s *site) serving() []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(m *machine) bool { return !m.isLive() || m.m == nil })
}

// moment is like a round in which no time passes, so that much can happen within one hold.
func (s *site) moment() {
	s.exchange(50)
	s.resumeAll()
	for _, m := range s.up() {
		if m.isResponsive() && !m.isDelivering {
			s.spawn(m, m.deliver)
		}
	}
	s.afterStep()
}

// afterStep does the background work of a single node, and lets the consumer read. The deliveries stay uncommitted.
func (s *site) afterStep() {
	for _, m := range s.serving() {
		if m.isSingle {
			m.check(m.m.CommitOnce())
			m.deliver()
		}
	}
	s.consumeAll()
}

// eachReplica calls fn for each open partition of each server.
func (s *site) eachReplica(fn func(m *machine, at partitionOf, p *partition.Partition)) {
	for _, m := range s.serving() {
		for _, t := range m.m.Image().Topics() {
			for i := range int32(len(t.Partitions)) {
				if p, err := m.m.Partition(t.ID, i); err == nil && (m.isSingle || !p.Replica().IsBlank()) {
					fn(m, partitionOf{t.ID, i}, p)
				}
			}
		}
	}
}

// consumeAll reads the newly committed records, none of which may be early.
func (s *site) consumeAll() {
	s.eachReplica(func(m *machine, at partitionOf, p *partition.Partition) {
		s.starts[at] = max(s.starts[at], p.LogStart())
		next := batch.Offset(len(s.consumed[at]))
		if next >= p.HighWatermark() {
			return
		}
		m.check(eachLogged(p, next, func(offset batch.Offset, l logged) {
			l.seenAt = s.stamp()
			if int(offset) != len(s.consumed[at]) {
				s.fail("the consumer of %s is at offset %d, and gets %d", at, len(s.consumed[at]), offset)
			}
			if due := s.dueTimes[l.value]; s.now.Before(due) {
				s.fail("%s is delivered %v early", l.value, due.Sub(s.now))
			}
			s.consumed[at] = append(s.consumed[at], l)
		}))
	})
}

// eachLogged calls fn for the committed records from an offset on.
func eachLogged(p *partition.Partition, from batch.Offset, fn func(batch.Offset, logged)) error {
	return p.ReadAll(from, func(b batch.Batch) error {
		marker, isMarker, err := batch.Marker{}, b.IsControl(), error(nil)
		if isMarker {
			if marker, _, err = batch.ReadMarker(b); err != nil {
				return fmt.Errorf("read the marker at offset %d: %w", b.BaseOffset(), err)
			}
		}
		r, err := batch.NewReader(b, 1<<20)
		for ok := err == nil; ok; {
			var record batch.Record
			if record, ok, err = r.Next(); !ok || b.BaseOffset()+batch.Offset(record.OffsetDelta) < from {
				continue
			}
			l := logged{
				key: string(record.Key), value: string(record.Value), producer: b.ProducerID(), epoch: b.LeaderEpoch(),
				isInTxn: b.IsTransactional(), isMarker: isMarker, isACommit: marker.Commit,
			}
			if err := record.EachHeader(func(key, value []byte) bool {
				if string(key) == batch.HeaderPosition {
					l.position = string(value)
				}
				return true
			}); err != nil {
				return err
			}
			fn(b.BaseOffset()+batch.Offset(record.OffsetDelta), l)
		}
		return err
	})
}

// outcome is what a read_committed consumer makes of an offset.
type outcome int

const (
	isShown outcome = iota
	isAborted
	isUndecided
	isControl
)

// outcomesOf returns the outcome of each offset of a log.
func outcomesOf(all []logged) []outcome {
	outcomes, open := make([]outcome, len(all)), map[batch.ProducerID][]int{}
	for i, l := range all {
		switch {
		case l.isMarker:
			for _, earlier := range open[l.producer] {
				outcomes[earlier] = map[bool]outcome{true: isShown, false: isAborted}[l.isACommit]
			}
			outcomes[i], open[l.producer] = isControl, nil
		case l.isInTxn:
			outcomes[i], open[l.producer] = isUndecided, append(open[l.producer], i)
		}
	}
	return outcomes
}
