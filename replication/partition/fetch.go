package partition

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// FetchRead is the part of a Fetch request that concerns one partition.
type FetchRead struct {
	From     batch.Offset
	MaxBytes int
	// MinOne returns the first batch even if it is larger than MaxBytes.
	MinOne bool
	// CurrentEpoch is the leader epoch that the client knows, or -1.
	CurrentEpoch batch.LeaderEpoch
	// LastFetchedEpoch is the epoch of the last batch that the client has, or -1.
	LastFetchedEpoch batch.LeaderEpoch
	// ReadCommitted bounds the read by the last stable offset.
	ReadCommitted bool
	// AnyReplica allows a follower to serve the fetch, up to its own high watermark.
	AnyReplica bool
	// ExtentBytesMin is the size from which the batches may be returned as an Extent, to be read
	// later. 0 disables extents.
	ExtentBytesMin int
	// Reader says who reads, for the cache of remote storage.
	Reader tier.Reader
}

// EpochEnd is the end offset of a leader epoch in this log.
type EpochEnd struct {
	Epoch batch.LeaderEpoch
	End   batch.Offset
}

// FetchState is the partition metadata of a Fetch response.
type FetchState struct {
	HighWatermark batch.Offset
	LastStable    batch.Offset
	LogStart      batch.Offset
	LeaderEpoch   batch.LeaderEpoch
	// Diverging is set if the client's log diverges from this log before the fetch offset.
	Diverging *EpochEnd
	// Aborted lists the aborted transactions that overlap the returned batches, in the order of their
	// markers. It is set only for ReadCommitted.
	Aborted []AbortedTxn
	// Extent is set if the batches were not copied to dst. The caller must release it.
	Extent *Extent
}

// Extent is a range of batches that is read from the log only while the response is sent.
type Extent struct {
	*log.Extent
	p *Partition
}

// Next appends the next batches to dst. Corruption takes the partition offline, as in Read.
func (e *Extent) Next(dst []byte) ([]byte, error) {
	if err := e.p.checkOpen(); err != nil {
		return dst, err
	}
	out, err := e.Extent.Next(dst)
	if err != nil {
		return dst, e.p.readError(err)
	}
	return out, nil
}

// Prepared returns the next batches if they are ready in memory; see log.Extent.Prepared.
func (e *Extent) Prepared() []byte {
	if e.p.checkOpen() != nil {
		return nil // Next returns the error.
	}
	return e.Extent.Prepared()
}

// Read appends complete batches to dst, from r.From up to the high watermark. An offset between the
// high watermark and the log end returns no batches. An offset outside the log returns
// log.ErrOffsetOutOfRange, together with a valid FetchState. So does a read that waits for remote
// storage, with a *tier.PendingError.
func (p *Partition) Read(dst []byte, r FetchRead) ([]byte, FetchState, error) {
	if remote := p.Remote(); remote != nil && r.From >= p.LocalStart() {
		remote.EndTurn(r.Reader)
	}
	if r.AnyReplica && p.isReplica() && !p.isLeader.Load() {
		return p.readAsFollower(dst, r)
	}
	// The three offsets only increase. Reading them in this order keeps LogStart <= LastStable <=
	// HighWatermark without a lock.
	state := FetchState{LogStart: p.LogStart(), LeaderEpoch: p.LeaderEpoch()}
	state.HighWatermark = p.HighWatermark()
	state.LastStable = min(p.LastStable(), state.HighWatermark)
	if err := p.CheckEpoch(r.CurrentEpoch); err != nil {
		return dst, state, err
	}
	if err := p.checkServing(state.LeaderEpoch); err != nil {
		return dst, state, err
	}
	if p.isReplica() && (r.From > p.log.End() || r.LastFetchedEpoch > state.LeaderEpoch) {
		// The client may be ahead because a newer leader exists. Confirm the leadership first, because
		// "out of range" makes a client reset its position.
		if err := p.InEpoch(state.LeaderEpoch).Confirm(context.Background()); err != nil {
			return dst, state, err
		}
	}
	if r.LastFetchedEpoch >= 0 {
		epoch, end := p.EpochEnd(r.LastFetchedEpoch)
		if epoch < 0 {
			return dst, state, fmt.Errorf("%w: leader epoch %d is unknown in partition %s",
				log.ErrOffsetOutOfRange, r.LastFetchedEpoch, p.Name())
		}
		if epoch < r.LastFetchedEpoch || end < r.From {
			state.Diverging = &EpochEnd{Epoch: epoch, End: end}
			return dst, state, nil
		}
	}
	if r.From < state.LogStart || r.From > p.log.End() {
		return dst, state, fmt.Errorf("%w: %d is not within %d to %d of partition %s",
			log.ErrOffsetOutOfRange, r.From, state.LogStart, p.log.End(), p.Name())
	}
	// Check the leadership again after the read, because a deposed leader rebuilds its index of
	// aborted transactions.
	return p.readBelow(dst, r, state, func() error { return p.checkLeader(state.LeaderEpoch) })
}

