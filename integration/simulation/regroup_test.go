package simulation

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

var (
	regroupSeed  = flag.String("regroup.seed", "", "the seeds of fleets with regroups to run, separated by commas")
	regroupSeeds = flag.Int("regroup.seeds", 0, "how many random seeds of fleets with regroups to run")
	regroupSteps = flag.Int("regroup.ops", 60, "operations per seed of fleets with regroups")
)

// Counters of regroups.
const (
	sealsMade        counter = "seals"
	groupsSplit      counter = "groups made by splits"
	groupsMerged     counter = "groups made by merges"
	groupsMoved      counter = "changes of members after a regroup"
	transactionsMade counter = "transactions"
	cutsInRegroups   counter = "power cuts armed for a regroup"
)

var regroups = exploration{
	test: "TestRegroups", flags: "regroup", history: historyOfRegroups, chunk: 4, fullOps: 60, meanSeeds: 6,
	minima: []minimum{
		{acked, 10, 0},
		{sealsMade, 3, 0},
		{groupsSplit, 1, 0},
		{groupsMerged, 1, 0},
		{cutsInRegroups, 1, 0},
		{transactionsMade, 2, 0},
	},
}

// TestRegroups explores random histories of fleets whose Raft groups are split and merged.
func TestRegroups(t *testing.T) {
	switch {
	case *regroupSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		regroups.runHere(t, *regroupSeed, *regroupSteps)
	case *regroupSeeds > 0:
		regroups.explore(t, randomSeeds(*regroupSeeds), *regroupSteps)
	default:
		t.Skip("run with -regroup.seeds or -regroup.seed; TestFewRegroups runs always")
	}
}

// TestFewRegroups runs the same few histories every time.
func TestFewRegroups(t *testing.T) {
	regroups.explore(t, firstSeeds(6), *regroupSteps)
}

// regrouper is a scenario with the checks and operations of regroups.
type regrouper struct {
	*scenario
	// shown has the leader epochs that each process has shown. Unlike a Raft group, a partition outlasts a regroup.
	shown   map[*brokers.Broker]map[partitionOf]raftgroup.Term
	highest map[partitionOf]raftgroup.Term
	counted map[metadata.ReplicaGroupID]bool

	inTransactions []*message
}

func newRegrouper(o *scenario) *regrouper {
	o.idleTrips = 1
	return &regrouper{
		scenario: o, shown: map[*brokers.Broker]map[partitionOf]raftgroup.Term{},
		highest: map[partitionOf]raftgroup.Term{}, counted: map[metadata.ReplicaGroupID]bool{},
	}
}

func historyOfRegroups(seed uint64, ops int) (totals, error) {
	o := newRegrouper(newScenario(seed))
	err := o.run(func() {
		o.scrubEvery = scrubInterval
		o.afterRound = func() { o.watch(); o.watchEpochs() }
		o.begin([]int{3, 3, 4, 4}[seed%4])
		o.afterRound = func() {
			o.watch()
			o.watchEpochs()
			if o.incident != nil && o.incident.faultFreeSince.IsZero() && o.oneIn(25) {
				o.sealSome()
			}
		}
		for range ops {
			o.step()
			o.totals[operations]++
			o.rounds(o.rng.IntN(4))
		}
		o.converge()
		for _, l := range o.inTransactions { // A data loss may have taken the commit marker.
			l.mayBeLost = l.mayBeLost || l.isInDoubt
		}
		o.finishAll()
		o.verifyRegroups()
	})
	o.totals[seedsRun]++
	return o.totals, err
}

