package pull

import (
	"cmp"
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// settleWaitMax is how long a settlement is repeated. It is longer than a failover.
	settleWaitMax = 15 * time.Second
	// sendersMax limits the concurrent requests of a lane, like takesMax.
	sendersMax = 2
)

// lane combines the settlements of a group that go to one leader. Node.mu guards it. The requests
// in progress bound its length.
type lane struct {
	waiting []*parcel
	senders int
}

// parcel is the part of one request's settlements that goes to one leader.
type parcel struct {
	settlements []Settlement
	indexes     []int // their positions in the request
	done        chan struct{}
	// These fields are set before done is closed. Results is empty after an error.
	Settled
	err error
}

// Settle applies settlements at the leaders of their partitions, and returns when all are durable.
// It is safe to repeat. It goes on if the caller disconnects, because the jobs' work is done.
func (n *Node) Settle(groupID string, c *Caller, all []Settlement) (Settled, error) {
	if err := n.authorize(c, all); err != nil {
		return Settled{}, err
	}
	g, err := n.enter(groupID, c, false)
	if err != nil {
		return Settled{}, err
	}
	defer g.leave(c, false)
	return g.settle(all)
}

// authorize checks the topics of the receipts. It gives the receipt of an unknown topic no lease,
// so that it cannot take effect if this broker learns of the topic a moment later.
func (n *Node) authorize(c *Caller, all []Settlement) error {
	allowed := ""
	for i := range all {
		switch topic, _ := n.o.Backend.Locate(all[i].Receipt.Partition); {
		case topic == "":
			all[i].Receipt.Lease = 0
		case topic == allowed || c.MayRead(topic):
			allowed = topic
		default:
			return fmt.Errorf("%w: the request needs Read on the topic of each job", ErrNotAuthorized)
		}
	}
	return nil
}

// putBack makes jobs ready again that no worker has got. If that fails, their locks expire.
func (g *group) putBack(jobs []Job) { _, _ = g.settle(PutBack(jobs)) }

// settle sends the settlements until each has a result.
func (g *group) settle(all []Settlement) (Settled, error) {
	if len(all) == 0 {
		return Settled{}, nil
	}
	n, s := g.n, Settled{Results: make([]dispatch.Settled, len(all))}
	end := n.now() + settleWaitMax
	var failure error
	for pause, tries := time.Duration(0), 0; ; tries++ {
		isComplete := true
		for _, p := range g.submit(all, s.Results) {
			select {
			case <-p.done:
			case <-n.ctx.Done():
				return s, errStopping
			}
			isComplete, failure = p.copyTo(&s, tries > 0) && isComplete, cmp.Or(p.err, failure)
		}
		if pause = backoff.Next(pause); isComplete {
			return s, nil
		}
		if n.now() >= end || tries > 0 && n.o.Backend.IsIsolated() {
			return s, fmt.Errorf("%w; the request may have taken effect, and is safe to send again",
				cmp.Or(failure, fmt.Errorf("%w: the job's partition or group has no leader", ErrUnavailable)))
		}
		if !task.Sleep(n.o.Clock, pause, n.ctx.Done()) {
			return s, errStopping
		}
	}
}

// copyTo adds the parcel's results to those of its request, and reports whether it had them all.
func (p *parcel) copyTo(s *Settled, isRetry bool) (isComplete bool) {
	isComplete, s.Lock = len(p.Results) > 0, max(s.Lock, p.Lock)
	for i, result := range p.Results {
		if isRetry && result == dispatch.Repeated {
			result = dispatch.Applied // This broker has repeated it, and not the worker.
		}
		s.Results[p.indexes[i]], isComplete = result, isComplete && result != ""
	}
	return isComplete
}

// submit queues the settlements that have no result yet.
func (g *group) submit(all []Settlement, results []dispatch.Settled) map[int32]*parcel {
	n, parcels := g.n, map[int32]*parcel{}
	for i := range all {
		if results[i] != "" {
			continue
		}
		topic, node := n.o.Backend.Locate(all[i].Receipt.Partition)
		if topic == "" {
			results[i] = dispatch.Lost
			continue
		}
		if parcels[node] == nil {
			parcels[node] = &parcel{done: make(chan struct{})}
		}
		p := parcels[node]
		p.settlements, p.indexes = append(p.settlements, all[i]), append(p.indexes, i)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for node, p := range parcels {
		if g.lanes[node] == nil {
			g.lanes[node] = &lane{}
		}
		l := g.lanes[node]
		l.waiting = append(l.waiting, p)
		if l.senders < sendersMax {
			l.senders++
			n.spawnLocked(func() { g.sendLoop(node, l) })
		}
	}
	return parcels
}

// sendLoop sends a lane's parcels until none is left.
func (g *group) sendLoop(node int32, l *lane) {
	n := g.n
	for {
		var all []Settlement
		n.mu.Lock()
		count := 0
		for ; count < len(l.waiting) && len(all) < JobsMax; count++ {
			all = append(all, l.waiting[count].settlements...)
		}
		parcels := l.waiting[:count]
		l.waiting = l.waiting[count:]
		if count == 0 {
			l.senders, l.waiting = l.senders-1, nil
			n.mu.Unlock()
			return
		}
		n.mu.Unlock()
		s, err := n.o.Backend.Settle(n.ctx, node, g.id, all)
		isValid := err == nil && len(s.Results) == len(all)
		for _, p := range parcels {
			p.err = err
			if isValid {
				p.Results, p.Lock, s.Results = s.Results[:len(p.indexes)], s.Lock, s.Results[len(p.indexes):]
			}
			close(p.done)
		}
	}
}
