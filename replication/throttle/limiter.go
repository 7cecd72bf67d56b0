package throttle

import (
	"cmp"
	"math"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// Priority says how urgently a Raft group needs a copy. The values are sent between brokers.
type Priority uint8

const (
	// Normal is a copy that only moves or adds a replica.
	Normal Priority = iota
	// AtRisk is a copy for a group that lacks a replica, and that would lose its quorum with another.
	AtRisk
	// Blocking is a copy without which the group has no quorum. It is never limited.
	Blocking
)

const (
	// RunningMax is how many copies of one direction move bytes at the same time.
	RunningMax = 2
	// NoLimit is the allowance of a copy whose rate is not limited.
	NoLimit = math.MaxInt64

	// patienceTicks is how long a copy may be silent before it is forgotten, and how long it may leave
	// its allowance unused before the next copy in line runs beside it.
	patienceTicks = 2 * TicksPerSecond
	// burstTicks limits the tokens that a copy saves. The two brokers of a copy tick at different
	// moments, so one tick would not be enough.
	burstTicks = 3
)

// Copy is the state of one copy in one Limiter, whose lock guards it. The zero value is ready.
type Copy struct {
	isListed, runs bool
	priority       Priority
	arrival        int64
	// silent counts the ticks since the last Ask. unused counts the ticks since the last Moved in
	// which the copy could have moved bytes.
	silent, unused int
	// tokens is the unspent share of the rate. It is negative after a batch that exceeded the
	// allowance. credit is the unspent allowance for the Raft group's own writes, and has no cap.
	tokens, credit int64
}

// settle pays a debt of tokens from the credit. Tokens are thus spent first, which matters because
// only they expire.
func (c *Copy) settle() {
	paid := min(c.credit, max(0, -c.tokens))
	c.tokens, c.credit = c.tokens+paid, c.credit-paid
}

// Limiter shares a rate among the copies that a broker sends, or among those that it receives. It
// is safe for concurrent use. A nil Limiter limits nothing.
type Limiter struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		limiter
	}
}

type limiter struct {
	rate        Rate // the effective limit, never Automatic
	isAutomatic bool
	// line has the copies that have asked recently, by priority and then by arrival. Each belongs to a
	// member of a local Raft group, which bounds its length.
	line     []*Copy
	arrivals int64
	// debt is what finished copies have overdrawn. fraction is the part of the rate that was too small
	// to hand out, in 1/TicksPerSecond bytes.
	debt, fraction int64
	moved          int64
}

// Ask returns how many bytes a copy may move now: 0, NoLimit or a number in between. written is
// what the copy's Raft group has written since the last call. A copy that waits must keep asking.
func (l *Limiter) Ask(c *Copy, priority Priority, written int64) (allowance int64) {
	if l == nil {
		return NoLimit
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.mu.limiter
	if !c.isListed {
		s.arrivals++
		*c = Copy{isListed: true, priority: priority, arrival: s.arrivals}
		s.line = append(s.line, c)
		s.schedule()
	} else if c.priority != priority {
		c.priority = priority
		s.schedule()
	}
	c.silent = 0
	switch {
	case !c.runs:
		return 0
	case s.isFree(c):
		return NoLimit
	}
	c.credit += written
	c.settle()
	return max(0, c.tokens+c.credit)
}

// Moved charges a copy for bytes. They may exceed the allowance, because a batch is never split.
func (l *Limiter) Moved(c *Copy, bytes int64) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.moved += bytes
	c.unused = 0
	if c.isListed && !l.mu.isFree(c) {
		c.tokens -= bytes
		c.settle()
	}
}

// End gives the place of a copy to the next in line.
func (l *Limiter) End(c *Copy) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.isListed {
		l.mu.remove(func(other *Copy) bool { return other == c })
	}
}

func (s *limiter) remove(isOver func(*Copy) bool) {
	s.line = slices.DeleteFunc(s.line, func(c *Copy) bool {
		c.isListed = !isOver(c)
		if !c.isListed {
			s.debt += max(0, -c.tokens)
		}
		return !c.isListed
	})
	s.schedule()
}

func (s *limiter) isFree(c *Copy) bool {
	return s.rate == Unlimited || c.priority == Blocking || c.priority == AtRisk && s.isAutomatic
}

// schedule decides which copies run. A copy that leaves its allowance unused keeps running but
// takes no place, because it waits for its other broker or for disk space. No copy therefore waits
// for one that is itself waiting, which rules out a deadlock between brokers.
func (s *limiter) schedule() {
	slices.SortFunc(s.line, func(a, b *Copy) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.arrival, b.arrival))
	})
	taken := 0
	for _, c := range s.line {
		c.runs = taken < RunningMax || c.priority == Blocking
		if c.runs && c.unused < patienceTicks {
			taken++
		}
	}
}

func (l *Limiter) tick(rate, automatic Rate) {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &l.mu.limiter
	s.rate, s.isAutomatic = rate, rate == Automatic
	if s.isAutomatic {
		s.rate = automatic
	}
	for _, c := range s.line {
		c.silent++
		if c.runs && (s.isFree(c) || c.tokens+c.credit > 0) {
			c.unused++
		}
		if s.isFree(c) {
			c.tokens, c.credit = 0, 0
		}
	}
	s.remove(func(c *Copy) bool { return c.silent > patienceTicks })
	if s.rate == Unlimited {
		s.debt = 0
	} else {
		s.refill()
	}
}

// refill divides the tokens of one tick equally among the running copies. What a copy cannot save
// goes to the others.
func (s *limiter) refill() {
	s.fraction += int64(s.rate) % TicksPerSecond
	tokens := int64(s.rate)/TicksPerSecond + s.fraction/TicksPerSecond
	s.fraction %= TicksPerSecond
	paid := min(tokens, s.debt)
	tokens, s.debt = tokens-paid, s.debt-paid
	var limited []*Copy
	for _, c := range s.line {
		if c.runs && !s.isFree(c) {
			limited = append(limited, c)
		}
	}
	slices.SortStableFunc(limited, func(a, b *Copy) int { return cmp.Compare(b.tokens, a.tokens) })
	for i, c := range limited {
		full := (int64(s.rate)/TicksPerSecond + 1) * burstTicks
		c.tokens = min(c.tokens, full) // The rate may have been lowered.
		share := min(tokens/int64(len(limited)-i), full-c.tokens)
		c.tokens, tokens = c.tokens+share, tokens-share
	}
}

// Stats describes the copies of one direction.
type Stats struct {
	// Bytes is the total that copies have moved.
	Bytes int64
	// Rate is the current limit of Normal copies. It is never Automatic.
	Rate Rate
	// Running and Waiting count the copies that may move bytes, and those that wait for a place.
	Running, Waiting int
}

// Stats returns the current state.
func (l *Limiter) Stats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	stats := Stats{Bytes: l.mu.moved, Rate: l.mu.rate}
	for _, c := range l.mu.line {
		if c.runs {
			stats.Running++
		} else {
			stats.Waiting++
		}
	}
	return stats
}
