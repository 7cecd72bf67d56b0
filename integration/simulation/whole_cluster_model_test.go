package simulation

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	timerindex "github.com/chronosdb/chronosdb/timer/index"
)

// ctx returns a context that never ends, because waits are bounded by rounds.
func (f *fleet) ctx() context.Context { return context.Background() }

// message is a record that a client retries until it is acknowledged.
type message struct {
	value      string
	topic      metadata.TopicID
	index      int32
	due        time.Time // zero for a plain record
	scheduleID string    // schedule ID
	cancels    string
	id         string // message ID
	padding    int    // the size of the key
	// sent and acked are logical timestamps that order the messages.
	sent, acked int
	// mayBeLost is set if no intact copy of the record was left. isInDoubt is set if other data was
	// lost after the record was sent, which may have undone its effect on another record. isAbandoned
	// makes the client stop retrying.
	mayBeLost, isInDoubt, isAbandoned bool
}

func (l *message) String() string {
	return fmt.Sprintf("%s to %x-%d (name %q, cancels %q, id %q, due %s)", l.value, l.topic[:3], l.index, l.scheduleID,
		l.cancels,
		l.id, l.due.Format("04:05.0"))
}

func (l *message) record(now time.Time) batch.RecordFields {
	r := batch.RecordFields{TimestampMs: clock.ToMs(now), Value: []byte(l.value)}
	if l.padding > 0 {
		r.Key = make([]byte, l.padding)
	}
	add := func(key, value string) {
		if value != "" {
			r.Headers = append(r.Headers, batch.Header{Key: key, Value: []byte(value)})
		}
	}
	if !l.due.IsZero() {
		add(batch.HeaderScheduleTs, fmt.Sprint(l.due.UnixMilli()))
	}
	add(batch.HeaderScheduleID, l.scheduleID)
	add(batch.HeaderScheduleCancel, l.cancels)
	add(batch.HeaderMessageID, l.id)
	return r
}

func (l *message) batch(now time.Time, producer batch.ProducerID) batch.Batch {
	r := l.record(now)
	options := batch.BuilderOptions{BaseTimestamp: r.TimestampMs, ProducerID: producer}
	if producer == batch.NoProducerID {
		options = options.NoProducer()
	}
	b := batch.NewBuilder(options)
	err := b.Append(r)
	raw, buildErr := b.Build(nil)
	if err := errors.Join(err, buildErr); err != nil {
		panic(err)
	}
	return raw
}

// scenario is a fleet together with its clients and the responses that they have received.
type scenario struct {
	*fleet
	main     metadata.TopicID // a topic that is never deleted
	messages []*message
	events   int
	clients  int // number of active clients
	// deleted maps each topic whose deletion was requested to whether the deletion was acknowledged.
	deleted map[metadata.TopicID]bool
	created []metadata.TopicID // topics whose creation was acknowledged
	ids     map[batch.ProducerID]bool
	seen    map[offsetIn]seenBatch // every batch read from any replica
	// skew is the tolerated difference between the brokers' clocks.
	skew time.Duration

	incident *incident // nil between incidents
	watched  watched
}

// seenBatch identifies a batch that was read from a replica.
type seenBatch struct {
	header   string
	checksum uint32
}

type offsetIn struct {
	topic  metadata.TopicID
	index  int32
	offset batch.Offset
}

func newScenario(seed uint64) *scenario {
	return &scenario{
		fleet: newFleet(seed), deleted: map[metadata.TopicID]bool{}, ids: map[batch.ProducerID]bool{},
		seen: map[offsetIn]seenBatch{},
	}
}

// client runs do as a client task.
func (o *scenario) client(do func()) *task {
	o.clients++
	return o.spawn(nil, func() {
		do()
		o.clients--
	})
}

// call runs a client request on a broker. It reports whether the broker was up and survived the
// request.
func (o *scenario) call(m *machine, do func(r *replication.Manager)) bool {
	if m == nil || !m.isLive() || m.m == nil || !m.isResponsive() {
		return false
	}
	r := m.m
	do(r)
	return m.isLive() && m.m == r
}

// leaderOf returns a partition's leader according to a random broker, or nil if that broker knows
// none.
func (o *scenario) leaderOf(id metadata.TopicID, index int32) *machine {
	m := oneOf(o.rng, o.machines...)
	if !m.isUp() {
		return m // It may be a single node.
	}
	v := m.broker.View()
	if l := v.LeaderOf(v.Image.TopicByID(id), index); l.Node > 0 {
		return o.machines[l.Node-1]
	}
	return nil
}

