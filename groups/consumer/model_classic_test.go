package consumer

import (
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// This file simulates the model's classic clients.

const classicSession = 30 * time.Second

// beatClassic takes the next step of the protocol.
func (m *model) beatClassic(a *actor) {
	switch {
	case !a.joined:
		m.joinClassic(a)
	case !a.synced:
		raw, err := m.w.g.SyncClassic(m.w.moment(), a.id, a.instance, a.epoch)
		assigned := m.assignedClassic(raw) // resolve the names now, before a topic is recreated
		m.await(a, nil, func() {
			if m.handleClassicError(a, err) {
				m.synced++
				a.synced = true
				a.applyAssignment(assigned)
			}
		})
	case len(a.owned.Minus(a.wanted)) == 0 && a.full:
		a.joined = false // rejoin to report the revocation
	default:
		err := m.w.g.HeartbeatClassic(m.w.now, a.id, a.instance, a.epoch)
		m.await(a, nil, func() { m.handleClassicError(a, err) })
	}
}

// leaveClassic revokes all partitions and sends LeaveGroup.
func (m *model) leaveClassic(a *actor) {
	a.owned = nil
	errs, records := m.w.g.LeaveClassic(ClassicLeave{a.id, a.instance})
	if errs[0] != nil && a.removedAt == 0 {
		m.fail("%s cannot leave: %v", a.id, errs[0])
	}
	m.append(records)
	m.restartClient(a)
}

// joinClassic sends JoinGroup with the owned partitions. An eager client revokes them first.
func (m *model) joinClassic(a *actor) {
	if a.eager {
		a.owned = nil
	}
	s := kmsg.NewConsumerMemberMetadata()
	s.Version, s.Topics = 1, slices.Clone(a.topics)
	for _, t := range a.owned {
		if name, ok := m.w.topics.Name(t.Topic); ok {
			s.OwnedPartitions = append(s.OwnedPartitions, kmsg.ConsumerMemberMetadataOwnedPartition{
				Topic: name, Partitions: t.Partitions,
			})
		}
	}
	r := ClassicJoin{
		MemberID: a.id, IsNew: a.epoch == JoinEpoch, InstanceID: a.instance,
		Session: classicSession, Rebalance: rebalanceTimeout,
		Protocols: []Protocol{{"range", s.AppendTo(nil)}}, ClientID: "client", ClientHost: "/127.0.0.1",
	}
	resp, records := m.w.g.JoinClassic(m.w.moment(), &r)
	m.await(a, records, func() {
		if !m.handleClassicError(a, resp.Err) {
			return
		}
		m.responses++
		if resp.Epoch < a.epoch {
			m.fail("%s goes from epoch %d back to %d", a.id, a.epoch, resp.Epoch)
		}
		m.maxEpochSeen = max(m.maxEpochSeen, resp.Epoch)
		a.epoch, a.joined, a.synced, a.full = resp.Epoch, true, false, false
	})
}

func (m *model) assignedClassic(raw []byte) assignor.Assignment {
	a, err := readClassicAssignment(m.w.topics, "range", raw)
	if err != nil {
		m.fail("%v", err)
	}
	return a
}

// applyAssignment handles a SyncGroup response. A client that must revoke partitions rejoins
// afterwards.
func (a *actor) applyAssignment(assigned assignor.Assignment) {
	a.wanted = assigned
	a.full = len(a.owned.Minus(assigned)) > 0
	a.owned = a.owned.Union(assigned)
}

// handleClassicError reacts to an error as a real client would. It reports whether err is nil.
func (m *model) handleClassicError(a *actor, err error) bool {
	switch {
	case err == nil:
		return true
	case errors.Is(err, ErrRebalanceInProgress):
		a.joined = false
	case errors.Is(err, ErrGroupMaxSizeReached):
	case errors.Is(err, ErrIllegalGeneration):
		// The client missed a response and has lost its partitions.
		a.owned, a.joined = nil, false
	case errors.Is(err, ErrUnknownMember):
		a.removedAt = 0
		a.reset()
	case errors.Is(err, ErrFencedInstanceID):
		m.restartClient(a)
	default:
		m.fail("%s: %v", a.id, err)
	}
	return false
}
