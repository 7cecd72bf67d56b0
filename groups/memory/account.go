package memory

import (
	"cmp"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

const (
	// LimitDefault holds 10,000 groups of a few members with 150 offsets each.
	LimitDefault = 256 << 20
	// 1/reservePart of the limit is reserved for existing groups and transactional IDs. The same
	// amount is guaranteed to members and open transactions.
	reservePart = 10
	// warnInterval is the minimum time between warnings about rejected requests.
	warnInterval = time.Minute
)

// Usage is an amount of memory, in bytes.
type Usage struct {
	// Retained is the memory of groups, offsets and transactional IDs, which stay until they are
	// deleted or expire.
	Retained int64
	// Live is the memory of members and open transactions.
	Live int64
}

// Total returns Retained + Live.
func (u Usage) Total() int64 { return u.Retained + u.Live }

// Plus returns the sum.
func (u Usage) Plus(o Usage) Usage { return Usage{u.Retained + o.Retained, u.Live + o.Live} }

// Minus returns the difference.
func (u Usage) Minus(o Usage) Usage { return Usage{u.Retained - o.Retained, u.Live - o.Live} }

// Account counts the memory of all coordinators against one limit. It is safe for concurrent use.
type Account struct {
	limit int64
	log   *zap.Logger

	// reserveMu serializes reservations, so that two cannot take the same free memory.
	reserveMu      lockorder.Mutex[lockorder.Leaf]
	retained, live atomic.Int64
	// users is guarded by reserveMu. It has at most one entry for each group and transactional ID.
	users   map[string]Usage
	limitOf func(principal string) int64

	rejected atomic.Int64
	// warnedAt is the time of the last warning in nanoseconds of the callers' clock, or 0. warnedCount
	// is the value of rejected at that time.
	warnedAt, warnedCount atomic.Int64
}

// NewAccount returns an empty account. A limit of 0 means LimitDefault. log receives the warnings
// and may be nil.
func NewAccount(limit int64, log *zap.Logger) *Account {
	limit = cmp.Or(limit, LimitDefault)
	if log == nil {
		log = zap.NewNop()
	}
	return &Account{limit: limit, log: log, users: map[string]Usage{}}
}

// Metrics is a snapshot of the account.
type Metrics struct {
	Used Usage
	// Limit is the limit on Used.Total().
	Limit int64
	// Rejected counts the failed reservations since the process started.
	Rejected int64
}

// Metrics returns a snapshot.
func (a *Account) Metrics() Metrics {
	return Metrics{Used: a.used(), Limit: a.limit, Rejected: a.rejected.Load()}
}

func (a *Account) used() Usage { return Usage{a.retained.Load(), a.live.Load()} }

// Reserve reserves memory for an existing group or transactional ID, and reports whether it
// succeeded. A negative Charge releases the memory.
func (a *Account) Reserve(more Usage) bool {
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	if !fits(a.used(), more, a.limit, false) {
		return false
	}
	a.Charge(more)
	return true
}

// ReserveNew is like Reserve for a new group or transactional ID, which may not use the last tenth
// of the limit.
func (a *Account) ReserveNew(more Usage) bool {
	a.reserveMu.Lock()
	defer a.reserveMu.Unlock()
	if !fits(a.used(), more, a.limit, true) {
		return false
	}
	a.Charge(more)
	return true
}

// fits reports whether a limit has room for more memory. isNew means that the memory is for a new
// group or transactional ID.
func fits(used, more Usage, limit int64, isNew bool) bool {
	next := used.Plus(more)
	if isNew {
		return next.Total() <= limit-limit/reservePart
	}
	return next.Total() <= limit || more.Retained <= 0 && next.Live <= limit/reservePart
}

// Charge adds u to the usage without checking the limit. Negative amounts release memory.
func (a *Account) Charge(u Usage) {
	if u.Retained != 0 {
		a.retained.Add(u.Retained)
	}
	if u.Live != 0 {
		a.live.Add(u.Live)
	}
}

// RecordRejection counts a failed reservation and logs a rate-limited warning. now may come from
// any monotonic clock.
func (a *Account) RecordRejection(now time.Time, id string) {
	rejected := a.rejected.Add(1)
	last := a.warnedAt.Load()
	if last != 0 && now.UnixNano()-last < int64(warnInterval) ||
		!a.warnedAt.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	a.log.Warn("memory limit reached: rejecting new groups, members, offsets and transactional IDs; "+
		"delete unused groups or raise coordinator-memory",
		zap.Int64("used bytes", a.used().Total()), zap.Int64("limit bytes", a.limit),
		zap.String("refused last", id), zap.Int64("refused", rejected-a.warnedCount.Swap(rejected)))
}

// Loaded logs a warning if the state loaded at startup exceeds the limit. No state is discarded.
func (a *Account) Loaded() {
	if used := a.used().Total(); used > a.limit {
		a.log.Warn("stored groups and transactional IDs exceed coordinator-memory; keeping all of them "+
			"and rejecting new ones until memory is freed",
			zap.Int64("used bytes", used), zap.Int64("limit bytes", a.limit))
	}
}
