package tier

import (
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/batch"
)

// A reader that takes a little from each of many partitions would evict every block before it
// returns to it. A Reader therefore downloads only for the partitions that have a turn, and a turn
// holds its blocks in the cache until the reader has passed them. The cache's lock guards it all.

const (
	// refusalsMax is how often a reader may wait for a turn, roomRetry apart, without using one that
	// it has. It then loses those, because it has paused or left their partitions. A count, unlike a
	// timeout, spares a reader that is merely slow.
	refusalsMax = 10
	// heldKeep is how long a block that is being read keeps out a reader which has none.
	heldKeep = 30 * time.Second
	// readerKeep is how long a silent reader keeps turns that are in nobody's way.
	readerKeep = 10 * time.Minute
)

// Reader identifies a consumer or a queue, which goes on with other partitions while one must wait.
// The zero value stands for a single read, which needs no turn.
type Reader struct {
	// Gone is closed with a consumer's connection.
	Gone <-chan struct{}
	// A share group is one reader for each topic, so that no topic waits for one of lower priority.
	Group, Topic string
}

func (r Reader) isGone() bool { return task.IsClosed(r.Gone) }

type readerState struct {
	turns   map[*Partition]*turn
	claimed int64 // by its turns
	// isCrowded is set while a partition waits for a turn.
	isCrowded         bool
	refusals          int
	seenAt, refusedAt time.Duration
	// round has the partitions that have had a turn, each with waits as of its last request. waits
	// counts the refusals of the other partitions.
	round map[*Partition]int
	waits int
}

// admits reports whether a partition gets a turn. It gets no second one while another partition
// keeps asking for its first.
func (r *readerState) admits(p *Partition, hasRoom bool) bool {
	waits, hadTurn := r.round[p]
	if hadTurn && (waits != r.waits || !hasRoom) {
		r.round[p] = r.waits
		return false
	}
	if !hasRoom {
		r.waits++
		return false
	}
	if hadTurn {
		clear(r.round)
	}
	r.round[p] = r.waits
	return true
}

type turn struct {
	reader                 *readerState
	partition              *Partition
	held                   []*item
	heldBytes, passedBytes int64
	usedAt                 time.Duration
	pending                *PendingError // of its last read
}

func (t *turn) isActive() bool { return t != nil && t.reader.turns[t.partition] == t }

// turnBytes is the least that a turn claims. That also bounds the indexes which are in use.
func (c *cache) turnBytes() int64 { return int64(c.s.o.Sizes.BlockBytes) + itemBytes }

// limitLocked is how far a reader may fill the cache: it gets half of what the others leave.
func (c *cache) limitLocked(r *readerState) int64 {
	others := c.mu.claimed
	if r != nil {
		others -= r.claimed
	}
	return min(others+(c.bytesMax-others)/2, c.bytesMax)
}

func (c *cache) claimLocked(r *readerState, bytes int64) {
	r.claimed += bytes
	c.mu.claimed += bytes
}

// beginRead returns the turn for a read from an offset, or nil if the partition must wait.
func (c *cache) beginRead(who Reader, p *Partition, from batch.Offset) *turn {
	now := c.s.o.Clock.Elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	r := c.mu.readers[who]
	if r == nil {
		r = &readerState{turns: map[*Partition]*turn{}, round: map[*Partition]int{}}
		c.mu.readers[who] = r
	}
	r.seenAt = now
	c.forgetReadersLocked(who, now)
	t := r.turns[p]
	if t == nil {
		r.isCrowded = !r.admits(p, len(r.turns) == 0 || c.mu.claimed+c.turnBytes() <= c.limitLocked(r))
		if r.isCrowded {
			return nil
		}
		t = &turn{reader: r, partition: p}
		r.turns[p] = t
		p.turns.Add(1)
		c.claimLocked(r, c.turnBytes())
	}
	t.usedAt = now
	// Only a later read shows that a block is finished. A queue reads a batch again for each few jobs.
	c.releaseLocked(t, func(it *item) bool { return it.end <= from })
	isServed := len(t.held) == 0 && t.passedBytes >= c.turnBytes()/2
	if isServed && r.isCrowded {
		c.endTurnLocked(t)
		return nil
	}
	return t
}

