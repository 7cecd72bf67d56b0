package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// withSpares runs a history on three brokers that have the topics main and wide, and on two that have joined since.
func withSpares(t *testing.T, history func(o *scenario, m []*machine)) {
	t.Helper()
	inFleet(t, func(o *scenario, m []*machine) {
		wide := o.create(m[0], replication.TopicSpec{
			ID: metadata.TopicID{9}, Name: "wide", Partitions: 30, ReplicationFactor: 3,
		})
		o.postToAll(o.main, 4)
		o.postToAll(wide.ID, 30)
		o.join()
		o.join()
		o.converge()
		history(o, o.machines)
		o.comeToRest()
	})
}

func target(topic string, index int32, replicas ...int32) reassign.Target {
	return reassign.Target{Topic: topic, Index: index, Replicas: replicas}
}

func moving(o *scenario, targets ...reassign.Target) func(s *reassign.Service) (*reassign.Plan, error) {
	return func(s *reassign.Service) (*reassign.Plan, error) { return s.Move(o.ctx(), targets, false) }
}

func removing(o *scenario, nodes ...int32) func(s *reassign.Service) (*reassign.Plan, error) {
	return func(s *reassign.Service) (*reassign.Plan, error) { return s.Remove(o.ctx(), nodes, false) }
}

func balancing(o *scenario) func(s *reassign.Service) (*reassign.Plan, error) {
	return func(s *reassign.Service) (*reassign.Plan, error) { return s.Balance(o.ctx(), false) }
}

func settingFactor(o *scenario, topic string, factor int) func(s *reassign.Service) (*reassign.Plan, error) {
	return func(s *reassign.Service) (*reassign.Plan, error) {
		return s.SetReplicationFactor(o.ctx(), topic, factor, false)
	}
}

// expectRefusal checks that a request fails with an error of that kind and text, and changes no operation.
func (o *scenario) expectRefusal(request func(s *reassign.Service) (*reassign.Plan, error), kind error, text string) {
	next := o.latestImage().NextOperation()
	err := o.tryOperation(func(s *reassign.Service) error { _, err := request(s); return err })
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) || o.latestImage().NextOperation() != next {
		o.fail("got %v, want %q of the kind %q", err, text, kind)
	}
}

func (o *scenario) progressOf(id metadata.OperationID) reassign.Progress {
	var all []reassign.Progress
	err := o.tryOperation(func(s *reassign.Service) (err error) { all, err = s.Progress(o.ctx()); return err })
	if err != nil {
		o.fail("get the progress: %w", err)
	}
	return all[slices.IndexFunc(all, func(p reassign.Progress) bool { return p.ID == id })]
}

func (o *scenario) expectReplicas(topic string, index int32, want []int32) {
	if has := o.replicasOf(topic, index); !slices.Equal(has, want) {
		o.fail("%s-%d is on %v, want %v", topic, index, has, want)
	}
}

func TestBadReassignmentsAreRefused(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		invalid := metadata.ErrInvalidReplicaAssignment
		o.expectRefusal(removing(o, 9), topology.ErrUnknownBroker, "9")
		o.expectRefusal(removing(o, 4, 4), reassign.ErrRefused, "twice")
		o.expectRefusal(removing(o, 1, 4, 5), reassign.ErrRefused, "add a broker first")
		o.expectRefusal(moving(o, target("main", 0, 1, 2, 9)), invalid, "9")
		o.expectRefusal(moving(o, target("main", 0, 1, 4, 4)), invalid, "twice")
		o.expectRefusal(moving(o, target("main", 0, 1, 4)), invalid, "use 3 replicas")
		o.expectRefusal(moving(o, target("main", 0)), invalid, "empty")
		o.expectRefusal(moving(o, target("main", 0, 4), target("main", 0, 5)), invalid, "main-0 is listed twice")
		o.expectRefusal(moving(o, target("main", 0, 4), target("main", 4, 5)), metadata.ErrUnknownTopic, "no partition 4")
		o.expectRefusal(settingFactor(o, "mian", 3), metadata.ErrUnknownTopic, "mian")
		o.expectRefusal(settingFactor(o, "main", 6), metadata.ErrInvalidReplicationFactor, "5 brokers")

		o.create(m[0], replication.TopicSpec{
			ID: metadata.TopicID{8}, Name: "alone", Partitions: -1, ReplicationFactor: -1,
			Assignment: map[int32][]int32{0: {5}},
		})
		o.end(m[4])
		o.rounds(40)
		o.expectRefusal(removing(o, 5), reassign.ErrRefused, "chronos cluster recover")
	})
}

