package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
)

const (
	// RecordsMax limits the records in a page.
	RecordsMax = 1000
	// scansMax limits a user's concurrent scans on a broker. Each holds one decompressed batch.
	scansMax = 2
	// A scan stops when it has read and decompressed scanBytesMax, or after scanTime. It reads at
	// least once, so that a reader always advances.
	scanBytesMax, scanTime = 256 << 20, 700 * time.Millisecond
	// A page waits for remote storage for pageDownloadWait, which leaves scanTime within readWait. A
	// request without a partial result waits for downloadWait.
	pageDownloadWait, downloadWait = 450 * time.Millisecond, changeWait * 4 / 5
)

// scanMethod reads records from the partitions that a broker leads.
var scanMethod = cluster.Method[scanRequest, scanResponse]{
	Name: "read records for HTTP", Timeout: changeWait,
	CheckRequest: func(q *scanRequest) error {
		if len(q.From) != len(q.Indexes) || q.Limit < 1 || q.Limit > RecordsMax ||
			q.IsWhole && q.Limit > 1 {
			return errors.New("the limit or the number of offsets is not valid")
		}
		return nil
	},
}

type scanRequest struct {
	Topic   metadata.TopicID `json:"Topic"`
	Indexes []int32          `json:"Indexes"`
	From    []batch.Offset   `json:"From"` // for each of Indexes
	Time    int64            `json:"Time"` // see position
	Limit   int              `json:"Limit"`
	User    string           `json:"User,omitempty"`
	// IsLast reads backward from the end. IsWhole reads only the record at From, and does not cut it.
	IsLast  bool `json:"IsLast,omitempty"`
	IsWhole bool `json:"IsWhole,omitempty"`
}

type scanResponse struct {
	Records []scanned `json:"Records,omitempty"` // in the order of reading
	// Next has the offsets at which the next page begins. It leaves out those that have not moved, so
	// the response to an empty poll is empty.
	Next        map[int32]batch.Offset `json:"Next,omitempty"`
	HasMore     bool                   `json:"HasMore,omitempty"`
	IsLimited   bool                   `json:"IsLimited,omitempty"`
	Unavailable int                    `json:"Unavailable,omitempty"`
}

type scanned struct {
	Index     int32        `json:"Index"`
	Offset    batch.Offset `json:"Offset"`
	Timestamp clock.UnixMs `json:"Timestamp"`
	// Rank orders the records of different partitions. It is the timestamp, negated when reading
	// backward, and raised where necessary to keep each partition in the order of its offsets.
	Rank    int64          `json:"Rank"`
	Bytes   int            `json:"Bytes"`
	Key     []byte         `json:"Key"`
	Value   []byte         `json:"Value"`
	Headers []batch.Header `json:"Headers,omitempty"`
	IsCut   bool           `json:"IsCut,omitempty"`
}

// trim merges the records and keeps the first q.Limit. The next page begins at those that it drops.
func (r *scanResponse) trim(q *scanRequest) {
	slices.SortFunc(r.Records, func(a, b scanned) int {
		tie := cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.Offset, b.Offset))
		if q.IsLast {
			tie = -tie
		}
		return cmp.Or(cmp.Compare(a.Rank, b.Rank), tie)
	})
	kept := min(len(r.Records), q.Limit)
	if !q.IsLast {
		for _, dropped := range slices.Backward(r.Records[kept:]) {
			r.Next[dropped.Index], r.HasMore = dropped.Offset, true
		}
	}
	r.Records = slices.Delete(r.Records, kept, len(r.Records))
}

// span is the part of a partition in which a scan looks for records.
type span struct {
	p         *partition.Partition
	from, end batch.Offset
	rank      int64 // the likely rank of the first record that the scan would find
}

// scanner is the state of one scan at a leader.
type scanner struct {
	scanResponse
	q        *scanRequest
	clock    clock.Clock
	deadline time.Duration // in the elapsed time of clock
	bytes    int           // read and decompressed
	buffer   []byte
	pending  error // a download that the page lacks
}

// skip notes why a partition has not been read to the end.
func (s *scanner) skip(err error) {
	if tier.AsPending(err) == nil {
		s.Unavailable++
		return
	}
	s.pending, s.HasMore, s.IsLimited = err, !s.q.IsLast, true
}

func (s *scanner) isLate() bool { return s.clock.Elapsed() > s.deadline }

// mayRead reports whether the scan is within its limits, and notes if it is not.
func (s *scanner) mayRead() bool {
	if s.bytes > scanBytesMax || s.bytes > 0 && s.isLate() {
		s.IsLimited = true
		return false
	}
	return true
}

// worstRank returns the rank that a record must not exceed to get into the page.
func (s *scanner) worstRank() int64 {
	if len(s.Records) < s.q.Limit {
		return math.MaxInt64
	}
	return s.Records[s.q.Limit-1].Rank
}

// scan runs at the leader. It starts again after a download, so that it waits without a slot.
func (n *Node) scan(ctx context.Context, q *scanRequest) (r scanResponse, err error) {
	wait := pageDownloadWait
	if q.IsWhole {
		wait = downloadWait
	}
	downloads, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	furthest := 0
	_ = tier.Await(downloads, func() error { // The response says what it lacks.
		s := &scanner{q: q, clock: n.o.Clock}
		// A busy cache may have evicted what an earlier attempt has read.
		if page, pageErr := n.scanOnce(ctx, s); s.pending == nil || s.bytes >= furthest {
			r, err, furthest = page, pageErr, s.bytes
		}
		return s.pending
	})
	return r, err
}