// step runs one operation of a fleet, which may race with a regroup.
func (o *regrouper) step() {
	switch o.rng.IntN(16) {
	case 0:
		o.converge()
		o.cutSome()
		o.sealSome()
	case 1, 2:
		o.sealSome()
	case 3:
		o.moveOne()
	case 4, 5, 6:
		if o.clients < clientsMax {
			o.transact(o.rng.Int32N(4), o.rng.Int32N(4), func() {
				if o.oneIn(2) {
					o.sealSome()
				}
			})
		}
	}
	var choices []func(*scenario)
	for _, one := range fleetOps {
		choices = append(choices, slices.Repeat([]func(*scenario){one.do}, one.weight)...)
	}
	oneOf(o.rng, choices...)(o.scenario)
}

// transact schedules one ID in two partitions of the main topic in a transaction, and commits the later record
// first. Only that record may be delivered. between is called after each step.
func (o *regrouper) transact(first, second int32, between func()) *task {
	var pair [2]*message
	for i, index := range []int32{first, second} {
		pair[i] = &message{
			value: fmt.Sprint("r", len(o.messages), "."), topic: o.main, index: index, due: o.now.Add(farAhead),
			scheduleID: fmt.Sprint("x", len(o.inTransactions)/2),
		}
		o.messages, o.inTransactions = append(o.messages, pair[i]), append(o.inTransactions, pair[i])
	}
	return o.client(func() {
		producer := o.producerID()
		for i, l := range pair {
			raw := l.transactional(o.now, producer, batch.Sequence(map[bool]int{true: i}[first == second]))
			o.events++
			l.sent = o.events
			o.logf("sends %s in a transaction", l)
			o.insist(partitionOf{o.main, l.index}, func(p *partition.Partition) (*progress.Ack, error) {
				ctx, cancel := context.WithCancel(o.ctx())
				cancel()
				return p.Append(ctx, slices.Clone(raw), partition.AppendOptions{Transactional: true})
			})
			o.events++
			l.acked = o.events
			between()
		}
		for _, index := range []int32{second, first} {
			o.insist(partitionOf{o.main, index}, func(p *partition.Partition) (*progress.Ack, error) {
				return p.EndTransaction(producers.TxnMarker{ProducerID: producer, Commit: true})
			})
			between()
		}
		o.totals[transactionsMade]++
	})
}

func (l *message) transactional(now time.Time, producer batch.ProducerID, sequence batch.Sequence) batch.Batch {
	b := batch.NewBuilder(batch.BuilderOptions{
		BaseTimestamp: clock.ToMs(now), ProducerID: producer, BaseSequence: sequence, Attributes: batch.AttrTransactional,
	})
	err := b.Append(batch.RecordFields{TimestampMs: clock.ToMs(now), Value: []byte(l.value), Headers: []batch.Header{
		{Key: batch.HeaderScheduleTs, Value: fmt.Append(nil, l.due.UnixMilli())},
		{Key: batch.HeaderScheduleID, Value: []byte(l.scheduleID)},
	}})
	raw, buildErr := b.Build(nil)
	if err := errors.Join(err, buildErr); err != nil {
		panic(err)
	}
	return raw
}

// insist repeats a write until it is acknowledged. It gives up only if the topic is being deleted.
func (o *scenario) insist(
	at partitionOf, write func(p *partition.Partition) (*progress.Ack, error),
) (_ progress.AppendResult, isAcked bool) {
	for attempt := 1; ; attempt++ {
		var ack *progress.Ack
		var err error
		m := o.leaderOf(at.topic, at.index)
		survived := o.call(m, func(r *replication.Manager) {
			var p *partition.Partition
			if p, err = r.Partition(at.topic, at.index); err == nil {
				ack, err = write(p)
			}
			for i := 0; err == nil && !isDone(ack) && i < 40; i++ {
				err = o.await(m)
			}
		})
		if survived && err == nil && isDone(ack) {
			var result progress.AppendResult
			if result, err = ack.Result(); err == nil {
				return result, true
			}
		}
		isKind := func(kind error) bool { return errors.Is(err, kind) }
		if survived && err != nil && !isKind(partition.ErrReleasing) && !slices.ContainsFunc(retriable, isKind) {
			o.fail("a write to %s is refused: %w", at, err)
		}
		if _, isDeleting := o.deleted[at.topic]; isDeleting {
			return progress.AppendResult{}, false
		}
		if attempt%20 == 0 {
			o.logf("a write to %s still fails: %v", at, err)
		}
		for range 1 + o.rng.IntN(10) {
			_ = o.await(nil)
		}
	}
}

