package simulation

import (
	"errors"
	"flag"
	"runtime/debug"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

var (
	reassignSeed  = flag.String("reassign.seed", "", "the seeds of fleets with operators' requests, separated by commas")
	reassignSeeds = flag.Int("reassign.seeds", 0, "how many random seeds of fleets with operators' requests to run")
	reassignSteps = flag.Int("reassign.ops", 50, "operations per seed of fleets with operators' requests")
)

// Counters of operators' requests.
const (
	operationsStarted   counter = "operations started"
	operationsCancelled counter = "operations cancelled"
	targetsChecked      counter = "targets checked"
	brokersReplaced     counter = "brokers removed and added again"
)

var reassignments = exploration{
	test: "TestReassignments", flags: "reassign", history: historyOfReassignments, chunk: 3, fullOps: 50, meanSeeds: 6,
	minima: []minimum{
		{acked, 10, 0},
		{operationsStarted, 2, 0},
		{operationsCancelled, 0.3, 0},
		{targetsChecked, 0.5, 0},
		{brokersReplaced, 0.3, 0},
	},
}

// TestReassignments explores random histories in which operators move replicas while brokers fail.
func TestReassignments(t *testing.T) {
	switch {
	case *reassignSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		reassignments.runHere(t, *reassignSeed, *reassignSteps)
	case *reassignSeeds > 0:
		reassignments.explore(t, randomSeeds(*reassignSeeds), *reassignSteps)
	default:
		t.Skip("run with -reassign.seeds or -reassign.seed; TestFewReassignments runs always")
	}
}

// TestFewReassignments runs the same few histories every time.
func TestFewReassignments(t *testing.T) {
	reassignments.explore(t, firstSeeds(6), *reassignSteps)
}

func historyOfReassignments(seed uint64, ops int) (totals, error) {
	o := newScenario(seed)
	err := o.run(func() {
		o.afterRound = o.watch
		o.begin(4 + int(seed%2))
		for range ops {
			if o.oneIn(4) {
				oneOf(o.rng, o.requestAnything, o.requestAnything, o.requestAndCancel, o.moveAndCheck, o.removeAndAdd)()
			}
			o.disturb()
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		o.comeToRest()
		o.finishAll()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// disturb runs one operation of a fleet that does not wait for the fleet to converge.
func (o *scenario) disturb() {
	oneOf(o.rng, o.send, o.send, o.send, o.sendScheduleID, o.sendScheduleID, o.sendTwice, o.checkOneBroker, o.injectFault,
		o.startOne, oneOf(o.rng, o.makeTopic, o.deleteTopic, o.grow), oneOf(o.rng, o.cutLinks, o.clearFaults))()
}

// randomTargets returns new brokers for some partitions of the main topic.
func (o *scenario) randomTargets() (targets []reassign.Target) {
	for _, index := range o.rng.Perm(4)[:1+o.rng.IntN(4)] {
		target := reassign.Target{Topic: "main", Index: int32(index)}
		for _, i := range o.rng.Perm(len(o.machines))[:oneOf(o.rng, 3, 3, 3, 3, 3, 4)] {
			target.Replicas = append(target.Replicas, o.machines[i].id)
		}
		if len(targets) > 0 && o.oneIn(2) {
			target.Replicas = targets[0].Replicas
		}
		targets = append(targets, target)
	}
	return targets
}

// requestAnything sends a random request to a random broker, and does not wait for the operation.
func (o *scenario) requestAnything() {
	targets, kind, factor := o.randomTargets(), o.rng.IntN(6), oneOf(o.rng, 3, 4)
	o.admin("reassign", func(r *replication.Manager) (err error) {
		switch s := r.Reassigner(); kind {
		case 0:
			_, err = s.Balance(o.ctx(), false)
		case 1:
			_, err = s.SetReplicationFactor(o.ctx(), "main", factor, false)
		case 2:
			targets[0].Replicas = nil
			fallthrough
		default:
			_, err = s.Reassign(o.ctx(), targets, true)
		}
		o.logf("request %d with %v: %v", kind, targets, err)
		return err
	}, func() { o.totals[operationsStarted]++ })
}

// requestAndCancel cancels all operations within the few rounds that a new one takes.
func (o *scenario) requestAndCancel() {
	o.converge()
	o.requestAnything()
	o.rounds(1 + o.rng.IntN(8))
	o.admin("cancel", func(r *replication.Manager) error {
		_, err := r.Reassigner().Cancel(o.ctx(), 0)
		return err
	}, func() { o.totals[operationsCancelled]++ })
}

// startOperation sends a request to a running broker of a converged fleet, and returns the plan.
func (o *scenario) startOperation(request func(s *reassign.Service) (*reassign.Plan, error)) (plan *reassign.Plan) {
	if err := o.tryOperation(func(s *reassign.Service) (err error) { plan, err = request(s); return err }); err != nil {
		o.fail("the request is refused: %w", err)
	}
	o.logf("operation %d (%s) starts with %d moves", plan.Operation, plan.Kind, len(plan.Moves))
	o.totals[operationsStarted]++
	return plan
}

func (o *scenario) tryOperation(request func(s *reassign.Service) error) error {
	m := oneOf(o.rng, o.up()...)
	return o.do(m, func() error { return request(m.m.Reassigner()) })
}

// latestImage returns the newest image of any running broker.
func (o *scenario) latestImage() (image *metadata.Image) {
	for _, m := range o.up() {
		if image == nil || m.m.Image().Version() > image.Version() {
			image = m.m.Image()
		}
	}
	return image
}

func (o *scenario) hasEnded(id metadata.OperationID) bool {
	image := o.latestImage()
	return id == 0 || image != nil && image.Operation(id) != nil && !image.Operation(id).IsRunning()
}

// comeToRest waits until all operations have ended and their temporary groups are gone.
func (o *scenario) comeToRest() {
	o.converge()
	o.until("the operations have ended", func() bool {
		if len(o.up()) < len(o.machines) && slices.ContainsFunc(o.machines, func(m *machine) bool { return !m.isRunning }) {
			o.clearFaults()
		}
		image := o.latestImage()
		return image != nil && !slices.ContainsFunc(image.Operations(), (*metadata.Operation).IsRunning) &&
			!slices.ContainsFunc(image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
				return g.IsTemporary || g.IsChanging() || image.IsSealed(g.ID)
			})
	})
	o.converge()
}

func (o *scenario) replicasOf(topic string, index int32) []int32 {
	image := o.latestImage()
	return image.ReplicaGroup(image.Topic(topic).Partitions[index].Group).Nodes()
}

// moveAndCheck moves partitions amid faults, and checks that they arrive.
func (o *scenario) moveAndCheck() {
	o.comeToRest()
	targets := o.randomTargets()
	o.startOperation(func(s *reassign.Service) (*reassign.Plan, error) { return s.Move(o.ctx(), targets, false) })
	for range 6 {
		o.disturb()
		o.rounds(o.rng.IntN(4))
	}
	o.comeToRest()
	for _, target := range targets {
		if has := o.replicasOf("main", target.Index); !slices.Equal(has, target.Replicas) {
			o.fail("%s is on %v, and was moved to %v", target.TopicPartition, has, target.Replicas)
		}
		o.totals[targetsChecked]++
	}
}

// removeAndAdd removes a live or dead broker amid faults, and then lets its machine join with an empty disk.
func (o *scenario) removeAndAdd() {
	o.comeToRest()
	m, isDead := oneOf(o.rng, o.machines...), o.oneIn(2)
	if isDead {
		o.end(m)
	}
	var plan *reassign.Plan
	err := o.tryOperation(func(s *reassign.Service) (err error) {
		plan, err = s.Remove(o.ctx(), []int32{m.id}, false)
		return err
	})
	o.logf("broker %d is to be removed: %v", m.id, err)
	if errors.Is(err, reassign.ErrRefused) {
		return // A topic has a replica on every broker.
	} else if err != nil {
		o.fail("the removal is refused: %w", err)
	}
	m.mayBeRefused = true
	for range 6 {
		o.disturb()
		o.rounds(o.rng.IntN(4))
	}
	o.clearFaults()
	if isDead {
		o.end(m)
	}
	o.until("the broker has been removed", func() bool {
		for _, other := range o.machines {
			if other != m && !other.isRunning {
				o.restart(other)
			}
		}
		return o.hasEnded(plan.Operation)
	})
	if image := o.latestImage(); image.Broker(m.id) != nil || image.Operation(plan.Operation).IsCancelled {
		o.fail("broker %d is still registered after %+v", m.id, image.Operation(plan.Operation))
	}
	o.wipe(m)
	m.mayBeRefused = false
	o.start(m)
	o.converge()
	o.totals[brokersReplaced]++
}
