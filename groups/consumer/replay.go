package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
)

// errRecord is wrapped by all errors from decoding a stored record.
var errRecord = errors.New("corrupt consumer group record")

// GroupOf returns the group ID in a key of the offsets topic. ours is false if Replay does not
// handle the record's type.
func GroupOf(key []byte) (groupID string, ours bool, err error) {
	b := kbin.Reader{Src: key}
	switch kind := b.Int16(); kind {
	case kindGroup, kindMember, kindTargetEpoch, kindTarget, kindCurrent:
		groupID = b.String()
		if !b.Ok() {
			return "", false, fmt.Errorf("key of kind %d and %d bytes: %w", kind, len(key), errRecord)
		}
		return groupID, true, nil
	default:
		return "", false, nil
	}
}

// Replay applies one stored record of the group. value is nil for a tombstone. Replay retains
// neither slice. Compaction may have removed some records of a write, so the group is consistent
// only after Loaded.
func (g *Group) Replay(key, value []byte) error {
	k := kbin.Reader{Src: key}
	kind := k.Int16()
	_ = k.String() // the group
	memberID := ""
	if kind != kindGroup && kind != kindTargetEpoch {
		memberID = k.String()
	}
	if err := k.Complete(); err != nil {
		return fmt.Errorf("group %q: key of kind %d: %w: %w", g.id, kind, errRecord, err)
	}
	g.writes.stored = true
	if value == nil {
		g.replayTombstone(kind, memberID)
		return nil
	}
	b := kbin.Reader{Src: value}
	if version := b.Int16(); b.Ok() && version != valueVersion {
		return fmt.Errorf("group %q: value of kind %d has unknown version %d: %w",
			g.id, kind, version, errRecord)
	}
	g.replayValue(kind, memberID, &b)
	if !b.Ok() {
		return fmt.Errorf("group %q: value of kind %d is truncated at %d bytes: %w",
			g.id, kind, len(value), errRecord)
	}
	return nil
}

func (g *Group) replayTombstone(kind int16, memberID string) {
	m := g.members[memberID]
	switch {
	case kind == kindGroup:
		g.epoch, g.topicsHash, g.writes.stored = 0, 0, false
	case kind == kindTargetEpoch:
		g.targetEpoch = 0
	case m == nil:
	case kind == kindTarget:
		m.target = nil
	case kind == kindCurrent:
		m.epoch, m.previousEpoch, m.state = 0, 0, stateStable
		m.assigned, m.revoking = nil, nil
	default:
		g.unsubscribe(m)
		delete(g.members, memberID)
	}
}

func (g *Group) replayValue(kind int16, memberID string, b *kbin.Reader) {
	switch kind {
	case kindGroup:
		g.epoch, g.topicsHash = b.Int32(), 0
		readTags(b, func(tag uint32, content []byte) {
			if tag == tagTopicsHash {
				g.topicsHash = (&kbin.Reader{Src: content}).Int64()
			}
		})
		return
	case kindTargetEpoch:
		g.targetEpoch = b.Int32()
		return
	}
	m := g.members[memberID]
	if m == nil {
		m = &member{id: memberID}
		g.members[memberID] = m
	}
	switch kind {
	case kindMember:
		g.replayMember(m, b)
	case kindTarget:
		m.target = ReadAssignment(b)
	case kindCurrent:
		m.epoch, m.previousEpoch = b.Int32(), b.Int32()
		m.state = memberState(b.Int8())
		m.assigned, m.revoking = ReadAssignment(b), ReadAssignment(b)
	}
}

func (g *Group) replayMember(m *member, b *kbin.Reader) {
	m.instanceID, m.rackID = OrEmpty(b.CompactNullableString()), OrEmpty(b.CompactNullableString())
	m.clientID, m.clientHost = b.CompactString(), b.CompactString()
	var names []string
	for range b.CompactArrayLen() {
		names = append(names, b.CompactString())
		if !b.Ok() {
			return
		}
	}
	regex := OrEmpty(b.CompactNullableString())
	m.rebalanceTimeout = milliseconds(b.Int32())
	m.assignor = OrEmpty(b.CompactNullableString())
	m.classic = nil
	readTags(b, func(tag uint32, content []byte) {
		if tag == tagClassicMember {
			m.classic = readClassic(content)
		}
	})
	g.subscribe(m, names, regex)
}

// Loaded completes a replay. It gives each member a full session timeout to reconnect.
func (g *Group) Loaded(now time.Time) {
	// The server may have other assignors now, and a failed write may have left old targets.
	g.mustCheckTargets = true
	members := g.sorted()
	// Two members can appear to own a partition if the write that revoked it, or removed its owner,
	// was lost. The previous owner has the lower epoch, so restore the members with higher epochs
	// first.
	slices.SortStableFunc(members, func(a, b *member) int { return cmp.Compare(b.epoch, a.epoch) })
	clear(g.members)
	// The record with the group epoch may have been lost too.
	reached := g.targetEpoch
	if len(members) > 0 {
		reached = max(reached, members[0].epoch)
	}
	if reached > g.epoch {
		g.epoch, g.writes.needsSnapshot = reached, true
	}
	for _, m := range members {
		if !g.canRestore(m) {
			g.unsubscribe(m)
			g.writes.removed[m.id] = struct{}{}
			g.writes.needsSnapshot = true
			g.raiseEpoch()
			continue
		}
		m.deadline = now.Add(m.session(g.o))
		if len(m.revoking) > 0 {
			m.revokeBy = now.Add(m.rebalanceTimeout)
		}
		g.add(m)
	}
}

// canRestore reports whether a replayed member is complete, and whether its instance ID and
// partitions are still free. Any other member is dropped, and rejoins when its next heartbeat
// fails.
func (g *Group) canRestore(m *member) bool {
	if m.subscription == nil || m.epoch == JoinEpoch || g.static[m.instanceID] != nil {
		return false
	}
	return g.isFree(m.held())
}
