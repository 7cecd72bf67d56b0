package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file keeps retention from deleting the dead letters of jobs that are still dead. In a topic
// whose dead jobs expire, it counts them as dropped instead.

const (
	// guardScanTime is how long a retention pass starts new reads. The next pass continues its scans.
	guardScanTime = time.Minute
	// guardTimeout leaves the last read the time to store and count what has expired.
	guardTimeout = guardScanTime + 15*time.Second
	// guardScansMax bounds the scans of each kind that a node remembers. Beyond it, all start again.
	guardScansMax = 4096
)

// guard is what the retention passes remember. Only the goroutine of a pass uses it.
type guard struct {
	ended    map[share.Partition]endedLetters
	pointers map[tallyKey]*pointerScan
}

// endedLetters says that a partition has no dead job below an offset.
type endedLetters struct {
	epoch batch.LeaderEpoch
	below batch.Offset
}

// guardPass is the guard's part of one retention pass.
type guardPass struct {
	n      *Service
	ctx    context.Context
	isLate func() bool
	// missed has the groups whose lookup has failed, so that the pass waits only once for each.
	missed map[string]error
}

// mayRead reports whether the pass has time for another read. No number of bytes limits a pass,
// because retention would then fall behind a queue that fails faster.
func (p *guardPass) mayRead(d *deadLetters) bool {
	d.scanned = 0
	return !p.isLate()
}

// holdUnknown keeps whole partitions after an error.
func holdUnknown(err error, some ...*queues.Expiring) {
	for i := 0; i < len(some) && err != nil; i++ {
		some[i].Hold(0, fmt.Sprintf("waits because its dead jobs cannot be looked up (%s)",
			queues.MissedText(err)))
	}
}

// unreadCause is the cause of a hold by a scan that has run out of time.
func unreadCause(topic string) string {
	return fmt.Sprintf("waits for the next retention check, because the last one ran out of time to "+
		"read %s", topic)
}

// guardDeadJobs is a queues.DeadJobGuard.
func (n *Service) guardDeadJobs(ctx context.Context, all []*queues.Expiring) {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	if n.guard.ended == nil || max(len(n.guard.ended), len(n.guard.pointers)) > guardScansMax {
		n.guard = guard{map[share.Partition]endedLetters{}, map[tallyKey]*pointerScan{}}
	}
	clock := n.o.Replicas.Clock()
	end := clock.Elapsed() + guardScanTime
	p := guardPass{n, ctx, func() bool { return clock.Elapsed() >= end }, map[string]error{}}
	var scans []func()
	var waiting []*queues.Expiring
	for _, e := range all {
		if e.Limit > e.Start && e.Config.RetentionWaitsForShares {
			waiting = append(waiting, e)
		}
		if e.Limit > e.Start && e.Config.AcceptsDeadLetters {
			scans = append(scans, func() { holdUnknown(p.guardLetters(e), e) })
		}
	}
	readers, err := n.ReadersOf(ctx, waiting)
	holdUnknown(err, waiting...)
	for group, some := range readers {
		scans = append(scans, func() { holdUnknown(p.holdOriginals(group, some), some...) })
	}
	// The random order gives each scan its turn, even if another one takes all the time.
	for _, i := range rand.Perm(len(scans)) {
		scans[i]()
	}
}

// letterOwner is a group with dead letters in a partition.
type letterOwner struct {
	done     deadletter.Offsets
	hasState map[share.Partition]bool
	// expiring has the offsets of the jobs that the current read has found dead.
	expiring map[share.Partition][]batch.Offset
}

// letterGuard is one pass over a partition of a dead-letter topic.
type letterGuard struct {
	*deadLetters
	p      letterPartition
	missed map[string]error        // see guardPass
	owners map[string]*letterOwner // nil for a group that does not exist
}

// guardLetters reads the records that retention is about to delete in a dead-letter topic. It stops
// at the first dead job, unless the topic's dead jobs expire.
func (p *guardPass) guardLetters(e *queues.Expiring) error {
	n := p.n
	g := letterGuard{
		deadLetters: &deadLetters{n: n, ctx: p.ctx, topic: e.Topic}, p: letterPartition{key: e.Key},
		missed: p.missed, owners: map[string]*letterOwner{},
	}
	from, cause := e.Start, unreadCause(e.Topic)
	if known := n.guard.ended[e.Key]; known.epoch == e.Epoch {
		from = max(from, known.below)
	}
	for isHeld := false; from < e.Limit && !isHeld && p.mayRead(g.deadLetters); {
		var failed error
		next, err := g.scan(&g.p, from, e.Limit, readBytesMax, func(l *letter) bool {
			var isDead bool
			isDead, failed = g.judge(l)
			if isHeld = isDead && e.Config.RetentionWaitsForShares; isHeld {
				cause = g.causeOf(l)
			}
			return failed == nil && !isHeld
		})
		if err = errors.Join(err, failed); err == nil && !isHeld {
			err = g.expire(next)
		}
		if err != nil {
			return err
		}
		from, n.guard.ended[e.Key] = next, endedLetters{e.Epoch, next}
	}
	e.Hold(from, cause)
	return nil
}

