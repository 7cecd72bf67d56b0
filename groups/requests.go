package groups

import "time"

// Protocol is an assignment strategy that a member supports, with the member's encoded
// subscription.
type Protocol struct {
	Name     string
	Metadata []byte
}

// JoinRequest asks to become, or stay, a member of a group.
type JoinRequest struct {
	GroupID string
	// MemberID is empty on a client's first join.
	MemberID string
	// InstanceID is set by static members (KIP-345), nil for dynamic ones.
	InstanceID           *string
	ClientID, ClientHost string
	ProtocolType         string
	// Protocols are in the member's order of preference.
	Protocols      []Protocol
	SessionTimeout time.Duration
	// RebalanceTimeout is how long the member may take to join again. Protocol
	// version 0 has no such field; zero means the session timeout.
	RebalanceTimeout time.Duration
	// RequireKnownMember makes a new dynamic member join again with the member ID that it is given
	// (KIP-394, version 4 and later).
	RequireKnownMember bool
	// CanSkipAssignment means that the client understands JoinResponse.SkipAssignment (KIP-814,
	// version 9 and later).
	CanSkipAssignment bool
	// Reason is only logged.
	Reason string
	// Principal is the client, who may become the owner of the group. See groups/memory.
	Principal string
}

// JoinResponse is the response to a JoinRequest.
type JoinResponse struct {
	Err error
	// Generation is -1 with an error.
	Generation int32
	// ProtocolType and Protocol are empty (null from version 7 on) with an error.
	ProtocolType, Protocol string
	// Leader is the member ID of the leader.
	Leader string
	// SkipAssignment tells a restarted static leader to keep the current assignment.
	SkipAssignment bool
	// MemberID is the member's ID. It is also set with ErrMemberIDRequired.
	MemberID string
	// Members is filled for the leader only.
	Members []JoinMember
}

// JoinMember describes a member to the group leader.
type JoinMember struct {
	MemberID   string
	InstanceID *string
	// Metadata is the member's subscription under the chosen protocol.
	Metadata []byte
}

// SyncRequest fetches a member's assignment. The leader's request carries the assignments of all
// members.
type SyncRequest struct {
	GroupID, MemberID string
	Generation        int32
	InstanceID        *string
	// ProtocolType and Protocol are checked when set (version 5 and later).
	ProtocolType, Protocol *string
	Assignments            []Assignment
}

// Assignment is the leader's encoded assignment for one member.
type Assignment struct {
	MemberID   string
	Assignment []byte
}

// SyncResponse is the response to a SyncRequest.
type SyncResponse struct {
	Err                    error
	ProtocolType, Protocol string
	Assignment             []byte
}

// HeartbeatRequest keeps a member's session alive.
type HeartbeatRequest struct {
	GroupID, MemberID string
	Generation        int32
	InstanceID        *string
}

// LeaveRequest removes members from a group.
type LeaveRequest struct {
	GroupID string
	Members []LeaveMember
}

// LeaveMember identifies a leaving member by member ID, instance ID or both.
type LeaveMember struct {
	MemberID   string
	InstanceID *string
	// Reason is only logged.
	Reason string
}

// LeaveResponse is the response to a LeaveRequest. Members is in request order, and is empty if Err
// is set.
type LeaveResponse struct {
	Err     error
	Members []LeaveResult
}

// LeaveResult is the outcome for one leaving member.
type LeaveResult struct {
	MemberID   string
	InstanceID *string
	Err        error
}

// TopicID is the ID of a topic, or zero if the client gave only a name.
type TopicID [16]byte

// CommitRequest stores offsets.
type CommitRequest struct {
	GroupID, MemberID string
	// Generation is -1 if the client is not a member of the group.
	Generation int32
	InstanceID *string
	// RetentionMs overrides Options.OffsetRetention for these offsets (versions 2 to
	// 4 carry it); negative means no override.
	RetentionMs int64
	// SupportsGroupNotFound lets a commit by a member of an unknown group fail with
	// ErrGroupNotFound (version 9 and later) in place of ErrIllegalGeneration.
	SupportsGroupNotFound bool
	// BeforeMemberEpochs means that the request version (8 or earlier) has no member epochs. Members
	// that use the consumer protocol must not send such versions.
	BeforeMemberEpochs bool
	Topics             []CommitTopic
	// Principal is the client, who may become the owner of the group. See groups/memory.
	Principal string
}

// CommitTopic is one topic of a CommitRequest.
type CommitTopic struct {
	Topic      string
	TopicID    TopicID
	Partitions []CommitPartition
}

// CommitPartition is one offset to store.
type CommitPartition struct {
	Partition int32
	Offset    int64
	// LeaderEpoch is -1 if the client does not know it.
	LeaderEpoch int32
	Metadata    string
}

// CommitResponse is the response to a CommitRequest. Topics is in request order. An error for the
// whole request is set in Err and in every partition.
type CommitResponse struct {
	Err    error
	Topics []CommitTopicResult
}

// CommitTopicResult is one topic of a CommitResponse.
type CommitTopicResult struct {
	Topic      string
	TopicID    TopicID
	Partitions []CommitPartitionResult
}

// CommitPartitionResult is the outcome for one offset.
type CommitPartitionResult struct {
	Partition int32
	Err       error
}

// FetchRequest asks for committed offsets.
type FetchRequest struct {
	GroupID string
	// MemberID and MemberEpoch identify a member of a consumer group. The request fails if the epoch
	// is not current. MemberID is nil for other clients.
	MemberID    *string
	MemberEpoch int32
	// Topics is nil to ask for everything the group has committed.
	Topics []FetchTopic
	// RequireStable returns ErrUnstableOffset for offsets that an open transaction may change.
	RequireStable bool
}

// FetchTopic is one topic of a FetchRequest.
type FetchTopic struct {
	Topic string
	// TopicID, if not zero, hides offsets committed for another topic of that name.
	TopicID    TopicID
	Partitions []int32
}

// FetchResponse is the response to a FetchRequest. Topics is in request order, or sorted by name if
// all topics were requested.
type FetchResponse struct {
	Err    error
	Topics []FetchTopicResult
}

// FetchTopicResult is one topic of a FetchResponse.
type FetchTopicResult struct {
	Topic      string
	TopicID    TopicID
	Partitions []FetchedOffset
}

// FetchedOffset is one committed offset; Offset is -1 if there is none.
type FetchedOffset struct {
	Partition   int32
	Offset      int64
	LeaderEpoch int32
	Metadata    string
	// Err is nil or ErrUnstableOffset.
	Err error
}

// ListFilter selects groups by state and type, ignoring case. An empty list matches every group.
type ListFilter struct {
	States, Types []string
}

// Listing is one group of a listing.
type Listing struct {
	GroupID, ProtocolType string
	// State is the name of a State or a consumer.State. Type is "classic", "consumer" or "share".
	State, Type string
}

// Description describes a classic group for DescribeGroups.
type Description struct {
	GroupID, State, ProtocolType string
	// Protocol, and the metadata of the members, are only filled while the group is Stable. Their
	// assignments are those of the last generation that had any.
	Protocol string
	Members  []MemberDescription
}

// MemberDescription is one member of a Description.
type MemberDescription struct {
	MemberID             string
	InstanceID           *string
	ClientID, ClientHost string
	Metadata, Assignment []byte
}

// DeleteOffsetsRequest removes committed offsets (OffsetDelete).
type DeleteOffsetsRequest struct {
	GroupID string
	Topics  []FetchTopic
}
