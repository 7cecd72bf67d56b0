package groups

import (
	"bytes"
	"strings"
	"time"
	"uuid"
)

// member is a member of a classic group. The shard's lock guards it.
type member struct {
	id                   string
	instanceID           *string // nil for a dynamic member
	clientID, clientHost string
	session, rebalance   time.Duration
	protocols            []Protocol // in order of preference, names are unique
	assignment           []byte
	bytes                int64 // memory usage; see classicGroup.updateSize

	join func(JoinResponse) // reply of the waiting JoinGroup, or nil; see classicGroup.park
	sync func(SyncResponse) // reply of the waiting SyncGroup, or nil

	// isNew means that the member has not completed a join yet, and so sends no heartbeats.
	isNew bool
	// unsynced means that the member has not sent SyncGroup for the current generation.
	unsynced bool
	// deadline is when the session expires. It applies only if expectsHeartbeat is true.
	deadline time.Time
}

// expectsHeartbeat reports whether the session deadline applies. A member that waits in JoinGroup
// or SyncGroup cannot send heartbeats and is assumed to be alive. A new member expires even then,
// because its client may have retried under another member ID (hasSatisfiedHeartbeat in Kafka's
// ClassicGroupMember.java).
func (m *member) expectsHeartbeat() bool {
	return m.isNew || (m.join == nil && m.sync == nil)
}

// metadata returns the member's subscription under the protocol, nil if it does not
// support it.
func (m *member) metadata(protocol string) []byte {
	for i := range m.protocols {
		if m.protocols[i].Name == protocol {
			return m.protocols[i].Metadata
		}
	}
	return nil
}

// matches reports whether protocols equals the member's current protocols, including their
// metadata.
func (m *member) matches(protocols []Protocol) bool {
	if len(m.protocols) != len(protocols) {
		return false
	}
	for i := range protocols {
		if m.protocols[i].Name != protocols[i].Name ||
			!bytes.Equal(m.protocols[i].Metadata, protocols[i].Metadata) {
			return false
		}
	}
	return true
}

// vote returns the member's first preference among the candidates.
func (m *member) vote(candidates map[string]bool) string {
	for i := range m.protocols {
		if candidates[m.protocols[i].Name] {
			return m.protocols[i].Name
		}
	}
	return ""
}

// cloneProtocols copies the protocols out of the request, whose buffer is reused, and
// drops repeated names, which would count as several votes.
func cloneProtocols(protocols []Protocol) []Protocol {
	own := make([]Protocol, 0, len(protocols))
	seen := make(map[string]bool, len(protocols))
	for _, p := range protocols {
		if seen[p.Name] {
			continue
		}
		seen[p.Name] = true
		own = append(own, Protocol{Name: p.Name, Metadata: bytes.Clone(p.Metadata)})
	}
	return own
}

// newMemberID returns the truncated prefix followed by a random UUID. The ID must be unguessable,
// because any client that knows it can act as the member.
func newMemberID(prefix string) string {
	if len(prefix) > memberIDPrefixBytesMax {
		prefix = strings.ToValidUTF8(prefix[:memberIDPrefixBytesMax], "")
	}
	return prefix + "-" + uuid.NewV4().String()
}
