package simulation

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

func inRacks(t *testing.T, history func(o *scenario)) {
	t.Helper()
	inScenario(t, func(o *scenario) {
		o.afterRound = o.checkVotersAreListed
		history(o)
	})
}

func (o *scenario) expectVoters(want ...int32) {
	o.until("the voters have been exchanged", func() bool {
		return !o.isDemoting() && slices.Equal(slices.Sorted(slices.Values(o.voters().Nodes())), want)
	})
}

func (o *scenario) expectWarning(plan *reassign.Plan, text string) {
	if !strings.Contains(strings.Join(plan.Warnings, "\n"), text) {
		o.fail("the plan warns %q, want %q", plan.Warnings, text)
	}
}

func TestANewClusterOutlivesItsLargestRack(t *testing.T) {
	for layout, voters := range map[string]int{"aabc": 3, "aaabc": 3, "aabbc": 5, "aaabbcc": 5} {
		t.Run(layout, func(t *testing.T) {
			inRacks(t, func(o *scenario) {
				o.bootstrapInRacks(layout)
				if len(o.voters().Members) != voters || o.checkExposures() > 0 {
					o.fail("the voters are %+v, and %d groups depend on one rack", o.voters(), o.checkExposures())
				}
				o.loseRack("a")
			})
		})
	}
}

func TestAGrownClusterOutlivesEachRackAfterABalance(t *testing.T) {
	inRacks(t, func(o *scenario) {
		o.growInRacks("aabc")
		o.expectVoters(1, 3, 4)
		if o.checkExposures() == 0 {
			o.fail("no partition depends on rack a before the balance")
		}
		o.carryOut(balancing(o))
		for _, rack := range []string{"a", "b", "c"} {
			o.loseRack(rack)
		}
	})
}

// A voter that cannot be demoted yet must stay listed, and the exchange must be undone if its successor is gone.
func TestAnExchangeOfVotersIsUndoneIfTheNewVoterDies(t *testing.T) {
	inRacks(t, func(o *scenario) {
		o.growInRacks("aabb")
		m := o.machines[3]
		o.drops = func(one *frame) bool { return one.to == m && one.isOfMetadata() }
		o.stop(o.machines[2])
		o.rounds(120) // Broker 4 sends heartbeats, and falls behind.
		o.machines[2].flags.Rack = "c"
		o.start(o.machines[2])
		o.until("the exchange has begun", o.isDemoting)
		o.rounds(30)
		if !o.isDemoting() {
			o.fail("the exchange has ended without broker 4: %+v", o.voters())
		}
		o.end(m)
		o.expectVoters(1, 2, 3)
		o.converge()
		o.expectVoters(1, 3, 4)
	})
}

func TestARemovalLeavesNoRackWithHalfOfTheVoters(t *testing.T) {
	inRacks(t, func(o *scenario) {
		o.bootstrapInRacks("aabcb")
		m := o.machines[4]
		m.mayBeRefused = true
		if plan := o.carryOut(removing(o, 5)); len(plan.Warnings) > 0 || len(o.voters().Members) != 3 {
			o.fail("the plan warns %q, and leaves the voters %+v", plan.Warnings, o.voters())
		}
		o.end(m)
		o.machines = o.machines[:4]
		o.loseRack("a")
	})
}

func TestRemovingTheOnlyBrokerOfARackIsReported(t *testing.T) {
	inRacks(t, func(o *scenario) {
		o.bootstrapInRacks("aabc")
		m := o.machines[3]
		m.mayBeRefused = true
		plan := o.carryOut(removing(o, 4))
		o.expectWarning(plan, "replicas of 4 partitions into one rack, so they go offline if rack a fails")
		o.expectWarning(plan, "fewer than three racks remain")
		o.end(m)
		o.machines = o.machines[:3]
		o.converge()
		if r := o.machines[0].m.ClusterReport(); o.checkExposures() == 0 || r.RackRemoval == nil {
			o.fail("health reports %+v and %+v", r.Exposures, r.RackRemoval)
		}
	})
}

