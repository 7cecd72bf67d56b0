package partition

import (
	"cmp"
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/group"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// FetchRead is what one Fetch asks of one partition.
type FetchRead struct {
	From     batch.Offset
	MaxBytes int
	// MinOne returns a first batch whole even if it is larger than MaxBytes.
	MinOne bool
	// CurrentEpoch is the leader epoch that the client knows, or -1.
	CurrentEpoch batch.LeaderEpoch
	// LastFetchedEpoch is the epoch of the last batch that the client has, or -1.
	LastFetchedEpoch batch.LeaderEpoch
	// ReadCommitted bounds the read by the last stable offset.
	ReadCommitted bool
	// AnyReplica lets a follower answer, with what it knows to be committed.
	AnyReplica bool
	// ExtentBytesMin is from how many bytes on the batches may come as an Extent; 0 is never.
	ExtentBytesMin int
}

// EpochEnd is where a leader epoch ends in this log.
type EpochEnd struct {
	Epoch batch.LeaderEpoch
	End   batch.Offset
}

// FetchState is what a Fetch answer says of a partition beside its records.
type FetchState struct {
	HighWatermark batch.Offset
	LastStable    batch.Offset
	LogStart      batch.Offset
	LeaderEpoch   batch.LeaderEpoch
	// Diverging is set when the client's log and this one part before the asked offset.
	Diverging *EpochEnd
	// Aborted are the aborted transactions that reach into what was read, in the order of their
	// markers; only for ReadCommitted.
	Aborted []AbortedTxn
	// Extent has the batches, if they are not appended. The caller releases it.
	Extent *Extent
}

// Extent is batches of a partition that are still to be read.
type Extent struct {
	*log.Extent
	p *Partition
}

// Next appends the next batches to dst. Damage takes the partition offline, as in Read.
func (e *Extent) Next(dst []byte) ([]byte, error) {
	if err := e.p.inService(); err != nil {
		return dst, err
	}
	out, err := e.Extent.Next(dst)
	if err != nil {
		return dst, e.p.readError(err)
	}
	return out, nil
}

// Read appends whole batches from an offset on to dst, up to the high watermark. At the high
// watermark and up to the log's end it returns nothing; beyond, or below the log's start, it is
// log.ErrOffsetOutOfRange. The state is valid with that error, too.
func (p *Partition) Read(dst []byte, r FetchRead) ([]byte, FetchState, error) {
	if r.AnyReplica && p.isReplica() && !p.leads.Load() {
		return p.readAsFollower(dst, r)
	}
	// All three only rise: in this order, and with the bound, they are never above each other.
	state := FetchState{LogStart: p.LogStart(), LeaderEpoch: p.LeaderEpoch()}
	state.HighWatermark = p.HighWatermark()
	state.LastStable = min(p.LastStable(), state.HighWatermark)
	if err := p.CheckEpoch(r.CurrentEpoch); err != nil {
		return dst, state, err
	}
	if err := p.servesIn(state.LeaderEpoch); err != nil {
		return dst, state, err
	}
	if p.isReplica() && (r.From > p.log.End() || r.LastFetchedEpoch > state.LeaderEpoch) {
		// Another leader may have gone on, and a client that is told "out of range" begins anew.
		if err := p.In(state.LeaderEpoch).Confirm(context.Background()); err != nil {
			return dst, state, err
		}
	}
	if r.LastFetchedEpoch >= 0 {
		epoch, end := p.EpochEnd(r.LastFetchedEpoch)
		if epoch < 0 {
			return dst, state, fmt.Errorf("%w: nothing is known of leader epoch %d of partition %s",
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
	// Who loses the lead makes its aborted transactions anew.
	return p.readBelow(dst, r, state, func() error { return p.leadsIn(state.LeaderEpoch) })
}

// readAsFollower is Read for a client that is nearer to this replica than to the leader. One that
// is ahead of it must not be told that it is out of range: it would begin anew.
func (p *Partition) readAsFollower(dst []byte, r FetchRead) ([]byte, FetchState, error) {
	remade, s := p.remade.Load(), p.group.Status()
	state := FetchState{LogStart: p.LogStart(), LeaderEpoch: batch.LeaderEpoch(s.Term)}
	state.HighWatermark = p.HighWatermark()
	state.LastStable = min(p.LastStable(), state.HighWatermark)
	check := func() error {
		if remade%2 != 0 || p.remade.Load() != remade || p.resigned.Load() {
			return p.notLeader()
		}
		return p.inService()
	}
	switch err := cmp.Or(check(), p.compareEpochs(r.CurrentEpoch, state.LeaderEpoch)); {
	case err != nil:
		return dst, state, err
	case s.Leader == 0 || s.Condition >= group.Copying || r.From < state.LogStart ||
		r.LastFetchedEpoch >= 0:
		return dst, state, p.notLeader()
	case r.From > state.HighWatermark:
		return dst, state, fmt.Errorf("%w: %d of partition %s; ask again", ErrNotHereYet, r.From,
			p.Name())
	}
	return p.readBelow(dst, r, state, check)
}

// readBelow reads as far as a state lets. check says afterwards whether that still held.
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
	found, err := p.readLog(dst, r, bound)
	if err != nil {
		return dst, state, p.readError(err)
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

// foundBatches is what a read of the log has given: bytes appended to dst, or an extent.
type foundBatches struct {
	dst     []byte
	start   int // of the batches in dst
	extent  *log.Extent
	aborted []AbortedTxn
}

// findBatches reads whole batches below a bound, or finds their extent.
func (p *Partition) findBatches(dst []byte, r FetchRead, bound batch.Offset) (foundBatches, error) {
	found, err := foundBatches{dst: dst, start: len(dst)}, error(nil)
	request := log.ReadRequest{
		From: r.From, Bound: bound, MaxBytes: r.MaxBytes, MinOne: r.MinOne, SkipEmpty: true,
	}
	if r.ExtentBytesMin > 0 {
		found.extent = p.log.Extent(request, r.ExtentBytesMin)
	}
	if found.extent == nil {
		found.dst, err = p.log.Read(dst, request)
	}
	return found, err
}

// end returns the offset behind the batches, which is from if there are none.
func (f foundBatches) end(from batch.Offset) (batch.Offset, error) {
	if f.extent != nil {
		_, end := f.extent.Offsets()
		return end, nil
	}
	end := from
	for rest := f.dst[f.start:]; len(rest) > 0; {
		b, after, err := batch.Next(rest)
		if err != nil {
			return end, fmt.Errorf("read gave no whole batches: %w", err)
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

// CheckEpoch compares the leader epoch that a client knows with this one; -1 checks nothing.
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

// EpochEnd returns the largest epoch not above e that this log has, and where it ends: the start of
// the next one, or the log's end for the current one (KIP-320). It is -1, -1 if there is none.
func (p *Partition) EpochEnd(e batch.LeaderEpoch) (batch.LeaderEpoch, batch.Offset) {
	if e == p.LeaderEpoch() {
		return e, p.log.End() // The current epoch, with or without a record in it yet.
	}
	if e > p.LeaderEpoch() {
		return -1, -1
	}
	// The end is read first: what is appended after that may be of a later epoch.
	if end := p.log.End(); e > p.log.LastEpoch() {
		// This node has led in that epoch and written nothing in it, nor since. A client may know
		// it all the same, from ListOffsets; to be told "unknown" would make it begin anew.
		return e, end
	}
	return p.log.EpochEnd(e)
}

// Special timestamps of ListOffsets.
const (
	LatestTimestamp   = -1
	EarliestTimestamp = -2
	MaxTimestamp      = -3
)

// FoundOffset answers ListOffsets. Offset is -1 if there is no such record.
type FoundOffset struct {
	Offset    batch.Offset
	Timestamp clock.UnixMs // -1 for the special timestamps that name a position only
	Epoch     batch.LeaderEpoch
}

var nothingFound = FoundOffset{Offset: -1, Timestamp: -1, Epoch: -1}

// OffsetForTime finds the first record at or after a time, or what a special timestamp names.
func (p *Partition) OffsetForTime(ts int64, readCommitted bool) (FoundOffset, error) {
	bound := p.HighWatermark()
	if readCommitted {
		bound = p.LastStable()
	}
	if err := p.servesIn(p.LeaderEpoch()); err != nil {
		return nothingFound, err
	}
	var found FoundOffset
	err := p.log.FromStart(func() (err error) {
		found, err = p.lookUp(ts, bound)
		return err
	})
	return found, err
}

// lookUp is OffsetForTime once: what a deletion takes in between is log.ErrOffsetOutOfRange.
func (p *Partition) lookUp(ts int64, bound batch.Offset) (FoundOffset, error) {
	switch ts {
	case LatestTimestamp:
		return FoundOffset{Offset: bound, Timestamp: -1, Epoch: p.LeaderEpoch()}, nil
	case EarliestTimestamp:
		start := p.LogStart()
		epoch, err := p.epochAt(start)
		return FoundOffset{Offset: start, Timestamp: -1, Epoch: epoch}, err
	case MaxTimestamp:
		return p.found(p.log.MaxTimestamp(bound))
	}
	return p.found(p.log.OffsetForTime(clock.UnixMs(ts), bound))
}

// found completes what a look-up by time gave.
func (p *Partition) found(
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

// epochAt returns the leader epoch of the batch at an offset; past the last one, the current epoch.
func (p *Partition) epochAt(offset batch.Offset) (batch.LeaderEpoch, error) {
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

// ReadAll passes every batch from an offset up to the high watermark to fn.
func (p *Partition) ReadAll(from batch.Offset, fn func(b batch.Batch) error) error {
	return p.log.Batches(from, p.HighWatermark(), fn)
}

// readable returns up to where each kind of reader reads.
func (p *Partition) readable() [progress.Isolations]batch.Offset {
	return [progress.Isolations]batch.Offset{p.HighWatermark(), p.LastStable()}
}

// Watch tells w of the bytes that the high watermark passes above the given offset, or the last
// stable offset, if that is what w is for. If it is above already, nobody knows by how much: then w
// is woken at once, and looks; so it is if the partition has closed. A second Watch of the same
// pair replaces the first.
func (p *Partition) Watch(w *progress.Watcher, above batch.Offset) {
	p.watchers.Add(w, above)
	// Looked at after it is registered, so that an advance in between, or the end, wakes it one way
	// or the other.
	if w.CanRead(p.readable(), above) || p.closed.Load() || p.resigned.Load() {
		w.Wake()
	}
}

// Unwatch ends a Watch; it is a no-op for a pair that is not watched.
func (p *Partition) Unwatch(w *progress.Watcher) { p.watchers.Remove(w) }