func TestAConfirmedPlanMakesTheMovesThatWereShown(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		for i, removed := range [][]int32{nil, {1}} {
			dryRun := func() (plan *reassign.Plan) {
				err := o.tryOperation(func(s *reassign.Service) (err error) {
					if removed == nil {
						plan, err = s.Balance(o.ctx(), true)
					} else {
						plan, err = s.Remove(o.ctx(), removed, true)
					}
					return err
				})
				if err != nil || len(plan.Moves) == 0 {
					o.fail("dry run: %+v, %v", plan, err)
				}
				return plan
			}
			shown := dryRun()
			confirming := func(s *reassign.Service) (*reassign.Plan, error) {
				return s.Confirm(o.ctx(), removed, shown.Proposal)
			}
			o.create(m[0], replication.TopicSpec{
				ID: metadata.TopicID{byte(20 + i)}, Name: fmt.Sprint("later", i), Partitions: 1, ReplicationFactor: 3,
			})
			o.converge()
			o.expectRefusal(confirming, reassign.ErrStale, "have changed")
			shown = dryRun()
			for range 3 { // The sizes change, and with them the best plan.
				o.postToAll(metadata.TopicID{9}, 7)
			}
			m[0].mayBeRefused = removed != nil
			started := o.startOperation(confirming)
			if !slices.EqualFunc(started.Moves, shown.Moves, func(a, b reassign.PlannedMove) bool {
				return slices.Equal(a.Partitions, b.Partitions) && slices.Equal(a.To, b.To) && a.Bytes >= b.Bytes
			}) {
				o.fail("started %+v, but showed %+v", started.Moves, shown.Moves)
			}
			o.until("the operation is done", func() bool { return o.hasEnded(started.Operation) })
			if removed == nil {
				o.comeToRest()
				o.expectRefusal(confirming, reassign.ErrStale, "have changed")
			}
		}
		o.wipe(m[0])
		m[0].mayBeRefused = false
		o.start(m[0])
	})
}

func TestAMoveToABrokerThatIsDownWaitsAndCanBeCancelled(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		before, groups := o.replicasOf("wide", 7), len(o.latestImage().ReplicaGroups())
		o.end(m[4])
		plan := o.startOperation(moving(o, target("wide", 7, 5, 4, 1)))
		o.until("the move waits", func() bool { return o.progressOf(plan.Operation).WaitsFor == "broker 5 is down" })
		o.rounds(10)
		p := o.progressOf(plan.Operation)
		if p.State != reassign.StateRunning || p.BytesDone == 0 || 2*p.BytesDone != p.Bytes {
			o.fail("with one of two copies complete: %+v", p)
		}
		again := o.startOperation(moving(o, target("wide", 7, 5, 4, 1)))
		if !again.IsResumed || again.Operation != plan.Operation {
			o.fail("the same request gets %+v", again)
		}
		o.expectRefusal(moving(o, target("wide", 7, 4, 2, 1)), reassign.ErrOverlap, "chronos cluster cancel 1")
		o.expectRefusal(settingFactor(o, "wide", 4), reassign.ErrOverlap, "wide-7")
		o.expectRefusal(balancing(o), reassign.ErrOverlap, "operation 1")
		o.expectRefusal(removing(o, 5), reassign.ErrOverlap, "operation 1")
		o.postToAll(metadata.TopicID{9}, 30)

		err := o.tryOperation(func(s *reassign.Service) error { _, err := s.Cancel(o.ctx(), 0); return err })
		if err != nil {
			o.fail("cancel: %w", err)
		}
		o.comeToRest()
		o.expectReplicas("wide", 7, before)
		p, has := o.progressOf(plan.Operation), len(o.latestImage().ReplicaGroups())
		if p.State != reassign.StateCancelled || has != groups {
			o.fail("%+v, and there are %d groups instead of %d", p, has, groups)
		}
	})
}

