package topology

import (
	"errors"
	"slices"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// This file turns a recovery plan into metadata commands. A Raft group is stuck if it cannot regain
// a quorum by itself. A forced recovery restarts it from its best surviving replica, the source.

// Decision is a confirmed recovery plan, reduced to the data needed to change the metadata.
type Decision struct {
	// Term is the term in which all forced Raft groups restart.
	Term      int32                                      `json:"Term"`
	Lost      []int32                                    `json:"Lost"`
	Survivors []int32                                    `json:"Survivors"`
	Groups    map[metadata.ReplicaGroupID]*groupDecision `json:"Groups"`
	// Truncation is nil if the recovery loses nothing.
	Truncation *metadata.Truncation `json:"Truncation,omitempty"`
}

// groupDecision describes how a stuck Raft group restarts.
type groupDecision struct {
	Source  metadata.Member `json:"Source"` // zero if the Raft group restarts empty
	Rebuilt []int32         `json:"Rebuilt"`
}

// Commands returns the metadata commands that remove the lost brokers, restart the stuck Raft
// groups, and restore replication factors as far as the survivors allow.
func (d *Decision) Commands(image *metadata.Image) ([]metadata.Command, error) {
	removal := metadata.Command{Recover: &metadata.Recover{Lost: d.Lost}}
	image, _, _ = metadata.Apply(image, removal)
	isSame := func(b *metadata.Broker, node int32) bool { return b.Node == node }
	if len(d.Survivors) == 0 || !slices.EqualFunc(image.Brokers(), d.Survivors, isSame) {
		return nil, errMetadataChanged
	}
	set := &metadata.SetReplicaGroups{Truncation: d.Truncation}
	for _, old := range image.ReplicaGroups() {
		g, err := d.shrink(image, old)
		if err != nil {
			return nil, err
		}
		set.Groups = append(set.Groups, g)
	}
	image, _, _ = metadata.Apply(image, metadata.Command{SetReplicaGroups: set})
	w := newWidener(image)
	for i := range set.Groups {
		w.widen(&set.Groups[i])
	}
	return []metadata.Command{removal, {SetReplicaGroups: set}}, nil
}

var errMetadataChanged = errors.New("the brokers or replica groups have changed meanwhile")

// shrink returns a Raft group without its lost members, and restarts it if it is stuck.
func (d *Decision) shrink(
	image *metadata.Image, old *metadata.ReplicaGroup,
) (metadata.ReplicaGroup, error) {
	g, stuck := *old, d.Groups[old.ID]
	g.IsForced, g.Demoting = false, nil
	_, g.Members = split(old.Members, image.IsRemoved)
	_, g.Joining = split(old.Joining, image.IsRemoved)
	_, g.Leaving = split(old.Leaving, image.IsRemoved)
	if g.ID != metadata.MetadataGroup && g.ReplicationFactor == 0 &&
		len(g.Members) < len(old.Members) {
		g.ReplicationFactor = len(old.Members) // Keep the replication factor of an explicit assignment.
	}
	if stuck == nil && len(g.Members) == 0 { // The new members were lost before they could vote.
		n := min(len(g.Leaving), len(old.Members))
		g.Members, g.Leaving = g.Leaving[:n:n], g.Leaving[n:]
	}
	if stuck == nil && len(g.Members) > 0 {
		return g, nil
	}
	if stuck == nil || old.AdoptTerm >= d.Term {
		return g, errMetadataChanged
	}
	err := d.restart(image, &g, old)
	return g, err
}

// restart makes a stuck Raft group begin again from its source. g is old without its lost members.
// Joining and leaving members are dropped unless one of them is the source.
func (d *Decision) restart(image *metadata.Image, g, old *metadata.ReplicaGroup) error {
	stuck := d.Groups[g.ID]
	source := stuck.Source
	g.Joining, g.Leaving = nil, nil
	g.IsForced = source.Incarnation != 0
	if !g.IsForced && len(g.Members) == 0 {
		brokers := stayingBrokers(image)
		if len(brokers) == 0 {
			brokers = placementBrokers(image.Brokers())
		}
		admit(image, g, placement.Fill(uint32(g.ID), nil, 1, brokers))
	}
	for i, m := range g.Members {
		if !g.IsForced || slices.Contains(stuck.Rebuilt, m.Node) {
			g.Members[i].Incarnation = image.NextIncarnation()
		}
	}
	switch {
	case !g.IsForced:
		source = g.Members[0]
	case slices.Contains(g.Members, source):
	case g.ID == metadata.MetadataGroup: // The source was a learner.
		g.Members = append(g.Members, source)
	case !slices.Contains(old.Joining, source) && !slices.Contains(old.Leaving, source):
		return errMetadataChanged
	case len(g.Members) < len(old.Members):
		g.Members = append(g.Members, source)
	default:
		g.Leaving = []metadata.Member{source} // It leads until the members have caught up.
	}
	g.InitialMembers, g.AdoptTerm = []metadata.Member{source}, d.Term
	return nil
}
