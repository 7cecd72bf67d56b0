package cutter

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// holdMax limits how long a node holds its commits. It leaves 10 ms of the promised 250 ms for the
	// timer and for resuming.
	holdMax = 240 * time.Millisecond
	// cutsMax limits the cuts that a node keeps. A new one displaces the one that was used longest
	// ago, whose client has probably been killed.
	cutsMax = 8
	// confirmTimeout limits the wait until a cut's batches are committed.
	confirmTimeout = 3 * time.Second
)

// localCuts owns the parts of cuts that this node leads, and the node's commit hold.
type localCuts struct {
	o  *Options
	mu struct {
		lockorder.Mutex[lockorder.Cuts]
		cuts     []*localCut // the most recently used one is last
		isClosed bool
	}
}

// localCut is this node's part of one cut.
type localCut struct {
	id cut.ID
	// token distinguishes this hold from a later one that a duplicate of its request could cause.
	token  string
	heldAt time.Duration
	// timer ends the hold, and afterwards the lease.
	timer clock.Timer
	// frozen is in the order of the metadata's topics. It is constant once hold has returned.
	frozen []frozenPartition
	// readable has the confirmed partitions. It is nil until resume has succeeded.
	readable atomic.Pointer[map[partitionKey]*partition.Frozen]
}

type partitionKey struct {
	topic metadata.TopicID
	index int32
}

type frozenPartition struct {
	key partitionKey
	*partition.Frozen
}

// hold stops this node's commits, and then freezes the partitions that it leads.
func (l *localCuts) hold(_ context.Context, req *cutRequest) (token string, _ error) {
	topics := l.o.Image().Topics() // A later topic fails the coordinator's check.
	l.mu.Lock()
	defer l.mu.Unlock()
	if known := l.findLocked(req.Cut); known != nil {
		return known.token, nil
	}
	if len(l.mu.cuts) == cutsMax {
		l.dropLocked(l.mu.cuts[0])
	}
	c := &localCut{id: req.Cut, token: rand.Text()}
	if l.mu.isClosed || !l.o.Hold.Begin(c.token) {
		return "", fmt.Errorf("%w: node %d is stopping, or is taking another cut", cut.ErrUnavailable,
			l.o.Node)
	}
	l.mu.cuts = append(l.mu.cuts, c)
	_, c.heldAt = l.o.Clock.Read()
	c.timer = l.o.Clock.AfterFunc(holdMax, func() { l.expire(c) })
	for _, t := range topics {
		for i := range int32(len(t.Partitions)) {
			if p, err := l.o.Partition(t.ID, i); err == nil {
				if f := p.Freeze(); f != nil {
					c.frozen = append(c.frozen, frozenPartition{partitionKey{t.ID, i}, f})
				}
			}
		}
	}
	return c.token, nil
}

// expire ends a cut whose hold or lease has run out. It ends the hold before it takes the lock,
// whose holder may be waiting for one partition's disk.
func (l *localCuts) expire(c *localCut) {
	l.o.Hold.End(c.token)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dropLocked(c)
}

// endHold resumes the commits, and returns the cut for which they were held.
func (l *localCuts) endHold(req *resumeRequest) (c *localCut, pause time.Duration, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c = l.findLocked(req.Cut); c == nil || c.token != req.Token || !l.o.Hold.End(c.token) {
		return nil, 0, fmt.Errorf("%w: node %d has resumed its commits, because the cut took longer "+
			"than %v", cut.ErrUnavailable, l.o.Node, holdMax)
	}
	c.timer.Reset(cut.Lease)
	_, now := l.o.Clock.Read()
	return c, now - c.heldAt, nil
}

