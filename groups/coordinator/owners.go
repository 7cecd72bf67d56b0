package coordinator

import (
	"bytes"
	"fmt"

	"github.com/chronosdb/chronosdb/groups/memory"
)

// This file charges an entity's memory to its owner: the first user with a memory limit who has
// created or used the entity. The owner is stored in the shard's log, so the next coordinator
// arrives at the same sums. The record precedes the other writes of its transition. If its write
// fails, the next request of a user with a limit repeats it. A crash before that leaves the entity
// without an owner until such a request.

// ownerKeyPrefix is a key version that Kafka does not use. The entity's ID follows it, and the
// value is the principal.
const ownerKeyPrefix = "\x4f\x57"

// bill is the memory that is charged for an entity, and the user who pays for it.
type bill struct {
	charged memory.Usage
	owner   string // empty if there is none
	// isStored means that the owner record is durable or in flight. mayBeStored stays set after a
	// failed write, whose outcome may be unknown.
	isStored, mayBeStored bool
}

// userReservation is memory that a transition holds within an owner's limit.
type userReservation struct {
	owner string
	usage memory.Usage
}

// UpdateAs is like Update, for a request of the given principal that may need memory.
func (r *Runtime[E]) UpdateAs(principal, id string, transition func(fx *Effects, e E) error) error {
	s := r.ShardFor(id)
	return s.Update(func(fx *Effects) (err error) {
		if b := s.billOf(id); (b == nil || !b.isStored) && fx.memory.LimitOf(principal) > 0 {
			fx.claimant, fx.claimed = principal, id
			if b != nil && b.owner == "" {
				b.owner = principal
				fx.memory.ChargeUser(principal, b.charged)
				defer func() {
					if err != nil { // A refused request must not put others' group under its limit.
						fx.memory.ChargeUser(principal, memory.Usage{}.Minus(b.charged))
						b.owner, fx.claimant = "", ""
					}
				}()
			}
		}
		return transition(fx, s.find(id))
	})
}

// billOf returns the bill of an entity, or nil if there is no such entity.
func (s *Shard[E]) billOf(id string) *bill {
	if sl := s.mu.slots[id]; sl != nil {
		return &sl.bill
	}
	return nil
}

// reserveFor reserves memory within the limit of an entity's owner, until the transition ends.
func (fx *Effects) reserveFor(owner string, e Entity, more memory.Usage, isNew bool) error {
	if owner == "" {
		return nil
	}
	if !fx.memory.ReserveFor(owner, more, isNew) {
		return fmt.Errorf("cannot reserve %d more bytes for %q: the groups and transactional IDs of %s "+
			"use %d bytes, and its quota max_coordinator_memory is %d; delete unused groups or raise "+
			"the quota: %w", more.Total(), e.ID(), owner, fx.memory.UsedBy(owner).Total(),
			fx.memory.LimitOf(owner), ErrLimit)
	}
	fx.reserved = append(fx.reserved, userReservation{owner, more})
	return nil
}

// setCharge changes the memory that is charged for an entity.
func (fx *Effects) setCharge(b *bill, usage memory.Usage) {
	growth := usage.Minus(b.charged)
	fx.uncharged, b.charged = fx.uncharged.Plus(growth), usage
	fx.memory.ChargeUser(b.owner, growth)
}

// storeOwnerLocked writes the owner of the entity that the transition has claimed, unless the
// entity is about to be removed.
func (s *Shard[E]) storeOwnerLocked(fx *Effects) {
	if fx.claimant == "" {
		return
	}
	sl := s.mu.slots[fx.claimed]
	if sl == nil || sl.entity.IsRemovable() {
		return
	}
	sl.mayBeStored = true
	sl.isStored = s.Append(Write{
		Records:    []Record{ownerRecord(fx, fx.claimed, []byte(sl.owner))},
		OnComplete: func(_ *Effects, err error) { sl.isStored = err == nil },
	}) == nil
}

// forgetOwnerLocked deletes an owner record. If that fails, the next load tries again.
func (s *Shard[E]) forgetOwnerLocked(fx *Effects, id string) {
	_ = s.Append(Write{
		Records: []Record{ownerRecord(fx, id, nil)}, OnComplete: func(*Effects, error) {},
	})
}

func ownerRecord(fx *Effects, id string, owner []byte) Record {
	return Record{Key: []byte(ownerKeyPrefix + id), Value: owner, Timestamp: fx.NowMs()}
}

// ReplayOwner applies a record if it names an owner, and reports whether it does. Only
// Options.Replay may call it.
func (s *Shard[E]) ReplayOwner(key, value []byte) bool {
	id, isOwner := bytes.CutPrefix(key, []byte(ownerKeyPrefix))
	switch {
	case !isOwner:
	case value == nil:
		delete(s.replayedOwners, string(id))
	default:
		s.replayedOwners[string(id)] = string(value)
	}
	return isOwner
}

// restoreOwnersLocked gives the loaded entities their owners, before their memory is charged.
func (s *Shard[E]) restoreOwnersLocked(fx *Effects) {
	orphans := 0
	for id, owner := range s.replayedOwners {
		if b := s.billOf(id); b != nil {
			*b = bill{owner: owner, isStored: true, mayBeStored: true}
		} else {
			orphans++
			if orphans <= cap(s.writes)/2 { // Requests need room in the queue too.
				s.forgetOwnerLocked(fx, id)
			}
		}
	}
	s.replayedOwners = nil
}
