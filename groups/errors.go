package groups

import (
	"errors"

	"github.com/chronosdb/chronosdb/groups/consumer"
	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// Responses wrap these errors, so compare them with errors.Is. The protocol layer maps each to the
// Kafka error code named in its comment.
var (
	// ErrOffsetMetadataTooLarge is OFFSET_METADATA_TOO_LARGE: the offset's metadata exceeds
	// Options.OffsetMetadataMaxBytes.
	ErrOffsetMetadataTooLarge = errors.New("offset metadata too large")
	// ErrCoordinatorLoading is COORDINATOR_LOAD_IN_PROGRESS: the group's shard is still replaying its
	// log. The client retries.
	ErrCoordinatorLoading = coordinator.ErrLoading
	// ErrCoordinatorNotAvailable is COORDINATOR_NOT_AVAILABLE: the coordinator is closed, a write
	// failed, or the write queue is full.
	ErrCoordinatorNotAvailable = coordinator.ErrNotAvailable
	// ErrNotCoordinator is NOT_COORDINATOR: another broker coordinates the group.
	ErrNotCoordinator = coordinator.ErrNotCoordinator
	// ErrIllegalGeneration is ILLEGAL_GENERATION: the request's generation is not the current one.
	ErrIllegalGeneration = consumer.ErrIllegalGeneration
	// ErrInconsistentGroupProtocol is INCONSISTENT_GROUP_PROTOCOL: the member shares no
	// protocol with the rest of the group, or has another protocol type.
	ErrInconsistentGroupProtocol = consumer.ErrInconsistentProtocol
	// ErrInvalidGroupID is INVALID_GROUP_ID: the group ID is empty or too long.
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
	// ErrMemberIDRequired is MEMBER_ID_REQUIRED: the client must join again with the member ID in the
	// response. A lost response thus leaves no member without a client.
	ErrMemberIDRequired = errors.New("member id required")
	// ErrGroupMaxSizeReached is GROUP_MAX_SIZE_REACHED: the group is full or, if the error also wraps
	// ErrLimit, the coordinator's memory is.
	ErrGroupMaxSizeReached = consumer.ErrGroupMaxSizeReached
	// ErrFencedInstanceID is FENCED_INSTANCE_ID: another member has taken over this group instance ID.
	ErrFencedInstanceID = consumer.ErrFencedInstanceID
	// ErrGroupSubscribed is GROUP_SUBSCRIBED_TO_TOPIC: offsets of a topic that the
	// group consumes cannot be deleted.
	ErrGroupSubscribed = errors.New("group is subscribed to the topic")
	// ErrCommitTooLarge is INVALID_COMMIT_OFFSET_SIZE: the request's offsets do not fit into one batch
	// or, if the error also wraps ErrLimit, into the coordinator's memory.
	ErrCommitTooLarge = errors.New("commit too large")
	// ErrUnstableOffset is UNSTABLE_OFFSET_COMMIT: an open transaction may change the offset. The
	// client retries.
	ErrUnstableOffset = errors.New("offset is unstable because of an open transaction")
	// ErrLimit is POLICY_VIOLATION: a bound of Options (memory, bytes of one member) would be
	// exceeded.
	ErrLimit = coordinator.ErrLimit
)

// These errors occur only with the consumer protocol.
var (
	// ErrInvalidRequest is INVALID_REQUEST: the heartbeat is malformed.
	ErrInvalidRequest = consumer.ErrInvalidRequest
	// ErrFencedMemberEpoch is FENCED_MEMBER_EPOCH: the member must give up its partitions and rejoin.
	ErrFencedMemberEpoch = consumer.ErrFencedMemberEpoch
	// ErrStaleMemberEpoch is STALE_MEMBER_EPOCH: an offset request does not carry the member's current
	// epoch.
	ErrStaleMemberEpoch = consumer.ErrStaleMemberEpoch
	// ErrUnsupportedVersion is UNSUPPORTED_VERSION: a member of a consumer group commits in a version
	// that has no member epochs.
	ErrUnsupportedVersion = consumer.ErrUnsupportedVersion
	// ErrUnreleasedInstanceID is UNRELEASED_INSTANCE_ID: another member uses the group instance ID and
	// has not left.
	ErrUnreleasedInstanceID = consumer.ErrUnreleasedInstanceID
	// ErrUnsupportedAssignor is UNSUPPORTED_ASSIGNOR.
	ErrUnsupportedAssignor = consumer.ErrUnsupportedAssignor
	// ErrInvalidRegex is INVALID_REGULAR_EXPRESSION.
	ErrInvalidRegex = consumer.ErrInvalidRegex
)
