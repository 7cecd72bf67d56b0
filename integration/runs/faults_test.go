package runs

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runoracle"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	seedCount = flag.Uint64("runs.count", 1, "the number of seeds")
	faultSpan = flag.Duration("runs.for", 8*time.Second, "how long the faults of a seed last at least")
)

const (
	// requestInterval limits each client's rate, so that the workers keep up.
	requestInterval = 50 * time.Millisecond
	retryInterval   = 200 * time.Millisecond
	// commitsMin is the least work of a scenario.
	commitsMin = 600
	// commitsMax bounds the progress that is awaited between two faults.
	commitsMax = 100
	// commitsForCleaning fill several segments of each staging log.
	commitsForCleaning = 250
	violationsMax      = 10
)

// A scenario causes its faults in their order.
type scenario struct {
	faults []fault
	// goesOn adds any faults until -runs.for is over.
	goesOn bool
}

// In the first of these, an index is rebuilt from a cleaned log. In the second, the slow repair
// comes last, so that the runs wait for it only once.
var (
	underFaults  = scenario{faults: []fault{cleaning, lostIndex, kill, frozenBroker}, goesOn: true}
	underRepairs = scenario{faults: []fault{restore, purge}}
)

func TestRunsUnderFaults(t *testing.T) { underFaults.test(t) }

func TestRunsAfterARestoreAndAPurge(t *testing.T) { underRepairs.test(t) }

// Each attempt must run exactly once.
func TestRunsWithoutFaults(t *testing.T) { scenario{}.test(t) }

func (s scenario) test(t *testing.T) {
	harness.Parallel(t)
	for seed := range seeds.First(*seedCount) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			for _, brokers := range []int{1, 3} {
				t.Run(fmt.Sprint("brokers=", brokers), func(t *testing.T) {
					harness.Parallel(t)
					s.play(t, seed, brokers)
				})
			}
		})
	}
}

func (s scenario) play(t *testing.T, seed uint64, brokers int) {
	lock := shortLock
	if s.faults == nil {
		lock = longLock
	}
	q := newQueue(t, brokers, lock)
	q.rng, q.history.HasFaults = rand.New(rand.NewPCG(seed, 0)), s.faults != nil
	q.shrinkSegments()
	if s.faults == nil && brokers > 1 {
		q.cluster.AwaitPreferred()
	}
	q.startLoad()
	defer func() {
		q.load.stop()
		t.Log("effects:", q.effects)
	}()
	q.disturb(s)
	for _, effect := range []string{
		"HTTP request", "Kafka batch", "committed transaction", "aborted transaction", "delayed start", "retry",
		"later attempt", "cancellation of children", "signal during a turn", "commit of an old revision",
	} {
		q.await(effect, 1)
	}
	q.await("commit", commitsMin)
	q.settle()
}

// load is the clients, the workers, and an operator who retries stalled runs.
type load struct {
	began             time.Time
	sending           context.Context
	stopClients, stop func()
}

func (q *queue) startLoad() {
	sending, stopSending := context.WithCancel(q.t.Context())
	working, stopWorking := context.WithCancel(q.t.Context())
	var clients, others sync.WaitGroup
	plain, closePlain := q.kafkaClient(q.sendOverKafka)
	transactional, closeTransactional := q.kafkaClient(q.sendInTransaction, kgo.TransactionalID(topic))
	stopClients := func() {
		stopSending()
		clients.Wait()
	}
	q.load = &load{time.Now(), sending, stopClients, func() {
		stopWorking()
		stopClients()
		others.Wait()
		closePlain()
		closeTransactional()
	}}
	repeat := func(ctx context.Context, group *sync.WaitGroup, interval time.Duration, do func(*rand.Rand)) {
		rng := rand.New(rand.NewPCG(q.rng.Uint64(), 0))
		group.Go(func() {
			for ticks := time.Tick(interval); ctx.Err() == nil; <-ticks {
				do(rng)
			}
		})
	}
	for range workers {
		repeat(working, &others, time.Millisecond, func(rng *rand.Rand) { q.work(working, rng) })
	}
	repeat(working, &others, retryInterval, q.retryStalled)
	look := func(rng *rand.Rand) { q.look(q.recentID(rng), rng) }
	for _, send := range []func(*rand.Rand){q.sendOverHTTP, plain, transactional, look} {
		repeat(sending, &clients, requestInterval, send)
	}
}

// settle ends the load, and requires a correct history once the runs are at rest.
func (q *queue) settle() {
	ended := time.Now()
	q.load.stopClients()
	q.must("judge the history", q.judge)
	q.load.stop()
	q.t.Logf("the load has lasted %s, and the runs have come to rest %s later",
		ended.Sub(q.load.began).Round(time.Millisecond), time.Since(ended).Round(time.Millisecond))
}

// shrinkSegments lets the brokers clean their staging logs under a light load.
func (q *queue) shrinkSegments() {
	c, err := q.producer()
	if err != nil {
		q.t.Fatal(err)
	}
	defer c.Close()
	change := []kadm.AlterConfig{{Name: "internal.segment.bytes", Value: new("16384")}}
	q.must("shrink the segments", func() error {
		got, err := kadm.NewClient(c).AlterTopicConfigs(q.t.Context(), change, topic)
		if err != nil {
			return err
		}
		return got[0].Err
	})
}