// readAsFollower serves a client that prefers this replica to the leader. A client that is ahead of
// the replica gets a retriable error, because "out of range" would make it reset its position.
func (p *Partition) readAsFollower(dst []byte, r FetchRead) ([]byte, FetchState, error) {
	rebuildSeq, s := p.rebuildSeq.Load(), p.group().Status()
	state := FetchState{LogStart: p.LogStart(), LeaderEpoch: batch.LeaderEpoch(s.Term)}
	state.HighWatermark = p.HighWatermark()
	state.LastStable = min(p.LastStable(), state.HighWatermark)
	check := func() error {
		if rebuildSeq%2 != 0 || p.rebuildSeq.Load() != rebuildSeq || p.resigned.Load() ||
			s.Seal.Attempt != 0 { // The term of a sealed member must not reach clients.
			return p.notLeader()
		}
		return p.checkOpen()
	}
	switch err := cmp.Or(check(), p.compareEpochs(r.CurrentEpoch, state.LeaderEpoch)); {
	case err != nil:
		return dst, state, err
	// Member conditions are ordered by severity. This matches Copying (receiving a snapshot transfer)
	// and all worse conditions.
	case s.Leader == 0 || s.Condition >= raftgroup.Copying || r.From < state.LogStart ||
		r.LastFetchedEpoch >= 0:
		return dst, state, p.notLeader()
	case r.From > state.HighWatermark:
		return dst, state, fmt.Errorf("%w: offset %d of partition %s; retry the fetch",
			ErrOffsetNotAvailable,
			r.From,
			p.Name())
	}
	return p.readBelow(dst, r, state, check)
}

// readBelow reads up to the high watermark or last stable offset in state. It calls check after the
// read, to verify that state is still valid.
func (p *Partition) readBelow(
	dst []byte, r FetchRead, state FetchState, check func() error,
) ([]byte, FetchState, error) {
	bound := state.HighWatermark
	if r.ReadCommitted {
		bound = state.LastStable
	}
	if r.From >= bound {
		return dst, state, nil
	}
	found, err := p.readEitherTier(dst, r, bound)
	if err != nil {
		return dst, state, err
	}
	if err := check(); err != nil {
		found.release()
		return dst, state, err
	}
	state.Aborted = found.aborted
	if found.extent != nil {
		state.Extent = &Extent{found.extent, p}
	}
	return found.dst, state, nil
}

// foundBatches is the result of a log read: either bytes appended to dst, or an extent.
type foundBatches struct {
	dst     []byte
	start   int // the index in dst at which the batches begin
	extent  *log.Extent
	aborted []AbortedTxn
}

// findBatches reads complete batches below bound, or returns their extent.
func (p *Partition) findBatches(dst []byte, r FetchRead, bound batch.Offset) (foundBatches, error) {
	found, err := foundBatches{dst: dst, start: len(dst)}, error(nil)
	request := log.ReadRequest{
		From: r.From, Bound: bound, MaxBytes: r.MaxBytes, MinOne: r.MinOne, SkipEmpty: true,
		Consumer: true,
	}
	if r.ExtentBytesMin > 0 {
		found.extent = p.log.Extent(request, r.ExtentBytesMin)
	}
	if found.extent == nil {
		found.dst, err = p.log.Read(dst, request)
	}
	return found, err
}

