package admin

import (
	"bytes"
	"slices"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

const (
	// readBytes is the size of one read from a log, unless its first batch is larger.
	readBytes = 64 << 10
	// pageFieldBytes limits a key or a value in a page.
	pageFieldBytes = 1 << 10
	// wholeBytesMax limits the key, the value and the headers of a single record, each. A header also
	// counts with headerBytes.
	wholeBytesMax, headerBytes = 8 << 20, 64
)

// each calls visit for the committed records of a span, until visit returns false or the scan
// reaches its limits. It returns the first offset that visit has not accepted. With wholeBatches,
// it also visits the records that precede the span in its first batch.
func (s *scanner) each(
	in span, wholeBatches bool, visit func(batch.Batch, batch.Record) bool,
) (next batch.Offset, err error) {
	for next = in.from; next < in.end && s.mayRead(); {
		var state partition.FetchState
		s.buffer, state, err = in.p.Read(s.buffer[:0], partition.FetchRead{
			From: next, MaxBytes: readBytes, MinOne: true, ReadCommitted: true,
			CurrentEpoch: batch.NoLeaderEpoch, LastFetchedEpoch: batch.NoLeaderEpoch,
		})
		if err != nil {
			return next, err
		}
		if len(s.buffer) == 0 { // Compaction has removed the remaining records.
			return max(next, min(in.end, state.LastStable)), nil
		}
		for b := range dispatch.Batches(s.buffer) {
			if b.BaseOffset() >= in.end {
				return in.end, nil
			}
			if !s.mayRead() {
				return next, nil
			}
			from, end := next, min(b.LastOffset()+1, in.end)
			if wholeBatches {
				from = b.BaseOffset()
			}
			s.bytes += len(b)
			if isCommittedData(b, &state.Aborted) {
				if stop, err := s.eachIn(b, from, end, visit); err != nil || stop < end {
					return max(next, stop), err
				}
			}
			next = end
		}
	}
	return next, nil
}

// isCommittedData reports whether a consumer of committed records gets the batch. It removes a
// transaction from aborted at the transaction's marker.
func isCommittedData(b batch.Batch, aborted *[]partition.AbortedTxn) bool {
	in := slices.IndexFunc(*aborted, func(t partition.AbortedTxn) bool {
		return b.IsTransactional() && t.ProducerID == b.ProducerID() && t.First <= b.LastOffset()
	})
	if in >= 0 && b.IsControl() {
		*aborted = slices.Delete(*aborted, in, in+1)
	}
	return in < 0 && !b.IsControl() && b.Count() > 0
}

// eachIn is each for the offsets of one batch that lie between from and end.
func (s *scanner) eachIn(
	b batch.Batch, from, end batch.Offset, visit func(batch.Batch, batch.Record) bool,
) (batch.Offset, error) {
	var reader batch.Reader
	defer reader.Close()
	if err := reader.Reset(b, validator.StoredBytesMax); err != nil {
		return from, err
	}
	s.bytes += max(len(reader.Records())-len(b), 0)
	reader.SkipBelow(int32(max(from-b.BaseOffset(), 0)))
	for next := from; ; {
		r, ok, err := reader.Next()
		switch offset := b.BaseOffset() + batch.Offset(r.OffsetDelta); {
		case err != nil:
			return next, err
		case !ok || offset >= end:
			return end, nil
		case offset < from:
		case !visit(b, r):
			return offset, nil
		default:
			next = offset + 1
		}
	}
}

// scannedOf copies a record out of its batch.
func scannedOf(index int32, b batch.Batch, r batch.Record, isWhole bool) scanned {
	limit := pageFieldBytes
	if isWhole {
		limit = wholeBytesMax
	}
	out := scanned{
		Index: index, Offset: b.BaseOffset() + batch.Offset(r.OffsetDelta), Timestamp: b.Timestamp(r),
		Bytes: len(r.Key) + len(r.Value), Key: cut(r.Key, limit), Value: cut(r.Value, limit),
		IsCut: max(len(r.Key), len(r.Value)) > limit,
	}
	if isWhole {
		_ = r.EachHeader(func(key, value []byte) bool { // The reader has checked the headers.
			limit -= headerBytes + len(key) + len(value)
			if limit < 0 {
				out.IsCut = true
				return false
			}
			out.Headers = append(out.Headers, batch.Header{Key: string(key), Value: bytes.Clone(value)})
			return true
		})
	}
	return out
}

// cut copies at most limit bytes of p, and does not end inside a UTF-8 character.
func cut(p []byte, limit int) []byte {
	if len(p) <= limit {
		return bytes.Clone(p)
	}
	for end := limit; end > limit-utf8.UTFMax; end-- {
		if utf8.RuneStart(p[end]) {
			return bytes.Clone(p[:end])
		}
	}
	return bytes.Clone(p[:limit])
}
