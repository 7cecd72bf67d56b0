package groups

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/log/clock"
)

// env holds the dependencies that all groups of a coordinator share. Open sets them.
type env struct {
	o               *Options
	log             *zap.Logger
	count           *counters
	newMemberID     func(prefix string) string
	shareGroupAdded task.Signal // see Coordinator.ShareGroupAdded
}

// group holds everything that the coordinator keeps under one group ID: the committed offsets, and
// the membership of a classic, consumer or share group. The lock of its shard guards it.
type group struct {
	env *env
	id  string

	// classicGroup has no members while consumers or shares is set. Its state is then Empty, or Dead
	// during a deletion.
	classicGroup
	// consumers is set in a group that uses the consumer protocol (KIP-848).
	consumers *consumers
	// shares is set in a share group (KIP-932).
	shares *share.Group
	// redriving holds the latest progress of a share group's redrives while it is being written.
	redriving map[topicPartition]committed

	// stored means that the log has a classic metadata record of the group, so a deletion needs a
	// tombstone.
	stored bool
	// revision counts the attempts to write that record, and saved is the last durable revision. If
	// they differ while no write is in flight, a write has failed.
	revision, saved uint64
	// inFlight counts the group's writes that have not completed.
	inFlight int
	// inFlightBytes is the memory used by the records of those writes.
	inFlightBytes int64

	offsets offsets
}

func newGroup(e *env, id string, now clock.UnixMs) *group {
	g := &group{env: e, id: id, offsets: newOffsets()}
	g.reset(now)
	return g
}

// reset turns the group into an empty classic group. Only its ID and its offsets remain.
func (g *group) reset(now clock.UnixMs) {
	*g = group{env: g.env, id: g.id, offsets: g.offsets}
	g.classicGroup = classicGroup{
		container: g, env: g.env, id: g.id, stateSince: now,
		byID: make(map[string]*member), static: make(map[string]*member),
		supported: make(map[string]int), pending: make(map[string]time.Time),
	}
}

// ID returns the group ID.
func (g *group) ID() string { return g.id }

// IsRemovable reports whether the group holds no state and can be removed from memory. A group
// whose metadata write failed must stay, because its generation numbers must not be reused.
func (g *group) IsRemovable() bool {
	return g.state == Empty && g.consumers.isRemovable() &&
		(g.shares == nil || g.shares.IsRemovable()) &&
		!g.stored && g.saved == g.revision && g.inFlight == 0 &&
		len(g.pending) == 0 && g.offsets.count == 0
}

// store queues a write for the group, and keeps the group in memory until the write completes.
func (g *group) store(fx *effects, w coordinator.Write) {
	onComplete, bytes := w.OnComplete, recordBytes(w.Records)
	w.OnComplete = func(fx *effects, err error) {
		g.inFlight--
		g.inFlightBytes -= bytes
		fx.Touch(g)
		onComplete(fx, err)
	}
	g.inFlight++
	g.inFlightBytes += bytes
	fx.Touch(g)
	fx.Store(w)
}

// NextDeadline returns when Tick must next be called, or the zero time if there is no deadline.
func (g *group) NextDeadline() time.Time {
	next := earliest(earliest(g.joinDeadline, g.syncDeadline), g.consumersDeadline())
	if g.shares != nil {
		next = earliest(next, g.shares.NextDeadline())
	}
	for _, m := range g.members {
		if m.expectsHeartbeat() {
			next = earliest(next, m.deadline)
		}
	}
	for _, until := range g.pending {
		next = earliest(next, until)
	}
	return next
}

// Tick handles all deadlines that have passed at fx.Now. Calling it early is harmless.
func (g *group) Tick(fx *effects) {
	g.tickConsumers(fx)
	g.tickShares(fx)
	g.expirePending(fx)
	g.expireSessions(fx)
	if isDue(g.joinDeadline, fx.Now) && g.state == PreparingRebalance {
		g.handleJoinTimeout(fx)
	}
	if isDue(g.syncDeadline, fx.Now) {
		g.expireUnsynced(fx)
	}
}
