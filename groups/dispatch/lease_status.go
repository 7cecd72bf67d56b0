package dispatch

import "github.com/chronosdb/chronosdb/groups/share"

// inheritedMax limits the inherited locks that one response lists.
const inheritedMax = 256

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
