package groups

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/clock"
)

// The coordinator writes these versions of Kafka's record formats. It also reads older versions.
const (
	offsetKeyVersion    = 1
	metadataKeyVersion  = 2
	offsetValueExpiring = 1 // the only version with an expiry timestamp
	offsetValuePlain    = 3
	offsetValueTopicID  = 4 // the first version with a topic ID
	metadataValue       = 3
	valueVersionMax     = 4 // of both values
)

// errRecord is wrapped by all errors from decoding a stored record.
var errRecord = errors.New("corrupt record in the offsets topic")

func offsetKey(groupID string, k topicPartition) []byte {
	key := kmsg.OffsetCommitKey{
		Version: offsetKeyVersion, Group: groupID, Topic: k.topic, Partition: k.partition,
	}
	return key.AppendTo(make([]byte, 0, 10+len(groupID)+len(k.topic)))
}

func offsetRecord(groupID string, k topicPartition, c *committed) coordinator.Record {
	value := kmsg.NewOffsetCommitValue()
	value.Version = offsetValuePlain
	value.Offset, value.LeaderEpoch = c.offset, c.leaderEpoch
	value.Metadata, value.CommitTimestamp = c.metadata, int64(c.at)
	isLong := len(c.metadata) > storedStringBytesMax
	switch {
	case isLong:
		value.Version, value.TopicID, value.Metadata = offsetValueTopicID, c.topicID, ""
	case c.expires != noExpiry:
		value.Version = offsetValueExpiring
		value.ExpireTimestamp = int64(c.expires)
	case c.topicID != TopicID{}:
		value.Version = offsetValueTopicID
		value.TopicID = c.topicID
	}
	encoded := value.AppendTo(make([]byte, 0, 64+len(value.Metadata)))
	if isLong {
		// The progress of redrives can be this long. kmsg decodes it, but would encode it as nil,
		// which is a tombstone. It takes the place of the empty string, whose length is one byte.
		const at = 2 + 8 + 4 // the version, the offset and the leader epoch
		length := binary.AppendUvarint(nil, uint64(len(c.metadata))+1)
		encoded = slices.Concat(encoded[:at], length, []byte(c.metadata), encoded[at+1:])
	}
	return coordinator.Record{Key: offsetKey(groupID, k), Timestamp: c.at, Value: encoded}
}

func metadataKey(groupID string) []byte {
	key := kmsg.GroupMetadataKey{Version: metadataKeyVersion, Group: groupID}
	return key.AppendTo(make([]byte, 0, 4+len(groupID)))
}

// storeMetadata writes the classic group's metadata record. If assignments is not nil, it is stored
// in place of the members' current assignments. onComplete may run before storeMetadata returns.
func (g *group) storeMetadata(
	fx *effects, assignments map[string][]byte, onComplete func(fx *effects, err error),
) {
	g.revision++
	revision := g.revision
	record, err := g.metadataRecord(fx.NowMs(), assignments)
	if err != nil {
		onComplete(fx, err)
		return
	}
	g.store(fx, coordinator.Write{
		Records: []coordinator.Record{record},
		OnComplete: func(fx *effects, err error) {
			if err == nil {
				g.stored = true
				g.saved = max(g.saved, revision)
			}
			onComplete(fx, err)
		},
	})
}

// retryFailedWrites stores the state whose earlier write failed, for example on a full disk.
func (g *group) retryFailedWrites(fx *effects) {
	if g.consumers != nil {
		g.tickConsumers(fx)
		return
	}
	g.tickShares(fx)
	if g.saved == g.revision || g.inFlight > 0 || (g.state != Empty && g.state != Stable) {
		return
	}
	g.storeMetadata(fx, nil, func(_ *effects, err error) {
		if err != nil {
			g.env.log.Warn("cannot store the group metadata; will retry", zap.String("group", g.id),
				zap.Error(err))
		}
	})
}

func (g *group) metadataRecord(
	now clock.UnixMs, assignments map[string][]byte,
) (coordinator.Record, error) {
	value := kmsg.NewGroupMetadataValue()
	value.Version = metadataValue
	value.ProtocolType, value.Generation = g.protocolType, g.generation
	value.CurrentStateTimestamp = int64(g.stateSince)
	if len(g.members) > 0 {
		protocol, leader := g.protocol, g.leader
		value.Protocol, value.Leader = &protocol, &leader
	}
	for _, m := range g.members {
		assignment := m.assignment
		if assignments != nil {
			assignment = assignments[m.id]
		}
		v := kmsg.NewGroupMetadataValueMember()
		v.MemberID, v.InstanceID = m.id, m.instanceID
		v.ClientID, v.ClientHost = m.clientID, m.clientHost
		v.RebalanceTimeoutMillis = toMillis(m.rebalance)
		v.SessionTimeoutMillis = toMillis(m.session)
		v.Subscription, v.Assignment = m.metadata(g.protocol), assignment
		value.Members = append(value.Members, v)
	}
	record := coordinator.Record{Key: metadataKey(g.id), Value: value.AppendTo(nil), Timestamp: now}
	if record.Size() > appendBytesMax {
		return record, fmt.Errorf("group %q with %d members needs %d bytes, but the limit is %d; use "+
			"fewer members or smaller subscriptions: %w",
			g.id, len(g.members), record.Size(), appendBytesMax, ErrLimit)
	}
	return record, nil
}

func toMillis(d time.Duration) int32 {
	return int32(min(d.Milliseconds(), math.MaxInt32))
}

