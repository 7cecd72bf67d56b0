package partition

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file reads and searches below the local log. No error of the store is "out of range", and
// none takes the partition offline.

func (p *Partition) tierError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%w: partition %s: %w", ErrStorage, p.Name(), err)
}

// readEitherTier reads locally, and continues remotely if local retention was first.
func (p *Partition) readEitherTier(
	dst []byte, r FetchRead, bound batch.Offset,
) (foundBatches, error) {
	found, err := p.readLog(dst, r, bound)
	if err == nil {
		return found, nil
	}
	s := p.tierState()
	if !errors.Is(err, log.ErrOffsetOutOfRange) || s.Area == "" || r.From < s.Start {
		if errors.Is(err, log.ErrOffsetOutOfRange) && !p.isLeader.Load() {
			return found, p.notLeader() // The bounds of a follower may be older than its log.
		}
		return found, p.readError(err)
	}
	if r.From >= s.End {
		if !p.isLeader.Load() {
			return found, p.notLeader()
		}
		return found, p.tierError(tier.HoleError(s.Next(), p.LocalStart()))
	}
	dst, aborted, err := p.Remote().Read(s, dst, tier.ReadRequest{
		From: r.From, Bound: bound, MaxBytes: r.MaxBytes, MinOne: r.MinOne, Reader: r.Reader,
	})
	found = foundBatches{dst: dst}
	for i := 0; r.ReadCommitted && i < len(aborted); i++ {
		found.aborted = append(found.aborted,
			AbortedTxn{ProducerID: aborted[i].Producer, First: aborted[i].First})
	}
	return found, p.tierError(err)
}

// searchBothTiers finds a time, or MaxTimestamp. It searches the local log first, so that records
// which move meanwhile are seen at least once.
func (p *Partition) searchBothTiers(ts int64, bound batch.Offset) (FoundOffset, error) {
	local, err := p.searchLocal(ts, bound)
	end, s := min(p.log.Start(), bound), p.tierState()
	if err != nil || s.Area == "" {
		return local, err
	}
	if local != nothingFound && local.Offset < s.Start {
		return nothingFound, p.tierError(errors.New("its first records are being deleted"))
	}
	if s.Start >= end {
		return local, nil
	}
	var remote tier.Found
	if ts == MaxTimestamp {
		remote, err = p.Remote().MaxTimestamp(s, end, local.Timestamp)
	} else {
		remote, err = p.Remote().OffsetForTime(s, end, clock.UnixMs(ts))
	}
	switch {
	case err != nil:
		return nothingFound, p.tierError(err)
	case remote.Offset < 0:
		return local, nil
	}
	return FoundOffset(remote), nil
}

// tieredOffset returns the offset for LatestTieredTimestamp or EarliestPendingTimestamp, or -1.
func (p *Partition) tieredOffset(ts int64) batch.Offset {
	switch s := p.tierState(); {
	case !p.config.Load().Remote.IsEnabled: // The state is cleared a little later.
	case ts == LatestTieredTimestamp:
		return s.End - 1
	case s.End > 0 || s.Start >= p.LocalStart(): // Otherwise the end of the uploads is unknown.
		return s.Next()
	}
	return nothingFound.Offset
}

// ReadRemote appends batches that the frozen state has only in remote storage, from Tier.Start up
// to the start of the partition log. Like Partition.Read, it may return a *tier.PendingError.
func (f *Frozen) ReadRemote(dst []byte, from batch.Offset, maxBytes int) ([]byte, error) {
	dst, _, err := f.Partition.Remote().Read(f.Tier, dst, tier.ReadRequest{
		From: from, Bound: f.Tier.End, MaxBytes: maxBytes, MinOne: true,
	})
	return dst, f.Partition.tierError(err)
}
