package log

import (
	"cmp"
	"errors"
	"fmt"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compaction"
)

// CompactionRequest holds the parameters of Compact.
type CompactionRequest struct {
	// To is the end of the range to compact, normally CompactionPlan.To. Compact lowers it to the base
	// offset of the segment that contains the recovery point.
	To Offset
	// Now is the time of the pass. DeleteRetentionMs is how long a tombstone is retained.
	Now               UnixMs
	DeleteRetentionMs int64
	// ExpiredBy is the time against which tombstones expire. It is set when the clock has jumped, so
	// that Now would expire them early (see clock.Clock.NowFor). 0 means Now.
	ExpiredBy UnixMs
	// MapBytes limits the memory of the key-to-offset map. 0 means compaction.MapBytesDefault.
	MapBytes int64
	// Producers are the active producers. The last batch of each is retained.
	Producers map[batch.ProducerID]compaction.LastRecord
	// Aborted are the aborted transactions that have records or their marker below To.
	Aborted []compaction.AbortedTxn
	// Pace, if set, is called with the size of each read and write. It may block to throttle the
	// compaction. If it returns an error, Compact stops and returns that error.
	Pace func(bytes int) error
}

// CompactionResult describes a finished Compact call.
type CompactionResult struct {
	From, To Offset // [From, To) is the newly compacted range.
	Full     bool   // Full means that the pass ended early because the key map was full.

	// RewriteResult counts the data that was read, removed and replaced. BytesRead counts the new
	// range twice, because it is also read to build the key map.
	RewriteResult
}

// errMapFull stops the scan that builds the key map.
var errMapFull = errors.New("the key map is full")

// keyCompaction is the state of one Compact call.
type keyCompaction struct {
	c    *compactor
	r    CompactionRequest
	res  CompactionResult
	keys *compaction.OffsetMap
}

// Compact retains only the last record of each key below r.To, as Kafka's log cleaner does. Records
// keep their offsets, and reads in progress continue on the replaced segments. Memory use is
// bounded by MapBytes plus the largest batch. After a crash, each segment is either unchanged or
// fully compacted.
//
// The caller must first persist any state that it derives from the records to be removed, and must
// not call Truncate or Close concurrently. Compactions of one log are serialized.
func (l *Log) Compact(r CompactionRequest) (CompactionResult, error) {
	l.compacting.Lock()
	defer l.compacting.Unlock()
	r.MapBytes = cmp.Or(r.MapBytes, compaction.MapBytesDefault)
	k := &keyCompaction{c: newCompactor(l, r.Pace), r: r}
	work, err := k.c.finish(k.run())
	k.res.RewriteResult = work
	if err != nil {
		return k.res, fmt.Errorf("compact log %s: %w", l.dir, err)
	}
	return k.res, nil
}

func (k *keyCompaction) run() error {
	c := k.c
	from := c.l.CleanTo()
	k.res.From, k.res.To = from, from
	if k.r.To <= from {
		return nil
	}
	bound, err := c.prepare(k.r.To)
	if err != nil || bound <= from {
		return err
	}
	if err := k.readKeys(from, bound); err != nil {
		return err
	}
	to := k.keys.Latest() + 1
	c.filter = compaction.NewFilter(compaction.Rules{
		Map: k.keys, Now: k.r.Now, DeleteRetentionMs: k.r.DeleteRetentionMs,
		ExpiredBy: k.r.ExpiredBy,
		Aborted:   k.r.Aborted, Producers: k.r.Producers, CleanTo: from,
	}).Append
	c.readableTo = bound
	runs, err := c.planRuns(to, bound, func(SealedSegment) bool { return true })
	if err != nil {
		return err
	}
	if err := c.compactRuns(runs); err != nil {
		return err
	}
	if err := k.storeCleanTo(to); err != nil {
		return err
	}
	k.res.To = to
	c.l.o.Logger.Info("compacted the log", append(c.fields(), zap.Int64("from", int64(from)),
		zap.Int64("to", int64(to)), zap.Bool("map_full", k.res.Full))...)
	return nil
}

// readKeys fills the key map from the uncompacted range [from, bound). It stops early if the map is
// full.
func (k *keyCompaction) readKeys(from, bound Offset) error {
	k.keys = compaction.NewOffsetMap(k.r.MapBytes, int64(bound-from))
	m := compaction.NewMapper(k.keys, from, k.r.Aborted)
	err := k.c.l.Batches(from, bound, func(b batch.Batch) error {
		if err := k.c.countRead(b); err != nil {
			return err
		}
		full, err := m.Add(b)
		if full {
			return errMapFull
		}
		return err
	})
	if errors.Is(err, errMapFull) {
		k.res.Full = true
		return nil
	}
	if err == nil {
		m.Reached(bound - 1)
	}
	return err
}

// storeCleanTo durably records that the log is compacted below offset to.
func (k *keyCompaction) storeCleanTo(to Offset) error {
	l := k.c.l
	l.swapping.Lock()
	defer l.swapping.Unlock()
	if l.truncations.Load() != k.c.truncations {
		return errCompactionStale
	}
	next := l.swapping.state
	next.cleanTo = to
	return l.storeCompactionLocked(next)
}
