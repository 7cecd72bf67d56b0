package fair

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
)

// Pool is a semaphore that no user can exhaust. It is safe for concurrent use.
type Pool struct {
	mu      lockorder.Mutex[lockorder.Leaf]
	free    int
	held    map[string]int // only users who hold something
	waiters []*waiter      // oldest first; the server's connections bound them
}

type waiter struct {
	user    string
	granted chan struct{}
}

// NewPool returns a pool of which one user can hold userMax, and all users twice as much.
func NewPool(userMax int) *Pool { return &Pool{free: 2 * userMax, held: map[string]int{}} }

// TryTake takes n units, unless they exceed the user's share.
func (p *Pool) TryTake(user string, n int) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.takeLocked(user, n)
}

func (p *Pool) takeLocked(user string, n int) bool {
	own := p.held[user]
	if n == 0 || own+n > (own+p.free+1)/2 {
		return n == 0
	}
	p.held[user], p.free = own+n, p.free-n
	return true
}

// Take waits for one unit. It returns false if ctx ends first.
func (p *Pool) Take(ctx context.Context, user string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.takeLocked(user, 1) {
		return true
	}
	w := &waiter{user, make(chan struct{})}
	p.waiters = append(p.waiters, w)
	p.mu.Unlock()
	select {
	case <-w.granted:
	case <-ctx.Done():
	}
	p.mu.Lock()
	i := slices.Index(p.waiters, w)
	if i >= 0 {
		p.waiters = slices.Delete(p.waiters, i, i+1)
	}
	return i < 0
}

// Release returns n units. Other users' waiters come first, so that a long line delays only its
// own user.
func (p *Pool) Release(user string, n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free += n
	p.held[user] -= n
	if p.held[user] == 0 {
		delete(p.held, user)
	}
	for _, isOwn := range [...]bool{false, true} {
		p.waiters = slices.DeleteFunc(p.waiters, func(w *waiter) bool {
			isGranted := (w.user == user) == isOwn && p.takeLocked(w.user, 1)
			if isGranted {
				close(w.granted)
			}
			return isGranted
		})
	}
}
