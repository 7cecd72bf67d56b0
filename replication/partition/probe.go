package partition

import (
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/names"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// Probe lets the tests of a whole node reach into a partition, to stop where only a crash or a race
// would. The server never makes one.
type Probe struct{ p *Partition }

// NewProbe returns the probe of a partition.
func NewProbe(p *Partition) Probe { return Probe{p} }

// Log returns one of the two logs; the staging log must exist.
func (r Probe) Log(kind progress.LogKind) *log.Log { return r.p.logOf(kind) }

// Flush makes one of the two logs durable, as a commit would that has nothing of the other.
func (r Probe) Flush(kind progress.LogKind) error {
	end, err := r.p.logOf(kind).Flush()
	if err == nil {
		r.p.flushed(kind, end)
	}
	return err
}

// IsWaitedFor says that somebody waits for a mark to move, as at the gate.
func (r Probe) IsWaitedFor() bool {
	r.p.mu.Lock()
	defer r.p.mu.Unlock()
	return r.p.mu.moved != nil
}

// Window returns the producer window, for use while nobody appends.
func (r Probe) Window() *producers.Window { return r.p.mu.window }

// ReleaseNext does the first step of a commit, or the next one: it releases one batch.
func (r Probe) ReleaseNext(id batch.ProducerID) error {
	base, released, _ := r.Window().TxnStaged.Next(id)
	return r.p.releaseBatch(id, base, released)
}

// NameLocks returns the locks of the topic's names.
func (r Probe) NameLocks() *names.Locks { return r.p.siblings.locks }

// BeginBatch counts as a batch on its way to the partition until end is called.
func (r Probe) BeginBatch() (end func()) { return r.p.siblings.begin() }

// ForgetTold leaves the partition as a start does that could tell other partitions nothing.
func (r Probe) ForgetTold() error { return r.p.learnUntold(r.p.logOf(progress.Staging), 0) }

// ReadyToTell returns how many batches other partitions would hear of now.
func (r Probe) ReadyToTell() int { return len(r.p.readyToTell()) }
