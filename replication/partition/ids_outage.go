package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
)

// This file lets a batch with IDs wait for the election of a sibling's leader. A client that cannot
// resend in order, or does not resend at all, then sees no refusal in an ordinary failover.

const (
	// leaderWaitMax is how long after the start of an outage batches wait. It does not begin again for
	// each batch or topic, because the responses for a connection's other topics wait behind them.
	leaderWaitMax = 4500 * time.Millisecond
	// leaderPoll is the pause between two lookups of a waiting batch.
	leaderPoll = 20 * time.Millisecond
	// outageGap is the time without a failed lookup after which an outage counts as ended.
	outageGap = 30 * time.Second
)

// errSiblingLeader means that an ID lookup has not reached another Raft group.
var errSiblingLeader = fmt.Errorf("%w", ErrNotEnoughReplicas)

// outage is a period in which ID lookups of this node fail. It lasts as long as those of the topic
// that failed first. A value is immutable, and its times are those of Clock.Elapsed.
type outage struct {
	first         Leadership
	began, latest time.Duration
}

func (o *outage) lasts(now time.Duration) bool {
	return o != nil && now-o.latest < outageGap && o.first.p.checkServing(o.first.epoch) == nil
}

// joinOutage records the failure of a lookup that was sent at the given time, and returns when the
// outage began. Of concurrent updates, any one will do.
func (l Leadership) joinOutage(sent time.Duration) (began time.Duration) {
	node := l.p.node
	known, now := node.outage.Load(), node.Clock.Elapsed()
	if !known.lasts(now) {
		node.outage.CompareAndSwap(known, &outage{l, sent, now})
		return sent
	}
	if known.first.p.siblings() == l.p.siblings() {
		node.outage.CompareAndSwap(known, &outage{known.first, known.began, now})
	}
	return known.began
}

// endOutage records that a lookup has reached all other Raft groups of the topic.
func (p *Partition) endOutage() {
	if o := p.node.outage.Load(); o != nil && o.first.p.siblings() == p.siblings() {
		p.node.outage.CompareAndSwap(o, nil)
	}
}

// awaitSiblingLeader pauses after a lookup has failed with err, and reports whether to repeat it.
// sent is the time of the batch's first lookup. The caller must hold no ID locks.
func (p *Partition) awaitSiblingLeader(
	ctx context.Context, st *appendState, sent time.Duration, err error,
) bool {
	if !errors.Is(err, errSiblingLeader) || st.options.LeaderWait == 0 || ctx.Err() != nil {
		return false
	}
	began := min(sent, p.InEpoch(st.epoch).joinOutage(sent))
	until := began + min(st.options.LeaderWait, leaderWaitMax)
	if st.previous != nil && !task.IsClosed(st.previous.done) {
		st.previous.wait() // Only the connection's oldest batch for the partition polls.
	} else if p.node.Clock.Elapsed() < until {
		task.Sleep(p.node.Clock, leaderPoll, ctx.Done())
	}
	return p.node.Clock.Elapsed() < until && p.checkServing(st.epoch) == nil
}
