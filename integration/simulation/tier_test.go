package simulation

import (
	"context"
	"flag"
	"fmt"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

var (
	tierSeed  = flag.String("tier.seed", "", "the seeds of tiered fleets to run, separated by commas")
	tierSeeds = flag.Int("tier.seeds", 0, "how many random seeds of tiered fleets to run")
	tierSteps = flag.Int("tier.ops", 400, "operations per seed of tiered fleets")
)

// Counters of tiered fleets.
const (
	uploadsCommitted      counter = "uploads committed"
	frozenJobs            counter = "jobs frozen"
	refusedPuts           counter = "puts refused by a full store"
	lateRequests          counter = "late requests"
	lostResponses         counter = "responses of the store lost"
	startsAdvanced        counter = "earliest offsets advanced"
	remoteFetches         counter = "remote fetches from leaders"
	remoteFollowerFetches counter = "remote fetches from followers"
	remoteAborts          counter = "aborted remote batches"
	pagesVerified         counter = "pages verified"
)

var tieredFleets = exploration{
	test: "TestTieredClusters", flags: "tier", history: historyOfTiers, chunk: 5, fullOps: 400, meanSeeds: 4,
	minima: []minimum{
		{uploadsCommitted, 12, 4},
		{frozenJobs, 4, 0},
		{refusedPuts, 0.5, 0},
		{lateRequests, 0.5, 0},
		{lostResponses, 0.5, 0},
		{startsAdvanced, 2, 0},
		{remoteFetches, 50, 0},
		{remoteFollowerFetches, 50, 0},
		{remoteAborts, 10, 0},
		{pagesVerified, 3, 0},
		{powerCuts, 2, 0},
		{lostDisks, 0.2, 0},
		{sealsMade, 1, 0},
		{deliveries, 2, 0},
	},
}

// TestTieredClusters explores random histories of fleets with a tiered topic and a faulty store.
func TestTieredClusters(t *testing.T) {
	switch {
	case *tierSeed != "":
		defer debug.SetGCPercent(debug.SetGCPercent(400))
		tieredFleets.runHere(t, *tierSeed, *tierSteps)
	case *tierSeeds > 0:
		tieredFleets.explore(t, randomSeeds(*tierSeeds), *tierSteps)
	default:
		t.Skip("run with -tier.seeds or -tier.seed; TestFewTieredClusters runs fixed seeds")
	}
}

// TestFewTieredClusters runs the same few histories every time.
func TestFewTieredClusters(t *testing.T) {
	seeds.Long(t)
	tieredFleets.explore(t, append(firstSeeds(4), 6072374781365717331), *tierSteps) // a late upload
}

var tierOps = []op[*tiering]{
	{"write", 30, (*tiering).writeSome},
	{"transact", 12, (*tiering).transactSome},
	{"send", 24, func(d *tiering) { oneOf(d.rng, d.send, d.send, d.sendScheduleID, d.sendTwice)() }},
	{"upload", 50, func(d *tiering) { d.onReplicas(func(m *machine, i int32) { d.upload(m, i, d.someStep()) }) }},
	{"collect", 24, func(d *tiering) { d.onReplicas(func(m *machine, i int32) { d.collect(m, i, d.someStep()) }) }},
	{"retain", 16, func(d *tiering) { d.onReplicas(func(m *machine, i int32) { d.retain(m, i) }) }},
	{"delete records", 4, (*tiering).deleteSome},
	{"check", 16, func(d *tiering) { d.onReplicas(d.checkReplica) }},
	{"disturb the store", 10, (*tiering).disturbStore},
	{"inject a fault", 7, (*tiering).injectFault},
	{"cut links", 4, (*tiering).cutLinks},
	{"transfer", 4, func(d *tiering) { d.transfer(d.someIndex(), oneOf(d.rng, d.machines...)) }},
	{"wait", 3, func(d *tiering) { d.rounds(25) }},
	{"start", 12, (*tiering).startOne},
	{"clear faults", 8, (*tiering).clearFaults},
	{"lose a replica", 1, (*tiering).loseReplica},
	{"regroup", 3, (*tiering).sealSome},
	{"move", 1, (*tiering).moveOne},
}

func historyOfTiers(seed uint64, ops int) (totals, error) {
	d := newTiering(seed)
	var choices []func(*tiering)
	for _, one := range tierOps {
		choices = append(choices, slices.Repeat([]func(*tiering){one.do}, one.weight)...)
	}
	err := d.run(func() {
		d.begin(3 + int(seed%2))
		d.enable(
			fmt.Sprint("local.retention.bytes=", oneOf(d.rng, 0, 0, 20_000)),
			fmt.Sprint("local.retention.ms=", oneOf(d.rng, -2, 2000)),
			oneOf(d.rng, "retention.bytes=-1", "retention.bytes=70000", "retention.ms=30000"),
		)
		d.isHasty = true
		for range ops {
			oneOf(d.rng, choices...)(d)
			d.totals[operations]++
			d.rounds(d.rng.IntN(3))
		}
		d.finishTiers()
	})
	d.totals[seedsRun]++
	return d.totals, err
}

func (d *tiering) finishTiers() {
	d.isHasty, d.isDown, d.isFull, d.isFlaky = false, false, false, false
	d.converge()
	for len(d.jobs) > 0 {
		d.thaw(d.jobs[0])
	}
	d.deliverLate()
	d.passTime(farAhead + time.Hour)
	d.rounds(lostCallRounds)
	d.converge()
	for i := range d.models {
		d.verifyTier(int32(i))
	}
	d.verifyMessages(d.committedValues(), d.latestImage())
}

// someIndex prefers one partition, so that its operations overlap.
func (d *tiering) someIndex() int32 { return oneOf[int32](d.rng, 0, 0, 0, 0, 0, 1, 1, 2) }

// someStep returns where a job freezes. Half of the jobs do not.
func (d *tiering) someStep() int { return d.rng.IntN(28) - 14 }

// onReplicas includes deposed leaders and followers. It skips some frozen jobs, which so outlast several faults.
func (d *tiering) onReplicas(do func(m *machine, index int32)) {
	index := d.someIndex()
	for _, m := range d.machines {
		p := d.replicaOn(m, index)
		if !slices.ContainsFunc(d.jobs, func(j *tierJob) bool { return j.p == p }) || p.IsLeader() || d.oneIn(6) {
			do(m, index)
		}
	}
}

func (d *tiering) writeSome() {
	if d.clients < clientsMax {
		d.postBulk(d.someIndex(), 1+d.rng.IntN(6), oneOf(d.rng, 500, 3000, 3000, 7500))
	}
}

// transactSome starts a transaction of scheduled records, or one of bulk batches that may be aborted.
func (d *tiering) transactSome() {
	if d.clients >= clientsMax {
		return
	}
	at := partitionOf{d.main, d.someIndex()}
	if d.oneIn(5) {
		d.transact(at.index, d.someIndex(), func() {})
		return
	}
	d.client(func() {
		options := batch.BuilderOptions{ProducerID: d.producerID(), Attributes: batch.AttrTransactional}
		d.aborts[options.ProducerID] = !d.oneIn(3)
		for range 1 + d.rng.IntN(3) {
			d.insist(at, func(p *partition.Partition) (*progress.Ack, error) {
				ctx, cancel := context.WithCancel(d.ctx())
				cancel()
				return p.Append(ctx, bulkBatch(d.now, options, 2000), partition.AppendOptions{Transactional: true})
			})
			options.BaseSequence += bulkRecords
			for range d.rng.IntN(12) {
				_ = d.await(nil)
			}
		}
		d.insist(at, func(p *partition.Partition) (*progress.Ack, error) {
			return p.EndTransaction(producers.TxnMarker{ProducerID: options.ProducerID, Commit: !d.aborts[options.ProducerID]})
		})
		d.totals[transactionsMade]++
	})
}

func (d *tiering) deleteSome() {
	index := d.someIndex()
	if m, l := d.leader(index), &d.models[index]; m != nil {
		visible := float64(l.end() - l.earliest)
		d.deleteRecords(m, index, l.earliest+batch.Offset(visible*oneOf(d.rng, 0.1, 0.1, 0.3, 0.5, 0.9, 1)))
	}
}

func (d *tiering) disturbStore() {
	d.isDown, d.isFull, d.isFlaky = d.oneIn(8), d.oneIn(8), d.oneIn(3)
	d.logf("the store is down: %v, full: %v, flaky: %v", d.isDown, d.isFull, d.isFlaky)
	if d.oneIn(2) {
		d.deliverLate()
	}
}

func (d *tiering) deliverLate() {
	for _, do := range d.late {
		_ = do() // Nobody waits for the response.
	}
	d.late = nil
}

// transfer asks the leader of a partition to hand over to a machine.
func (d *tiering) transfer(index int32, to *machine) {
	if from := d.leader(index); from != nil && from != to && to.isUp() {
		g := d.groupOf(index)
		if next, ok := g.MemberOn(to.id); ok && from.broker.Member(g.ID) != nil {
			id := raftgroup.MemberID(next.Incarnation)*10_000_000_000 + raftgroup.MemberID(to.id)
			from.broker.Member(g.ID).Group().TransferLeadership(id)
		}
	}
}
