package run

import (
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
)

// A stop is a request that only cancels, terminates or forgets a run, or forgets a consumed key. It
// begins no work, and stores little, so it is accepted while the runs stand still for a restore or
// a full disk.

// AreStops reports whether all requests are stops.
func AreStops(requests []Request) bool {
	for i := range requests {
		if !requests[i].isStop() {
			return false
		}
	}
	return true
}

// IsStop reports whether the request of a record that has passed CheckRecord is a stop.
func IsStop(rec batch.Record) bool {
	r, err := requestOf(rec)
	return err == nil && r.isStop()
}

func (r *Request) isStop() bool {
	onlyForgets := r.Op == OpSweep && (r.Key != "" || r.At == math.MinInt64) // See Expired.
	return r.Op == OpCancel || r.Op == OpTerminate || r.Op == OpDelete || onlyForgets
}
