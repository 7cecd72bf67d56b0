package queues

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file decides how long a partition keeps its pins, and with them their cutoffs. A pin lasts
// as long as its dead letter, which retention keeps at least while the job is dead. A finished dead
// letter needs its pin too, because a group that is deleted and created again forgets its progress.

const (
	// pinSlack covers the time that retention takes to delete a segment, the time between a pin and
	// its dead letter, and the skew of the clocks.
	pinSlack = time.Hour
	// letterAgeLifetime is how long the age of a topic's dead letters is used before it is read again.
	letterAgeLifetime = 10 * time.Minute
)

// retainedMs returns the longest time for which a dead-letter topic may keep a record that no group
// waits for.
func (k *keeper) retainedMs() (longest int64) {
	const limit = math.MaxInt64 / 4
	for t := range k.n.o.Replicas.Image().EachTopic() {
		switch c := k.n.o.Replicas.ConfigOf(t); {
		case !c.AcceptsDeadLetters:
		case c.RetentionMs < 0 || !c.CleanupDelete:
			return math.MaxInt64
		default:
			longest = max(longest, min(c.RetentionMs, limit)+min(c.SegmentMs, limit))
		}
	}
	return longest + pinSlack.Milliseconds()
}

// letterAges has an entry for each topic of which this node has led a partition with pins. Each
// check removes the deleted topics.
type letterAges struct {
	added task.Signal
	mu    struct {
		lockorder.Mutex[lockorder.Leaf]
		of map[metadata.TopicID]letterAge
	}
}

// letterAge dates the dead letters of the groups that read a topic.
type letterAge struct {
	since    clock.UnixMs // none is older; 0 if that is unknown
	until    time.Duration
	isWanted bool
}

// letterAgeMs returns an age that no dead letter from a partition exceeds. It does not block, and
// arranges a check if the last one is old.
func (k *keeper) letterAgeMs(p *partition.Partition, key share.Partition) int64 {
	if !p.Schedule().MayHavePins() {
		return 0
	}
	ages, topic := &k.letterAges, metadata.TopicID(key.Topic)
	now, elapsed := k.n.now(), k.n.o.Replicas.Clock().Elapsed()
	ages.mu.Lock()
	defer ages.mu.Unlock()
	age := ages.mu.of[topic]
	if elapsed >= age.until {
		if ages.mu.of == nil {
			ages.mu.of = map[metadata.TopicID]letterAge{}
		}
		ages.mu.of[topic] = letterAge{age.since, elapsed + letterAgeLifetime, true}
		ages.added.Notify()
	}
	return int64(now-age.since) + pinSlack.Milliseconds()
}

// takeWanted returns the topics that wait for a check.
func (ages *letterAges) takeWanted(image *metadata.Image) (wanted []*metadata.Topic) {
	ages.mu.Lock()
	defer ages.mu.Unlock()
	for id, age := range ages.mu.of {
		if topic := image.TopicByID(id); topic == nil {
			delete(ages.mu.of, id)
		} else if age.isWanted {
			ages.mu.of[id], wanted = letterAge{age.since, age.until, false}, append(wanted, topic)
		}
	}
	return wanted
}

func (ages *letterAges) set(topic metadata.TopicID, since clock.UnixMs) {
	ages.mu.Lock()
	defer ages.mu.Unlock()
	age := ages.mu.of[topic]
	age.since = since
	ages.mu.of[topic] = age
}

// dateLetters runs the checks until the keeper stops. A failed one only keeps pins for longer.
func (k *keeper) dateLetters() {
	for {
		select {
		case <-k.letterAges.added:
		case <-k.tasks.Done():
			return
		}
		for _, topic := range k.letterAges.takeWanted(k.n.o.Replicas.Image()) {
			if since, err := k.lettersSince(k.tasks.Context(), topic); err == nil {
				k.letterAges.set(topic.ID, since)
			}
		}
	}
}

// lettersSince returns a time at or before those of the dead letters from a topic.
func (k *keeper) lettersSince(ctx context.Context, topic *metadata.Topic) (clock.UnixMs, error) {
	since, letters := k.n.now(), k.letters.Load()
	if letters == nil {
		return 0, ErrUnavailable
	}
	isElsewhere, err := k.unrelatedLetterTopics(ctx, topic)
	for t := range k.n.o.Replicas.Image().EachTopic() {
		if err == nil && !isElsewhere[t.Name] && k.n.o.Replicas.ConfigOf(t).AcceptsDeadLetters {
			var oldest clock.UnixMs
			oldest, err = letters.Since(ctx, t)
			since = min(since, oldest)
		}
	}
	return since, err
}

// unrelatedLetterTopics returns the dead-letter topics that only the groups of other topics have.
// One that no group has is not among them, because any group may have left dead jobs there.
func (k *keeper) unrelatedLetterTopics(
	ctx context.Context, topic *metadata.Topic,
) (map[string]bool, error) {
	groups, unlisted := k.n.List(ctx)
	busy, err := k.n.findAllBusy(ctx, topic.Name, -1)
	names := map[string]bool{}
	for i := range groups {
		names[groups[i].DeadLetterTopic] = true
	}
	for _, b := range busy {
		delete(names, k.n.DeadLetterTopic(string(b.Group)))
	}
	return names, cmp.Or(unlisted, err)
}
