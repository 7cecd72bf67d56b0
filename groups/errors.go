package groups

import (
	"errors"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// The sentinels of this package. Answers wrap them, so compare with errors.Is.
// Behind each stands the Kafka error it means; the number itself is the business
// of the layer that speaks the protocol.
var (
	// ErrOffsetMetadataTooLarge is OFFSET_METADATA_TOO_LARGE: the text stored beside
	// an offset is longer than Options.OffsetMetadataMaxBytes.
	ErrOffsetMetadataTooLarge = errors.New("offset metadata too large")
	// ErrCoordinatorLoading is COORDINATOR_LOAD_IN_PROGRESS: the group's shard still
	// replays its log; the client retries.
	ErrCoordinatorLoading = coordinator.ErrLoading
	// ErrCoordinatorNotAvailable is COORDINATOR_NOT_AVAILABLE: the coordinator is
	// closed, its log refused a write, or its queue of writes is full.
	ErrCoordinatorNotAvailable = coordinator.ErrNotAvailable
	// ErrNotCoordinator is NOT_COORDINATOR: another broker has the group.
	ErrNotCoordinator = coordinator.ErrNotCoordinator
	// ErrIllegalGeneration is ILLEGAL_GENERATION: the request names another generation
	// than the group is in.
	ErrIllegalGeneration = consumer.ErrIllegalGeneration
	// ErrInconsistentGroupProtocol is INCONSISTENT_GROUP_PROTOCOL: the member shares no
	// protocol with the rest of the group, or has another protocol type.
	ErrInconsistentGroupProtocol = consumer.ErrInconsistentProtocol
	// ErrInvalidGroupID is INVALID_GROUP_ID: the group id is empty or too long.
	ErrInvalidGroupID = errors.New("invalid group id")
	// ErrUnknownMember is UNKNOWN_MEMBER_ID: the group does not know this member.
	ErrUnknownMember = consumer.ErrUnknownMember
	// ErrInvalidSessionTimeout is INVALID_SESSION_TIMEOUT: outside the bounds of Options.
	ErrInvalidSessionTimeout = errors.New("invalid session timeout")
	// ErrRebalanceInProgress is REBALANCE_IN_PROGRESS: the member has to join again.
	ErrRebalanceInProgress = consumer.ErrRebalanceInProgress
	// ErrNonEmptyGroup is NON_EMPTY_GROUP: a group with members cannot be deleted.
	ErrNonEmptyGroup = errors.New("group is not empty")
	// ErrGroupNotFound is GROUP_ID_NOT_FOUND.
	ErrGroupNotFound = errors.New("group not found")
	// ErrMemberIDRequired is MEMBER_ID_REQUIRED: the answer carries the id with which
	// the member has to join again, so that a lost answer leaves no ghost member.
	ErrMemberIDRequired = errors.New("member id required")
	// ErrGroupMaxSizeReached is GROUP_MAX_SIZE_REACHED: there is no room for another member, in the
	// group or, together with ErrLimit, in the memory of the server.
	ErrGroupMaxSizeReached = consumer.ErrGroupMaxSizeReached
	// ErrFencedInstanceID is FENCED_INSTANCE_ID: another member has taken over this
	// group instance id.
	ErrFencedInstanceID = consumer.ErrFencedInstanceID
	// ErrGroupSubscribed is GROUP_SUBSCRIBED_TO_TOPIC: offsets of a topic that the
	// group consumes cannot be deleted.
	ErrGroupSubscribed = errors.New("group is subscribed to the topic")
	// ErrCommitTooLarge is INVALID_COMMIT_OFFSET_SIZE: the offsets of one request do not
	// fit into one batch, or, together with ErrLimit, a new one not into the memory of the server.
	ErrCommitTooLarge = errors.New("commit too large")
	// ErrUnstableOffset is UNSTABLE_OFFSET_COMMIT: a transaction that has not ended has
	// committed another offset; the client asks again.
	ErrUnstableOffset = errors.New("offset of an open transaction")
	// ErrLimit is POLICY_VIOLATION: a bound of Options (memory, bytes of one member) would be
	// exceeded.
	ErrLimit = coordinator.ErrLimit
)

// The refusals of consumer groups that classic ones do not have.
var (
	// ErrInvalidRequest is INVALID_REQUEST: a heartbeat that no client should send.
	ErrInvalidRequest = consumer.ErrInvalidRequest
	// ErrFencedMemberEpoch is FENCED_MEMBER_EPOCH: the member has to give up its partitions
	// and join anew.
	ErrFencedMemberEpoch = consumer.ErrFencedMemberEpoch
	// ErrStaleMemberEpoch is STALE_MEMBER_EPOCH: the offsets are of another epoch than the
	// member is in.
	ErrStaleMemberEpoch = consumer.ErrStaleMemberEpoch
	// ErrUnsupportedVersion is UNSUPPORTED_VERSION: a member of a consumer group commits in a version
	// that has no member epochs.
	ErrUnsupportedVersion = consumer.ErrUnsupportedVersion
	// ErrUnreleasedInstanceID is UNRELEASED_INSTANCE_ID: another member uses the group
	// instance id and has not left.
	ErrUnreleasedInstanceID = consumer.ErrUnreleasedInstanceID
	// ErrUnsupportedAssignor is UNSUPPORTED_ASSIGNOR.
	ErrUnsupportedAssignor = consumer.ErrUnsupportedAssignor
	// ErrInvalidRegex is INVALID_REGULAR_EXPRESSION.
	ErrInvalidRegex = consumer.ErrInvalidRegex
)
