package share

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The record type is in the first two bytes of the key. These values are far above Kafka's, so that
// Kafka's tools skip the records.
const (
	kindGroup   int16 = 0x4301
	kindMember  int16 = 0x4302
	kindState   int16 = 0x4303
	kindAccount int16 = 0x4304
)

// valueVersion is the only version of every value so far.
const valueVersion int16 = 0

func (g *Group) key(kind int16) []byte {
	return kbin.AppendString(kbin.AppendInt16(make([]byte, 0, 48+len(g.id)), kind), g.id)
}

// stateKey returns the key of a partition's snapshot (slot 0) or of one of its deltas.
func (g *Group) stateKey(p Partition, slot int) []byte {
	return append(g.partitionKey(kindState, p), byte(slot))
}

func (g *Group) partitionKey(kind int16, p Partition) []byte {
	return kbin.AppendInt32(kbin.AppendUuid(g.key(kind), p.Topic), p.Index)
}

func newValue() []byte { return kbin.AppendInt16(make([]byte, 0, 96), valueVersion) }

func (g *Group) groupRecord() consumer.Record {
	value := kbin.AppendInt32(newValue(), g.epoch)
	if bound := g.startBound.written; bound != 0 {
		value = kbin.AppendInt64(value, int64(bound))
	}
	return consumer.Record{Key: g.key(kindGroup), Value: value}
}

func (g *Group) memberRecord(id string) consumer.Record {
	r, m := consumer.Record{Key: kbin.AppendString(g.key(kindMember), id)}, g.members[id]
	// The record cannot say that a topic is denied, so such a member rejoins at the next coordinator.
	if m == nil || len(m.denied) > 0 {
		return r
	}
	r.Value = kbin.AppendInt32(kbin.AppendInt32(newValue(), m.epoch), m.previousEpoch)
	for _, text := range []string{m.rackID, m.clientID, m.clientHost} {
		r.Value = kbin.AppendCompactString(r.Value, text)
	}
	r.Value = kbin.AppendCompactArrayLen(r.Value, len(m.topics))
	for _, name := range m.topics {
		r.Value = kbin.AppendCompactString(r.Value, name)
	}
	r.Value = consumer.AppendAssignment(r.Value, m.target)
	return r
}

func appendToken(b []byte, token Token, serial uint64) []byte {
	return kbin.AppendInt64(kbin.AppendInt64(b, int64(token)), int64(serial))
}

// header encodes the fields that start the value of a snapshot or slice record.
func (v *version) header() []byte {
	value := kbin.AppendInt64(appendToken(newValue(), v.token, v.serial), int64(v.stateEpoch))
	return kbin.AppendInt32(value, int32(v.leaderEpoch))
}

// readHeader decodes a header into a new version that has v's account and baseline, and an empty
// state.
func (v *version) readHeader(b *kbin.Reader) version {
	return version{
		account: v.account, token: Token(b.Int64()), serial: uint64(b.Int64()),
		stateEpoch:  Token(b.Int64()),
		leaderEpoch: batch.LeaderEpoch(b.Int32()), baseline: v.baseline,
	}
}

func (g *Group) snapshotRecord(p Partition, v *version) consumer.Record {
	return consumer.Record{Key: g.stateKey(p, 0), Value: v.State.appendTo(v.header())}
}

func (g *Group) accountRecord(p Partition, v *version) consumer.Record {
	value := v.Totals.appendTo(kbin.AppendInt32(newValue(), v.initial))
	return consumer.Record{Key: g.partitionKey(kindAccount, p), Value: value}
}

func (g *Group) deltaRecord(c *Change, slot int) consumer.Record {
	value := appendToken(newValue(), c.FencingToken, c.Serial)
	return consumer.Record{Key: g.stateKey(c.Partition, slot), Value: c.State.appendTo(value)}
}

// Save returns the records for all unsaved membership changes. If the append fails, the caller must
// call undo so that the next Save includes them again. A member whose epoch is never stored is
// fenced after a restart and rejoins, without losing its acquired records.
func (g *Group) Save() (records []consumer.Record, undo func()) {
	if g.savedEpoch != g.epoch {
		records = append(records, g.groupRecord())
	}
	ids := slices.Sorted(maps.Keys(g.unsaved))
	for _, id := range ids {
		records = append(records, g.memberRecord(id))
	}
	clear(g.unsaved)
	g.savedEpoch, g.isStored = g.epoch, true
	return records, func() {
		g.savedEpoch = -1
		for _, id := range ids {
			g.unsaved[id] = struct{}{}
		}
	}
}

// Tombstone returns the record that deletes the group. Save and Remove must already have deleted
// its members and partitions.
func (g *Group) Tombstone() consumer.Record {
	g.savedEpoch = -1
	return consumer.Record{Key: g.key(kindGroup)}
}

