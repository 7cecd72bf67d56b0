package jobs

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file counts a group's dead letters at its coordinator. Groups can share a dead-letter topic,
// so only the records tell whose they are. A tally remembers that, and a count reads only the
// records that are new since the last one.

const (
	// tallyBytesMax limits what one count reads for all groups together. See scanBytesMax.
	tallyBytesMax = 8 << 20
	// A tally stops reading at this many ranges or dead letters, and estimates the rest.
	tallyRangesMax, tallyLettersMax = 1024, 100_000
	// talliesMax limits the tallies of a node. Without room, a count reads from the start each time.
	talliesMax = 4096
	// tallyLifetime is how long an unused tally may take up that room.
	tallyLifetime = time.Minute
)

// offsetRange holds the offsets from first up to end.
type offsetRange struct{ first, end batch.Offset }

// tally knows a group's dead letters below next, in one partition of the dead-letter topic.
type tally struct {
	next batch.Offset
	ours []offsetRange // ascending; may include offsets that have become done
	// read counts the records that the tally has seen, and found the group's dead letters among them.
	read, found int64
	skipped     deadletter.Offsets // the offsets that were done at the last count
	usedAt      time.Duration
}

// appliesTo returns false if the log has lost records, or if skipped offsets count again because
// the group was deleted and created anew.
func (t *tally) appliesTo(p *letterPartition) bool {
	return t.next <= p.end && deadletter.Union(p.Done, t.skipped).Missing(0, t.next) ==
		p.Done.Missing(0, t.next)
}

func (t *tally) add(at batch.Offset, isOurs bool) {
	t.read++
	if !isOurs {
		return
	}
	t.found++
	if last := len(t.ours) - 1; last >= 0 && t.ours[last].end == at {
		t.ours[last].end++
	} else {
		t.ours = append(t.ours, offsetRange{at, at + 1})
	}
}

// known forgets the ranges that are done, and counts the rest. It gives t a list of its own.
func (t *tally) known(done deadletter.Offsets) (count int64) {
	t.ours = slices.DeleteFunc(slices.Clone(t.ours), func(r offsetRange) bool {
		left := done.Missing(r.first, r.end)
		count += left
		return left == 0
	})
	return count
}

// count assumes that the group has the same share of the unread records as of the others.
func (t *tally) count(done deadletter.Offsets, end batch.Offset) queues.LetterCount {
	unread, part := done.Missing(t.next, end), 1.0
	if t.read > 0 {
		part = float64(t.found) / float64(t.read)
	}
	count := t.known(done) + int64(math.Round(part*float64(unread)))
	return queues.LetterCount{Count: count, IsEstimate: unread > 0}
}

// extend reads on towards the end of the partition. After an error, the rest stays unread.
func (t *tally) extend(d *deadLetters, p *letterPartition) {
	held := t.known(p.Done) - t.found
	hasRoom := func() bool { return len(t.ours) < tallyRangesMax && held+t.found < tallyLettersMax }
	for t.next = p.Done.Skip(t.next); t.next < p.end && d.canScan() && hasRoom(); {
		before := *t
		before.ours = slices.Clone(t.ours)
		next, err := d.scan(p, t.next, p.end, letterReadBytes, func(l *letter) bool {
			if !hasRoom() {
				return false
			}
			t.add(l.at, l.isOurs)
			return true
		})
		if err != nil {
			*t = before
			return
		}
		t.next = p.Done.Skip(next)
	}
}

type tallyKey struct {
	group     string
	partition share.Partition
}

// tallies holds a node's tallies. Concurrent counts work on copies, and the last one is kept.
type tallies struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		all map[tallyKey]tally
	}
}

func (c *tallies) load(key tallyKey) tally {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.all[key]
}

func (c *tallies) store(key tallyKey, t tally) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.all == nil {
		c.mu.all = map[tallyKey]tally{}
	}
	if _, ok := c.mu.all[key]; ok || len(c.mu.all) < talliesMax {
		c.mu.all[key] = t
	}
}

// makeRoom forgets the unused tallies if more than half of the room is taken.
func (c *tallies) makeRoom(now time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.mu.all) > talliesMax/2 {
		maps.DeleteFunc(c.mu.all, func(_ tallyKey, t tally) bool { return now-t.usedAt > tallyLifetime })
	}
}

// countLetters counts the dead letters of each group in its dead-letter topic, which is nil if it
// does not exist. A count is nil if it is unknown.
func (n *Service) countLetters(
	ctx context.Context, topics map[string]*metadata.Topic,
) map[string]*queues.LetterCount {
	var keys []share.Partition
	for _, topic := range topics {
		keys = append(keys, queues.KeysOf(topic)...)
	}
	firsts, ends := n.Bounds(ctx, keys)
	n.tallies.makeRoom(n.o.Replicas.Clock().Elapsed())
	all, d := map[string]*queues.LetterCount{}, &deadLetters{n: n, ctx: ctx}
	d.scanned = scanBytesMax - tallyBytesMax
	for group, topic := range topics { // The random order gives each group its turn to read.
		all[group] = (&queues.LetterCount{})
		if topic != nil {
			d.group, d.topic = group, topic.Name
			all[group] = d.count(topic, firsts, ends)
		}
	}
	return all
}

func (d *deadLetters) count(
	topic *metadata.Topic, firsts, ends map[share.Partition]batch.Offset,
) *queues.LetterCount {
	progress, err := d.n.o.Groups.Redrives(d.group, topic.Name, groups.TopicID(topic.ID))
	if err != nil {
		return nil
	}
	sum := &queues.LetterCount{}
	for _, key := range queues.KeysOf(topic) {
		p := letterPartition{key, firsts[key], ends[key], progress[key.Index]}
		if p.first < 0 || p.end < 0 {
			return nil
		}
		p.Done = deadletter.Union(p.Done, deadletter.Range(0, p.first))
		if p.Done.Missing(0, p.end) == 0 {
			continue
		}
		id := tallyKey{d.group, key}
		t := d.n.tallies.load(id)
		if !t.appliesTo(&p) {
			t = tally{}
		}
		t.extend(d, &p)
		one := t.count(p.Done, p.end)
		t.skipped, t.usedAt = p.Done, d.n.o.Replicas.Clock().Elapsed()
		d.n.tallies.store(id, t)
		// Compaction removes records from the middle of the log, which a tally does not notice.
		sum.IsEstimate = sum.IsEstimate || one.IsEstimate || d.n.o.Replicas.ConfigOf(topic).CleanupCompact
		sum.Count += one.Count
	}
	return sum
}
