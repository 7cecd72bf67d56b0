package consumer

import (
	"bytes"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// Record is one key and value for the offsets topic; a nil Value is a tombstone.
type Record struct{ Key, Value []byte }

// The record type is in the first two bytes of the key. The formats are Kafka's
// ConsumerGroup*Key.json and ConsumerGroup*Value.json, which kmsg does not implement.
const (
	kindGroup       int16 = 3
	kindPartitions  int16 = 4 // the topics' partitions, which Kafka 4.0 stores; not written, not read
	kindMember      int16 = 5
	kindTargetEpoch int16 = 6
	kindTarget      int16 = 7
	kindCurrent     int16 = 8
	kindRegex       int16 = 16 // the topics of a regular expression; not written, not read
)

// valueVersion is the only version of every value so far. Fields that were added are tagged.
const valueVersion int16 = 0

// Tagged fields.
const (
	tagTopicsHash    = 0 // MetadataHash of a group
	tagClassicMember = 0 // ClassicMemberMetadata of a member
)

func groupKey(kind int16, groupID string) []byte {
	key := make([]byte, 0, 4+len(groupID))
	return kbin.AppendString(kbin.AppendInt16(key, kind), groupID)
}

func memberKey(kind int16, groupID, memberID string) []byte {
	key := make([]byte, 0, 6+len(groupID)+len(memberID))
	return kbin.AppendString(kbin.AppendString(kbin.AppendInt16(key, kind), groupID), memberID)
}

// noTags ends a structure without tagged fields.
func noTags(b []byte) []byte { return append(b, 0) }

func (g *Group) epochRecord() Record {
	value := kbin.AppendInt32(kbin.AppendInt16(nil, valueVersion), g.epoch)
	value = kbin.AppendUvarint(value, 1)
	value = kbin.AppendUvarint(value, tagTopicsHash)
	value = kbin.AppendUvarint(value, 8)
	return Record{groupKey(kindGroup, g.id), kbin.AppendInt64(value, g.topicsHash)}
}

func (g *Group) targetEpochRecord() Record {
	value := kbin.AppendInt32(kbin.AppendInt16(nil, valueVersion), g.targetEpoch)
	return Record{groupKey(kindTargetEpoch, g.id), noTags(value)}
}

func (g *Group) memberRecord(m *member) Record {
	value := kbin.AppendInt16(nil, valueVersion)
	value = kbin.AppendCompactNullableString(value, OrNull(m.instanceID))
	value = kbin.AppendCompactNullableString(value, OrNull(m.rackID))
	value = kbin.AppendCompactString(value, m.clientID)
	value = kbin.AppendCompactString(value, m.clientHost)
	value = kbin.AppendCompactArrayLen(value, len(m.subscription.names))
	for _, name := range m.subscription.names {
		value = kbin.AppendCompactString(value, name)
	}
	value = kbin.AppendCompactNullableString(value, OrNull(m.subscription.regex))
	value = kbin.AppendInt32(value, int32(m.rebalanceTimeout.Milliseconds()))
	value = kbin.AppendCompactNullableString(value, OrNull(m.assignor))
	if m.classic == nil {
		value = noTags(value)
	} else {
		content := m.classic.appendTo(nil)
		value = kbin.AppendUvarint(value, 1)
		value = kbin.AppendUvarint(value, tagClassicMember)
		value = append(kbin.AppendUvarint(value, uint32(len(content))), content...)
	}
	return Record{memberKey(kindMember, g.id, m.id), value}
}

// appendTo encodes p as a nullable struct that is present.
func (p *classicProfile) appendTo(b []byte) []byte {
	b = kbin.AppendInt32(kbin.AppendUvarint(b, 1), int32(p.session.Milliseconds()))
	b = kbin.AppendCompactArrayLen(b, len(p.protocols))
	for _, protocol := range p.protocols {
		b = kbin.AppendCompactBytes(kbin.AppendCompactString(b, protocol.Name), protocol.Metadata)
		b = noTags(b)
	}
	return noTags(b)
}

// readClassic decodes a classicProfile. It returns nil if the content is null or malformed.
func readClassic(content []byte) *classicProfile {
	b := kbin.Reader{Src: content}
	if b.Uvarint() != 1 {
		return nil
	}
	p := &classicProfile{session: milliseconds(b.Int32())}
	for range b.CompactArrayLen() {
		p.protocols = append(p.protocols, Protocol{b.CompactString(), bytes.Clone(b.CompactBytes())})
		readTags(&b, nil)
		if !b.Ok() {
			return nil
		}
	}
	if len(p.protocols) == 0 {
		return nil
	}
	return p
}

// OrNull converts s to a nullable string, which is null if s is empty.
func OrNull(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

func (g *Group) targetRecord(m *member) Record {
	value := AppendAssignment(kbin.AppendInt16(nil, valueVersion), m.target)
	return Record{memberKey(kindTarget, g.id, m.id), noTags(value)}
}

func (g *Group) currentRecord(m *member) Record {
	value := kbin.AppendInt32(kbin.AppendInt16(nil, valueVersion), m.epoch)
	value = kbin.AppendInt32(value, m.previousEpoch)
	value = kbin.AppendInt8(value, int8(m.state))
	value = AppendAssignment(AppendAssignment(value, m.assigned), m.revoking)
	return Record{memberKey(kindCurrent, g.id, m.id), noTags(value)}
}

// AppendAssignment appends an assignment in the encoding of group records.
func AppendAssignment(b []byte, a assignor.Assignment) []byte {
	b = kbin.AppendCompactArrayLen(b, len(a))
	for _, t := range a {
		b = kbin.AppendUuid(b, t.Topic)
		b = kbin.AppendCompactArrayLen(b, len(t.Partitions))
		for _, p := range t.Partitions {
			b = kbin.AppendInt32(b, p)
		}
		b = noTags(b)
	}
	return b
}

// tombstones returns the tombstones for all records of a member.
func (g *Group) tombstones(memberID string) []Record {
	return []Record{
		{Key: memberKey(kindCurrent, g.id, memberID)},
		{Key: memberKey(kindTarget, g.id, memberID)},
		{Key: memberKey(kindMember, g.id, memberID)},
	}
}

// ReadAssignment decodes the output of AppendAssignment.
func ReadAssignment(b *kbin.Reader) assignor.Assignment {
	// Do not preallocate from the encoded lengths, which may be corrupt.
	var list []assignor.TopicPartitions
	for range b.CompactArrayLen() {
		t := assignor.TopicPartitions{Topic: b.Uuid()}
		for range b.CompactArrayLen() {
			t.Partitions = append(t.Partitions, b.Int32())
			if !b.Ok() {
				return nil
			}
		}
		readTags(b, nil)
		if !b.Ok() {
			return nil
		}
		list = append(list, t)
	}
	return assignor.NewAssignment(list)
}

// readTags reads the tagged fields at the end of a struct, and passes each to field unless that is
// nil.
func readTags(b *kbin.Reader, field func(tag uint32, content []byte)) {
	for range b.Uvarint() {
		tag := b.Uvarint()
		content := b.Span(int(b.Uvarint()))
		if !b.Ok() {
			return
		}
		if field != nil {
			field(tag, content)
		}
	}
}

// OrEmpty returns the value of a nullable string, or "" if it is null.
func OrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

func milliseconds(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
