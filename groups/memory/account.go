package memory

import (
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

const (
	// LimitDefault holds 10,000 groups of a few members with 150 offsets each.
	LimitDefault = 256 << 20
	// reservePart is which part of the limit is kept for groups and transactional ids that are there,
	// and which part members and open transactions have for themselves.
	reservePart = 10
	// tellPause is the least time between two lines in the log about refusals.
	tellPause = time.Minute
)

// Usage is an amount of memory, in bytes.
type Usage struct {
	// Kept is for what stays until it is deleted or expires: groups, offsets, transactional ids.
	Kept int64
	// Live is for what clients work with: members, open transactions.
	Live int64
}

// Total is both together.
func (u Usage) Total() int64 { return u.Kept + u.Live }

// Plus returns the sum.
func (u Usage) Plus(o Usage) Usage { return Usage{u.Kept + o.Kept, u.Live + o.Live} }

// Minus returns the difference.
func (u Usage) Minus(o Usage) Usage { return Usage{u.Kept - o.Kept, u.Live - o.Live} }

// Account counts the memory of all coordinators against one limit. It is safe for concurrent use.
type Account struct {
	limit int64
	log   *zap.Logger

	// one claim at a time, so that two do not take the same room
	claiming   lockorder.Mutex[lockorder.Leaf]
	kept, live atomic.Int64

	refused atomic.Int64
	// toldAt is when the log was told of a refusal last, in nanoseconds of the callers' clock, or 0;
	// toldOf is how many there were then.
	toldAt, toldOf atomic.Int64
}

// NewAccount returns an empty account. A limit of 0 is LimitDefault. The logger is told of
// refusals; nil tells nobody.
func NewAccount(limit int64, log *zap.Logger) *Account {
	if limit == 0 {
		limit = LimitDefault
	}
	if log == nil {
		log = zap.NewNop()
	}
	return &Account{limit: limit, log: log}
}

// Metrics is a snapshot of the account.
type Metrics struct {
	Used Usage
	// Limit is what that may be together.
	Limit int64
	// Refused counts what was refused since the process began.
	Refused int64
}

// Metrics returns a snapshot.
func (a *Account) Metrics() Metrics {
	return Metrics{Used: a.used(), Limit: a.limit, Refused: a.refused.Load()}
}

func (a *Account) used() Usage { return Usage{a.kept.Load(), a.live.Load()} }

// Claim sets memory aside for more of what is there already, or reports false if there is not as
// much. It is given back by Charge.
func (a *Account) Claim(more Usage) bool {
	a.claiming.Lock()
	defer a.claiming.Unlock()
	next := a.used().Plus(more)
	if next.Total() > a.limit && (more.Kept > 0 || next.Live > a.limit/reservePart) {
		return false
	}
	a.Charge(more)
	return true
}

// ClaimNew is Claim for a new group or transactional id, which leaves the reserve alone.
func (a *Account) ClaimNew(more Usage) bool {
	a.claiming.Lock()
	defer a.claiming.Unlock()
	if a.used().Plus(more).Total() > a.limit-a.limit/reservePart {
		return false
	}
	a.Charge(more)
	return true
}

// Charge adds what is kept, which may pass the limit, or gives back what is not.
func (a *Account) Charge(u Usage) {
	if u.Kept != 0 {
		a.kept.Add(u.Kept)
	}
	if u.Live != 0 {
		a.live.Add(u.Live)
	}
}

// Refuse counts a refusal, and tells the log of the first and then now and then. The time is that
// of any clock that only goes forward.
func (a *Account) Refuse(now time.Time, id string) {
	refused := a.refused.Add(1)
	last := a.toldAt.Load()
	if last != 0 && now.UnixNano()-last < int64(tellPause) ||
		!a.toldAt.CompareAndSwap(last, now.UnixNano()) {
		return
	}
	a.log.Warn("limit reached: new groups, members, offsets and transactional ids are refused; "+
		"delete what is not used, or raise coordinator-memory",
		zap.Int64("used bytes", a.used().Total()), zap.Int64("limit bytes", a.limit),
		zap.String("refused last", id), zap.Int64("refused", refused-a.toldOf.Swap(refused)))
}

// Loaded tells the log if a start has brought back more than is allowed. All of it is kept.
func (a *Account) Loaded() {
	if used := a.used().Total(); used > a.limit {
		a.log.Warn("groups and transactional ids that were stored before take more than is allowed; "+
			"all of them are kept, and new ones refused until there is room",
			zap.Int64("used bytes", used), zap.Int64("limit bytes", a.limit))
	}
}