// cutSome lets some brokers lose power within the syncs of the next regroup.
func (o *regrouper) cutSome() {
	for _, m := range o.up() {
		if o.oneIn(2) {
			m.armCut(1+o.rng.IntN(40), otherPath, o.rng.Float64(), o.rng)
			o.totals[cutsInRegroups]++
		}
	}
}

// sealSome asks a random broker for a random split, merge or both. Half of the seals skip the checks of PlanSeal,
// which the view of a real controller may pass just before a fault.
func (o *regrouper) sealSome() {
	isChecked := o.oneIn(2)
	o.admin("seal", func(r *replication.Manager) error {
		_, err := r.Broker().Change(o.ctx(), func(image *metadata.Image) ([]metadata.Command, error) {
			seal := o.randomSeal(image)
			if seal == nil {
				return nil, nil
			}
			commands := []metadata.Command{{Seal: seal}}
			if isChecked {
				commands, _ = r.Broker().View().PlanSeal(image, seal.Sources, seal.Parts)
			}
			o.logf("plans the seal %+v: %v", *seal, len(commands) > 0)
			o.totals[sealsMade] += int64(len(commands))
			return commands, nil
		})
		return err
	}, func() {})
}

// randomSeal returns nil if the chosen Raft group cannot be sealed.
func (o *regrouper) randomSeal(image *metadata.Image) *metadata.Seal {
	main := image.TopicByID(o.main)
	if main == nil {
		return nil
	}
	first := image.ReplicaGroup(oneOf(o.rng, main.Partitions...).Group)
	seal := &metadata.Seal{Sources: []metadata.ReplicaGroupID{first.ID}}
	isValid := func(ids ...metadata.ReplicaGroupID) bool {
		_, _, err := metadata.Apply(image, metadata.Command{Seal: &metadata.Seal{Sources: ids}})
		return err == nil
	}
	if !isValid(first.ID) {
		return nil
	}
	for _, g := range image.ReplicaGroups() {
		if o.oneIn(4) && isValid(first.ID, g.ID) {
			seal.Sources = append(seal.Sources, g.ID)
		}
	}
	parts := make([]metadata.Part, o.rng.IntN(3))
	for _, t := range image.Topics() {
		for _, p := range t.Partitions {
			if i := o.rng.IntN(len(parts) + 1); i < len(parts) && slices.Contains(seal.Sources, p.Group) {
				parts[i].Partitions, parts[i].ReplicationFactor = append(parts[i].Partitions, p.Number), 3
			}
		}
	}
	seal.Parts = slices.DeleteFunc(parts, func(p metadata.Part) bool { return len(p.Partitions) == 0 })
	return seal
}

// moveOne starts to move the Raft group of a partition to random brokers, and lets the move race with the next
// operations or waits for its end.
func (o *regrouper) moveOne() {
	if len(o.machines) < 4 {
		return
	}
	o.converge()
	if o.oneIn(2) {
		o.sealSome()
		o.rounds(o.rng.IntN(3))
	}
	var target []int32
	for _, i := range o.rng.Perm(len(o.machines))[:3] {
		target = append(target, o.machines[i].id)
	}
	index := o.rng.Int32N(4)
	o.moveGroupOf(index, target, func() {
		if o.oneIn(20) {
			oneOf(o.rng, o.send, o.sendScheduleID, o.sendTwice, o.sealSome)()
		}
	})
	if len(o.groupOf(index).Origin) > 0 {
		o.totals[groupsMoved]++
	}
}