// end returns the offset after the last batch, or from if there are no batches.
func (f foundBatches) end(from batch.Offset) (batch.Offset, error) {
	if f.extent != nil {
		_, end := f.extent.Offsets()
		return end, nil
	}
	end := from
	for rest := f.dst[f.start:]; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return end, fmt.Errorf("log read returned an incomplete batch: %w", err)
		}
		end, rest = b.LastOffset()+1, after
	}
	return end, nil
}

func (f foundBatches) release() {
	if f.extent != nil {
		f.extent.Release()
	}
}

// CheckEpoch compares the client's leader epoch with the partition's. An epoch of -1 always passes.
func (p *Partition) CheckEpoch(current batch.LeaderEpoch) error {
	return p.compareEpochs(current, p.LeaderEpoch())
}

func (p *Partition) compareEpochs(current, own batch.LeaderEpoch) error {
	switch {
	case current < 0 || current == own:
		return nil
	case current < own:
		return fmt.Errorf("%w: %d, partition %s is at %d", ErrFencedLeaderEpoch, current, p.Name(), own)
	default:
		return fmt.Errorf("%w: %d, partition %s is at %d", ErrUnknownLeaderEpoch, current, p.Name(), own)
	}
}

// EpochEnd returns the largest leader epoch in the log that is at most e, and its end offset
// (KIP-320). The end offset is the start of the next epoch, or the log end for the current epoch.
// Both results are -1 if there is no such epoch.
func (p *Partition) EpochEnd(e batch.LeaderEpoch) (batch.LeaderEpoch, batch.Offset) {
	if e == p.LeaderEpoch() {
		return e, p.log.End() // The current epoch may have no records yet.
	}
	if e > p.LeaderEpoch() {
		return -1, -1
	}
	// The local log forgets old epochs. Without the manifest, its result is too high, which makes no
	// client truncate.
	if s := p.tierState(); s.HasRecords() {
		if epoch, end, ok := p.Remote().EpochEnd(s, e); ok {
			return epoch, end
		}
	}
	// Read the log end first, because a concurrent append may belong to a later epoch.
	if end := p.log.End(); e > p.log.LastEpoch() {
		// No record has been written in epoch e or later. A client can still know the epoch from
		// ListOffsets, and "unknown" would make it reset its position.
		return e, end
	}
	return p.log.EpochEnd(e)
}

// Special timestamps of ListOffsets.
const (
	LatestTimestamp          = -1
	EarliestTimestamp        = -2
	MaxTimestamp             = -3
	EarliestLocalTimestamp   = -4
	LatestTieredTimestamp    = -5
	EarliestPendingTimestamp = -6
)

// FoundOffset is the result of ListOffsets. Offset is -1 if no record matches.
type FoundOffset struct {
	Offset    batch.Offset
	Timestamp clock.UnixMs // -1 for LatestTimestamp and EarliestTimestamp
	Epoch     batch.LeaderEpoch
}

var nothingFound = FoundOffset{Offset: -1, Timestamp: -1, Epoch: -1}

// OffsetForTime finds the first record at or after a timestamp. ts may also be one of the special
// timestamps. A search of remote records may return a *tier.PendingError; see tier.Await.
func (p *Partition) OffsetForTime(ts int64, readCommitted bool) (FoundOffset, error) {
	bound := p.HighWatermark()
	if readCommitted {
		bound = p.LastStable()
	}
	if err := p.checkServing(p.LeaderEpoch()); err != nil {
		return nothingFound, err
	}
	var found FoundOffset
	err := p.log.FromStart(func() (err error) {
		found, err = p.findOffset(ts, bound)
		return err
	})
	return found, err
}

// findOffset makes one attempt for OffsetForTime. A concurrent deletion causes
// log.ErrOffsetOutOfRange.
func (p *Partition) findOffset(ts int64, bound batch.Offset) (FoundOffset, error) {
	switch ts {
	case LatestTimestamp:
		return FoundOffset{Offset: bound, Timestamp: -1, Epoch: p.LeaderEpoch()}, nil
	case EarliestTimestamp:
		return p.withEpoch(p.LogStart(), -1, true, nil)
	case EarliestLocalTimestamp:
		return p.withEpoch(p.LocalStart(), -1, true, nil)
	case LatestTieredTimestamp, EarliestPendingTimestamp:
		offset := p.tieredOffset(ts)
		return p.withEpoch(offset, -1, offset >= 0, nil)
	}
	return p.searchBothTiers(ts, bound)
}

