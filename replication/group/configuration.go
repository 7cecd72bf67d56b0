package group

import (
	"fmt"
	"slices"

	"go.etcd.io/raft/v3/confchange"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// configurationAfter returns the Raft configuration that results from some marks. It returns an
// error where the library would panic: for an invalid configuration, or an invalid change.
func configurationAfter(members *pb.ConfState, list []*mark) (*pb.ConfState, error) {
	c := confchange.Changer{Tracker: tracker.MakeProgressTracker(inflightMax, 0)}
	t := &c.Tracker
	var err error
	if t.Config, t.Progress, err = confchange.Restore(c, members); err != nil {
		return nil, fmt.Errorf("invalid members: %w", err)
	}
	for _, m := range list {
		change, err := m.change()
		if change == nil {
			continue
		}
		if _, isKnown := pb.ConfChangeTransition_name[int32(change.GetTransition())]; !isKnown {
			return nil, fmt.Errorf("unknown transition %d at mark %d", change.GetTransition(), m.index())
		}
		switch autoLeave, entersJoint := change.EnterJoint(); {
		case err != nil:
		case change.LeaveJoint():
			t.Config, t.Progress, err = c.LeaveJoint()
		case entersJoint:
			t.Config, t.Progress, err = c.EnterJoint(autoLeave, change.Changes...)
		default:
			t.Config, t.Progress, err = c.Simple(change.Changes...)
		}
		if err != nil {
			return nil, fmt.Errorf("invalid membership change at mark %d: %w", m.index(), err)
		}
	}
	if len(t.Progress) > peersMax {
		return nil, fmt.Errorf("%d members, and the limit is %d", len(t.Progress), peersMax)
	}
	return t.ConfState(), nil
}

// decidingVoters returns members of which a majority must store the next entry before it commits.
// That holds whether or not the last membership change in this log is committed: a joint
// configuration needs the voters from before it, and also those from after it.
func (l *marks) decidingVoters() []MemberID {
	unapplied := l.behind(l.applied.index)
	members, err := configurationAfter(l.applied.members, unapplied)
	if err != nil {
		members = l.applied.members // Applying the marks reports the error.
	}
	// One outgoing voter may be the very member that asks. The incoming voters can stand in for it
	// once they are voters for certain.
	isCommitted := !slices.ContainsFunc(l.behind(max(l.commit, l.applied.index)), (*mark).isChange)
	if outgoing := members.VotersOutgoing; len(outgoing) > 1 || len(outgoing) == 1 && !isCommitted {
		return memberIDs(outgoing)
	}
	return slices.Compact(memberIDs(slices.Concat(members.Voters, members.VotersOutgoing)))
}

// hasQuorum reports whether a condition holds for a majority of the voters, and during a joint
// change for a majority of the outgoing voters too.
func (s *State) hasQuorum(holds func(MemberID) bool) bool {
	return isMost(s.voters(), holds) &&
		(!s.isJoint() || isMost(memberIDs(s.members.VotersOutgoing), holds))
}
