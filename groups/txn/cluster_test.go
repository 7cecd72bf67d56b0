package txn

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/coordinatortest"
	"github.com/chronosdb/chronosdb/log/batch"
)

// entry is a batch or a marker in a partition.
type entry struct {
	producer Producer
	tag      int // test-assigned number of the batch's transaction
	isMarker bool
	commit   bool
}

// cluster simulates the data partitions. Like a real partition, it rejects a batch with an old
// epoch, and a batch whose producer has had a marker since the guard was taken.
type cluster struct {
	t  *testing.T
	mu struct {
		sync.Mutex
		logs    map[TopicPartition]*partitionLog
		hold    bool
		reject  error
		markers int // markers written, including retries
		check   func(m Marker)
	}
}

type partitionLog struct {
	entries []entry
	durable int
	epochs  map[batch.ProducerID]batch.ProducerEpoch
	open    map[batch.ProducerID]bool
	ended   map[batch.ProducerID]int // position after each producer's last marker
	waiting []*coordinatortest.Write
}

var errFenced = errors.New("partition: epoch is too low, or a marker has come")

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t}
	c.mu.logs = make(map[TopicPartition]*partitionLog)
	return c
}

func newPartitionLog(entries []entry) *partitionLog {
	l := &partitionLog{
		epochs: make(map[batch.ProducerID]batch.ProducerEpoch),
		open:   make(map[batch.ProducerID]bool), ended: make(map[batch.ProducerID]int),
	}
	for _, e := range entries {
		l.add(e)
	}
	l.durable = len(entries)
	return l
}

func (l *partitionLog) add(e entry) {
	l.entries = append(l.entries, e)
	l.epochs[e.producer.ID] = max(l.epochs[e.producer.ID], e.producer.Epoch)
	l.open[e.producer.ID] = !e.isMarker
	if e.isMarker {
		l.ended[e.producer.ID] = len(l.entries)
	}
}

func (c *cluster) logLocked(tp TopicPartition) *partitionLog {
	l := c.mu.logs[tp]
	if l == nil {
		l = newPartitionLog(nil)
		c.mu.logs[tp] = l
	}
	return l
}

// guard returns the log position. A caller takes it before it asks the coordinator.
func (c *cluster) guard(tp TopicPartition) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.logLocked(tp).entries)
}

// noGuard is for producers whose epoch increases with every transaction.
const noGuard = math.MaxInt

// append appends a batch and makes the whole log durable.
func (c *cluster) append(tp TopicPartition, p Producer, tag, guard int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.logLocked(tp)
	if p.Epoch < l.epochs[p.ID] || (!l.open[p.ID] && l.ended[p.ID] > guard) {
		return errFenced
	}
	l.add(entry{producer: p, tag: tag})
	l.durable = len(l.entries)
	return nil
}

// Write implements Markers.
func (c *cluster) Write(tp TopicPartition, m Marker) (coordinator.Pending, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.markers++
	if c.mu.check != nil {
		c.mu.check(m)
	}
	if c.mu.reject != nil {
		return nil, c.mu.reject
	}
	l := c.logLocked(tp)
	if m.Producer.Epoch < l.epochs[m.Producer.ID] {
		c.t.Errorf("%v: marker %+v, the producer has epoch %d", tp, m, l.epochs[m.Producer.ID])
	}
	l.add(entry{producer: m.Producer, isMarker: true, commit: m.Commit})
	p := coordinatortest.NewWrite(len(l.entries))
	l.waiting = append(l.waiting, p)
	if !c.mu.hold {
		l.release()
	}
	return p, nil
}

func (l *partitionLog) release() {
	for _, p := range l.waiting {
		l.durable = p.Complete(nil, l.durable)
	}
	l.waiting = nil
}

func (c *cluster) set(hold bool, reject error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.hold, c.mu.reject = hold, reject
	if !hold {
		for _, l := range c.mu.logs {
			l.release()
		}
	}
}

// crash keeps each partition's durable entries and a random prefix of the others.
func (c *cluster) crash(rng *rand.Rand) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for tp, l := range c.mu.logs {
		keep := l.durable + rng.IntN(len(l.entries)-l.durable+1)
		c.mu.logs[tp] = newPartitionLog(l.entries[:keep:keep])
	}
	c.mu.hold, c.mu.reject = false, nil
}

func (c *cluster) markers() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.markers
}

// ends returns the outcome of each transaction in a partition: "commit", "abort" or "open".
func (c *cluster) ends(tp TopicPartition) map[int]string {
	c.mu.Lock()
	defer c.mu.Unlock()
	ends := make(map[int]string)
	open := make(map[batch.ProducerID][]int)
	for _, e := range c.logLocked(tp).entries {
		if !e.isMarker {
			if ends[e.tag] != "" && ends[e.tag] != "open" {
				c.t.Errorf("%v: a batch of transaction %d follows its marker", tp, e.tag)
			}
			ends[e.tag] = "open"
			open[e.producer.ID] = append(open[e.producer.ID], e.tag)
			continue
		}
		for _, tag := range open[e.producer.ID] {
			ends[tag] = outcomeName(e.commit)
		}
		open[e.producer.ID] = nil
	}
	return ends
}
