package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// deleteDelayRounds is how long garbage stays in the store. Most faults last longer.
const deleteDelayRounds = 3

// tiering is a fleet whose main topic is tiered.
type tiering struct {
	*regrouper
	*faultyStore
	models [4]tieredLog
	// foreign has the machines that live in another history than the models.
	foreign []*machine
	aborts  map[batch.ProducerID]bool // Each producer has one transaction.
	// isHasty lets some jobs stop waiting before their proposal is committed.
	isHasty bool
}

// faultyStore is the remote storage of a fleet.
type faultyStore struct {
	store                   tiertest.Store
	isDown, isFull, isFlaky bool
	late                    []func() error // requests that have failed, and can still arrive
	jobs                    []*tierJob     // the unfinished ones
}

// tierJob is background work on one replica. It can be frozen only in a request to the store, where it holds no lock.
type tierJob struct {
	*task
	m     *machine
	p     *partition.Partition
	index int32
	kind  string
	// freezeIn counts down before and after each request. The job freezes when it reaches 0.
	freezeIn int
	isFrozen bool
	err      error
}

func newTiering(seed uint64) *tiering {
	d := &tiering{
		regrouper: newRegrouper(newScenario(seed)), faultyStore: &faultyStore{}, aborts: map[batch.ProducerID]bool{},
	}
	d.remote = tier.Config{
		Open: d.store.Open, DeleteDelay: deleteDelayRounds * roundTime,
		Sizes: tier.Sizes{ObjectBytes: 7 << 10, BlockBytes: 2 << 10, PageObjects: 3},
	}
	d.store.SetHook(d.serve)
	d.afterRound = d.watchTiers
	return d
}

// serve is the hook of the store. Only an outage affects the requests that belong to no job.
func (d *tiering) serve(_ context.Context, op, _ string, do func() error) error {
	var j *tierJob
	if i := slices.IndexFunc(d.jobs, func(j *tierJob) bool { return j.task == d.running }); i >= 0 {
		j = d.jobs[i]
	}
	switch err := d.freezeIfDue(j); {
	case err != nil:
		return err
	case d.isDown:
		return tiertest.ErrDown
	case j == nil:
		return do()
	case d.isFull && op == "put":
		d.totals[refusedPuts]++
		return objectstore.ErrFull
	case d.isFlaky && (op == "put" || op == "delete") && d.oneIn(12):
		d.totals[lateRequests]++
		d.late = append(d.late, do)
		return context.DeadlineExceeded
	case d.isFlaky && d.oneIn(20):
		d.totals[lostResponses]++
		_ = do()
		return context.DeadlineExceeded
	}
	return errors.Join(do(), d.freezeIfDue(j))
}

func (d *tiering) freezeIfDue(j *tierJob) error {
	if j == nil {
		return nil
	}
	j.freezeIn--
	if j.freezeIn != 0 && j.m.isLive() {
		return nil
	}
	d.totals[frozenJobs]++
	j.isFrozen = true
	return d.await(j.m)
}

// replicaOn returns a partition of the main topic, or nil.
func (d *tiering) replicaOn(m *machine, index int32) *partition.Partition {
	if !m.isLive() || m.m == nil || slices.Contains(d.foreign, m) {
		return nil
	}
	if p, err := m.m.Partition(d.main, index); err == nil {
		return p
	}
	return nil
}

// leader returns the machine that leads a partition in the highest epoch, or nil.
func (d *tiering) leader(index int32) (leader *machine) {
	epoch := batch.NoLeaderEpoch
	for _, m := range d.machines {
		if p := d.replicaOn(m, index); p != nil && p.IsLeader() && p.LeaderEpoch() > epoch {
			leader, epoch = m, p.LeaderEpoch()
		}
	}
	return leader
}

// runJob runs a job until it ends or freezes. As in a server, a replica has one job of each kind, so a frozen one
// continues instead. It returns nil if the machine cannot run the job.
func (d *tiering) runJob(m *machine, index int32, kind string, freezeIn int, do func(*tierJob) error) *tierJob {
	j := &tierJob{m: m, p: d.replicaOn(m, index), index: index, kind: kind, freezeIn: freezeIn}
	if j.p == nil || j.p.Remote() == nil || !m.isResponsive() {
		return nil
	}
	if i := slices.IndexFunc(d.jobs, func(old *tierJob) bool { return old.p == j.p && old.kind == kind }); i >= 0 {
		return d.thaw(d.jobs[i])
	}
	j.task = d.spawn(m, func() {
		j.err = d.await(m)
		if j.err == nil {
			j.err = do(j)
		}
		d.jobs = slices.DeleteFunc(d.jobs, func(other *tierJob) bool { return other == j })
	})
	j.isStalled, d.jobs = true, append(d.jobs, j)
	return d.thaw(j)
}

// thaw continues a job. While the job waits for a commit, it holds a lock for which no other task could wait. So only
// the brokers run, and its own gets no metadata, which might close the partition.
func (d *tiering) thaw(j *tierJob) *tierJob {
	var held []frame
	d.delays = func(one frame) bool {
		isHeld := one.to == j.m && one.isOfMetadata()
		if isHeld {
			held = append(held, one)
		}
		return isHeld
	}
	d.fleet.step(j.m)
	for j.isFrozen = false; !j.isDone && !j.isFrozen; {
		d.watchTiers()
		d.resume(j.task)
		switch {
		case j.isDone || j.isFrozen:
		case d.isHasty && d.oneIn(6):
			d.exchange(d.rng.IntN(3))
		default:
			d.exchange(50)
		}
	}
	d.delays, d.network = nil, append(held, d.network...)
	s := stateOf(j.p)
	d.logf("%s of %s on broker %d: frozen %v, %v; remote %d-%d under %.16s, local from %d", j.kind, j.p.Name(), j.m.id,
		j.isFrozen, j.err, s.Start, s.End, s.Root, j.p.LocalStart())
	d.watchTiers()
	return j
}

