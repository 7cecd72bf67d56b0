package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// siteClientsMax leaves room for new writes while the older ones wait for a hold to end.
	siteClientsMax = 24
	// recurEvery leaves enough idle rounds for a fleet to converge.
	recurEvery = 3 * time.Second
)

// write is a batch with a producer ID of its own, or with that of its transaction. The producer state of a partition
// therefore tells whether the partition has the write, even if its records are pending or deleted.
type write struct {
	message
	key     string
	padding int
	// hasCompanion adds a plain record to the batch. With a scheduled record, the batch is split.
	hasCompanion bool
	recurs       bool
	payment      *payment // nil outside a transaction

	producer batch.ProducerID
	raw      batch.Batch
	offset   batch.Offset // from the acknowledgement
}

func (w *write) at() partitionOf { return partitionOf{w.topic, w.index} }

func (w *write) companion() string { return w.value + "+" }

// isOffsetCommit reports whether a coordinator writes the batch. It has no sequence number, so a retry repeats it.
func (w *write) isOffsetCommit() bool { return w.payment != nil && w.topic == offsetsTopic }

func (w *write) encode(now time.Time) (batch.Batch, error) {
	r := w.record(now)
	r.Key, r.Headers = []byte(w.key), append(r.Headers, batch.Header{Key: "padding", Value: padding[:w.padding]})
	if w.recurs {
		r.Headers = append(r.Headers,
			batch.Header{Key: batch.HeaderScheduleEvery, Value: []byte(recurEvery.String())},
			batch.Header{Key: batch.HeaderScheduleUntil, Value: fmt.Append(nil, now.Add(time.Hour).UnixMilli())})
	}
	records := []batch.RecordFields{r}
	if w.hasCompanion {
		records = append(records, batch.RecordFields{TimestampMs: r.TimestampMs, Value: []byte(w.companion())})
	}
	options := batch.BuilderOptions{ProducerID: w.producer}
	if w.payment != nil {
		options.Attributes = batch.AttrTransactional
	}
	if w.isOffsetCommit() {
		options.BaseSequence = batch.NoSequence
	}
	return buildBatch(options, records...)
}

