package ids

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	topic = "jobs"
	// The topic has partitions, except in TestRealDirectories, where it grows to partitionsMax.
	partitions, partitionsMax = 3, 12
	// requestMax is how long a client waits for one response.
	requestMax = 5 * time.Second
	// quietTime is how long a healthy site may work on a request whose client has left.
	quietTime = 10 * time.Second
	lockTime  = 3 * time.Second
	// The load lasts for loadTime. On a busy machine it goes on until enough operations have been
	// acknowledged, and each further fault waits for acksBetweenFaults of them.
	loadTime, loadTimeMax = 20 * time.Second, 8 * time.Minute
	putsMin, cancelsMin   = 150, 40
	acksBetweenFaults     = 20
	// opsPerSecond is about what the clients send to a healthy site.
	opsPerSecond = 20
	// patience bounds each step that must succeed.
	patience = 3 * time.Minute
)

// serverFlags make cleaning, tiering and the expiry of locks happen within a run.
var serverFlags = []string{
	"--retention-check-interval", "1s", "--compaction-check-interval", "1s",
	"--group-share-min-record-lock-duration", lockTime.String(), "--group-share-record-lock-duration", lockTime.String(),
}

// site is a cluster or a single node, as its clients see it.
type site struct {
	kafkaAddrs, httpAddrs []string
	dial                  func(ctx context.Context, network, addr string) (net.Conn, error)
	// disturb causes one fault, repairs it, and returns its description.
	disturb func(rng *rand.Rand) string
	// restart stops a broker in good order, lets change alter its data directory, and starts it again.
	restart func(rng *rand.Rand, node int32, change func(fs vfs.FS, dataDir string) error)
	// clients are further producers, each of which is called repeatedly.
	clients []func(rng *rand.Rand)
	// startClients, if it is set, replaces all of the test's own producers and workers.
	startClients func(producers, workers *crew)
	// faultsMin is the number of faults before which the load does not end.
	faultsMin int
	// lacksEffects, if it is set, reports whether the load must go on for the clients' own faults.
	lacksEffects func() bool
	// holdsFaults, if it is set, reports whether the next fault must wait.
	holdsFaults func() bool
	// timeLimit, if it is set, is the timeout of the queues.
	timeLimit time.Duration
	// paddingBytes in each record fill segments, so that they are cleaned and tiered.
	paddingBytes int
	// skewMax bounds the difference between the clocks of two brokers.
	skewMax time.Duration
	// paths counts what no client can see. Only a simulation has it.
	paths         *timer.Paths
	directoryHits *atomic.Int64
	// hasForgotten is set only in a simulation whose leaders forget every job that no queue needs.
	hasForgotten func(oldJob) bool
}

// run is the load of one seed, and its history.
type run struct {
	site
	features
	t         *testing.T
	seed      uint64
	began     time.Time
	actors    uint64 // numbers their random generators
	plan      plan
	faults    []string
	loadEnded idoracle.Time
	queues    []*queue
	logStarts [partitionsMax]int64
	isFinal   atomic.Bool // The recovery is over, and every attempt succeeds.
	// partitionCount rises only once all brokers know the topic's new partitions.
	partitionCount atomic.Int32
	// Workers hold loading for reading while they send an operation. The end of the load takes it for good.
	loading sync.RWMutex

	mu          sync.Mutex
	last        idoracle.Time
	ops         []*idoracle.Op
	moreOps     chan struct{} // closed and replaced when ops grows
	passes      []*idoracle.Group
	acked       map[idoracle.Kind]int
	successions []succession
	history     idoracle.History
}

func newRun(t *testing.T, seed uint64, f features) *run {
	r := &run{
		t: t, seed: seed, features: f, began: time.Now(), acked: map[idoracle.Kind]int{},
		plan: plan{successors: map[string]int{}}, moreOps: make(chan struct{}),
	}
	r.partitionCount.Store(partitions)
	return r
}

func (r *run) pickPartition(rng *rand.Rand) int32 { return rng.Int32N(r.partitionCount.Load()) }

// now returns a time that is greater than all earlier results.
func (r *run) now() idoracle.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.last = max(r.last+1, time.Since(r.began))
	return r.last
}

func (r *run) newRand() *rand.Rand {
	r.actors++
	return rand.New(rand.NewPCG(r.seed, r.actors))
}

func between(rng *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(rng.Int64N(int64(high-low)))
}

// awaitOps returns when the clients have sent n more operations. limit ends the wait if the load is stuck or over.
func (r *run) awaitOps(n int, limit time.Duration) {
	progress := func() (int, <-chan struct{}) {
		r.mu.Lock()
		defer r.mu.Unlock()
		return len(r.ops), r.moreOps
	}
	first, more := progress()
	for sent, timeout := first, time.After(limit); sent < first+n; sent, more = progress() {
		select {
		case <-more:
		case <-timeout:
			return
		}
	}
}

