package runs

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

var (
	seedCount = flag.Uint64("runs.count", 1, "the number of seeds")
	faultSpan = flag.Duration("runs.for", 8*time.Second, "how long the faults of a seed last at least")
)

const (
	// commitsMin is the least work of a scenario.
	commitsMin = 600
	// commitsForCleaning fill several segments of each staging log.
	commitsForCleaning = 250
)

// A scenario causes its faults in their order.
type scenario struct {
	faults []fault
	// goesOn adds any faults until -runs.for is over.
	goesOn bool
	// programs has the workers, unless the test's own are to run.
	programs []program
	// cutsPower runs the servers in the test's process, on simulated disks.
	cutsPower bool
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

// play returns the effects.
func (s scenario) play(t *testing.T, seed uint64, brokers int) map[string]int {
	if s.cutsPower {
		return playPowerCuts(t, seed, brokers)
	}
	workers := newCrew(t, s.programs)
	q := newQueue(t, brokers, seed, func(o *runload.Options) {
		o.HasFaults = s.faults != nil
		if workers != nil {
			o.Workers, o.Lock = workers.work, libraryLock
		}
	})
	q.shrinkSegments()
	if s.faults == nil && brokers > 1 {
		q.cluster.AwaitPreferred()
	}
	if workers != nil {
		workers.Queue = q.Queue
	}
	q.Start()
	defer q.Stop()
	q.disturb(s)
	q.AwaitCases()
	if workers != nil {
		workers.awaitFates()
	}
	q.Await("commit", commitsMin)
	q.Settle()
	for i := 0; i < brokers && s.faults == nil; i++ {
		// A broker that has not swept its runs yet lacks the metric.
		if n, _ := q.cluster.Brokers[i].Metrics().Sum("chronos_run_repairs_total"); n > 0 {
			t.Errorf("without a fault, %v runs have lost their jobs", n)
		}
	}
	return q.Effects()
}

// shrinkSegments lets the brokers clean their staging logs under a light load.
func (q *queue) shrinkSegments() {
	c, err := q.Producer()
	if err != nil {
		q.t.Fatal(err)
	}
	defer c.Close()
	change := []kadm.AlterConfig{{Name: "internal.segment.bytes", Value: new("16384")}}
	q.Must("shrink the segments", func() error {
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
		q.AwaitProgress()
		// A restart renews the locks, so none would expire if all faults came in quick succession.
		if sc.programs == nil && (i == 0 || chance(rng, 30)) {
			q.Await("late commit", q.Count("late commit")+1)
		}
		if f.hitsLeader && len(q.cluster.Brokers) > 1 {
			s = q.cluster.Broker(q.cluster.Leader(topic, rng.Int32N(partitions)))
		}
		f.cause(q, rng, s)
		q.Note(f.name)
	}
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
	q.Await("commit", commitsForCleaning)
	for _, broker := range q.cluster.Brokers {
		broker.Stop()
		broker.Up()
	}
	if q.Count("cleaning") > 0 { // Later there may be too little garbage.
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
		q.AwaitProgress()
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
	q.Must("await a successor", func() error {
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
