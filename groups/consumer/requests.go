package consumer

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// A heartbeat with one of these member epochs joins or leaves the group.
const (
	JoinEpoch        int32 = 0
	LeaveEpoch       int32 = -1
	StaticLeaveEpoch int32 = -2 // a static member leaves temporarily
)

// HeartbeatRequest is a ConsumerGroupHeartbeat request. A nil field is unchanged since the last
// heartbeat. A member sends all fields when it joins or has missed a response.
//
// The group retains the strings but not the slices.
type HeartbeatRequest struct {
	// MemberID is never empty. If a version 0 client omits it, the coordinator generates one first.
	MemberID string
	// MemberEpoch is the epoch from the last response, or one of the constants above.
	MemberEpoch int32
	InstanceID  *string
	RackID      *string
	// RebalanceTimeout is how long the member may take to give up partitions; negative if it has not
	// changed.
	RebalanceTimeout time.Duration
	TopicNames       []string
	// TopicRegex is an RE2 regular expression that must match the whole topic name. An empty string
	// removes it.
	TopicRegex *string
	// CanDescribe limits a regular expression to the topics that the client may describe. It is nil
	// if ACLs are not enforced.
	CanDescribe func(topic string) bool
	// Assignor is the member's preferred assignor. The group uses the assignor with the most votes.
	Assignor *string
	// Owned lists the partitions that the member currently owns.
	Owned []assignor.TopicPartitions

	ClientID, ClientHost string
	// Principal is the client, who may become the owner of the group. See groups/memory.
	Principal string
}

// HeartbeatResponse is the response to a HeartbeatRequest.
type HeartbeatResponse struct {
	Err         error
	MemberID    string
	MemberEpoch int32
	// HeartbeatInterval is when the next heartbeat is due, 0 for a member that has left.
	HeartbeatInterval time.Duration
	// Assignment lists the member's partitions; the member must revoke all others. It is valid only if
	// HasAssignment is set. Otherwise the assignment is unchanged.
	Assignment    assignor.Assignment
	HasAssignment bool
}

// Validate checks a request before any group is changed. The order of the checks and their messages
// follow Kafka's GroupCoordinatorService.
func (r *HeartbeatRequest) Validate(o *Options) error {
	invalid := ""
	switch {
	case isBlank(&r.MemberID):
		invalid = "MemberId can't be empty."
	case isBlank(r.InstanceID):
		invalid = "InstanceId can't be empty."
	case isBlank(r.RackID):
		invalid = "RackId can't be empty."
	case r.MemberEpoch == JoinEpoch && r.RebalanceTimeout < 0:
		invalid = "RebalanceTimeoutMs must be provided in first request."
	case r.MemberEpoch == JoinEpoch && (r.Owned == nil || len(r.Owned) > 0):
		invalid = "TopicPartitions must be empty when (re-)joining."
	case r.MemberEpoch == JoinEpoch && r.TopicNames == nil && r.TopicRegex == nil:
		invalid = "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when " +
			"(re-)joining."
	case r.MemberEpoch < StaticLeaveEpoch:
		invalid = "MemberEpoch is invalid."
	case len(r.MemberID) > memberIDBytesMax:
		invalid = fmt.Sprintf("MemberId has %d bytes, but the limit is %d.",
			len(r.MemberID), memberIDBytesMax)
	case r.InstanceID != nil && len(*r.InstanceID) > instanceIDBytesMax:
		invalid = fmt.Sprintf("InstanceId has %d bytes, but the limit is %d.",
			len(*r.InstanceID), instanceIDBytesMax)
	case r.bytes() > o.MemberBytesMax:
		invalid = fmt.Sprintf("The subscription has %d bytes, but the limit is %d per member.",
			r.bytes(), o.MemberBytesMax)
	}
	if invalid != "" {
		return reject(ErrInvalidRequest, "%s", invalid)
	}
	if r.Assignor != nil && !slices.Contains(o.Assignors, *r.Assignor) {
		return &clientError{ErrUnsupportedAssignor, fmt.Sprintf(
			"ServerAssignor %s is not supported. Supported assignors: %s.",
			brief(*r.Assignor), strings.Join(o.Assignors, ", "))}
	}
	if r.TopicRegex != nil {
		if _, err := CompileRegex(*r.TopicRegex); err != nil {
			return reject(ErrInvalidRegex, "SubscribedTopicRegex `%s` is not a valid regular "+
				"expression: %v.", brief(*r.TopicRegex), err)
		}
	}
	return nil
}

// isBlank reports whether s is set but empty or all white space.
func isBlank(s *string) bool { return s != nil && strings.TrimSpace(*s) == "" }

// bytes returns the size of the request's strings that the group retains.
func (r *HeartbeatRequest) bytes() int {
	n := len(r.MemberID) + len(r.ClientID) + len(r.ClientHost)
	for _, s := range []*string{r.InstanceID, r.RackID, r.TopicRegex} {
		if s != nil {
			n += len(*s)
		}
	}
	for _, name := range r.TopicNames {
		n += len(name) + stringBytes
	}
	return n
}

// stringBytes is the size of a string header.
const stringBytes = 16

// isFull reports whether the request has all fields, as after a missed response. The response must
// then repeat the assignment.
func (r *HeartbeatRequest) isFull() bool {
	return r.MemberEpoch == JoinEpoch ||
		r.RebalanceTimeout >= 0 && (r.TopicNames != nil || r.TopicRegex != nil) && r.Owned != nil
}

// clientError wraps a sentinel error with a message that is sent to the client verbatim.
type clientError struct {
	kind error
	text string
}

// Error returns the message for the client.
func (r *clientError) Error() string { return r.text }

// Unwrap returns the sentinel.
func (r *clientError) Unwrap() error { return r.kind }

func reject(kind error, format string, args ...any) error {
	return &clientError{kind, fmt.Sprintf(format, args...)}
}