// producerID tries random brokers until one allocates a producer ID.
func (o *scenario) producerID() batch.ProducerID {
	for ; ; _ = o.await(nil) {
		m, id, err := oneOf(o.rng, o.machines...), batch.ProducerID(0), error(nil)
		if m.isTakingIDs {
			continue
		}
		m.isTakingIDs = true
		survived := o.call(m, func(r *replication.Manager) { id, err = r.NextProducerID() })
		m.isTakingIDs = false
		if !survived || err != nil {
			continue
		}
		if o.ids[id] {
			o.fail("broker %d hands out producer id %d again", m.id, id)
		}
		o.ids[id] = true
		return id
	}
}

// post retries a message until it is acknowledged or its topic is deleted.
func (o *scenario) post(l *message) *task {
	o.messages, l.value = append(o.messages, l), fmt.Sprint("r", len(o.messages), ".")
	return o.client(func() {
		raw := l.batch(o.now, o.producerID())
		o.events++
		l.sent = o.events
		o.logf("sends %s", l)
		for l.isAbandoned || !o.offer(l, raw) {
			if _, isDeleting := o.deleted[l.topic]; isDeleting || l.isAbandoned {
				return
			}
			for range 1 + o.rng.IntN(30) { // Back off: simulated ID lookups cannot block, so two could livelock.
				_ = o.await(nil)
			}
		}
		o.events++
		l.acked = o.events
		o.totals[acked]++
	})
}

// offer makes one attempt to send a message.
func (o *scenario) offer(l *message, raw batch.Batch) bool {
	return o.offerTo(o.leaderOf(l.topic, l.index), l, raw)
}

func (o *scenario) offerTo(m *machine, l *message, raw batch.Batch) bool {
	var ack *progress.Ack
	var err error
	survived := o.call(m, func(r *replication.Manager) {
		var p *partition.Partition
		if p, err = r.Partition(l.topic, l.index); err == nil {
			ack, err = tryAppend(p, raw, nil)
		}
		for i := 0; err == nil && !isDone(ack) && i < 40; i++ {
			if r.Broker() == nil {
				err = r.RunUntilIdle()
			} else {
				err = r.CommitOnce()
			}
		}
	})
	if survived && err == nil && isDone(ack) {
		if _, err = ack.Result(); err == nil {
			o.logf("%s is acknowledged by %d", l.value, m.id)
			return true
		}
	}
	if survived && err != nil && !slices.ContainsFunc(retriable, func(kind error) bool { return errors.Is(err, kind) }) {
		o.fail("broker %d refuses %s: %w", m.id, l.value, err)
	}
	return false
}

// retriable are the errors for which a client sends a batch again.
var retriable = []error{
	partition.ErrNotLeader, partition.ErrUnknownPartition, partition.ErrNotEnoughReplicas, partition.ErrStorage,
	partition.ErrClosed, partition.ErrOffline, timerindex.ErrFailed, context.Canceled,
}

// read returns the values in a replica, and compares its batches with all batches seen before.
func (o *scenario) read(m *machine, t *metadata.Topic, index int32) (values []string) {
	p, err := m.m.Partition(t.ID, index)
	if err != nil || p.Replica().IsBlank() && m.broker != nil {
		return nil
	}
	err = p.ReadAll(p.LogStart(), func(b batch.Batch) error {
		at, sum := offsetIn{t.ID, index, b.BaseOffset()}, seenBatch{string(b[:batch.HeaderBytes]), crc32.ChecksumIEEE(b)}
		if was, ok := o.seen[at]; ok && was != sum {
			o.fail("broker %d has another batch at offset %d of %s", m.id, at.offset, p.Name())
		}
		o.seen[at] = sum
		r, err := batch.NewReader(b, 1<<20)
		for ok := err == nil; ok; {
			var record batch.Record
			if record, ok, err = r.Next(); ok {
				if slices.Contains(values, string(record.Value)) {
					o.logf("offset %d of %s repeats %s in epoch %d", b.BaseOffset(), p.Name(), record.Value, b.LeaderEpoch())
				}
				values = append(values, string(record.Value))
			}
		}
		return err
	})
	if o.incident == nil || !m.mayExit() { // During an incident a consumer may get an error.
		m.check(err)
	}
	return values
}

// checkBroker reads all replicas of a broker, and checks that no record is early or duplicated.
func (o *scenario) checkBroker(m *machine) map[string]int {
	shown := map[string]int{}
	for _, t := range m.m.Image().Topics() {
		for i := range t.Partitions {
			for _, value := range o.read(m, t, int32(i)) {
				shown[value]++
			}
		}
	}
	for _, l := range o.messages {
		if shown[l.value] > 1 || shown[l.value] > 0 && o.now.Add(o.skew).Before(l.due) {
			o.fail("broker %d shows %s %d times", m.id, l, shown[l.value])
		}
	}
	return shown
}

