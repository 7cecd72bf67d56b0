package metadata

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
)

// TopicID identifies a topic permanently. A topic that is deleted and created again gets a new ID.
type TopicID [16]byte

// String returns the id as 32 hexadecimal digits, the form that directory names use.
// The text is part of the protocol and the on-disk format and must not be reworded.
func (id TopicID) String() string { return hex.EncodeToString(id[:]) }

// IsZero reports whether the id is the all-zero one, which the protocol uses for "none".
func (id TopicID) IsZero() bool { return id == TopicID{} }

// MarshalText writes the 32 digits, so that commands and snapshots are readable JSON.
func (id TopicID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText reads the 32 digits.
func (id *TopicID) UnmarshalText(text []byte) error {
	if hex.DecodedLen(len(text)) != len(id) {
		return fmt.Errorf("topic id %q is not %d hexadecimal digits", text, 2*len(id))
	}
	_, err := hex.Decode(id[:], text)
	return err
}

// PartitionNumber identifies a partition within a data directory. It is never reused, so leftover
// index entries of a deleted partition cannot be mistaken for those of a new one.
type PartitionNumber uint64

// PartitionMeta is the metadata of one partition.
type PartitionMeta struct {
	Number      PartitionNumber   `json:"number"`
	Leader      int32             `json:"leader"`       // node id
	LeaderEpoch batch.LeaderEpoch `json:"leader_epoch"` // rises at every start of the leader
	// Replicas and ISR are node IDs, the preferred leader first.
	Replicas []int32 `json:"replicas,omitempty"`
	ISR      []int32 `json:"isr,omitempty"`
	// Group is the partition's Raft group. In a cluster only Group and Number are set, because the
	// Raft group tracks the leader, the epoch and the ISR.
	Group ReplicaGroupID `json:"group,omitempty"`
}

// Topic is the immutable metadata of a topic. A change creates a new Topic.
type Topic struct {
	Name       string            `json:"name"`
	ID         TopicID           `json:"id"`
	Internal   bool              `json:"internal,omitempty"` // clients may read it, not produce to it
	Partitions []PartitionMeta   `json:"partitions"`         // by partition index
	Configs    map[string]string `json:"configs,omitempty"`  // only the explicitly set configs
	Config     TopicConfig       `json:"-"`                  // parsed, with defaults filled in
	// Creators counts the partitions by the principal that has created them, where that is known.
	Creators map[string]int `json:"creators,omitempty"`
	// Restore is set from the beginning of the topic's restore until FinishTopicRestore.
	Restore *TopicRestore `json:"restore,omitempty"`
	// RemoteGeneration counts how often tiering has been turned on or off.
	RemoteGeneration int64 `json:"remote_generation,omitempty"`
	// RemoteOwner takes the place of the cluster's ID in the area of a restored topic.
	RemoteOwner string `json:"remote_owner,omitempty"`
	// MayHaveTwin is set if another restore may have given the same IDs to its cluster and this topic.
	MayHaveTwin bool `json:"may_have_twin,omitempty"`
}

// MaxTopicNameBytes is Kafka's limit on a topic name, which leaves room for a partition suffix in a
// file name (org.apache.kafka.common.internals.Topic, MAX_NAME_LENGTH).
const MaxTopicNameBytes = 249

// IsReservedTopic reports names that clients may not create: Kafka's internal topics, and ours.
func IsReservedTopic(name string) bool {
	switch name {
	case "__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata":
		return true
	}
	return strings.HasPrefix(name, "__chronos_")
}

// ValidTopicName checks a name by Kafka's rule: 1 to 249 of [a-zA-Z0-9._-], not "." or "..".
func ValidTopicName(name string) error {
	if name == "" {
		return fmt.Errorf("%w: it is empty", ErrInvalidTopic)
	}
	if name == "." || name == ".." {
		return fmt.Errorf("%w: it cannot be %q", ErrInvalidTopic, name)
	}
	if len(name) > MaxTopicNameBytes {
		return fmt.Errorf("%w: it is %d bytes long, the limit is %d",
			ErrInvalidTopic, len(name), MaxTopicNameBytes)
	}
	for i := range len(name) {
		if !legalNameByte(name[i]) {
			return fmt.Errorf("%w: %q holds a character other than ASCII letters, digits, '.', '_' and '-'",
				ErrInvalidTopic, name)
		}
	}
	return nil
}

func legalNameByte(c byte) bool {
	switch {
	case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9':
		return true
	default:
		return c == '.' || c == '_' || c == '-'
	}
}

// collisionKey maps names that Kafka's metric names could not tell apart to one string: '.' and '_'
// are the same there, and Kafka refuses a second name that differs only in them.
func collisionKey(name string) string { return strings.ReplaceAll(name, ".", "_") }

// Names under which DescribeConfigs reports the state of a topic's scheduled deliveries. They are
// not stored and cannot be set. A response contains them only if the request names them.
const (
	StateTime    = "chronos.state.time.ms"
	StatePending = "chronos.state.pending.records"
	StatePaused  = "chronos.state.paused.partitions"
)

// StateRemote is like those names. Its value is JSON that describes the tiered partitions which the
// responding broker leads.
const StateRemote = "chronos.state.remote.partitions"
