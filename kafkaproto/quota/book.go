package quota

import (
	"time"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// burst is for how long the allowed rate may be taken at once.
	burst = 10 * time.Second
	// workWaitMax bounds the wait for processor time: a request that took long did not choose to.
	workWaitMax = time.Second
	// waitMax bounds every wait.
	waitMax = time.Hour
	// accountsMax bounds the accounts. Who owes nothing has none, so it takes as many clients that
	// are beyond their rate to reach it; those that come then are not counted.
	accountsMax = 20_000
	// settlePause is how often a full book is looked through for accounts that are settled.
	settlePause = time.Second
)

// Limits are the quotas that are set; nil or empty sets none.
type Limits = map[metadata.QuotaOwner]metadata.Quotas

// Book has the accounts of all clients. Times are since the server's start. It is safe for use by
// many goroutines.
type Book struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		accounts map[entry]*account
		settled  time.Duration // when the book was looked through last
	}
}

// entry is a line of the book: a payer has an account for each quota.
type entry struct {
	quota string
	payer payer
}

// account is what a payer has taken and the rate has not worked off yet.
type account struct {
	taken float64
	at    time.Duration
	rate  float64
}

// NewBook returns one in which nobody has taken anything.
func NewBook() *Book {
	b := &Book{}
	b.mu.accounts = map[entry]*account{}
	return b
}

// Take books what a client has taken of a quota, and returns how long it has to wait for that.
func (b *Book) Take(
	all Limits, quota, client string, amount float64, now time.Duration,
) time.Duration {
	who, rate := ofClient(all, quota, client)
	wait := b.take(entry{quota, who}, rate, amount, now)
	if quota == metadata.QuotaWork {
		return min(wait, workWaitMax)
	}
	return wait
}

// Connect books a connection from an address, and returns how long it has to wait for that.
func (b *Book) Connect(all Limits, address string, now time.Duration) time.Duration {
	who, rate := ofAddress(all, metadata.QuotaConnections, address)
	of := entry{metadata.QuotaConnections, who}
	wait := b.take(of, rate, 1, now)
	if wait > 0 {
		b.giveBack(of, 1)
	}
	return wait
}

// giveBack takes off what was booked and then refused: those who come again would pay for it for
// ever.
func (b *Book) giveBack(of entry, amount float64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if a := b.mu.accounts[of]; a != nil {
		a.taken = max(0, a.taken-amount)
	}
}

// Most returns how much a client may take of a quota at once without a wait, if it has taken
// nothing before; found is false if nothing bounds it.
func Most(all Limits, quota, client string) (amount float64, found bool) {
	_, rate := ofClient(all, quota, client)
	return rate * burst.Seconds(), rate > 0
}

func (b *Book) take(of entry, rate, amount float64, now time.Duration) time.Duration {
	if rate <= 0 {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	a := b.mu.accounts[of]
	if a == nil {
		if len(b.mu.accounts) >= accountsMax && !b.settleLocked(now) {
			return 0
		}
		a = &account{at: now}
		b.mu.accounts[of] = a
	}
	a.rate = rate
	a.workOff(now)
	a.taken += amount
	over := a.taken - rate*burst.Seconds()
	if over <= 0 {
		return 0
	}
	return time.Duration(min(over/rate, waitMax.Seconds()) * float64(time.Second))
}

// workOff takes off what the rate allows since the last time.
func (a *account) workOff(now time.Duration) {
	a.taken = max(0, a.taken-a.rate*max(0, now-a.at).Seconds())
	a.at = max(a.at, now)
}

// settleLocked closes the accounts of those that owe nothing, and reports whether there is room.
func (b *Book) settleLocked(now time.Duration) bool {
	if now-b.mu.settled < settlePause {
		return false
	}
	b.mu.settled = now
	for of, a := range b.mu.accounts {
		if a.workOff(now); a.taken == 0 {
			delete(b.mu.accounts, of)
		}
	}
	return len(b.mu.accounts) < accountsMax
}
