package admin

import (
	"cmp"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// Kind is the kind of an Error.
type Kind int

// These are the kinds of errors. A change that fails with Unavailable may have taken effect.
const (
	Invalid Kind = iota
	Denied
	Refused
	Throttled
	Unavailable
	HasMembers
	UnknownTopic
	UnknownGroup
	UnknownRecord
	UnknownUser
)

// Error is a failure whose message may be shown to the caller.
type Error struct {
	Kind Kind
	text string
}

// Error returns the message.
func (e *Error) Error() string { return e.text }

func errorf(kind Kind, format string, args ...any) error {
	return &Error{kind, fmt.Sprintf(format, args...)}
}

// kinds classifies Kafka's errors. Any other is Unavailable if it is retriable, and else Invalid.
var kinds = map[*kerr.Error]Kind{
	kerr.TopicAuthorizationFailed:   Denied,
	kerr.GroupAuthorizationFailed:   Denied,
	kerr.ClusterAuthorizationFailed: Denied,
	kerr.TopicAlreadyExists:         Refused,
	kerr.PolicyViolation:            Refused,
	kerr.UnsupportedVersion:         Refused,
	kerr.GroupMaxSizeReached:        Refused,
	kerr.ThrottlingQuotaExceeded:    Throttled,
	kerr.UnknownServerError:         Unavailable,
	kerr.BrokerNotAvailable:         Unavailable,
	kerr.UnknownTopicOrPartition:    UnknownTopic,
	kerr.UnknownTopicID:             UnknownTopic,
	kerr.GroupIDNotFound:            UnknownGroup,
	kerr.ResourceNotFound:           UnknownUser,
}

// errorOf converts the error code of a Kafka response, with its message if there is one.
func errorOf(code int16, message *string) error {
	err := kerr.TypedErrorForCode(code)
	kind, isListed := kinds[err]
	switch {
	case err == nil:
		return nil
	case code == kerr.SecurityDisabled.Code:
		return errorf(Refused, "authorization is off, so the server has no users and no ACLs; "+
			"chronos secure creates the settings that turn it on")
	case code == kerr.InvalidCommitOffsetSize.Code: // OffsetCommit has no message.
		return errorf(Refused, "the coordinator has no memory for the offsets; delete unused groups, "+
			"or raise the quota max_coordinator_memory of the group's owner or --coordinator-memory")
	case !isListed && err.Retriable:
		kind = Unavailable
	}
	return &Error{kind, cmp.Or(*cmp.Or(message, new("")), err.Description)}
}
