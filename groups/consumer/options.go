package consumer

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// The defaults of Options. They equal Kafka's unless noted.
const (
	SessionTimeoutDefault    = 45 * time.Second
	HeartbeatIntervalDefault = 5 * time.Second
	// MaxSizeDefault limits the members of a group. Kafka has no limit by default.
	MaxSizeDefault = 4096
	// MemberBytesMaxDefault limits the total size of a member's strings, so that its record fits in
	// one batch of the offsets topic.
	MemberBytesMaxDefault = 8 << 20
)

// Limits that no option changes.
const (
	// memberIDBytesMax limits the member IDs that clients generate, which are normally UUIDs.
	memberIDBytesMax = 512
	// InitialSessionMax caps the session timeout of a new classic member until it has reacted to its
	// JoinGroup response. Otherwise a client that exits during the join would stay for its whole
	// session timeout. The cap is above the clients' default session timeout.
	InitialSessionMax = time.Minute
	// instanceIDBytesMax limits a group instance ID, as Kafka's clients do.
	instanceIDBytesMax = 249
)

// Options holds the settings of a group. Groups may share one value. Zero values mean the defaults.
type Options struct {
	// SessionTimeout is the maximum time between a member's heartbeats.
	SessionTimeout time.Duration
	// HeartbeatInterval is how often members are told to send heartbeats.
	HeartbeatInterval time.Duration
	// MaxSize bounds the members of a group.
	MaxSize int
	// MemberBytesMax limits the total size of a member's strings, mainly its subscription.
	MemberBytesMax int
	// Assignors names the assignors that members may choose, by default all. In a tied vote the first
	// one listed wins.
	Assignors []string
}

// EnsureDefaults fills every zero field with its default.
func (o *Options) EnsureDefaults() {
	o.SessionTimeout = cmp.Or(o.SessionTimeout, SessionTimeoutDefault)
	o.HeartbeatInterval = cmp.Or(o.HeartbeatInterval, HeartbeatIntervalDefault)
	o.MaxSize = cmp.Or(o.MaxSize, MaxSizeDefault)
	o.MemberBytesMax = cmp.Or(o.MemberBytesMax, MemberBytesMaxDefault)
	if len(o.Assignors) == 0 {
		o.Assignors = assignor.Names()
	}
}

// Validate returns an error that describes the first invalid option.
func (o *Options) Validate() error {
	if o.HeartbeatInterval <= 0 || o.SessionTimeout <= o.HeartbeatInterval {
		return fmt.Errorf("consumer groups: heartbeats every %v do not keep a session of %v alive; "+
			"use a positive interval below the session timeout", o.HeartbeatInterval, o.SessionTimeout)
	}
	if o.MaxSize <= 0 || o.MemberBytesMax <= 0 {
		return errors.New("consumer groups: MaxSize and MemberBytesMax must be positive, or 0 for " +
			"the defaults")
	}
	for _, name := range o.Assignors {
		if assignor.ByName(name) == nil {
			return fmt.Errorf("consumer groups: there is no assignor %q; use %s",
				name, strings.Join(assignor.Names(), " or "))
		}
	}
	return nil
}
