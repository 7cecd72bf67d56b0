package coordinator

import (
	"time"

	"github.com/chronosdb/chronosdb/groups/memory"
)

// Entity is the state of one group or transactional ID. Its methods are called under the lock of
// its shard.
type Entity interface {
	// ID returns the entity's ID, which never changes.
	ID() string
	// IsRemovable reports whether the entity holds no state and can be removed from memory.
	IsRemovable() bool
	// Memory returns the entity's memory usage. A transition that changes it must call Effects.Touch.
	Memory() memory.Usage
	// NextDeadline returns when Tick must next be called, or the zero time if there is no deadline. A
	// transition that makes it earlier must call Effects.Touch.
	NextDeadline() time.Time
	// Tick handles all deadlines that have passed at fx.Now. It may be called early.
	Tick(fx *Effects)
	// Loaded is called once after a replay, before the first request.
	Loaded(fx *Effects)
	// Abandon fails all waiting requests with reason. It is called when the shard closes.
	Abandon(fx *Effects, reason error)
}