// groupOf returns the Raft group of a partition of the main topic, in the newest image of any broker.
func (o *scenario) groupOf(index int32) *metadata.ReplicaGroup {
	var newest *metadata.Image
	for _, m := range o.up() {
		if newest == nil || m.m.Image().Version() > newest.Version() {
			newest = m.m.Image()
		}
	}
	return newest.ReplicaGroup(newest.TopicByID(o.main).Partitions[index].Group)
}

// moveGroupOf stores an operation that moves the Raft group of a partition of the main topic, and waits for its end.
func (o *scenario) moveGroupOf(index int32, target []int32, eachRound func()) {
	var id metadata.OperationID
	at := o.up()[0]
	err := o.do(at, func() error {
		_, err := at.broker.Change(o.ctx(), func(image *metadata.Image) ([]metadata.Command, error) {
			id = image.NextOperation()
			move := metadata.Move{Group: image.TopicByID(o.main).Partitions[index].Group, To: target, ReplicationFactor: 3}
			return []metadata.Command{{SetOperation: &metadata.SetOperation{Operation: metadata.Operation{
				ID: id, Kind: metadata.OperationMove, Moves: []metadata.Move{move}, PlannedMoves: 1, StartedAt: 1,
			}}}}, nil
		})
		return err
	})
	o.logf("the group of main-%d moves to %v: %v", index, target, err)
	if err != nil {
		o.fail("start a move: %w", err)
	}
	o.until("the group has moved", func() bool {
		eachRound()
		op := at.m.Image().Operation(id)
		return op != nil && !op.IsRunning()
	})
}

// watchEpochs checks that no process lowers the leader epoch of a partition, and counts the new Raft groups.
func (o *regrouper) watchEpochs() {
	if o.incident != nil && o.incident.isRestoringAll {
		clear(o.highest) // No disk has the later epochs.
	}
	for _, m := range o.up() {
		if !m.broker.Serves() {
			continue
		}
		if o.shown[m.broker] == nil {
			o.shown[m.broker] = map[partitionOf]raftgroup.Term{}
		}
		v, shown := m.broker.View(), o.shown[m.broker]
		for t := range v.Image.EachTopic() {
			for i := range int32(len(t.Partitions)) {
				at, epoch := partitionOf{t.ID, i}, v.LeaderOf(t, i).Term
				if epoch < shown[at] {
					o.fail("broker %d shows epoch %d of %s-%d after epoch %d", m.id, epoch, t.Name, i, shown[at])
				}
				shown[at], o.highest[at] = epoch, max(epoch, o.highest[at])
			}
		}
		for _, g := range v.Image.ReplicaGroups() {
			if len(g.Origin) > 0 && !o.counted[g.ID] {
				o.counted[g.ID] = true
				o.totals[map[bool]counter{true: groupsMerged, false: groupsSplit}[len(g.Origin) > 1]]++
			}
		}
	}
}

// verifyRegroups checks in a converged fleet that clients accept the leaders, and that no Raft log is left over.
func (o *regrouper) verifyRegroups() {
	v := o.machines[0].broker.View()
	main := v.Image.TopicByID(o.main)
	for i := range int32(4) {
		if epoch := v.LeaderOf(main, i).Term; epoch < o.highest[partitionOf{o.main, i}] {
			o.fail("main-%d is led in epoch %d, and epoch %d was shown", i, epoch, o.highest[partitionOf{o.main, i}])
		}
	}
	for _, m := range o.machines {
		names, _ := m.fs.List(dataDir + "/" + datadir.Groups)
		for _, name := range names {
			if !slices.ContainsFunc(v.Image.ReplicaGroups(), func(g *metadata.ReplicaGroup) bool {
				return strings.HasPrefix(name+".", fmt.Sprint(g.ID, "."))
			}) {
				o.fail("broker %d still has the Raft log %s", m.id, name)
			}
		}
	}
}
