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

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/runoracle"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	seedCount = flag.Uint64("runs.count", 1, "the number of seeds")
	faultSpan = flag.Duration("runs.for", 8*time.Second, "how long the faults of a seed last at least")
)

const (
	// requestInterval limits each client's rate, so that the workers keep up.
	requestInterval = 50 * time.Millisecond
	// commitsMax bounds the progress that is awaited between two faults.
	commitsMax = 100
	// commitsForCleaning fill several segments of each staging log.
	commitsForCleaning = 250
	violationsMax      = 10
)

func TestRunsUnderFaults(t *testing.T) {
	for seed := range seeds.First(*seedCount) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			for _, brokers := range []int{1, 3} {
				t.Run(fmt.Sprint("brokers=", brokers), func(t *testing.T) {
					t.Parallel()
					newQueue(t, brokers).play(seed)
				})
			}
		})
	}
}

func (q *queue) play(seed uint64) {
	q.history.HasFaults = true
	q.shrinkSegments()
	streams := uint64(0)
	newRand := func() *rand.Rand {
		streams++
		return rand.New(rand.NewPCG(seed, streams))
	}
	load, stopLoad := context.WithCancel(q.t.Context())
	work, stopWork := context.WithCancel(q.t.Context())
	var clients, working sync.WaitGroup
	defer func() {
		stopLoad()
		stopWork()
		clients.Wait()
		working.Wait()
		q.t.Log("effects:", q.effects)
	}()
	for range workers {
		rng := newRand()
		working.Go(func() {
			for work.Err() == nil {
				q.work(work, rng, load.Err() == nil)
			}
		})
	}
	for _, send := range []func(*rand.Rand){
		q.sendOverHTTP, q.kafkaClient(q.sendOverKafka), q.kafkaClient(q.sendInTransaction, kgo.TransactionalID(topic)),
		func(rng *rand.Rand) { q.look(q.recentID(rng), rng) },
	} {
		rng := newRand()
		clients.Go(func() {
			for ticks := time.Tick(requestInterval); load.Err() == nil; <-ticks {
				send(rng)
			}
		})
	}
	rng := newRand()
	q.disturb(rng)
	stopLoad()
	clients.Wait()
	q.must("judge the history", func() error { return q.judge(rng) })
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

// disturb causes each fault once, and then any of them until the time is over.
func (q *queue) disturb(rng *rand.Rand) {
	end, s := time.Now().Add(*faultSpan), q.anyBroker(rng)
	for i := 0; i < len(faults) || time.Now().Before(end); i++ {
		f := faults[i%len(faults)]
		if i >= len(faults) {
			f, s = faults[rng.IntN(len(faults))], q.anyBroker(rng)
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
	for _, effect := range []string{"HTTP request", "Kafka batch", "committed transaction", "aborted transaction"} {
		q.await(effect, 1)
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

// The first round has these faults in their order, so that an index is rebuilt from a cleaned log.
var faults = []fault{
	{"cleaning", (*queue).clean, false},
	{"lost index", (*queue).loseIndex, false},
	{"kill", (*queue).kill, true},
	{"frozen broker", (*queue).freeze, true},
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
	q.must("await the cleaning", func() error {
		if !strings.Contains(s.Logs(), "removed finished records from the staging log") {
			return errors.New("the broker has not logged it")
		}
		return nil
	})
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
func (q *queue) judge(rng *rand.Rand) (err error) {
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
		final[id], err = q.read(q.anyBroker(rng), id)
		if err != nil {
			return err
		}
	}
	var violations []runoracle.Violation
	q.locked(func() {
		q.history.Final = final
		violations = runoracle.Judge(q.history)
	})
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
