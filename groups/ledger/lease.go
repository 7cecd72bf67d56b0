package ledger

import "github.com/chronosdb/chronosdb/groups/share"

// A lease is an owner that is stored with its locks. It therefore outlasts a leader, and a worker
// that knows its ID can renew or finish those records at the next one.

// SessionOwnerMax is the largest Owner that is not a lease.
const SessionOwnerMax Owner = 1<<31 - 1

// NewLease makes a lease from a random number.
func NewLease(random uint32) Owner { return Owner(random) | (SessionOwnerMax + 1) }

// IsLease reports whether h is a lease.
func (h Owner) IsLease() bool { return h > SessionOwnerMax }

// Leased returns the number of records that leases hold.
func (l *Ledger) Leased() int { return l.leased }

// CanHandOver reports whether a change of leader would take no record from its worker, and would
// leave no lease that its worker has not received.
func (l *Ledger) CanHandOver() bool {
	for i := range l.entries {
		if e := &l.entries[i]; e.phase == share.Acquired && (!e.owner.IsLease() || e.until == never) {
			return false
		}
	}
	return true
}
