package partition

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// This file lets a batch with IDs wait for the election of a sibling's leader. A client that cannot
// resend in order, or does not resend at all, then sees no refusal in an ordinary failover.

const (
	// leaderWaitMax is how long after the start of an outage batches wait. It does not begin again for
	// each batch or topic, because the responses for a connection's other topics wait behind them.
	leaderWaitMax = 4 * time.Second
	// leaderPoll is the pause between two lookups of a waiting batch.
	leaderPoll = 20 * time.Millisecond
	// outageGap is the time without a failed lookup after which an outage counts as ended.
	outageGap = 30 * time.Second
)

// errSiblingLeader means that an ID lookup has not reached another Raft group.
var errSiblingLeader = fmt.Errorf("%w", ErrNotEnoughReplicas)

// outage is the period in which the ID lookups of a topic, or of a connection, fail. It lasts as
// long as those of the topic that failed first. Of concurrent updates, any one will do.
type outage struct{ current atomic.Pointer[failedLookups] }

// failedLookups is immutable. Its times are those of Clock.Elapsed.
type failedLookups struct {
	first         Leadership
	began, latest time.Duration
}

// join records the failure of a lookup, and returns when the outage began.
func (o *outage) join(l Leadership, sent, now time.Duration) (began time.Duration) {
	f := o.current.Load()
	if f == nil || now-f.latest >= outageGap || f.first.p.checkServing(f.first.epoch) != nil {
		o.current.CompareAndSwap(f, &failedLookups{l, sent, now})
		return sent
	}
	if f.first.p.siblings() == l.p.siblings() {
		o.current.CompareAndSwap(f, &failedLookups{f.first, f.began, now})
	}
	return f.began
}

// end records that a lookup of p has reached all other Raft groups of its topic.
func (o *outage) end(p *Partition) {
	if f := o.current.Load(); f != nil && f.first.p.siblings() == p.siblings() {
		o.current.CompareAndSwap(f, nil)
	}
}

// remoteLookup locks and looks up the IDs of a batch. It leaves no ID locked after an error.
type remoteLookup func(context.Context) ([]*recordid.LookupResult, error)

// awaitSiblingLeaders runs a lookup, and repeats it at the start of an outage.
func (p *Partition) awaitSiblingLeaders(
	ctx context.Context, st *appendState, lookUp remoteLookup,
) ([]*recordid.LookupResult, error) {
	if st.options.LeaderWait == 0 || st.options.Origin == nil {
		return lookUp(ctx)
	}
	ofTopic, ofConnection := &p.siblings().outage, &st.options.Origin.outage
	sent := p.node.Clock.Elapsed()
	found, err := lookUp(ctx)
	if errors.Is(err, errSiblingLeader) && ctx.Err() == nil {
		l, now := p.InEpoch(st.epoch), p.node.Clock.Elapsed()
		began := min(ofTopic.join(l, sent, now), ofConnection.join(l, sent, now))
		if left := began + min(st.options.LeaderWait, leaderWaitMax) - now; left > 0 {
			found, err = p.repeatLookup(ctx, st, lookUp, left, err)
		}
	}
	if err == nil {
		ofTopic.end(p)
		ofConnection.end(p)
	}
	return found, err
}

// repeatLookup returns failure unless a lookup reaches the other Raft groups within limit.
func (p *Partition) repeatLookup(
	ctx context.Context, st *appendState, lookUp remoteLookup, limit time.Duration, failure error,
) ([]*recordid.LookupResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer p.node.Clock.AfterFunc(limit, cancel).Stop()
	st.previous.wait() // Only the connection's oldest batch for the partition polls.
	for ctx.Err() == nil {
		if err := p.checkServing(st.epoch); err != nil {
			return nil, err
		}
		found, err := lookUp(ctx)
		if err == nil || ctx.Err() == nil && !errors.Is(err, errSiblingLeader) {
			return found, err
		}
		task.Sleep(p.node.Clock, leaderPoll, ctx.Done())
	}
	return nil, failure
}
