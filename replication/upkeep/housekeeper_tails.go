package upkeep

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// This file chooses the checkpoints that no partition has requested. A partition's tail is the part
// of its logs that recovery would replay after a crash. A checkpoint costs the same syncs for any
// tail, so the longest tails go first, and the checkpoints are spaced out.

const (
	// tailRound is the interval between two calls of Partition.AgeTail.
	tailRound = time.Minute
	// trickleInterval spaces the checkpoints that appends do not drive.
	trickleInterval = time.Second
	// Above TailBytesMax, the node does checkpointsPerTarget checkpoints while that many bytes
	// are appended.
	checkpointsPerTarget = 64
	// At tailOverrunMax times TailBytesMax, checkpoints follow each other without a pause.
	tailOverrunMax = 4
	// One search for the longest tails selects one in longestShare of them, because it has to lock
	// every partition.
	longestShare = 16
)

// tails is the housekeeper's account of all tails. Only its goroutine uses the queues.
type tails struct {
	bytes    atomic.Int64 // the sum of all tails
	appended atomic.Int64 // bytes appended since KeepPace last did a checkpoint

	longest []*partition.Partition // the rest of the last search, longest first
	due     []*partition.Partition // the partitions that AgeTail has reported, each at most once
}

// isBehind reports whether the appends call for a checkpoint.
func (t *tails) isBehind(target int64) bool {
	bytes := t.bytes.Load()
	return bytes >= tailOverrunMax*target ||
		bytes >= target && t.appended.Load() >= target/checkpointsPerTarget
}

// AddTail adjusts the number of bytes that crash recovery would have to read. The argument is
// negative after a checkpoint. It never blocks.
func (k *Housekeeper) AddTail(bytes int64) {
	sum, target := k.tails.bytes.Add(bytes), k.o.TailBytesMax
	if bytes <= 0 {
		return
	}
	k.tails.appended.Add(bytes)
	before := sum - bytes
	startsTimer := before == 0 || before < target && sum >= target
	if startsTimer || k.tails.isBehind(target) {
		k.Wake.Notify()
	}
}

// KeepPace checkpoints the longest tail if the appends call for it. It does only one checkpoint, so
// that the housekeeper's other jobs get their turns.
func (k *Housekeeper) KeepPace() {
	target := k.o.TailBytesMax
	if !k.tails.isBehind(target) {
		return
	}
	k.tails.appended.Store(0)
	if k.checkpointLongest() && k.tails.isBehind(target) {
		k.Wake.Notify()
	}
}

// checkpointLongest checkpoints one of the longest tails, and reports whether that tail has shrunk.
func (k *Housekeeper) checkpointLongest() bool {
	if len(k.tails.longest) == 0 {
		k.tails.longest = longestTails(k.o.Partitions())
	}
	if len(k.tails.longest) == 0 {
		return false
	}
	p := takeFirst(&k.tails.longest)
	before := p.TailBytes()
	k.checkpoint(p)
	return before == 0 || p.TailBytes() < before
}

// longestTails returns the partitions with the longest tails, longest first.
func longestTails(all []*partition.Partition) []*partition.Partition {
	sizes := make(map[*partition.Partition]int64, len(all))
	all = slices.DeleteFunc(all, func(p *partition.Partition) bool {
		sizes[p] = p.TailBytes()
		return sizes[p] == 0
	})
	slices.SortFunc(all, func(a, b *partition.Partition) int {
		return cmp.Compare(sizes[b], sizes[a])
	})
	return slices.Clone(all[:(len(all)+longestShare-1)/longestShare])
}

func takeFirst(queue *[]*partition.Partition) *partition.Partition {
	p := (*queue)[0]
	(*queue)[0], *queue = nil, (*queue)[1:]
	return p
}

func (k *Housekeeper) needsTrickle() bool {
	return len(k.tails.due) > 0 || k.tails.bytes.Load() >= k.o.TailBytesMax
}

// Trickle checkpoints the tail that has been due the longest. If none is due, it brings the sum of
// the tails closer to its target.
func (k *Housekeeper) Trickle() {
	for len(k.tails.due) > 0 {
		if p := takeFirst(&k.tails.due); p.TailBytes() > 0 {
			k.checkpoint(p)
			return
		}
	}
	if k.needsTrickle() {
		k.checkpointLongest()
	}
}

// AgeTails saves the progress of all partitions with a tail in the schedule index, and queues those
// that are due for a checkpoint.
func (k *Housekeeper) AgeTails() {
	k.tails.longest = nil // The order is out of date.
	isQueued := make(map[*partition.Partition]bool, len(k.tails.due))
	for _, p := range k.tails.due {
		isQueued[p] = true
	}
	for _, p := range k.o.Partitions() {
		if p.TailBytes() == 0 {
			continue
		}
		isDue, err := p.AgeTail()
		if err != nil {
			p.JobFailed("checkpoint", err)
		}
		if isDue && !isQueued[p] {
			k.tails.due = append(k.tails.due, p)
		}
	}
	k.startFlush()
}

// idleTimer is a timer that runs only while there is work for it, so that an idle node sleeps.
type idleTimer struct {
	clock.Timer
	interval time.Duration
	isArmed  bool // the receiver of a tick clears it
}

func newIdleTimer(c clock.Clock, interval time.Duration) *idleTimer {
	t := &idleTimer{Timer: c.NewTimer(interval), interval: interval}
	t.Stop()
	return t
}

func (t *idleTimer) armIf(hasWork bool) {
	if hasWork && !t.isArmed {
		t.Reset(t.interval)
		t.isArmed = true
	}
}
