package group

import (
	"errors"
	"fmt"
)

// replicaWork is what is still to be done to the partitions. Each part may meet a want of something
// and is tried again, in this order.
type replicaWork struct {
	// follow: they have resigned, and still know what was not committed.
	follow bool
	// cut are those whose logs may have bytes behind the newest mark; cutAll says it of all.
	cut    map[PartitionID]struct{}
	cutAll bool
	// untold are the commits that they have not heard of.
	untold map[PartitionID]Position
}

func newReplicaWork() replicaWork {
	return replicaWork{cut: map[PartitionID]struct{}{}, untold: map[PartitionID]Position{}}
}

// tell notes the commit of a mark, which has come to a state.
func (w *replicaWork) tell(m *mark, s *State) {
	for i := range m.steps {
		w.untold[m.steps[i].partition] = s.positions[m.steps[i].partition]
	}
}

func (w *replicaWork) tellAll(s *State) {
	for id, at := range s.positions {
		w.untold[id] = at
	}
}

// areCut says that all logs end where the newest mark says.
func (w *replicaWork) areCut() bool { return !w.follow && !w.cutAll && len(w.cut) == 0 }

// tendReplicas does what it can of that.
func (g *Group) tendReplicas() error {
	w := &g.replicas
	if w.follow {
		if err := g.o.Host.Follow(); err != nil {
			return g.judge(err)
		}
		w.follow = false
	}
	// Marks go before their bytes: one that a crash brought back would find others in their place.
	if g.health.lost != Fit || g.owesHeader {
		return nil
	}
	if w.cutAll {
		for _, id := range g.o.Host.Partitions() {
			w.cut[id] = struct{}{}
		}
		w.cutAll = false
	}
	for _, id := range sortedKeys(w.cut) {
		if r := g.o.Host.Replica(id); r != nil && !g.isLeftOut(id) {
			if err := r.Cut(g.marks.newest[id].Ends); err != nil {
				return g.judge(err)
			}
		}
		delete(w.cut, id)
	}
	return g.tellReplicas()
}

// tellReplicas tells the partitions what is committed.
func (g *Group) tellReplicas() error {
	w := &g.replicas
	if w.follow || g.condition() >= Copying || len(w.untold) == 0 {
		return nil
	}
	for _, id := range sortedKeys(w.untold) {
		r, err := g.replica(id)
		if err == nil {
			err = r.Commit(w.untold[id])
		}
		if err == nil || g.isLeftOut(id) {
			delete(w.untold, id)
		} else if err := g.judge(err); err != nil {
			return err
		}
	}
	return nil
}

// errNoReplica passes: the node hears of a new partition by another way than the group does.
var errNoReplica = errors.New("the partition is not here yet")

// errDeletedThere passes, too: the leader has heard of a deletion that this node will hear of.
var errDeletedThere = fmt.Errorf("%w, or is deleted", errNoReplica)

func (g *Group) replica(id PartitionID) (Replica, error) {
	r := g.o.Host.Replica(id)
	if r == nil {
		return nil, fmt.Errorf("%w: %d", errNoReplica, id)
	}
	return r, nil
}