// crew is a set of goroutines that repeat their steps until stop is called.
type crew struct {
	isStopped atomic.Bool
	running   sync.WaitGroup
}

func (c *crew) add(rng *rand.Rand, pauseMax time.Duration, step func(*rand.Rand)) {
	c.running.Go(func() {
		for !c.isStopped.Load() {
			step(rng)
			time.Sleep(between(rng, 0, pauseMax))
		}
	})
}

func (c *crew) stop() {
	c.isStopped.Store(true)
	c.running.Wait()
}

// must repeats a step until it succeeds.
func (r *run) must(what string, step func() error) {
	r.t.Helper()
	if err := persist(step); err != nil {
		r.t.Fatalf("seed %d %v: %s: %v\n%s", r.seed, r.features, what, err, strings.Join(r.faults, "\n"))
	}
}

func persist(step func() error) error {
	for end := time.Now().Add(patience); ; time.Sleep(250 * time.Millisecond) {
		if err := step(); err == nil || time.Now().After(end) {
			return err
		}
	}
}

// perform runs the load for a while, recovers, drains the queues and checks the history.
func (r *run) perform() {
	rng := r.newRand()
	r.createQueues(rng)
	var producers, workers crew
	defer workers.stop()
	defer producers.stop()
	transactor := &producer{run: r, transactionalID: "raw"}
	if r.startClients != nil {
		r.startClients(&producers, &workers)
	} else {
		r.startProducers(&producers, transactor)
		r.startReplays(&producers)
		r.startWorkers(&workers, &producers)
	}
	r.disturbLoad(rng)
	producers.stop()
	r.loading.Lock()
	r.loadEnded = r.now()
	for _, q := range r.queues {
		q.isHeld.Store(true) // The last operations must still have their jobs after the recovery.
	}
	r.must("end the last transaction", func() error { return transactor.initialize(rng) })
	r.must("reach all partitions", func() error { return r.readJobs(rng) })
	time.Sleep(quietTime)
	if r.has(pauses) { // An unanswered pause may have come after the last resumption.
		r.must("resume the topic", func() error { return r.resume(rng) })
	}
	r.history.Recovered = r.now()
	r.isFinal.Store(true)
	if r.has(cleanup) {
		r.cancelAfterCleanup(rng)
	}
	if err := persist(func() error { return r.checkDrained(rng) }); err != nil { // The oracle names the jobs.
		r.t.Errorf("seed %d %v: drain the queues: %v\n%s", r.seed, r.features, err, r.describeQueues(rng))
	}
	workers.stop()
	r.must("read the topic", func() error { return r.readJobs(rng) })
	r.must("read the dead letters", func() error { return r.readDeadLetters(rng) })
	r.judge()
}

// disturbLoad causes one fault after another, until the load has done enough.
func (r *run) disturbLoad(rng *rand.Rand) {
	needsOutage := r.has(offline)
	for began, acksBefore := time.Now(), 0; needsOutage || r.needsLoad(time.Since(began)); {
		r.awaitOps(opsPerSecond+rng.IntN(2*opsPerSecond), 3*time.Second)
		switch {
		case needsOutage && time.Since(began) > loadTime/4:
			needsOutage = false
			r.cause(rng, r.takeOffline)
		case time.Since(began) > loadTime && r.acks(idoracle.Put) < acksBefore+acksBetweenFaults:
			continue
		case r.holdsFaults != nil && r.holdsFaults():
			continue
		case r.has(moves) && chance(rng, 40):
			r.cause(rng, r.move)
		case r.has(faults):
			r.cause(rng, r.disturb)
		}
		acksBefore = r.acks(idoracle.Put)
	}
}

func (r *run) cause(rng *rand.Rand, fault func(*rand.Rand) string) {
	from := r.now()
	what := fault(rng)
	to := r.now()
	r.faults = append(r.faults, fmt.Sprintf("%.3f to %.3f: %s", from.Seconds(), to.Seconds(), what))
	r.history.Faults = append(r.history.Faults, idoracle.Span{From: from, To: to})
}

func (r *run) needsLoad(after time.Duration) bool {
	isIdle := r.acks(idoracle.Put) < putsMin || r.has(reuse) && r.acks(idoracle.Cancel) < cancelsMin
	isIdle = isIdle || len(r.faults) < r.faultsMin || r.lacksEffects != nil && r.lacksEffects()
	return after < loadTime || isIdle && after < loadTimeMax && !r.t.Failed()
}

func (r *run) acks(kind idoracle.Kind) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.acked[kind]
}

func (r *run) move(rng *rand.Rand) string {
	to := rng.Perm(len(r.httpAddrs))[:3]
	for i := range to {
		to[i]++
	}
	move := object{"topic": topic, "partitions": []int{rng.IntN(partitions)}, "to": to}
	return fmt.Sprint("move ", move, ": ", r.call(rng, "/v1/cluster/move", move, nil))
}