// decodedRecord is a decoded offset or classic metadata record. known is false for any other type
// of record.
type decodedRecord struct {
	groupID  string
	offset   *committed // set with isOffset, unless tombstone
	key      topicPartition
	metadata *kmsg.GroupMetadataValue // set without isOffset, unless tombstone

	known, isOffset, tombstone bool
}

// decodeRecord decodes one record of the offsets topic. An unknown key version is left to the
// caller, because other packages have further record types.
func decodeRecord(key, value []byte) (decodedRecord, error) {
	if len(key) < 2 {
		return decodedRecord{}, fmt.Errorf("key of %d bytes: %w", len(key), errRecord)
	}
	switch version := int16(binary.BigEndian.Uint16(key)); version {
	case 0, offsetKeyVersion:
		return decodeOffset(key, value)
	case metadataKeyVersion:
		return decodeMetadata(key, value)
	default:
		return decodedRecord{}, nil
	}
}

// readValue refuses a later version, which kmsg would read as the latest that it knows.
func readValue(v interface{ ReadFrom([]byte) error }, value []byte) error {
	if len(value) >= 2 && binary.BigEndian.Uint16(value) > valueVersionMax {
		return fmt.Errorf("the value has the unknown version %d; start the version that wrote it, or a "+
			"newer one", binary.BigEndian.Uint16(value))
	}
	return v.ReadFrom(value)
}

func decodeOffset(key, value []byte) (decodedRecord, error) {
	var k kmsg.OffsetCommitKey
	if err := k.ReadFrom(key); err != nil {
		return decodedRecord{}, fmt.Errorf("offset key: %w: %w", errRecord, err)
	}
	s := decodedRecord{
		groupID: k.Group, key: topicPartition{k.Topic, k.Partition},
		known: true, isOffset: true, tombstone: value == nil,
	}
	if value == nil {
		return s, nil
	}
	v := kmsg.NewOffsetCommitValue()
	if err := readValue(&v, value); err != nil {
		return decodedRecord{}, fmt.Errorf("offset of group %q for %s-%d: %w: %w",
			k.Group, k.Topic, k.Partition, errRecord, err)
	}
	c := committed{
		offset: v.Offset, leaderEpoch: v.LeaderEpoch, metadata: v.Metadata,
		topicID: v.TopicID, at: clock.UnixMs(v.CommitTimestamp), expires: noExpiry,
	}
	if v.Version == offsetValueExpiring && v.ExpireTimestamp >= 0 {
		c.expires = clock.UnixMs(v.ExpireTimestamp)
	}
	if v.Version < offsetValuePlain {
		c.leaderEpoch = -1
	}
	s.offset = &c
	return s, nil
}

func decodeMetadata(key, value []byte) (decodedRecord, error) {
	var k kmsg.GroupMetadataKey
	if err := k.ReadFrom(key); err != nil {
		return decodedRecord{}, fmt.Errorf("group key: %w: %w", errRecord, err)
	}
	s := decodedRecord{groupID: k.Group, known: true, tombstone: value == nil}
	if value == nil {
		return s, nil
	}
	v := kmsg.NewGroupMetadataValue()
	if err := readValue(&v, value); err != nil {
		return decodedRecord{}, fmt.Errorf("metadata of group %q: %w: %w", k.Group, errRecord, err)
	}
	s.metadata = &v
	return s, nil
}

// restore resets the group to the state in a metadata record. The group becomes Stable if the
// record has members, and Empty otherwise.
func (g *group) restore(v *kmsg.GroupMetadataValue, now clock.UnixMs) {
	g.reset(now)
	g.stored = true
	g.generation, g.protocolType = v.Generation, v.ProtocolType
	if v.CurrentStateTimestamp >= 0 {
		g.stateSince = clock.UnixMs(v.CurrentStateTimestamp)
	}
	if v.Protocol != nil {
		g.protocol = *v.Protocol
	}
	for i := range v.Members {
		if m := restoreMember(&v.Members[i], g.protocol); g.byID[m.id] == nil {
			g.add(m, v.ProtocolType)
		}
	}
	if len(g.members) == 0 {
		return
	}
	g.state = Stable
	if v.Leader != nil && g.byID[*v.Leader] != nil {
		g.leader = *v.Leader
	}
}

func restoreMember(v *kmsg.GroupMetadataValueMember, protocol string) *member {
	m := &member{
		id: v.MemberID, instanceID: v.InstanceID, clientID: v.ClientID, clientHost: v.ClientHost,
		session:    time.Duration(v.SessionTimeoutMillis) * time.Millisecond,
		rebalance:  time.Duration(v.RebalanceTimeoutMillis) * time.Millisecond,
		protocols:  []Protocol{{Name: protocol, Metadata: bytes.Clone(v.Subscription)}},
		assignment: bytes.Clone(v.Assignment),
	}
	if m.rebalance <= 0 {
		m.rebalance = m.session
	}
	return m
}

// Loaded is called once after the replay. It gives each member a full session timeout to reconnect
// (onLoaded in Kafka's GroupMetadataManager.java).
func (g *group) Loaded(fx *effects) {
	g.consumersLoaded(fx)
	g.sharesLoaded(fx)
	g.forgetDeletedTopics(fx)
	for _, m := range g.members {
		m.deadline = fx.Now.Add(m.session)
	}
	if len(g.members) > g.env.o.GroupMaxSize {
		g.prepareRebalance(fx, "the group is larger than allowed after a restart")
	}
}