func TestReassignReplacesAndCancelsSinglePartitions(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		send := func(targets ...reassign.Target) (errs []error) {
			err := o.tryOperation(func(s *reassign.Service) (err error) {
				errs, err = s.Reassign(o.ctx(), targets, false)
				return err
			})
			if err != nil {
				o.fail("reassign: %w", err)
			}
			return errs
		}
		var all []reassign.Target
		for index := range int32(30) {
			all = append(all, target("wide", index, 5, 4, 1))
		}
		before := o.replicasOf("wide", 0)
		o.end(m[4])
		send(all...)
		o.rounds(20)
		errs := send(target("wide", 0), target("wide", 1, 4, 3, 2), target("main", 0), target("main", 1, 4))
		if errs[0] != nil || errs[1] != nil || !errors.Is(errs[2], reassign.ErrNothingRunning) ||
			!errors.Is(errs[3], metadata.ErrInvalidReplicationFactor) || len(reassign.Reassignments(o.latestImage())) != 29 {
			o.fail("got %v and %v", errs, reassign.Reassignments(o.latestImage()))
		}
		o.comeToRest()
		o.expectReplicas("wide", 0, before)
		o.expectReplicas("wide", 1, []int32{4, 3, 2})
		image := o.latestImage()
		g := image.ReplicaGroup(image.Topic("wide").Partitions[2].Group)
		o.expectReplicas("wide", 2, []int32{5, 4, 1})
		if g.Partitions != 28 {
			o.fail("the partitions with one list were not merged: %+v", g)
		}
	})
}

func TestABalanceSplitsGroupsAndIsFinal(t *testing.T) {
	withSpares(t, func(o *scenario, _ []*machine) {
		plan := o.startOperation(balancing(o))
		o.end(o.machines[o.up()[0].broker.View().Controller()-1])
		o.rounds(30)
		o.comeToRest()
		held := map[int32]int{}
		for _, g := range o.latestImage().ReplicaGroups() {
			for _, node := range g.Nodes() {
				held[node] += g.Partitions
			}
		}
		for _, load := range plan.After {
			if held[load.ID] != load.Replicas || load.Replicas < 18 || load.Replicas > 22 {
				o.fail("the brokers have %v replicas, and the plan was %+v", held, plan.After)
			}
		}
		p := o.progressOf(plan.Operation)
		if p.State != reassign.StateDone || p.BytesDone != p.Bytes || p.MovesDone != len(plan.Moves) {
			o.fail("got %+v", p)
		}
	})
}

func TestTheReplicationFactorOfOneTopicChanges(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		for _, factor := range []int{5, 1, 3} {
			o.startOperation(settingFactor(o, "main", factor))
			o.comeToRest()
			o.postToAll(o.main, 4)
			for index := range int32(4) {
				has, other := o.replicasOf("main", index), o.replicasOf("wide", index)
				if len(has) != factor || len(other) != 3 {
					o.fail("main-%d is on %v instead of %d brokers, and wide-%d is on %v", index, has, factor, index, other)
				}
			}
		}
		if again := o.startOperation(settingFactor(o, "main", 3)); again.Operation != 0 {
			o.fail("the same request gets %+v", again)
		}
	})
}

func TestNewPartitionsAvoidABrokerThatIsBeingRemoved(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		m[0].mayBeRefused = true
		o.drops = func(one *frame) bool { return one.to.id > 3 && one.data[1] == 1 && !one.isOfMetadata() }
		plan := o.startOperation(removing(o, 1))
		o.expectRefusal(moving(o, target("main", 0, 1)), metadata.ErrInvalidReplicaAssignment, "being removed")
		first := o.latestImage().NextReplicaGroup()
		late := o.create(m[1], replication.TopicSpec{
			ID: metadata.TopicID{8}, Name: "late", Partitions: 40, ReplicationFactor: 3,
		})
		for _, g := range o.latestImage().ReplicaGroups() {
			if g.ID >= first && slices.Contains(g.Nodes(), 1) {
				o.fail("the new group %+v is on broker 1", g)
			}
		}
		o.drops = nil
		o.until("the broker has been removed", func() bool { return o.hasEnded(plan.Operation) })
		o.wipe(m[0])
		m[0].mayBeRefused = false
		o.start(m[0])
		o.converge()
		o.postToAll(late.ID, 40)
	})
}
