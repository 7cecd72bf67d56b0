package cutter

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// remoteWaitMax limits a read's wait for a download, so that the client learns the cause before a
// request times out. The download goes on.
const remoteWaitMax = 4 * time.Second

// withRemoteRange extends the description of a local log, which no reader may use yet, down to the
// start of s. It does not call the store.
func withRemoteRange(l cut.Log, local *log.Frozen, s tier.State) (cut.Log, error) {
	l.Remote, l.LocalBytes = cut.Remote{End: l.Start, Root: s.Root}, l.Bytes
	l.Start, l.Bytes, l.GapsBelow = s.Start, s.Bytes, min(max(l.GapsBelow, s.GapsBelow), l.End)
	if l.GapsBelow > l.Start {
		l.Generation += s.Area // Nothing compacts remote records.
	}
	waitingFrom := max(s.End, local.Start)
	if waitingFrom >= l.End {
		return l, nil
	}
	local.Start = waitingFrom
	waiting, err := local.Size()
	local.Start, l.Bytes = l.Remote.End, l.Bytes+waiting
	return l, err
}

// wholeLog is a log of a cut, with its records in remote storage.
type wholeLog struct {
	p     *partition.Frozen
	local *log.Frozen
}

func (l wholeLog) start() batch.Offset {
	if l.local == l.p.Logs[progress.PartitionLog] && l.p.HasRemoteRange() {
		return l.p.Tier.Start
	}
	return l.local.Start
}

func (l wholeLog) read(
	ctx context.Context, dst []byte, from batch.Offset, maxBytes int,
) ([]byte, error) {
	if from >= l.local.Start {
		return l.local.Read(dst, from, maxBytes)
	}
	ctx, cancel := context.WithTimeout(ctx, remoteWaitMax)
	defer cancel()
	var out []byte
	err := tier.Await(ctx, func() (err error) {
		out, err = l.p.ReadRemote(dst, from, maxBytes)
		return err
	})
	switch {
	case err != nil:
		return dst, err
	case len(out) == len(dst): // An adopted manifest can end in a gap that compaction has left.
		return l.local.Read(dst, l.local.Start, maxBytes)
	}
	return out, nil
}

// header returns at least the header of the first batch that ends above an offset.
func (l wholeLog) header(ctx context.Context, o batch.Offset) (batch.Batch, error) {
	if o >= l.local.Start {
		return l.local.Header(o)
	}
	return l.read(ctx, nil, o, 1)
}

// remoteError converts an error of remote storage. A cut does not hold up the collector, so an
// object that only the cut refers to may be gone.
func remoteError(p *partition.Frozen, err error) error {
	kind := cut.ErrUnavailable
	if errors.Is(err, tier.ErrDamaged) && !p.IsTierCurrent() {
		kind = cut.ErrGone
	}
	return fmt.Errorf("%w: %s; a backup with --local-only needs no remote records", kind, err.Error())
}