func TestPlansThatDoNotFitAreRefused(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		const text = "broker 4 would get"
		m[3].disk.SetFree(2 << 10)
		m[4].disk.SetFree(2 << 10)
		o.expectRefusal(removing(o, 1, 5), reassign.ErrRefused, text)
		o.expectRefusal(moving(o, target("main", 0, 4, 2, 1)), reassign.ErrRefused, text)
		o.expectRefusal(settingFactor(o, "wide", 5), reassign.ErrRefused, text)
		if plan := o.startOperation(func(s *reassign.Service) (*reassign.Plan, error) {
			return s.Balance(o.ctx(), true)
		}); plan.Bytes > 0 {
			o.fail("the balance copies to full disks: %+v", plan.Moves)
		} else {
			o.expectWarning(plan, "too little free space on brokers 4")
		}

		m[4].disk.SetFree(-1)
		var errs []error
		err := o.tryOperation(func(s *reassign.Service) (err error) {
			errs, err = s.Reassign(o.ctx(), []reassign.Target{target("main", 0, 4, 2, 1), target("main", 1, 5, 2, 1)}, true)
			return err
		})
		if err != nil || !errors.Is(errs[0], reassign.ErrRefused) || errs[1] != nil {
			o.fail("Kafka's request gets %v and %v", errs, err)
		}
		m[3].disk.SetFree(-1)
		o.comeToRest()
		o.expectReplicas("main", 1, []int32{5, 2, 1})
		if slices.Contains(o.replicasOf("main", 0), 4) || o.countLogged("free_after") == 0 {
			o.fail("main-0 is on %v, or the plan was not logged", o.replicasOf("main", 0))
		}
	})
}

func TestAPlanThatFreesAFullDiskIsAccepted(t *testing.T) {
	withSpares(t, func(o *scenario, m []*machine) {
		m[2].disk.SetFree(0)
		defer m[2].disk.SetFree(-1)
		targets := []reassign.Target{target("wide", 0, 4, 2, 1), target("wide", 1, 3, 5, 1)}
		for _, request := range []func(s *reassign.Service) (*reassign.Plan, error){
			func(s *reassign.Service) (*reassign.Plan, error) { return s.Move(o.ctx(), targets, true) },
			func(s *reassign.Service) (*reassign.Plan, error) { return s.Remove(o.ctx(), []int32{3}, true) },
			func(s *reassign.Service) (*reassign.Plan, error) { return s.Balance(o.ctx(), true) },
		} {
			if plan := o.startOperation(request); plan.Disks[3].FreeAfter <= plan.Disks[3].FreeBefore {
				o.fail("the %s leaves the full disk at %+v", plan.Kind, plan.Disks[3])
			}
		}
	})
}

// The leader's metadata can be older than its Raft log, so it may promote a voter that has been dropped.
func TestAVoterThatTheMetadataLacksIsListedAndDemoted(t *testing.T) {
	inScenario(t, func(o *scenario) {
		o.bootstrapInRacks("abcab")
		m, g := o.machines[0], *o.voters()
		g.Members = slices.DeleteFunc(slices.Clone(g.Members), func(one metadata.Member) bool { return one.Node == 5 })
		err := o.do(m, func() error {
			_, err := m.broker.Change(o.ctx(), func(*metadata.Image) ([]metadata.Command, error) {
				return []metadata.Command{{SetReplicaGroups: &metadata.SetReplicaGroups{Groups: []metadata.ReplicaGroup{g}}}}, nil
			})
			return err
		})
		if err != nil {
			o.fail("drop a voter: %w", err)
		}
		o.rounds(60)
		o.converge()
		o.checkVotersAreListed()
		o.expectVoters(1, 2, 3, 4, 5)
	})
}