// GroupOf returns the group ID in a key of __consumer_offsets. ours is false if the record is not a
// share group record.
func GroupOf(key []byte) (groupID string, ours bool, err error) {
	b := kbin.Reader{Src: key}
	kind := b.Int16()
	if kind < kindGroup || kind > kindAccount {
		return "", false, nil
	}
	if groupID = b.String(); !b.Ok() {
		return "", false, fmt.Errorf("key of kind %d and %d bytes: %w", kind, len(key), errRecord)
	}
	return groupID, true, nil
}

// Replay applies one stored record of the group. value is nil for a tombstone. Replay retains
// neither slice.
func (g *Group) Replay(key, value []byte) (err error) {
	k := kbin.Reader{Src: key}
	kind, _ := k.Int16(), k.String()
	var b *kbin.Reader
	if value != nil {
		b = &kbin.Reader{Src: value}
		if version := b.Int16(); version != valueVersion {
			return fmt.Errorf("group %q: value of kind %d has unknown version %d: %w", g.id,
				kind, version, errRecord)
		}
	}
	switch kind {
	case kindGroup:
		g.replayGroup(b)
	case kindMember:
		g.replayMember(k.String(), b)
	case kindAccount:
		err = g.replayAccount(Partition{k.Uuid(), k.Int32()}, b)
	default:
		if p, slot := (Partition{k.Uuid(), k.Int32()}), int(uint8(k.Int8())); slot == sweepSlot {
			err = g.replaySweep(p, k.Int32(), b)
		} else {
			err = g.replayState(p, slot, b)
		}
	}
	if err == nil && (!k.Ok() || b != nil && !b.Ok()) {
		err = fmt.Errorf("truncated key or value: %w", errRecord)
	}
	// The decoders of states and totals check their own ends.
	hasMoreFields := b != nil && len(b.Src) > 0 && (kind == kindGroup || kind == kindMember)
	if err == nil && (len(k.Src) > 0 || hasMoreFields) {
		err = fmt.Errorf("unknown fields; start the version that wrote them: %w", errRecord)
	}
	if err != nil {
		return fmt.Errorf("group %q: record of kind %d: %w", g.id, kind, err)
	}
	return nil
}

func (g *Group) replayGroup(b *kbin.Reader) {
	g.epoch, g.isStored, g.startBound = 0, b != nil, startBound{}
	if b == nil {
		return
	}
	g.epoch = b.Int32()
	if len(b.Src) > 0 {
		bound := clock.UnixMs(b.Int64())
		g.startBound = startBound{bound, bound, bound}
	}
}

func (g *Group) replayMember(id string, b *kbin.Reader) {
	delete(g.members, id)
	if b == nil {
		return
	}
	m := &member{id: id, epoch: b.Int32(), previousEpoch: b.Int32()}
	m.rackID, m.clientID, m.clientHost = b.CompactString(), b.CompactString(), b.CompactString()
	for left := b.CompactArrayLen(); left > 0 && b.Ok(); left-- {
		m.topics = append(m.topics, b.CompactString())
	}
	if len(b.Src) > 0 {
		m.target = consumer.ReadAssignment(b)
	}
	g.members[id] = m
}

func (g *Group) replayAccount(p Partition, b *kbin.Reader) (err error) {
	s := g.partition(p)
	s.account = (account{})
	if b != nil {
		s.initial = b.Int32()
		s.Totals, err = readTotals(b.Src)
	}
	return err
}

// replayState applies a snapshot or a delta. It skips a delta that does not directly follow the
// current state. In that case compaction has removed the delta's snapshot or an earlier delta,
// which happens only if a newer snapshot follows in the log.
func (g *Group) replayState(p Partition, slot int, b *kbin.Reader) (err error) {
	if slot > baselineSlot {
		return fmt.Errorf("invalid delta slot %d: %w", slot, errRecord)
	}
	s := g.partition(p)
	if b == nil {
		s.deltaKeys &^= 1 << slot
		if slot == 0 {
			g.set(s, nil)
		}
		return nil
	}
	next := s.version
	if slot == 0 {
		next = s.readHeader(b)
	} else {
		next.token, next.serial, next.deltas = Token(b.Int64()), uint64(b.Int64()), slot
	}
	next.State, err = readState(b.Src)
	if err != nil {
		return err
	}
	if slot == baselineSlot {
		s.replayBaseline(&next)
	}
	if slot > 0 {
		s.deltaKeys |= 1 << slot
		if next.token != s.token || next.serial != s.serial+1 {
			return nil
		}
		next.State = s.With(next.State)
	}
	g.set(s, &next)
	return nil
}

// Loaded completes a replay and gives each member a full session timeout to reconnect. Topics may
// have changed in the meantime, so it raises the group epoch, which resends all assignments.
func (g *Group) Loaded(now time.Time, o Options) {
	for p, s := range g.partitions {
		g.removeIfEmpty(p, s)
	}
	if g.isStored {
		g.savedEpoch = g.epoch
	}
	for _, m := range g.members {
		m.resetDeadlines(now, o)
		g.epoch = max(g.epoch, m.epoch)
		g.updateSize(m)
	}
	if len(g.members) > 0 {
		g.raiseEpoch()
	}
}