func (q *queue) disturb(sc scenario) {
	rng := q.rng
	end, s := time.Now().Add(*faultSpan), q.anyBroker(rng)
	for i := 0; i < len(sc.faults) || sc.goesOn && time.Now().Before(end); i++ {
		f := sc.faults[i%len(sc.faults)]
		if i >= len(sc.faults) {
			f, s = anyFault(rng), q.anyBroker(rng)
		}
		q.await("commit", q.count("commit")+1+rng.IntN(commitsMax))
		// A restart renews the locks, so none would expire if all faults came in quick succession.
		if i == 0 || chance(rng, 30) {
			q.await("late commit", q.count("late commit")+1)
		}
		if f.hitsLeader && len(q.cluster.Brokers) > 1 {
			s = q.cluster.Broker(q.cluster.Leader(topic, rng.Int32N(partitions)))
		}
		f.cause(q, rng, s)
		q.note(f.name)
	}
}

func (q *queue) await(effect string, want int) {
	q.must("await the effect "+effect, func() error {
		if got := q.count(effect); got < want {
			return fmt.Errorf("got %d, want %d", got, want)
		}
		return nil
	})
}

// A fault disturbs a broker, and repairs it.
type fault struct {
	name       string
	cause      func(*queue, *rand.Rand, *harness.Server)
	hitsLeader bool
}

var (
	cleaning     = fault{"cleaning", (*queue).clean, false}
	lostIndex    = fault{"lost index", (*queue).loseIndex, false}
	kill         = fault{"kill", (*queue).kill, true}
	frozenBroker = fault{"frozen broker", (*queue).freeze, true}
	restore      = fault{"restore", (*queue).restore, false}
	purge        = fault{"purge", (*queue).purge, false}
)

// anyFault seldom chooses a restore or a purge, because the runs take long to recover from them.
func anyFault(rng *rand.Rand) fault {
	all := underFaults.faults
	if chance(rng, 25) {
		all = underRepairs.faults
	}
	return all[rng.IntN(len(all))]
}

// clean restarts all brokers in good order, because cleaning ends at the last checkpoint.
func (q *queue) clean(_ *rand.Rand, s *harness.Server) {
	q.await("commit", commitsForCleaning)
	for _, broker := range q.cluster.Brokers {
		broker.Stop()
		broker.Up()
	}
	if q.count("cleaning") > 0 { // Later there may be too little garbage.
		return
	}
	// A broker that has too little at its start looks again a minute later.
	err := harness.Eventually(time.Minute+patience, func() error {
		if !strings.Contains(s.Logs(), "removed finished records from the staging log") {
			return errors.New("the broker has not logged it")
		}
		return nil
	})
	if err != nil {
		q.t.Fatalf("await the cleaning: %v", err)
	}
}

func (q *queue) loseIndex(rng *rand.Rand, s *harness.Server) {
	s.Kill()
	if err := os.RemoveAll(filepath.Join(s.DataDir(), "index")); err != nil {
		q.t.Fatal(err)
	}
	q.bringUp(rng, s)
}

func (q *queue) kill(rng *rand.Rand, s *harness.Server) {
	s.Kill()
	q.bringUp(rng, s)
}

func (q *queue) bringUp(rng *rand.Rand, s *harness.Server) {
	if len(q.cluster.Brokers) > 1 && chance(rng, 50) {
		q.await("commit", q.count("commit")+1+rng.IntN(commitsMax))
	}
	s.Up()
}

// freeze lasts until the broker's peers have taken over. A single node has none.
func (q *queue) freeze(_ *rand.Rand, s *harness.Server) {
	s.Pause()
	defer s.Resume()
	if len(q.cluster.Brokers) > 1 {
		q.awaitSuccessor(int32(slices.Index(q.cluster.Brokers, s)) + 1)
	}
}

// awaitSuccessor waits until another broker knows that a frozen one leads no partition.
func (q *queue) awaitSuccessor(frozen int32) {
	other := q.cluster.Brokers[int(frozen)%len(q.cluster.Brokers)]
	q.must("await a successor", func() error {
		metadata, err := harness.Metadata(other.Addr(), topic)
		if err != nil {
			return err
		}
		for _, p := range metadata.Topics[0].Partitions {
			if p.Leader == frozen || p.Leader < 0 {
				return fmt.Errorf("partition %d has the leader %d", p.Partition, p.Leader)
			}
		}
		return nil
	})
}

// judge reads all runs. It fails while some are at work, but a wrong response stays in the history.
func (q *queue) judge() (err error) {
	final := map[string]*runoracle.Run{}
	q.locked(func() {
		for _, r := range q.history.Requests {
			final[r.ID] = nil
		}
		for _, v := range q.history.Views {
			final[v.ID] = nil
		}
	})
	for id := range final {
		final[id], err = q.read(q.anyBroker(q.rng), id)
		if err != nil {
			return err
		}
	}
	var violations []runoracle.Violation
	q.locked(func() {
		q.history.Final = final
		violations = runoracle.Judge(q.history)
	})
	if i := slices.IndexFunc(violations, runoracle.Violation.IsLasting); i >= 0 {
		q.t.Fatal(violations[i])
	}
	for _, v := range violations[:min(len(violations), violationsMax)] {
		err = errors.Join(err, v)
	}
	if err == nil {
		for _, r := range final {
			q.note("run " + r.State)
		}
	}
	return err
}