// causeOf explains the hold of a dead job that no list shows. Any other one just waits for a
// person, which is no problem of the server.
func (g *letterGuard) causeOf(l *letter) string {
	switch {
	case g.owners[l.Group] == nil:
		return fmt.Sprintf("waits for a dead job of the missing group %.100q (finish the restore of "+
			"%.100q, or delete the dead letters)", l.Group, l.Topic)
	case g.n.DeadLetterTopic(l.Group) != g.topic:
		return fmt.Sprintf("waits for a dead job of group %.100q, which no longer uses this topic (set "+
			"the group's %s back to it, then redrive or drop its dead jobs)", l.Group,
			metadata.ConfigDeadLetterTopic)
	}
	return ""
}

// judge reports whether a record is the dead letter of a job that is still dead, and notes it for
// expire.
func (g *letterGuard) judge(l *letter) (isDead bool, err error) {
	if _, isLetter := deadletter.Read(l.record); !isLetter {
		return false, nil
	}
	owner, isKnown := g.owners[l.Group]
	if !isKnown {
		if err = g.missed[l.Group]; err == nil {
			owner, err = g.lookUp(l.Group)
		}
		if err != nil {
			g.missed[l.Group] = err
			return false, err
		}
		g.owners[l.Group] = owner
	}
	if owner == nil {
		// The deletion of a group has ended its jobs. But a restore begins with the dead-letter topic,
		// and the group returns only with its own topic.
		source := g.n.o.Replicas.Image().Topic(l.Topic)
		return source == nil || source.Restore != nil, nil
	}
	if isDead = !owner.done.Has(l.at); isDead {
		owner.noteExpiring(g.source(l), l)
	}
	return isDead, nil
}

// lookUp returns nil for a group that does not exist.
func (g *letterGuard) lookUp(group string) (*letterOwner, error) {
	known, err := g.n.Starts(g.ctx, group)
	if errors.Is(err, share.ErrNotShareGroup) || errors.Is(err, groups.ErrInvalidGroupID) {
		return nil, nil //nolint:nilnil // A missing group is not an error.
	}
	p := letterPartition{key: g.p.key, Progress: known.Redrives[g.p.key.Index]}
	if err == nil && g.n.DeadLetterTopic(group) != g.topic {
		// The group has another topic now, and may get this one back. Only a change returns its progress.
		p.Progress, g.group = deadletter.Progress{}, group
		err = g.change(&p, deadletter.Change{})
	}
	if err != nil {
		return nil, err
	}
	hasState := targetsOf(g.n.o.Replicas.Image(), group, &known).hasState
	return &letterOwner{done: p.Done, hasState: hasState}, nil
}

// noteExpiring remembers a dead job. source is nil if its topic no longer exists.
func (o *letterOwner) noteExpiring(source *metadata.Topic, l *letter) {
	var key share.Partition
	if source != nil {
		key = queues.KeyOf(source, l.Partition)
	}
	if o.expiring == nil {
		o.expiring = map[share.Partition][]batch.Offset{}
	}
	o.expiring[key] = append(o.expiring[key], l.Offset)
}

// expire ends the dead jobs below an offset, and then counts them. In this order, a failure makes
// no job count twice.
func (g *letterGuard) expire(below batch.Offset) error {
	for group, owner := range g.owners {
		if owner == nil || len(owner.expiring) == 0 {
			continue
		}
		g.group = group
		p := letterPartition{key: g.p.key}
		if err := g.change(&p, deadletter.Change{Done: deadletter.Range(0, below)}); err != nil {
			return err
		}
		owner.done = p.Done // A redrive may run during a long scan.
		g.countDropped(owner.expiring, owner.hasState, false)
		owner.expiring = nil
	}
	return nil
}

// countDropped has the partitions count dead jobs as dropped, after those were marked as done.
func (d *deadLetters) countDropped(
	jobs map[share.Partition][]batch.Offset, hasState map[share.Partition]bool, isLost bool,
) {
	for _, key := range slices.SortedFunc(maps.Keys(jobs), share.Partition.Compare) {
		q := expireRequest{key, jobs[key], isLost}
		if !hasState[key] {
			d.logUncounted(&q, nil)
		} else if _, err := expireCall.At(d.ctx, d.n.Node, d.n.LeaderOf(key), d.group, &q); err != nil {
			d.logUncounted(&q, err)
		}
	}
}

func (d *deadLetters) logUncounted(q *expireRequest, cause error) {
	d.n.o.Logger.Info("dead jobs have expired, and their partition has not counted them",
		zap.String("group", d.group), zap.String("dead_letter_topic", d.topic),
		zap.Int("records", len(q.Offsets)), zap.Error(cause))
}

var expireCall = queues.Call[expireRequest, struct{}]{Name: "expire dead jobs"}

// expireRequest names the dead jobs of a partition whose dead letters have expired.
type expireRequest struct {
	Partition share.Partition `json:"Partition"`
	Offsets   []batch.Offset  `json:"Offsets"`
	// IsLost means instead that the records were deleted to which the dead letters point.
	IsLost bool `json:"IsLost,omitempty"`
}

func (n *Service) handleExpire(
	ctx context.Context, group string, q *expireRequest,
) (struct{}, error) {
	why := share.DropExpired
	if q.IsLost {
		why = share.DropRetention
	}
	err := n.CountDeadAsDropped(ctx, group, q.Partition, q.Offsets, why)
	return struct{}{}, queues.LeaderError(err)
}
