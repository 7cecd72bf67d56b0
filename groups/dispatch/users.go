package dispatch

import (
	"fmt"
	"maps"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// userSessions counts the open sessions of each principal that has any.
type userSessions struct {
	lockorder.Mutex[lockorder.Leaf]
	open map[string]int64
}

// admit counts a new session, unless the broker or the principal is at its limit.
func (d *Dispatcher) admit(principal string) error {
	var userLimit int64
	if d.o.SessionsOf != nil {
		userLimit = d.o.SessionsOf(principal)
	}
	d.users.Lock()
	defer d.users.Unlock()
	if has := d.users.open[principal]; userLimit > 0 && has >= userLimit {
		return fmt.Errorf("%w: %s has %d at this broker, and its quota max_share_sessions is %d; stop "+
			"some of its workers, or raise the quota", ErrSessionLimit, principal, has, userLimit)
	}
	if limit := int64(d.o.SessionsMax); d.sessions.Load() >= limit || d.ctx.Err() != nil {
		return fmt.Errorf("%w: %d sessions are open; raise --group-share-max-share-sessions",
			ErrSessionLimit, limit)
	}
	d.sessions.Add(1)
	d.users.open[principal]++
	return nil
}

// dismiss undoes admit.
func (d *Dispatcher) dismiss(principal string) {
	d.users.Lock()
	defer d.users.Unlock()
	d.sessions.Add(-1)
	d.users.open[principal]--
	if d.users.open[principal] == 0 {
		delete(d.users.open, principal)
	}
}

// SessionsByUser returns the number of open sessions by principal.
func (d *Dispatcher) SessionsByUser() map[string]int64 {
	d.users.Lock()
	defer d.users.Unlock()
	return maps.Clone(d.users.open)
}

// chargeLetters charges dead letters to a worker's quota. With 0 bytes it only returns the time
// until the quota allows more.
func (d *Dispatcher) chargeLetters(worker string, bytes int) time.Duration {
	if worker == "" || d.o.ChargeLetters == nil {
		return 0
	}
	return d.o.ChargeLetters(worker, bytes)
}
