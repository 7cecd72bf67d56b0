package compaction

import (
	"bytes"
	"cmp"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// LastRecord identifies a producer's last batch in a log, which is retained for its sequence or
// epoch.
type LastRecord struct {
	// LastOffset is the last offset of the producer's last data batch. If it is NoOffset, the
	// producer's markers with Epoch are retained instead.
	LastOffset batch.Offset
	Epoch      batch.ProducerEpoch
}

// Rules are the inputs of a Filter for one pass.
type Rules struct {
	Map               *OffsetMap   // Map holds the last offset of each key.
	Now               batch.UnixMs // Now is the time of the pass.
	DeleteRetentionMs int64        // DeleteRetentionMs is how long a tombstone is kept.
	ExpiredBy         batch.UnixMs // ExpiredBy is compared with delete horizons; 0 means Now.
	Aborted           []AbortedTxn // Aborted are the aborted transactions of the log.
	// CleanTo is the end offset of the range that earlier passes compacted. A marker may be removed
	// only below it. Above it, fetch responses still list the aborted transaction, and consumers wait
	// for its marker.
	CleanTo batch.Offset
	// Producers are the active producers. Each one's last batch is retained, even if empty, because it
	// holds the sequence that the producer's next batch must follow.
	Producers map[batch.ProducerID]LastRecord
}

// MinKeep is the minimum part of a batch to retain, regardless of the rules.
type MinKeep int8

// The values of MinKeep.
const (
	// Nothing allows the entire batch to be removed.
	Nothing MinKeep = iota
	// Header retains at least the batch header. It applies to the last batch of a segment, so that the
	// segment keeps its end offset.
	Header
	// Record also retains the last record, unless it was aborted. It applies to the last compacted
	// batch, so that a consumer can reach the end of the log.
	Record
)

// Counts are the totals of a filter's input and output.
type Counts struct {
	Records, RecordsKept int64
	Changed              int64 // Changed counts rewritten and removed batches.
}

// Add counts batch b and its retained part left, which may be empty. It reports whether they
// differ.
func (c *Counts) Add(b, left batch.Batch) (changed bool) {
	c.Records += int64(b.Count())
	if len(left) >= batch.HeaderBytes {
		c.RecordsKept += int64(left.Count())
	}
	if changed = !bytes.Equal(left, b); changed {
		c.Changed++
	}
	return changed
}

// Filter applies the compaction rules to a log. It must receive the batches in order, from the
// start of the log.
type Filter struct {
	rules   Rules
	txns    *Transactions
	records RecordFilter
}

// NewFilter returns a Filter for one pass.
func NewFilter(r Rules) *Filter { return &Filter{rules: r, txns: NewTransactions(r.Aborted)} }

// Append appends the retained part of the next batch to dst: nothing, the unchanged batch, or a
// rewritten batch with the same offsets.
func (f *Filter) Append(dst []byte, b batch.Batch, minKeep MinKeep) ([]byte, error) {
	left, err := f.decide(b, minKeep)
	if err != nil && Unreadable(err) {
		return append(dst, b...), nil // Keep an unreadable batch: it is the only copy.
	}
	if err != nil {
		return dst, err
	}
	left.header = minKeep != Nothing || f.lastOfProducer(b)
	return f.records.appendRetained(dst, b, left)
}

func (f *Filter) decide(b batch.Batch, minKeep MinKeep) (outcome, error) {
	if b.IsControl() {
		return f.decideControl(b, minKeep)
	}
	if f.txns.Data(b) {
		return outcome{horizon: batch.NoTimestamp}, nil
	}
	return f.decideRecords(b, minKeep)
}

// decideControl retains a marker while records of its transaction remain, and then for as long as a
// tombstone. A consumer may have read a record just before it was removed.
func (f *Filter) decideControl(b batch.Batch, minKeep MinKeep) (outcome, error) {
	left := outcome{horizon: batch.NoTimestamp}
	obsolete, err := f.txns.Control(b)
	if err != nil {
		return left, err
	}
	if obsolete && minKeep != Record && f.expired(b) && b.LastOffset() < f.rules.CleanTo {
		return left, nil
	}
	if obsolete {
		left.horizon = f.horizon()
	}
	left.records, err = f.records.decide(b, func(batch.Record, batch.Offset) bool { return true })
	return left, err
}

func (f *Filter) decideRecords(b batch.Batch, minKeep MinKeep) (outcome, error) {
	left := outcome{horizon: batch.NoTimestamp}
	expired := f.expired(b)
	// Beyond the map's end, older records with the tombstone's key may remain. Kafka sets the horizon
	// anyway, with the result that one later pass can remove both those records and the tombstone.
	mapped := b.LastOffset() <= f.rules.Map.Latest()
	var err error
	left.records, err = f.records.decide(b, func(rec batch.Record, o batch.Offset) bool {
		retains := f.records.mustKeep(b, minKeep) || f.retains(rec, o, expired)
		if retains && rec.Value == nil && mapped {
			// The tombstone's retention starts with this pass, because only now can a consumer that starts
			// at the beginning no longer see an older record of the key.
			left.horizon = f.horizon()
		}
		return retains
	})
	return left, err
}

// retains reports whether to keep a record that was not aborted.
func (f *Filter) retains(rec batch.Record, o batch.Offset, expired bool) bool {
	if o > f.rules.Map.Latest() {
		return true
	}
	// A record without a key dates from before compaction was enabled, and is removed.
	return rec.Key != nil && o >= f.rules.Map.Get(rec.Key) && (rec.Value != nil || !expired)
}

// horizon returns the delete horizon to set in this pass. It saturates, so the maximum retention
// means forever.
func (f *Filter) horizon() batch.UnixMs {
	now, keep := f.rules.Now, batch.UnixMs(f.rules.DeleteRetentionMs)
	if keep > math.MaxInt64-now {
		return math.MaxInt64
	}
	return now + keep
}

// expired reports whether the batch's tombstones or marker have been kept for long enough.
func (f *Filter) expired(b batch.Batch) bool {
	horizon, ok := b.DeleteHorizon()
	return ok && horizon <= cmp.Or(f.rules.ExpiredBy, f.rules.Now)
}

// lastOfProducer reports whether the batch is the last one of an active producer.
func (f *Filter) lastOfProducer(b batch.Batch) bool {
	last, ok := f.rules.Producers[b.ProducerID()]
	if !ok || b.ProducerID() < 0 {
		return false
	}
	if last.LastOffset != batch.NoOffset {
		return b.LastOffset() == last.LastOffset
	}
	return b.IsControl() && b.ProducerEpoch() == last.Epoch
}
