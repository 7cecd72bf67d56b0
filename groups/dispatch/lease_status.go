package dispatch

import "github.com/chronosdb/chronosdb/groups/share"

// inheritedMax limits the inherited locks that one response lists, and cancelledMax the
// cancelled ones, of which a worker of the chronos command cannot hold more.
const inheritedMax, cancelledMax = 256, 4096

// LeaseStatus returns what the response must tell a member whose session has a lease. The caller
// calls it after Finish.
func (c *Call) LeaseStatus() (status share.LeaseStatus) {
	g, s := c.g, c.session
	g.mu.Lock()
	defer g.unlock()
	if s.isEnded || !s.owner.IsLease() {
		return status
	}
	s.outlastsConnection = g.d.isStopping()
	status.IsStopping = s.outlastsConnection
	status.IsQueue, status.TimeLimit = c.isQueue, c.timeLimit
	if c.isRenewal {
		status.Cancelled = c.cancelledLocked()
	}
	for _, p := range s.order {
		if !p.holds() || p.withoutInherited == p.queue.token || c.authorize(p.partition) != nil {
			continue
		}
		hasSome := false
		for offset := range p.queue.ledger.Inherited(s.owner) {
			if hasSome = true; len(status.Inherited) == inheritedMax {
				return status
			}
			status.Inherited = append(status.Inherited, share.Lock{Partition: p.partition, Offset: offset})
		}
		if !hasSome {
			p.withoutInherited = p.queue.token
		}
	}
	return status
}

func (c *Call) cancelledLocked() (all []share.Lock) {
	for _, p := range c.session.order {
		if !p.holds() || c.authorize(p.partition) != nil {
			continue
		}
		for offset := range p.queue.ledger.Cancelled(c.session.owner) {
			if len(all) < cancelledMax {
				all = append(all, share.Lock{Partition: p.partition, Offset: offset})
			}
		}
	}
	return all
}
