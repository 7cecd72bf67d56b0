package names

import (
	"context"

	"github.com/chronosdb/chronosdb/log/lockorder"
)

// Kind tells apart what names mean.
type Kind uint8

const (
	ScheduleID Kind = iota // chronos-schedule-id, which names a pending record
	MessageID              // chronos-message-id, which names a sending
)

// Name is a name that holds in a topic.
type Name struct {
	Kind Kind
	ID   string
}

// Locks decide which partition of a topic may accept a name now. A batch has its names locked
// from before it looks into the other partitions until it is in its log, so that of two partitions
// one sees what the other has accepted. Batches of one partition share a name, until another
// partition waits for it: their log puts them in order.
//
// A batch takes all its names at once, and waits for nothing of the server's that another batch has
// until it has them: so nobody waits in a circle. Their number is bounded by that of the batches on
// their way.
type Locks struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		held  map[Name]lock
		freed chan struct{} // closed when names are given back, if anybody waits
	}
}

// lock says which partition has a name, and for how many records.
type lock struct {
	partition, records int32
	// wanted says that another partition waits for it. Then nobody else shares it, or those who do
	// could take turns for ever.
	wanted bool
}

// NewLocks returns those of a topic, all free.
func NewLocks() *Locks {
	l := &Locks{}
	l.mu.held = map[Name]lock{}
	return l
}

// Lock takes names for a partition. It waits while another one has some of them, until ctx ends or
// the partition is closed; then it reports false.
func (l *Locks) Lock(
	ctx context.Context, partition int32, names []Name, closed <-chan struct{},
) bool {
	for {
		freed := l.tryLock(partition, names)
		if freed == nil {
			return true
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return false
		case <-closed:
			return false
		}
	}
}

// looker is no partition. It is who only waits until names are free.
const looker = -1

// Pass waits until no batch has any of the names that had it at the call. Without wait it only says
// whether that is so.
func (l *Locks) Pass(ctx context.Context, names []Name, wait bool) bool {
	if wait && !l.Lock(ctx, looker, names, nil) || !wait && l.tryLock(looker, names) != nil {
		return false
	}
	l.Unlock(names)
	return true
}

// tryLock takes all of the names, or none and returns what to wait for.
func (l *Locks) tryLock(partition int32, names []Name) (freed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, name := range names {
		has := l.mu.held[name]
		if isOther := has.records > 0 && has.partition != partition; isOther || has.wanted {
			has.wanted = true
			l.mu.held[name] = has
			l.unlockLocked(names[:i])
			if l.mu.freed == nil {
				l.mu.freed = make(chan struct{})
			}
			return l.mu.freed
		}
		l.mu.held[name] = lock{partition: partition, records: has.records + 1}
	}
	return nil
}

// Unlock gives names back.
func (l *Locks) Unlock(names []Name) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlockLocked(names)
	if l.mu.freed != nil {
		close(l.mu.freed)
		l.mu.freed = nil
	}
}

func (l *Locks) unlockLocked(names []Name) {
	for _, name := range names {
		if has := l.mu.held[name]; has.records > 1 {
			has.records--
			l.mu.held[name] = has
		} else {
			delete(l.mu.held, name)
		}
	}
}