func stateOf(p *partition.Partition) tier.State {
	status, _ := p.RemoteStatus()
	return status.State
}

func (d *tiering) upload(m *machine, index int32, freezeIn int) *tierJob {
	return d.runJob(m, index, "upload", freezeIn, func(j *tierJob) error {
		hasCommitted, err := j.p.Remote().Upload(d.ctx())
		if hasCommitted {
			d.totals[uploadsCommitted]++
		}
		return err
	})
}

func (d *tiering) collect(m *machine, index int32, freezeIn int) *tierJob {
	return d.runJob(m, index, "collection", freezeIn, func(j *tierJob) error { return j.p.Remote().Collect(d.ctx()) })
}

func (d *tiering) retain(m *machine, index int32) *tierJob {
	return d.runJob(m, index, "retention", 0, func(j *tierJob) error {
		d.allowRetention(j.p, index)
		return j.p.EnforceRetention(0, nil)
	})
}

func (d *tiering) deleteRecords(m *machine, index int32, before batch.Offset) *tierJob {
	l := &d.models[index]
	l.deletable = max(l.deletable, before)
	return d.runJob(m, index, fmt.Sprint("deletion before ", before), 0, func(j *tierJob) error {
		_, err := j.p.DeleteRecords(d.ctx(), before)
		if err == nil && j.p.LogStart() < before {
			d.fail("%s starts at %d after a deletion before %d", j.p.Name(), j.p.LogStart(), before)
		}
		return err
	})
}

func (d *tiering) must(j *tierJob) {
	if j == nil || j.err != nil || !j.isDone {
		d.fail("a job has not succeeded: %+v", j)
	}
}

// awaitLeader returns the leader of a partition once it knows the configs.
func (d *tiering) awaitLeader(index int32) (m *machine) {
	d.until("the partition has a leader", func() bool {
		m = d.leader(index)
		return m != nil && m.isResponsive() && (m.broker == nil || m.broker.Serves())
	})
	return m
}

// uploadAll uploads what is due, and lets all replicas apply local retention.
func (d *tiering) uploadAll(index int32) {
	for before := int64(-1); before != d.totals[uploadsCommitted]; {
		before = d.totals[uploadsCommitted]
		d.must(d.upload(d.awaitLeader(index), index, 0))
	}
	d.rounds(2)
	for _, m := range d.machines {
		d.checkpoint(m, index)
	}
}

func (d *tiering) checkpoint(m *machine, index int32) *tierJob {
	return d.runJob(m, index, "checkpoint", 0, func(j *tierJob) error { return j.p.Checkpoint(nil) })
}

// collectAll selects the garbage, and deletes it after the delay.
func (d *tiering) collectAll(index int32) {
	d.must(d.collect(d.awaitLeader(index), index, 0))
	d.rounds(deleteDelayRounds)
	d.must(d.collect(d.awaitLeader(index), index, 0))
}

// trySet changes configs of the main topic, which are given as name=value.
func (d *tiering) trySet(m *machine, pairs ...string) error {
	set := map[string]*string{}
	for _, pair := range pairs {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = &value
	}
	d.logf("sets %v", pairs)
	defer d.rounds(2)
	return d.do(m, func() error { return m.m.SetConfigs(d.main, set) })
}

func (d *tiering) set(pairs ...string) {
	if err := d.trySet(d.machines[0], pairs...); err != nil {
		d.fail("set %v: %w", pairs, err)
	}
}

// enable makes the main topic keep only one small segment locally, unless pairs say otherwise.
func (d *tiering) enable(pairs ...string) {
	d.set(append([]string{"remote.storage.enable=true", "internal.segment.bytes=16384", "local.retention.bytes=0"},
		pairs...)...)
}

// bulkRecords is the number of records in a bulk batch, so that a deletion can end inside it.
const bulkRecords = 3

func bulkBatch(now time.Time, options batch.BuilderOptions, bytes int) batch.Batch {
	options.BaseTimestamp = clock.ToMs(now)
	b := batch.NewBuilder(options)
	var err error
	for range bulkRecords {
		r := batch.RecordFields{TimestampMs: clock.ToMs(now), Key: make([]byte, bytes/bulkRecords)}
		err = errors.Join(err, b.Append(r))
	}
	raw, buildErr := b.Build(nil)
	if err := errors.Join(err, buildErr); err != nil {
		panic(err)
	}
	return raw
}

// postBulk starts a client that writes batches without a producer ID.
func (d *tiering) postBulk(index int32, batches, bytes int) *task {
	return d.client(func() {
		for range batches {
			l := &message{topic: d.main, index: index, value: "a bulk batch"}
			for !d.offerTo(d.leader(index), l, bulkBatch(d.now, batch.BuilderOptions{}.NoProducer(), bytes)) {
				_ = d.await(nil)
			}
		}
	})
}

// write adds batches of which two fill an object, and five a segment.
func (d *tiering) write(index int32, batches int) {
	d.finish("the batches are acknowledged", d.postBulk(index, batches, 3000))
}
