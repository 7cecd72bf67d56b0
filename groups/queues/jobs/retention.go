package jobs

import (
	"context"
	"errors"
	"fmt"
	"maps"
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
	// guardTimeout limits the guard's part of a retention pass. The next pass continues its scans.
	guardTimeout = time.Minute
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

// guardDeadJobs is a queues.DeadJobGuard.
func (n *Service) guardDeadJobs(ctx context.Context, all []*queues.Expiring) {
	ctx, cancel := context.WithTimeout(ctx, guardTimeout)
	defer cancel()
	if n.guard.ended == nil || max(len(n.guard.ended), len(n.guard.pointers)) > guardScansMax {
		n.guard = guard{map[share.Partition]endedLetters{}, map[tallyKey]*pointerScan{}}
	}
	fail := func(err error, some ...*queues.Expiring) {
		for i := 0; i < len(some) && err != nil; i++ {
			some[i].Hold(0, fmt.Sprintf("waits because its dead jobs cannot be looked up (%s)",
				queues.MissedText(err)))
		}
	}
	byTopic := map[string][]*queues.Expiring{}
	for _, e := range all {
		if e.Limit > e.Start {
			byTopic[e.Topic] = append(byTopic[e.Topic], e)
		}
	}
	for topic, some := range byTopic { // The random order gives each topic its turn.
		fail(n.holdOriginals(ctx, topic, some), some...)
		for _, e := range some {
			if e.Config.AcceptsDeadLetters {
				fail(n.guardLetters(ctx, e), e)
			}
		}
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
	owners map[string]*letterOwner // nil for a group that does not exist
}

// guardLetters reads the records that retention is about to delete in a dead-letter topic. It stops
// at the first dead job, unless the topic's dead jobs expire.
func (n *Service) guardLetters(ctx context.Context, e *queues.Expiring) error {
	g := letterGuard{
		deadLetters: &deadLetters{n: n, ctx: ctx, topic: e.Topic}, p: letterPartition{key: e.Key},
		owners: map[string]*letterOwner{},
	}
	from := e.Start
	if known := n.guard.ended[e.Key]; known.epoch == e.Epoch {
		from = max(from, known.below)
	}
	for isHeld := false; from < e.Limit && !isHeld && g.canScan(); {
		var failed error
		next, err := g.scan(&g.p, from, e.Limit, readBytesMax, func(l *letter) bool {
			var isDead bool
			isDead, failed = g.judge(l)
			isHeld = isDead && e.Config.RetentionWaitsForShares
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
	e.Hold(from, "") // A dead job that waits for a person is no problem of the server.
	return nil
}

// judge reports whether a record is the dead letter of a job that is still dead, and notes it for
// expire.
func (g *letterGuard) judge(l *letter) (isDead bool, err error) {
	if _, isLetter := deadletter.Read(l.record); !isLetter {
		return false, nil
	}
	owner, isKnown := g.owners[l.Group]
	if !isKnown {
		if owner, err = g.lookUp(l.Group); err != nil {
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
		done := deadletter.Change{Done: deadletter.Range(0, below)}
		if err := g.change(&letterPartition{key: g.p.key}, done); err != nil {
			return err
		}
		for _, key := range slices.SortedFunc(maps.Keys(owner.expiring), share.Partition.Compare) {
			q := expireRequest{key, owner.expiring[key]}
			if !owner.hasState[key] || !g.n.o.Replicas.Image().Supports(metadata.FeatureDeadJobs) {
				g.logUncounted(&q, nil)
			} else if _, err := expireCall.At(g.ctx, g.n.Node, g.n.LeaderOf(key), group, &q); err != nil {
				g.logUncounted(&q, err)
			}
		}
		owner.expiring = nil
	}
	return nil
}

func (g *letterGuard) logUncounted(q *expireRequest, cause error) {
	g.n.o.Logger.Info("dead jobs have expired, and their partition has not counted them",
		zap.String("group", g.group), zap.String("dead_letter_topic", g.topic),
		zap.Int("records", len(q.Offsets)), zap.Error(cause))
}

var expireCall = queues.Call[expireRequest, struct{}]{Name: "expire dead jobs"}

// expireRequest names the dead jobs of a partition whose dead letters have expired.
type expireRequest struct {
	Partition share.Partition `json:"Partition"`
	Offsets   []batch.Offset  `json:"Offsets"`
}

func (n *Service) handleExpire(
	ctx context.Context, group string, q *expireRequest,
) (struct{}, error) {
	return struct{}{}, queues.LeaderError(n.CountExpired(ctx, group, q.Partition, q.Offsets))
}