// resume ends the hold, which proves that it has lasted until all other brokers held too. It
// returns the partitions whose frozen state has been committed under this leader.
func (l *localCuts) resume(ctx context.Context, req *resumeRequest) (resp resumeResponse, _ error) {
	c, pause, err := l.endHold(req)
	if err != nil {
		return resp, err
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	for _, f := range c.frozen {
		f.BeginConfirm()
	}
	readable := make(map[partitionKey]*partition.Frozen, len(c.frozen))
	resp.PauseMicros = pause.Microseconds()
	for _, f := range c.frozen {
		var p cut.Partition
		if err = f.Confirm(ctx); err == nil {
			p, err = l.describe(f)
		}
		if err != nil {
			// Another broker may have become the leader, and so have this partition.
			f.Release()
			resp.Failure = err.Error()
			continue
		}
		readable[f.key], resp.Partitions = f.Frozen, append(resp.Partitions, p)
	}
	c.readable.Store(&readable)
	return resp, nil
}

func (l *localCuts) describe(f frozenPartition) (cut.Partition, error) {
	p := cut.Partition{
		Topic: f.Partition.Topic(), TopicID: f.key.topic, Index: f.key.index, Broker: l.o.Node,
		Producers: f.Producers,
	}
	for kind, frozen := range f.Logs {
		if frozen == nil {
			continue
		}
		described, err := describeLog(frozen)
		if err == nil && kind == int(progress.PartitionLog) && f.HasRemoteRange() {
			described, err = withRemoteRange(described, frozen, f.Tier)
		}
		if err != nil {
			return p, f.ReadError(err)
		}
		p.Logs[kind] = described
	}
	return p, nil
}

func describeLog(f *log.Frozen) (cut.Log, error) {
	l := cut.Log{Start: f.Start, End: f.End, GapsBelow: min(f.GapsBelow, f.End)}
	if f.Start == f.End {
		return l, nil
	}
	l.Generation = f.Generation
	header, err := f.Header(f.End - 1)
	if err == nil {
		l.Last = cut.IDOf(header)
		l.Bytes, err = f.Size()
	}
	return l, err
}

// use extends the lease of a readable cut and returns it, or nil.
func (l *localCuts) use(id cut.ID) *localCut {
	l.mu.Lock()
	defer l.mu.Unlock()
	c := l.findLocked(id)
	if c == nil || c.readable.Load() == nil {
		return nil
	}
	c.timer.Reset(cut.Lease)
	l.removeLocked(c)
	l.mu.cuts = append(l.mu.cuts, c)
	return c
}

// renew extends a lease. A backup must not fill the disk, so renew instead releases a cut that
// keeps more deleted data than the disk has free space.
func (l *localCuts) renew(_ context.Context, req *cutRequest) (has bool, _ error) {
	c := l.use(req.Cut)
	if c == nil {
		return false, nil
	}
	var kept int64
	for _, f := range c.frozen {
		kept += f.KeptBytes()
	}
	if kept == 0 {
		return true, nil
	}
	if usage, err := l.o.FS.GetDiskUsage(l.o.DataDir); err == nil && uint64(kept) > usage.AvailBytes {
		l.o.Logger.Warn("disk space is low, so the deleted segments that a backup has yet to read are "+
			"freed; the backup continues with a new cut", zap.Int64("bytes", kept))
		l.expire(c)
		return false, nil
	}
	return true, nil
}

func (l *localCuts) release(_ context.Context, req *cutRequest) (struct{}, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c := l.findLocked(req.Cut); c != nil {
		l.dropLocked(c)
	}
	return struct{}{}, nil
}

func (l *localCuts) close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.isClosed = true
	for len(l.mu.cuts) > 0 {
		l.dropLocked(l.mu.cuts[0])
	}
}

func (l *localCuts) findLocked(id cut.ID) *localCut {
	if i := slices.IndexFunc(l.mu.cuts, func(c *localCut) bool { return c.id == id }); i >= 0 {
		return l.mu.cuts[i]
	}
	return nil
}

func (l *localCuts) removeLocked(c *localCut) {
	l.mu.cuts = slices.DeleteFunc(l.mu.cuts, func(other *localCut) bool { return other == c })
}

// dropLocked ends a cut with its hold, if it has one. It may be called twice.
func (l *localCuts) dropLocked(c *localCut) {
	l.o.Hold.End(c.token)
	c.timer.Stop()
	l.removeLocked(c)
	for _, f := range c.frozen {
		f.Release()
	}
}
