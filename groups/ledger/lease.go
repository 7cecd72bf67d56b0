package ledger

import (
	"iter"

	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/log/batch"
)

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

// Inherited yields the records that a lease has from a previous leader, and has not renewed since.
func (l *Ledger) Inherited(h Owner) iter.Seq[batch.Offset] {
	return func(yield func(batch.Offset) bool) {
		for i := range l.entries {
			if e := &l.entries[i]; e.isInherited && e.isHeldBy(h) && !yield(e.offset) {
				return
			}
		}
	}
}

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

// Expiry is a lock of a lease that has expired.
type Expiry struct {
	Offset batch.Offset
	Lease  Owner
}

// TakeExpired returns the expiries since its last call.
func (l *Ledger) TakeExpired() (all []Expiry) {
	if invariant.Enabled {
		defer l.checkInvariants()
	}
	all, l.expired = l.expired, nil
	return all
}
