package groups

import (
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/clock"
)

// env is what all groups of a coordinator share; constant after Open.
type env struct {
	o           *Options
	log         *zap.Logger
	count       *counters
	newMemberID func(prefix string) string
	// shareGroupAdded has room for one signal.
	shareGroupAdded chan struct{}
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

	// stored: the log holds a record of the group, so its end needs a tombstone.
	stored bool
	// revision counts the versions of that record that were to be stored, and saved is
	// the last one that is durable; where they differ for good, a write was refused.
	revision, saved uint64
	// undecided counts writes about the group whose outcome is not known.
	undecided int
	// underWay is the memory of their records.
	underWay int64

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

// ID returns the group id.
func (g *group) ID() string { return g.id }

// IsVoid says that nothing is lost when the group is forgotten. A group whose record
// was refused by the log stays: under its name generations must not start anew.
func (g *group) IsVoid() bool {
	return g.state == Empty && g.consumers.isVoid() && (g.shares == nil || g.shares.IsVoid()) &&
		!g.stored && g.saved == g.revision && g.undecided == 0 &&
		len(g.pending) == 0 && g.offsets.count == 0
}

// store has records written that concern the group. It is not forgotten before their outcome is
// known.
func (g *group) store(fx *effects, w coordinator.Write) {
	decided, bytes := w.Decided, recordBytes(w.Records)
	w.Decided = func(fx *effects, err error) {
		g.undecided--
		g.underWay -= bytes
		fx.Touch(g)
		decided(fx, err)
	}
	g.undecided++
	g.underWay += bytes
	fx.Touch(g)
	fx.Store(w)
}

// NextDeadline is when tick has something to do next; zero for never.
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

// Tick does all that is due at fx.Now, and nothing if nothing is: a timer that fires
// too early, or for a deadline that has moved, does no harm.
func (g *group) Tick(fx *effects) {
	g.tickConsumers(fx)
	g.tickShares(fx)
	g.expirePending(fx)
	g.expireSessions(fx)
	if isDue(g.joinDeadline, fx.Now) && g.state == PreparingRebalance {
		g.joinTimeUp(fx)
	}
	if isDue(g.syncDeadline, fx.Now) {
		g.expireUnsynced(fx)
	}
}
