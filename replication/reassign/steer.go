package reassign

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/placement"
)

// step is the controller's next proposal: at most one change for each Raft group, and the
// operations that these changes advance. It is a pure function of an image, a view and the time.
type step struct {
	*layout // of the image before the step
	view    *topology.View
	now     clock.UnixMs

	commands []metadata.Command
	next     *metadata.Image // the image after the commands so far
	// edits holds the new state of each move that the step changes. A move without a group and
	// without partitions has finished.
	edits map[*metadata.Move]metadata.Move
	// abandoned holds the operations that cannot go on.
	abandoned map[metadata.OperationID]bool
	// waits says for each operation why one of its moves cannot advance.
	waits map[metadata.OperationID]string
	// queued holds the operations with a split that waits for other moves to finish.
	queued map[metadata.OperationID]bool
}

// steer returns the next step for an image.
func (s *Service) steer(image *metadata.Image, v *topology.View) *step {
	if !needsSteering(image) {
		return &step{}
	}
	return nextStep(s.layouts.of(image), v, s.now())
}

// needsSteering avoids indexing all partitions while the cluster is at rest.
func needsSteering(image *metadata.Image) bool {
	return len(running(image)) > 0 ||
		slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
			return g.IsTemporary || g.IsChanging() || isUnneeded(image, g)
		})
}

func nextStep(l *layout, v *topology.View, now clock.UnixMs) *step {
	s := &step{
		layout: l, view: v, now: now, next: l.image, edits: map[*metadata.Move]metadata.Move{},
		abandoned: map[metadata.OperationID]bool{}, waits: map[metadata.OperationID]string{},
		queued: map[metadata.OperationID]bool{},
	}
	for _, g := range l.image.ReplicaGroups() {
		// An earlier group's merge may have sealed this one.
		if g.ID != metadata.MetadataGroup && !s.next.IsSealed(g.ID) {
			s.steerGroup(g)
		}
	}
	for _, o := range running(l.image) {
		s.steerOperation(o)
		if s.queued[o.ID] {
			s.wait(o, "further moves start when running ones have finished")
		}
	}
	return s
}

// add appends commands to the step. It refuses commands that the cluster would refuse, because they
// would take the changes of all other Raft groups down with them.
func (s *step) add(commands ...metadata.Command) error {
	next := s.next
	for _, c := range commands {
		var err error
		if next, _, err = metadata.Apply(next, c); err != nil {
			return err
		}
	}
	if err := topology.CheckGroupGrowth(s.next, next); err != nil {
		return err
	}
	s.next, s.commands = next, append(s.commands, commands...)
	return nil
}

// wait records why an operation cannot advance, unless reason is empty or it has a reason already.
func (s *step) wait(o *metadata.Operation, reason string) {
	s.waits[o.ID] = cmp.Or(s.waits[o.ID], reason)
}

// steerOperation stores what the step has done to an operation's moves, and ends the operation once
// nothing is left to do.
func (s *step) steerOperation(old *metadata.Operation) {
	o, isChanged := *old, false
	o.Moves = nil
	for i := range old.Moves {
		m, isEdited := s.edits[&old.Moves[i]]
		if !isEdited {
			m = old.Moves[i]
		}
		isLeft := s.hasWork(m)
		if isChanged = isChanged || isEdited || !isLeft; isLeft {
			o.Moves = append(o.Moves, m)
		}
	}
	switch {
	case s.abandoned[o.ID] && o.Kind != metadata.OperationRemove:
		o = ended(o, s.now, true)
	case len(o.Moves) == 0 && !s.steerRemoval(&o):
		o = ended(o, s.now, false)
	case !isChanged && len(o.Moves) == len(old.Moves):
		return
	}
	_ = s.add(setOperation(o)) // It cannot fail.
}

// hasWork reports whether a move still refers to a Raft group or partition that exists.
func (s *step) hasWork(m metadata.Move) bool {
	return m.Group != metadata.MetadataGroup && s.next.ReplicaGroup(m.Group) != nil ||
		slices.ContainsFunc(m.Partitions, func(number metadata.PartitionNumber) bool {
			_, ok := s.places[number]
			return ok
		})
}

// steerRemoval continues an operation that has no moves left, and reports whether it still has
// brokers to remove. It adds moves if a regroup or a recovery has outdated the original plan.
func (s *step) steerRemoval(o *metadata.Operation) (isRunning bool) {
	nodes := slices.DeleteFunc(slices.Clone(o.Brokers), func(node int32) bool {
		return s.next.Broker(node) == nil
	})
	if len(nodes) == 0 {
		// An operator may stop a rack as soon as one of these operations has ended.
		isOfCluster := o.Kind == metadata.OperationRemove || o.Kind == metadata.OperationBalance
		if isRunning = isOfCluster && s.view.IsExchangingVoters(s.next); isRunning {
			s.wait(o, "the voters of the metadata are being spread over the racks")
		}
		return isRunning
	}
	if len(s.commands) > 0 {
		return true // The layout is outdated.
	}
	if !slices.ContainsFunc(s.image.ReplicaGroups()[1:], func(g *metadata.ReplicaGroup) bool {
		return hasAny(g, nodes)
	}) {
		if err := s.add(s.view.NextRemoval(s.next, nodes)...); err != nil {
			s.wait(o, err.Error())
		} else if len(s.commands) == 0 {
			s.wait(o, "the voters of the metadata are being replaced, which needs three running brokers")
		}
		return true
	}
	moves, err := placement.PlanRemoval(describe(s.layout, s.view, nil, nodes), nodes)
	if err != nil {
		s.wait(o, fmt.Sprint(err))
	}
	o.Moves = storedMoves(moves)
	o.PlannedMoves += len(o.Moves)
	return true
}