// isConverged reports whether all brokers are running with the same metadata, and all members are
// voters that have caught up.
func (f *fleet) isConverged() bool {
	if len(f.up()) < len(f.machines) || slices.ContainsFunc(f.machines, (*machine).hangs) {
		return false
	}
	v := f.machines[0].broker.View()
	for _, m := range f.machines {
		if s := v.Broker(m.id); s == nil || !s.Serves || m.m.Image().Version() != v.Image.Version() {
			return false
		}
	}
	for _, g := range v.Image.ReplicaGroups() {
		l := v.Leadership(g.ID)
		if !l.IsConfirmed || len(l.InSync) != len(g.Members) {
			return false
		}
		for _, node := range g.Nodes() {
			if g.ID == metadata.MetadataGroup {
				continue
			}
			member, leader := f.machines[node-1].broker.Member(g.ID), f.machines[l.Node-1].broker.Member(g.ID)
			if member == nil || leader == nil {
				return false
			}
			s := member.Status()
			if s.Condition > raftgroup.DiskFull || s.Changing || len(s.Learners) > 0 || s.Applied != leader.Status().Last {
				return false
			}
		}
	}
	return true
}

// verify checks all guarantees to the clients. The fleet must have converged, and all records must
// be due.
func (o *scenario) verify() {
	image := o.machines[0].m.Image()
	for _, id := range o.created {
		if isDeleted, isDeleting := o.deleted[id]; isDeleted == (image.TopicByID(id) != nil) && isDeleted == isDeleting {
			o.fail("topic %s was made, deleted: %v; and is %+v", id, isDeleted, image.TopicByID(id))
		}
	}
	shown := map[string]int{}
	for _, t := range image.Topics() {
		for i, meta := range t.Partitions {
			var first []string
			for k, node := range image.ReplicaGroup(meta.Group).Nodes() {
				if values := o.read(o.machines[node-1], t, int32(i)); k == 0 {
					first = values
				} else if !slices.Equal(first, values) {
					o.fail("broker %d has %v in %s-%d, and another one %v", node, values, t.Name, i, first)
				}
				o.totals[replicasCompared]++
			}
			for _, value := range first {
				shown[value]++
			}
		}
	}
	o.verifyMessages(shown, image)
	o.verifyDirs(image)
}

func (o *scenario) verifyMessages(shown map[string]int, image *metadata.Image) {
	byName, byID := map[string][]*message{}, map[string]int{}
	lostIDs := map[string]bool{}
	for _, l := range slices.Concat(o.messages, o.watched.probes) {
		lostIDs[l.id] = lostIDs[l.id] || l.mayBeLost
		switch name := l.scheduleID + l.cancels; {
		case image.TopicByID(l.topic) == nil || l.acked == 0 && !l.isAbandoned:
		case name != "":
			byName[name] = append(byName[name], l)
		case l.id != "":
			byID[l.id] += shown[l.value]
		case shown[l.value] > 1 || shown[l.value] == 0 && !l.mayBeLost:
			o.fail("%s is shown %d times", l, shown[l.value])
		case !l.due.IsZero():
			o.totals[deliveries]++
		}
	}
	for id, n := range byID {
		if n > 1 || n == 0 && !lostIDs[id] {
			o.fail("message id %s is shown %d times", id, n)
		}
	}
	for name, all := range byName {
		// A message may be the last for its ID unless another was sent after its acknowledgement.
		last := slices.DeleteFunc(slices.Clone(all), func(l *message) bool {
			return slices.ContainsFunc(all, func(later *message) bool { return later.sent > l.acked })
		})
		delivered := slices.DeleteFunc(slices.Clone(all), func(l *message) bool { return shown[l.value] == 0 })
		isCancelled := slices.ContainsFunc(last, func(l *message) bool { return l.cancels != "" })
		if slices.ContainsFunc(all, func(l *message) bool { return l.isInDoubt }) {
			o.verifyIDInDoubt(name, all, last, delivered, isCancelled)
			continue
		}
		if len(delivered) > 1 || len(delivered) == 0 && !isCancelled ||
			len(delivered) == 1 && !slices.Contains(last, delivered[0]) {
			o.fail("schedule ID %s: %d records were delivered, and %d may be the last; cancelled: %v", name, len(delivered),
				len(last),
				isCancelled)
		}
		o.totals[idsVerified]++
	}
}

// verifyDirs checks that each broker has exactly as many partition directories as replicas.
func (o *scenario) verifyDirs(image *metadata.Image) {
	for _, m := range o.machines {
		want := 0
		for _, g := range image.ReplicaGroups() {
			if _, ok := g.MemberOn(m.id); ok {
				want += g.Partitions
			}
		}
		if names, err := m.fs.List(dataDir + "/topics"); err != nil || len(names) != want {
			o.fail("broker %d has the directories %v (%v), and %d partitions", m.id, names, err, want)
		}
	}
}
