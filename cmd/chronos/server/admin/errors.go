package admin

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/group"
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
func errorOf(code int16, message *string) error { return classify(service.ErrorOf(code, message)) }

// classify converts a *service.Error, and returns other errors unchanged.
func classify(err error) error {
	e, ok := errors.AsType[*service.Error](err)
	if !ok {
		return err
	}
	kind, isListed := kinds[e.Code]
	switch {
	case e.Code == nil:
		kind = Refused
	case errors.Is(e, group.ErrHasMembers):
		kind = HasMembers
	case errors.Is(e, kerr.SecurityDisabled):
		return errorf(Refused, "authorization is off, so the server has no users and no ACLs; "+
			"chronos secure creates the settings that turn it on")
	case errors.Is(e, kerr.InvalidCommitOffsetSize): // OffsetCommit has no message.
		return errorf(Refused, "the coordinator has no memory for the offsets; delete unused groups, "+
			"or raise the quota max_coordinator_memory of the group's owner or --coordinator-memory")
	case !isListed && e.Code.Retriable:
		kind = Unavailable
	}
	return &Error{kind, e.Message}
}