// endRead notes the result of a read. t is the result of beginRead.
func (c *cache) endRead(who Reader, t *turn, err error) {
	now, pending := c.s.o.Clock.Elapsed(), AsPending(err)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch r := c.mu.readers[who]; {
	case t.isActive() && err != nil && pending == nil:
		c.endTurnLocked(t)
	case t.isActive():
		t.pending, t.reader.refusals = pending, 0
	case r != nil && pending != nil && now-r.refusedAt >= roomRetry:
		r.refusedAt = now
		c.countRefusalLocked(r)
	}
}

func (c *cache) countRefusalLocked(r *readerState) {
	r.refusals++
	if r.refusals < refusalsMax {
		return
	}
	r.refusals = 0
	for _, t := range r.turns {
		// A turn whose download is slow has not been neglected. It gets another round afterwards.
		if t.pending == nil {
			c.endTurnLocked(t)
		} else if t.pending.done.Err() != nil {
			t.pending = nil
		}
	}
}

// EndTurn says that a reader has reached the local log.
func (p *Partition) EndTurn(who Reader) {
	if p.turns.Load() == 0 {
		return
	}
	c := p.s.blocks
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.mu.readers[who]; r != nil && r.turns[p] != nil {
		c.endTurnLocked(r.turns[p])
	}
}

func (c *cache) endTurnLocked(t *turn) {
	c.releaseLocked(t, func(*item) bool { return true })
	c.claimLocked(t.reader, -c.turnBytes())
	delete(t.reader.turns, t.partition)
	t.partition.turns.Add(-1)
}

// forgetReadersLocked drops the other readers that are gone or silent.
func (c *cache) forgetReadersLocked(self Reader, now time.Duration) {
	if now-c.mu.forgotAt < roomRetry {
		return
	}
	c.mu.forgotAt = now
	for who, r := range c.mu.readers {
		if who != self && (who.isGone() || now-r.seenAt > readerKeep) {
			for _, t := range r.turns {
				c.endTurnLocked(t)
			}
			delete(c.mu.readers, who)
		}
	}
}

// mayHoldLocked reports whether a turn may hold another block. The first needs no further room.
func (c *cache) mayHoldLocked(t *turn, bytes int64) bool {
	if !t.isActive() {
		return false
	}
	return len(t.held) == 0 || !t.reader.isCrowded && c.mu.claimed+bytes <= c.limitLocked(t.reader)
}

func (c *cache) holdLocked(t *turn, it *item) {
	c.unlistLocked(it)
	it.holder, t.held = t, append(t.held, it)
	c.addHeldLocked(t, it.bytes)
}

func (c *cache) releaseLocked(t *turn, isPassed func(*item) bool) {
	t.held = slices.DeleteFunc(t.held, func(it *item) bool {
		if !isPassed(it) {
			return false
		}
		it.holder = nil
		t.passedBytes += it.bytes
		c.addHeldLocked(t, -it.bytes)
		if it.isDone {
			c.useLocked(it)
		}
		return true
	})
}

func (c *cache) addHeldLocked(t *turn, bytes int64) {
	c.claimLocked(t.reader, max(t.heldBytes+bytes, c.turnBytes())-max(t.heldBytes, c.turnBytes()))
	t.heldBytes += bytes
	c.mu.heldBytes += bytes
}

// preemptLocked ends a turn, because held blocks leave no room for a download. own is the turn that
// would hold it, or nil. It reports whether there is more room now.
func (c *cache) preemptLocked(own *turn, now time.Duration) bool {
	keep := contestedKeep // A single read may be that of a command, which cannot wait for long.
	if own != nil {
		if len(own.reader.turns) > 1 {
			c.endTurnLocked(own) // Its reader can go on elsewhere.
			return false
		}
		keep = heldKeep
	}
	var victim *turn
	for _, r := range c.mu.readers {
		for _, t := range r.turns {
			if t != own && t.isOverdue(keep, now) && (victim == nil || r.claimed > victim.reader.claimed) {
				victim = t
			}
		}
	}
	if victim != nil {
		c.endTurnLocked(victim)
	}
	return victim != nil
}

// isOverdue reports whether a turn has had its block for too long, or is idle.
func (t *turn) isOverdue(keep, now time.Duration) bool {
	if len(t.held) == 0 || !t.held[0].isDone {
		return false
	}
	if len(t.reader.turns) > 1 {
		keep = contestedKeep
	}
	doneAt := t.held[0].doneAt
	return now-doneAt > keep || now-max(doneAt, t.usedAt) > contestedKeep
}