func (p *Partition) searchLocal(ts int64, bound batch.Offset) (FoundOffset, error) {
	if ts == MaxTimestamp {
		return p.withEpoch(p.log.MaxTimestamp(bound))
	}
	return p.withEpoch(p.log.OffsetForTime(clock.UnixMs(ts), bound))
}

// withEpoch adds the leader epoch to the result of a search by timestamp.
func (p *Partition) withEpoch(
	offset batch.Offset, at clock.UnixMs, ok bool, err error,
) (FoundOffset, error) {
	if err != nil {
		return nothingFound, p.readError(err)
	}
	if !ok {
		return nothingFound, nil
	}
	epoch, err := p.epochAt(offset)
	if err != nil {
		return nothingFound, err
	}
	return FoundOffset{Offset: offset, Timestamp: at, Epoch: epoch}, nil
}

// epochAt returns the leader epoch of the batch at an offset, or the current epoch at the log end.
func (p *Partition) epochAt(offset batch.Offset) (batch.LeaderEpoch, error) {
	if remote := p.Remote(); remote != nil && offset < p.log.Start() {
		return remote.EpochAt(p.tierState(), offset), nil
	}
	epoch := p.LeaderEpoch()
	if offset >= p.log.End() {
		return epoch, nil
	}
	err := p.log.Headers(offset, offset+1, func(h batch.Batch, _ int) error {
		epoch = h.LeaderEpoch()
		return nil
	})
	if err != nil {
		return -1, p.readError(err)
	}
	return epoch, nil
}

// TimesAt returns the first and the largest timestamp of the batch at an offset. It reads only
// batch headers. ok is false for a transaction marker, whose time is not a producer's, and if
// compaction has removed the records or hidden the first timestamp.
func (p *Partition) TimesAt(offset batch.Offset) (first, largest clock.UnixMs, ok bool, err error) {
	err = p.log.Headers(offset, offset+1, func(h batch.Batch, _ int) error {
		_, hasHorizon := h.DeleteHorizon()
		first, largest = h.Timestamp(batch.Record{}), h.MaxTimestamp()
		ok = h.Count() > 0 && !hasHorizon && !h.IsControl()
		return nil
	})
	return first, largest, ok, p.readError(err)
}

// ReadAll passes every batch from an offset up to the high watermark to fn.
func (p *Partition) ReadAll(from batch.Offset, fn func(b batch.Batch) error) error {
	err := p.log.Batches(from, p.HighWatermark(), fn)
	if p.isReplica() && errors.Is(err, log.ErrCorrupt) {
		return p.readError(err) // Another replica takes over, and this one is repaired.
	}
	return err
}

// readable returns the end of the readable range for each isolation level.
func (p *Partition) readable() [progress.Isolations]batch.Offset {
	return [progress.Isolations]batch.Offset{p.HighWatermark(), p.LastStable()}
}

// Watch registers w for the bytes that become readable above an offset, at w's isolation level. If
// such bytes already exist, their number is unknown, so w is woken at once. It is also woken if the
// partition has closed or lost its leadership. A second call for the same watcher replaces the
// first.
func (p *Partition) Watch(w *progress.Watcher, above batch.Offset) {
	p.watchers.Add(w, above)
	// Check after registering, so that a concurrent advance or close cannot be missed.
	if w.CanRead(p.readable(), above) || p.closed.Load() || p.resigned.Load() {
		w.Wake()
	}
}

// Unwatch removes a watcher. It does nothing if the watcher is not registered.
func (p *Partition) Unwatch(w *progress.Watcher) { p.watchers.Remove(w) }

// OffsetAt is like OffsetForTime, but returns the end offset if no record matches. It
// reads the end offset first, so that records appended during the search are not skipped.
func (p *Partition) OffsetAt(time int64, isCommitted bool) (batch.Offset, error) {
	end, err := p.OffsetForTime(LatestTimestamp, isCommitted)
	if err != nil || time == LatestTimestamp {
		return end.Offset, err
	}
	if time == EarliestTimestamp {
		return p.LogStart(), nil // OffsetForTime would read the disk for the leader epoch.
	}
	found, err := p.OffsetForTime(time, isCommitted)
	if found.Offset < 0 {
		return end.Offset, err
	}
	return found.Offset, err
}