func (w *write) appendTo(p *partition.Partition) (*progress.Ack, error) {
	if w.isOffsetCommit() {
		return p.AppendLocalTxn(slices.Clone(w.raw), producers.TxnGuard{})
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return p.Append(ctx, slices.Clone(w.raw), partition.AppendOptions{Transactional: w.payment != nil})
}

// produce sends a write until it is acknowledged. It must run in a client's task.
func (s *site) produce(w *write) {
	if w.payment == nil {
		w.producer = s.producerID()
	} else {
		w.producer = w.payment.producer
	}
	w.sent = s.stamp()
	w.value = fmt.Sprint("w", w.sent)
	var err error
	w.raw, err = w.encode(s.now)
	if err != nil {
		s.fail("encode %s: %w", w, err)
	}
	s.writes, s.dueTimes[w.value] = append(s.writes, w), w.due
	s.logf("sends %s", w)
	if result, isAcked := s.insist(w.at(), w.appendTo); isAcked {
		w.acked, w.offset = s.stamp(), result.BaseOffset
		s.logf("%s is acknowledged at time %d", w.value, w.acked)
		s.totals[acked]++
	}
}

func (s *site) submit(w *write) *task { return s.client(func() { s.produce(w) }) }

// toMain returns a plain write to a partition of the main topic.
func toMain(index int32) *write { return &write{topic: mainTopic, index: index} }

// soon returns a due time that is now or within seconds, or rarely minutes ahead.
func (s *site) soon() time.Time {
	return s.now.Add(time.Duration(s.rng.IntN(oneOf(s.rng, 1, 1000, 1000, 5000, 300_000))) * time.Millisecond)
}

// writeSomething starts a random write or transaction.
func (s *site) writeSomething() {
	if s.clients >= siteClientsMax {
		return
	}
	w := toMain(s.rng.Int32N(4))
	w.padding = oneOf(s.rng, 0, 1000, 4000)
	switch choice := s.rng.IntN(100); {
	case choice < 20:
		w.hasCompanion = s.oneIn(2)
	case choice < 45:
		w.due, w.hasCompanion, w.padding = s.soon(), s.oneIn(3), 4000
	case choice < 55:
		w.scheduleID, w.due = fmt.Sprint("n", len(s.writes)/40, "-", s.rng.IntN(2)), s.now.Add(farAhead)
	case choice < 58:
		w.cancels = fmt.Sprint("n", len(s.writes)/40, "-", s.rng.IntN(2))
	case choice < 68:
		w.id = fmt.Sprint("m", s.rng.IntN(1+len(s.writes)/20))
		if s.oneIn(3) {
			w.due = s.soon()
		}
	case choice < 82:
		w.topic, w.index, w.key, w.padding = offsetsTopic, 0, fmt.Sprint("k", s.rng.IntN(5)), 4000
		if s.oneIn(3) {
			w.due = s.soon()
		}
	case choice < 90:
		s.pay(s.rng.Int32N(4), !s.oneIn(4))
		return
	case choice < 92 && !slices.ContainsFunc(s.writes, func(w *write) bool { return w.recurs }):
		w.due, w.recurs = s.now.Add(time.Second), true
	default: // to a topic or partition that may be new
		m := oneOf(s.rng, s.machines...)
		w.topic = oneOf(s.rng, s.created...)
		if !m.isLive() || m.m == nil || m.m.Image().TopicByID(w.topic) == nil {
			return
		}
		w.index = int32(len(m.m.Image().TopicByID(w.topic).Partitions)) - 1
	}
	s.submit(w)
}

// payment is a transaction across Raft groups. The real coordinator has goroutines, so the client makes the
// coordinator's writes, in the same order: the partitions, the decision, the markers in any order, and the completion.
type payment struct {
	producer                batch.ProducerID
	commits                 bool
	began, decided, isEnded *write // the coordinator's records
	parts                   []*write
}

// pay starts a transaction with a plain record, a scheduled one in the next partition, and a committed offset.
func (s *site) pay(from int32, commits bool) *task {
	note := func() *write { return &write{topic: decisionsTopic} }
	t := &payment{commits: commits, began: note(), decided: note(), isEnded: note()}
	debit, credit := toMain(from), toMain((from+1)%4)
	credit.due, credit.hasCompanion = s.soon(), s.oneIn(3)
	if s.oneIn(3) { // The credit replaces the debit.
		for _, w := range []*write{debit, credit} {
			w.scheduleID, w.due = fmt.Sprint("x", len(s.payments)), s.now.Add(farAhead)
		}
	}
	t.parts = []*write{debit, credit, {topic: offsetsTopic, key: "k0"}}
	s.payments = append(s.payments, t)
	return s.client(func() {
		t.producer = s.producerID()
		s.produce(t.began)
		for _, w := range t.parts {
			w.payment = t
			s.produce(w)
		}
		s.produce(t.decided)
		s.writeMarkers(t, commits)
		s.produce(t.isEnded)
		s.totals[transactionsMade]++
	})
}

// writeMarkers ends a transaction in all its partitions at once. It must run in a client's task.
func (s *site) writeMarkers(t *payment, commits bool) {
	var markers []*task
	isRunning := func(marker *task) bool { return !marker.isDone }
	for _, i := range s.rng.Perm(len(t.parts)) {
		w, delay := t.parts[i], s.rng.IntN(4)
		// A commit would block on the lock of an ID that another task holds, and so stop the simulation.
		for w.scheduleID != "" && slices.ContainsFunc(markers, isRunning) {
			_ = s.await(nil)
		}
		markers = append(markers, s.client(func() {
			for range delay {
				_ = s.await(nil)
			}
			s.insist(w.at(), func(p *partition.Partition) (*progress.Ack, error) {
				return p.EndTransaction(producers.TxnMarker{ProducerID: t.producer, Commit: commits})
			})
		}))
	}
	for slices.ContainsFunc(markers, isRunning) {
		_ = s.await(nil)
	}
}

// edit is a change that is not a write.
type edit struct {
	what        string
	sent, acked int
	// isIn reports whether a backup shows the change.
	isIn func(m *backup.Manifest) bool
	// soleCauseFrom, unless it is 0, is the time from which only this request can make isIn true.
	soleCauseFrom int
}

// partitionIn returns a partition of a backup, or nil.
func partitionIn(m *backup.Manifest, at partitionOf) *backup.Partition {
	for i := range m.Partitions {
		if p := &m.Partitions[i]; p.TopicID == at.topic && p.Index == at.index {
			return p
		}
	}
	return nil
}

// request sends one request for an edit to a machine.
func (s *site) request(m *machine, e *edit, do func(r *replication.Manager) error) *task {
	return s.client(func() {
		var err error
		e.sent, s.edits = s.stamp(), append(s.edits, e)
		if s.call(m, func(r *replication.Manager) { err = do(r) }) && err == nil {
			e.acked = s.stamp()
			s.totals[changes]++
		}
		s.logf("broker %d is asked to %s, and is done at time %d: %v", m.id, e.what, e.acked, err)
	})
}

func (s *site) addTopic(m *machine) *task {
	n := s.stamp()
	id := metadata.TopicID{2, byte(n >> 8), byte(n)}
	spec := replication.TopicSpec{ID: id, Name: fmt.Sprint("t", s.rng.IntN(2)), Partitions: 1, ReplicationFactor: -1}
	return s.request(m, &edit{what: "create " + spec.Name, isIn: func(m *backup.Manifest) bool {
		_, isDeleting := s.deleted[id]
		return isDeleting || partitionIn(m, partitionOf{id, 0}) != nil
	}}, func(r *replication.Manager) error {
		_, err := r.CreateTopic(spec, false)
		if err == nil {
			s.created, s.createdAt[id] = append(s.created, id), s.stamp()
		}
		return err
	})
}

// dropTopic deletes the newest topic.
func (s *site) dropTopic(m *machine) *task {
	id := s.created[len(s.created)-1]
	if id == mainTopic {
		return s.client(func() {})
	}
	s.created, s.deleted[id] = s.created[:len(s.created)-1], false
	return s.request(m, &edit{
		what: fmt.Sprint("delete ", partitionOf{id, 0}), soleCauseFrom: s.createdAt[id],
		isIn: func(m *backup.Manifest) bool { return partitionIn(m, partitionOf{id, 0}) == nil },
	}, func(r *replication.Manager) error { return r.DeleteTopic(id) })
}

func (s *site) growMain(m *machine) {
	spec := replication.GrowSpec{ID: mainTopic, Partitions: 5 + s.rng.Int32N(2)}
	s.request(m, &edit{what: "grow the main topic", isIn: func(m *backup.Manifest) bool {
		return partitionIn(m, partitionOf{mainTopic, spec.Partitions - 1}) != nil
	}}, func(r *replication.Manager) error {
		_, err := r.AddPartitions(s.ctx(), spec, false)
		return err
	})
}

// changeMetadata creates, deletes or grows a topic, or splits and merges Raft groups.
func (s *site) changeMetadata() {
	switch m, choice := oneOf(s.rng, s.machines...), s.rng.IntN(8); {
	case choice < 3:
		s.addTopic(m)
	case choice < 5:
		s.dropTopic(m)
	case choice < 6:
		s.growMain(m)
	case !s.isSingle():
		s.sealSome()
	}
}

// deleteRecords deletes the records of a partition of the main topic below an offset. The site must be settled.
func (s *site) deleteRecords(index int32, before batch.Offset) {
	at := partitionOf{mainTopic, index}
	e := &edit{what: fmt.Sprintf("delete %s below %d", at, before), isIn: func(m *backup.Manifest) bool {
		return partitionIn(m, at).Logs[progress.PartitionLog].Start >= before
	}}
	s.finish("the records are deleted", s.request(s.leaderOf(mainTopic, index), e, func(r *replication.Manager) error {
		p, err := r.Partition(mainTopic, index)
		if err == nil {
			_, err = p.DeleteRecords(s.ctx(), before)
		}
		return err
	}))
}

// shrinkLogs starts retention, compaction and the cleaning of the staging logs on one machine. These jobs hold locks
// while they wait, so no leader may change until they end.
func (s *site) shrinkLogs(m *machine) *task {
	s.logf("broker %d shrinks its logs", m.id)
	return s.spawn(m, func() {
		for range 2 { // In manual mode a job waits for only one round, and its next run continues.
			if m.isSingle {
				m.check(m.m.RunUntilIdle())
				s.consumeAll()
			}
			m.check(m.m.CheckpointAll())
			if err := m.m.Retain(); !errors.Is(err, partition.ErrNotLeader) {
				m.check(err)
			}
			m.m.CompactAll()
			m.m.CleanStaging()
		}
	})
}

// shrinkSome shrinks the logs of some machines, so that replicas differ.
func (s *site) shrinkSome() {
	s.settle()
	if index := s.rng.Int32N(4); s.oneIn(2) {
		s.deleteRecords(index, batch.Offset(s.rng.IntN(len(s.consumed[partitionOf{mainTopic, index}])+1)))
	}
	for _, m := range s.machines {
		if !s.oneIn(3) {
			s.finish("the logs are shrunk", s.shrinkLogs(m))
		}
	}
}

// moveSome moves a Raft group to three random brokers.
func (s *site) moveSome() {
	if len(s.machines) < 4 {
		return
	}
	s.settle()
	var target []int32
	for _, i := range s.rng.Perm(len(s.machines))[:3] {
		target = append(target, s.machines[i].id)
	}
	s.moveGroupOf(s.rng.Int32N(4), target, func() {
		if s.oneIn(10) {
			s.writeSomething()
		}
	})
	s.totals[groupsMoved]++
}

// harm injects a fault that loses no acknowledged write.
func (s *site) harm() {
	switch m := s.machines[0]; {
	case !s.isSingle():
		oneOf(s.rng, s.injectFault, s.injectFault, s.cutLinks)()
	case !m.isLive():
	case m.options.FsyncMode == log.Periodic || s.oneIn(2):
		s.logf("the node is killed")
		s.end(m)
	default:
		m.cutPower(s.rng.Float64(), s.rng)
		s.end(m)
	}
}

// depose pauses a broker until others lead its partitions and have taken writes. It then lets the broker run, but
// hear only the metadata and RPCs, so that it takes itself for the leader.
func (s *site) depose(m *machine) {
	s.settle()
	s.logf("broker %d is deposed without its knowledge", m.id)
	m.isPaused = true
	s.drops = func(f *frame) bool { return (f.from == m || f.to == m) && !f.isOfMetadata() && !f.isRPC() }
	for i := range int32(4) {
		s.submit(toMain(i))
	}
	s.until("the other brokers have taken the writes", func() bool { return s.clients == 0 })
	m.isPaused = false
}

// isRPC reads the kind of a frame: see replication/cluster/FORMAT.md.
func (f *frame) isRPC() bool { return f.data[1] == 3 || f.data[1] == 4 || f.data[1] >= 7 }

// busy runs some rounds with new writes.
func (s *site) busy(rounds int) {
	for range rounds {
		for range s.rng.IntN(4) {
			s.writeSomething()
		}
		s.round()
	}
}