// scanOnce reads the partitions in the order of their first batches' timestamps,
// so it can skip most of them once the page is full.
func (n *Node) scanOnce(ctx context.Context, s *scanner) (scanResponse, error) {
	q := s.q
	s.Next = map[int32]batch.Offset{}
	spans, toFind := s.spansOf(n)
	if len(spans)+len(toFind) == 0 {
		return s.scanResponse, nil
	}
	if !n.scanning.Take(ctx, q.User) {
		return scanResponse{}, ctx.Err()
	}
	defer n.scanning.Release(q.User, 1)
	s.deadline = s.clock.Elapsed() + scanTime/2 // Slow lookups must leave time for the records.
	spans = append(spans, s.findTime(toFind)...)
	s.sort(spans)
	s.deadline += scanTime / 2
	for _, one := range spans {
		if one.rank > s.worstRank() || ctx.Err() != nil || !s.mayRead() {
			s.HasMore = !q.IsLast
			break
		}
		read := s.readForward
		if q.IsLast {
			read = s.readBackward
		}
		// After a concurrent deletion, the next page begins at the new start of the log.
		if err := read(one); errors.Is(err, log.ErrOffsetOutOfRange) {
			s.HasMore = !q.IsLast
		} else if err != nil {
			s.skip(err)
		}
		s.trim(q)
	}
	return s.scanResponse, ctx.Err()
}

// spansOf returns the spans that have records, and those whose start is still to be found by time.
// It does not read the disk.
func (s *scanner) spansOf(n *Node) (spans, toFind []span) {
	for i, index := range s.q.Indexes {
		p, err := n.o.Replicas.Peers().Leading(s.q.Topic, index)
		one, from := span{p: p}, s.q.From[i]
		if err == nil {
			one.end, err = p.OffsetAt(partition.LatestTimestamp, true)
		}
		if err != nil {
			s.Unavailable++
			continue
		}
		one.from = max(from, p.LogStart())
		switch {
		case s.q.IsLast:
			s.Next[index] = one.end
		case s.q.IsWhole && from < one.end:
			one.end = from + 1
		case from == unresolved && s.q.Time != earliest && one.from < one.end:
			toFind = append(toFind, one)
			continue
		case one.from != from:
			s.Next[index] = one.from
		}
		if one.from < one.end {
			spans = append(spans, one)
		}
	}
	return spans, toFind
}

// findTime starts the spans at the time of the request, and returns those that have records. What
// it has no time for stays unresolved until the next page.
func (s *scanner) findTime(all []span) (spans []span) {
	for i, one := range all {
		if i > 0 && s.isLate() {
			s.HasMore, s.IsLimited = true, true
			break
		}
		var err error
		one.from, err = one.p.OffsetAt(s.q.Time, true)
		if err != nil {
			s.skip(err)
			continue
		}
		s.Next[one.p.Index()] = one.from
		if one.from < one.end {
			spans = append(spans, one)
		}
	}
	return spans
}

// sort orders spans by the headers of their first batches. A span whose header tells nothing comes
// first, so that it is never skipped.
func (s *scanner) sort(spans []span) {
	for i := range spans {
		one := &spans[i]
		one.rank = math.MinInt64
		if len(spans) == 1 || s.isLate() {
			continue
		}
		// An error shows again when the batch is read.
		if s.q.IsLast {
			if _, largest, ok, _ := one.p.TimesAt(one.end - 1); ok {
				one.rank = -int64(largest)
			}
		} else if first, _, ok, _ := one.p.TimesAt(one.from); ok {
			one.rank = int64(first)
		}
	}
	slices.SortStableFunc(spans, func(a, b span) int { return cmp.Compare(a.rank, b.rank) })
}

// readForward adds the first records of a span, as far as they can get into the page.
func (s *scanner) readForward(in span) error {
	rank, worst, found := int64(math.MinInt64), s.worstRank(), 0
	next, err := s.each(in, false, func(b batch.Batch, r batch.Record) bool {
		if rank = max(rank, int64(b.Timestamp(r))); rank > worst || found == s.q.Limit {
			return false
		}
		one := scannedOf(in.p.Index(), b, r, s.q.IsWhole)
		one.Rank, found = rank, found+1
		s.Records = append(s.Records, one)
		return true
	})
	s.Next[in.p.Index()], s.HasMore = next, s.HasMore || next < in.end
	return err
}

// readBackward adds the last records of a span, as far as they can get into the page. A log can be
// read only forward, so it reads windows of growing size that move toward the start.
func (s *scanner) readBackward(in span) error {
	rank, worst, needed := int64(math.MinInt64), s.worstRank(), s.q.Limit
	for size := batch.Offset(1); in.from < in.end && needed > 0; size *= 2 {
		window := span{p: in.p, from: max(in.from, in.end-size), end: in.end}
		var ring []scanned // the last needed records of the window
		seen := 0
		next, err := s.each(window, true, func(b batch.Batch, r batch.Record) bool {
			offset := b.BaseOffset() + batch.Offset(r.OffsetDelta)
			in.end = min(in.end, offset)
			if offset >= in.from {
				if len(ring) < needed {
					ring = append(ring, scanned{})
				}
				ring[seen%needed], seen = scannedOf(in.p.Index(), b, r, false), seen+1
			}
			return true
		})
		if err != nil || next < window.end {
			return err // The records of an incomplete window would leave a gap.
		}
		for i := range ring {
			one := ring[(seen-1-i)%needed]
			if rank = max(rank, -int64(one.Timestamp)); rank > worst {
				return nil
			}
			one.Rank = rank
			s.Records = append(s.Records, one)
		}
		in.end, needed = min(in.end, window.from), needed-len(ring)
		if batch.Offset(seen) >= size { // Without gaps, the next window needs no spare offsets.
			size = min(size, batch.Offset(needed+1)/2)
		}
	}
	return nil
}
