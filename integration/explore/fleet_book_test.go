package explore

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
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// ctx is that of what waits by rounds only.
func (f *fleet) ctx() context.Context { return context.Background() }

// letter is a record that a client sends until it is acknowledged.
type letter struct {
	value   string
	topic   metadata.TopicID
	index   int32
	due     time.Time // zero: it is plain
	name    string    // that it takes
	cancels string
	id      string // its message id
	// sent and acked count events, so that letters can be put in order.
	sent, acked int
	// mayBeLost says that no intact copy of it was left. isInDoubt says that something else was lost after it was
	// sent, which may have been its effect on another record. The client gives up a letter that isAbandoned.
	mayBeLost, isInDoubt, isAbandoned bool
}

func (l *letter) String() string {
	return fmt.Sprintf("%s to %x-%d (name %q, cancels %q, id %q, due %s)", l.value, l.topic[:3], l.index, l.name,
		l.cancels,
		l.id, l.due.Format("04:05.0"))
}

func (l *letter) batch(now time.Time, producer batch.ProducerID) batch.Batch {
	r := batch.RecordFields{TimestampMs: clock.ToMs(now), Value: []byte(l.value)}
	add := func(key, value string) {
		if value != "" {
			r.Headers = append(r.Headers, batch.Header{Key: key, Value: []byte(value)})
		}
	}
	if !l.due.IsZero() {
		add(batch.HeaderScheduleTs, fmt.Sprint(l.due.UnixMilli()))
	}
	add(batch.HeaderScheduleID, l.name)
	add(batch.HeaderScheduleCancel, l.cancels)
	add(batch.HeaderMessageID, l.id)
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

// office is the clients of a fleet, and what they were told.
type office struct {
	*fleet
	main    metadata.TopicID // is never deleted
	letters []*letter
	events  int
	clients int // at work
	// deleted are the topics of which a deletion was asked for, and whether it was acknowledged.
	deleted map[metadata.TopicID]bool
	made    []metadata.TopicID // acknowledged
	ids     map[batch.ProducerID]bool
	seen    map[offsetIn]sighting // all that any replica has shown
	// skew is by how much the clocks differ that are not far off.
	skew time.Duration

	incident *incident // nil between incidents
	watched  watched
}

// sighting is a batch that a replica has shown.
type sighting struct {
	header   string
	checksum uint32
}

type offsetIn struct {
	topic  metadata.TopicID
	index  int32
	offset batch.Offset
}

func newOffice(seed uint64) *office {
	return &office{
		fleet: newFleet(seed), deleted: map[metadata.TopicID]bool{}, ids: map[batch.ProducerID]bool{},
		seen: map[offsetIn]sighting{},
	}
}

// client begins a task of one.
func (o *office) client(do func()) *task {
	o.clients++
	return o.spawn(nil, func() {
		do()
		o.clients--
	})
}

// ask lets a client use a broker that is up, and says whether that has lived to answer.
func (o *office) ask(m *machine, do func(r *replication.Manager)) bool {
	if m == nil || !m.isLive() || m.m == nil || !m.isResponsive() {
		return false
	}
	r := m.m
	do(r)
	return m.isLive() && m.m == r
}

// leaderOf returns whom some broker takes for a partition's leader; nil if it knows none.
func (o *office) leaderOf(id metadata.TopicID, index int32) *machine {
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

// producerID asks brokers until one hands out an id.
func (o *office) producerID() batch.ProducerID {
	for ; ; _ = o.await(nil) {
		m, id, err := oneOf(o.rng, o.machines...), batch.ProducerID(0), error(nil)
		if m.isTakingIDs {
			continue
		}
		m.isTakingIDs = true
		lived := o.ask(m, func(r *replication.Manager) { id, err = r.NextProducerID() })
		if m.isTakingIDs = false; !lived || err != nil {
			continue
		}
		if o.ids[id] {
			o.fail("broker %d hands out producer id %d again", m.id, id)
		}
		o.ids[id] = true
		return id
	}
}

// post sends a letter until it is acknowledged, or its topic is deleted.
func (o *office) post(l *letter) *task {
	o.letters, l.value = append(o.letters, l), fmt.Sprint("r", len(o.letters), ".")
	return o.client(func() {
		raw := l.batch(o.now, o.producerID())
		o.events++
		l.sent = o.events
		o.note("sends %s", l)
		for l.isAbandoned || !o.offer(l, raw) {
			if _, isDoomed := o.deleted[l.topic]; isDoomed || l.isAbandoned {
				return
			}
			for range 1 + o.rng.IntN(30) { // A look cannot wait for a lock here: two could meet for ever.
				_ = o.await(nil)
			}
		}
		o.events++
		l.acked = o.events
		o.totals[acked]++
	})
}

// offer sends a letter once.
func (o *office) offer(l *letter, raw batch.Batch) bool {
	return o.offerTo(o.leaderOf(l.topic, l.index), l, raw)
}

func (o *office) offerTo(m *machine, l *letter, raw batch.Batch) bool {
	var ack *progress.Ack
	var err error
	lived := o.ask(m, func(r *replication.Manager) {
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
	if lived && err == nil && isDone(ack) {
		if _, err = ack.Result(); err == nil {
			o.note("%s is acknowledged by %d", l.value, m.id)
			return true
		}
	}
	if lived && err != nil && !slices.ContainsFunc(retriable, func(kind error) bool { return errors.Is(err, kind) }) {
		o.fail("broker %d refuses %s: %w", m.id, l.value, err)
	}
	return false
}

// retriable are the errors for which a client sends a batch again.
var retriable = []error{
	partition.ErrNotLeader, partition.ErrUnknownPartition, partition.ErrNotEnoughReplicas, partition.ErrStorage,
	partition.ErrClosed, partition.ErrOffline, context.Canceled,
}

// read returns the values that a replica shows, and holds its batches against all that were seen.
func (o *office) read(m *machine, t *metadata.Topic, index int32) (values []string) {
	p, err := m.m.Partition(t.ID, index)
	if err != nil || p.Replica().IsBlank() && m.broker != nil {
		return nil
	}
	err = p.ReadAll(p.LogStart(), func(b batch.Batch) error {
		at, sum := offsetIn{t.ID, index, b.BaseOffset()}, sighting{string(b[:batch.HeaderBytes]), crc32.ChecksumIEEE(b)}
		if was, ok := o.seen[at]; ok && was != sum {
			o.fail("broker %d has another batch at offset %d of %s", m.id, at.offset, p.Name())
		}
		o.seen[at] = sum
		r, err := batch.NewReader(b, 1<<20)
		for ok := err == nil; ok; {
			var record batch.Record
			if record, ok, err = r.Next(); ok {
				if slices.Contains(values, string(record.Value)) {
					o.note("offset %d of %s repeats %s in epoch %d", b.BaseOffset(), p.Name(), record.Value, b.LeaderEpoch())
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

// look reads a broker, and demands that nothing is early.
func (o *office) look(m *machine) map[string]int {
	shown := map[string]int{}
	for _, t := range m.m.Image().Topics() {
		for i := range t.Partitions {
			for _, value := range o.read(m, t, int32(i)) {
				shown[value]++
			}
		}
	}
	for _, l := range o.letters {
		if shown[l.value] > 1 || shown[l.value] > 0 && o.now.Add(o.skew).Before(l.due) {
			o.fail("broker %d shows %s %d times", m.id, l, shown[l.value])
		}
	}
	return shown
}

// isWhole says that all brokers run, have the same metadata, and all members vote and have all marks.
func (f *fleet) isWhole() bool {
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
			if s.Condition > group.Full || s.Changing || len(s.Learners) > 0 || s.Applied != leader.Status().Last {
				return false
			}
		}
	}
	return true
}

// judge demands of a fleet that is whole, and in which all is due, what its clients were promised.
func (o *office) judge() {
	image := o.machines[0].m.Image()
	for _, id := range o.made {
		if isDeleted, isDoomed := o.deleted[id]; isDeleted == (image.TopicByID(id) != nil) && isDeleted == isDoomed {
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
	o.judgeLetters(shown, image)
	o.judgeFolders(image)
}

func (o *office) judgeLetters(shown map[string]int, image *metadata.Image) {
	byName, byID := map[string][]*letter{}, map[string]int{}
	lostIDs := map[string]bool{}
	for _, l := range slices.Concat(o.letters, o.watched.probes) {
		lostIDs[l.id] = lostIDs[l.id] || l.mayBeLost
		switch name := l.name + l.cancels; {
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
		// A letter may have come last unless another one was sent after its acknowledgement.
		last := slices.DeleteFunc(slices.Clone(all), func(l *letter) bool {
			return slices.ContainsFunc(all, func(later *letter) bool { return later.sent > l.acked })
		})
		came := slices.DeleteFunc(slices.Clone(all), func(l *letter) bool { return shown[l.value] == 0 })
		isCancelled := slices.ContainsFunc(last, func(l *letter) bool { return l.cancels != "" })
		if slices.ContainsFunc(all, func(l *letter) bool { return l.isInDoubt }) {
			o.judgeNameInDoubt(name, all, last, came, isCancelled)
			continue
		}
		if len(came) > 1 || len(came) == 0 && !isCancelled || len(came) == 1 && !slices.Contains(last, came[0]) {
			o.fail("under %s %d records came, of %d that may be the last; cancelled: %v", name, len(came), len(last),
				isCancelled)
		}
		o.totals[namesJudged]++
	}
}

// judgeFolders demands that each broker has those of its partitions, and no others.
func (o *office) judgeFolders(image *metadata.Image) {
	for _, m := range o.machines {
		want := 0
		for _, g := range image.ReplicaGroups() {
			if _, ok := g.MemberOn(m.id); ok {
				want += g.Partitions
			}
		}
		if names, err := m.fs.List(dataDir + "/topics"); err != nil || len(names) != want {
			o.fail("broker %d has the folders %v (%v), and %d partitions", m.id, names, err, want)
		}
	}
}
