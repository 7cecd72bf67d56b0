package compaction

import "github.com/chronosdb/chronosdb/log/batch"

// RecordFilter removes the records that its caller does not want from a batch. The zero value is
// ready to use, and reuses its memory between batches. It is not safe for concurrent use.
type RecordFilter struct {
	reader batch.Reader
	pruner batch.Pruner
	keep   []bool // whether to retain each record of the current batch
}

// Append appends b to dst with only the records for whose offset wanted returns true. The result is
// nothing, the unchanged batch, or a rewritten batch. A rewritten batch keeps its base and last
// offset, producer, sequence, leader epoch, codec and attribute bits (including its kind). Each
// record keeps its offset and timestamp, but its byte position may change, and so may its length,
// because of a new timestamp delta.
//
// minKeep overrides wanted. An unreadable batch is appended unchanged.
func (f *RecordFilter) Append(
	dst []byte, b batch.Batch, minKeep MinKeep, wanted func(o batch.Offset) bool,
) ([]byte, error) {
	retained, err := f.decide(b, func(rec batch.Record, o batch.Offset) bool {
		return wanted(o) || f.mustKeep(b, minKeep)
	})
	if err != nil && Unreadable(err) {
		return append(dst, b...), nil
	}
	if err != nil {
		return dst, err
	}
	return f.appendRetained(dst, b, outcome{
		records: retained, header: minKeep != Nothing, horizon: batch.NoTimestamp,
	})
}

// decide fills f.keep by calling retains for each record, and returns the number retained.
func (f *RecordFilter) decide(
	b batch.Batch, retains func(rec batch.Record, o batch.Offset) bool,
) (retained int, err error) {
	f.keep = f.keep[:0] // Not preallocated, because the header's count is untrusted.
	if err := f.reader.Reset(b, InflatedBytesMax); err != nil {
		return 0, err
	}
	defer f.reader.Close()
	for {
		rec, ok, err := f.reader.Next()
		if err != nil || !ok {
			return retained, err
		}
		keep := retains(rec, b.BaseOffset()+batch.Offset(rec.OffsetDelta))
		f.keep = append(f.keep, keep)
		if keep {
			retained++
		}
	}
}

// mustKeep reports whether minKeep requires the reader's current record to be retained.
func (f *RecordFilter) mustKeep(b batch.Batch, minKeep MinKeep) bool {
	return minKeep == Record && f.reader.Index() == b.Count()-1
}

// outcome is the decision for a batch. RecordFilter.keep has the decision for each record.
type outcome struct {
	records int  // number of retained records
	header  bool // whether to retain the header if no record remains
	// horizon is the delete horizon that the batch gets if it has none yet, or NoTimestamp.
	horizon batch.UnixMs
}

// appendRetained appends the part of b that r and f.keep select.
func (f *RecordFilter) appendRetained(dst []byte, b batch.Batch, r outcome) ([]byte, error) {
	if r.records == 0 {
		switch {
		case !r.header:
			return dst, nil
		case b.Count() == 0:
			return append(dst, b...), nil
		}
		return batch.AppendEmpty(dst, b), nil
	}
	horizon, has := b.DeleteHorizon()
	if !has {
		horizon = r.horizon
	}
	if r.records == b.Count() && (has || horizon == batch.NoTimestamp) {
		return append(dst, b...), nil
	}
	if err := f.reader.Reset(b, InflatedBytesMax); err != nil {
		return dst, err
	}
	defer f.reader.Close()
	return f.pruner.Append(dst, &f.reader, f.keep, horizon)
}
