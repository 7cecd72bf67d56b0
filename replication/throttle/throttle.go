package throttle

import (
	"math"
	"sync/atomic"
)

// TicksPerSecond is how often the owner of a Throttle calls Tick.
const TicksPerSecond = 10

// Rate is a limit in bytes per second, or one of the two constants.
type Rate int64

const (
	// Unlimited lets copies run as fast as they can.
	Unlimited Rate = math.MaxInt64
	// Automatic lets copies yield to clients. They are limited only while the broker is busy, and only
	// if their Raft group is not at risk.
	Automatic Rate = -1
)

// A broker is busy if its Raft groups have committed busyBytes or busyCommits in the last second.
// The second test covers producers that wait for each small write. The automatic limit of a busy
// broker is then yieldRateMin, or 1/yieldDivisor of what it has committed if that is more.
const (
	busyBytes, busyCommits = 1 << 20, 100
	yieldRateMin           = 32 << 20
	yieldDivisor           = 8
)

// Throttle limits the copies of one broker. The zero value lets no copy move before the first Tick.
type Throttle struct {
	Send, Receive Limiter

	bytes, commits atomic.Int64 // totals of Committed
	// history holds those totals at each tick of the last second. Only Tick uses it.
	history [TicksPerSecond]load
	oldest  int
}

type load struct{ bytes, commits int64 }

// Committed records that a Raft group on this broker has committed client writes.
func (t *Throttle) Committed(bytes int64) {
	t.bytes.Add(bytes)
	t.commits.Add(1)
}

// Tick advances the time and sets the rates, which apply to running copies too. Calls must not
// overlap.
func (t *Throttle) Tick(send, receive Rate) {
	now, before := load{t.bytes.Load(), t.commits.Load()}, t.history[t.oldest]
	t.history[t.oldest], t.oldest = now, (t.oldest+1)%TicksPerSecond
	automatic := Unlimited
	if bytes := now.bytes - before.bytes; bytes >= busyBytes ||
		now.commits-before.commits >= busyCommits {
		automatic = Rate(max(yieldRateMin, bytes/yieldDivisor))
	}
	t.Send.tick(send, automatic)
	t.Receive.tick(receive, automatic)
}
