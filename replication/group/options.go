package group

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// Times, in ticks. A tick is meant to be 100 ms.
const (
	// electionTicks is how long a follower waits for its leader, at least; twice that at most.
	electionTicks = 10
	// heartbeatTicks is the time between heartbeats, and between greetings.
	heartbeatTicks = 2
	// witnessTicks is how long a start waits for a word of all other members.
	witnessTicks = electionTicks
	// silenceTicks is after how long a member that was not heard counts as away.
	silenceTicks = 2 * electionTicks
	// reluctanceTicks is how long a member that had better not lead waits for another one to.
	reluctanceTicks = 5 * electionTicks
	// stallTicks is how long a leader may have marks of which none gets committed.
	stallTicks = 10 * electionTicks
	// abstentionTicks is how long a leader that never came to be in charge lets the others stand.
	abstentionTicks = 3 * reluctanceTicks
	// handOverTicks is the time between two hand-overs. Raft takes no mark in the first half of it.
	handOverTicks = 2 * electionTicks
	// patienceTicksMax bounds the time after which a question for a copy is repeated.
	patienceTicksMax = 4 * electionTicks
	// LagTicks is how long a member that had the newest mark counts as in sync.
	LagTicks = 30 * electionTicks
	// heirTicks is how long each heir of a leader that is known to be gone has, before the next.
	heirTicks = 3
	// returnTicks is how long the preferred member must have been fit to get the lead back.
	returnTicks = 2 * electionTicks
	// fullTicks is how long a disk counts as full after it has refused something.
	fullTicks = 10 * electionTicks
	// unreadableTicks is how long a member avoids leadership after a read has failed.
	unreadableTicks = 3 * electionTicks
)

// tick counts the calls of Tick.
type tick int64

// Options configure one member of a group. A zero number means its default.
type Options struct {
	// IsVerified says that all batches of the host's logs have just been read and found intact. Open
	// then clears a stored verdict Damaged, if the logs also have all that the marks name.
	IsVerified bool
	// ID is this member's. A folder that has nothing of a group needs one that was never used.
	ID MemberID
	// First are the voters with which the group is made, the same on each of them. Who joins later
	// has none. They count only if the folder has nothing of a group.
	First []MemberID

	// AdoptsAt, if not 0, lets the only first voter take what its partitions have for committed, and
	// is the term that the group begins with: above all their epochs.
	AdoptsAt Term
	// Prefers says that the order of Want is that in which the voters are to lead.
	Prefers bool
	// PrepareTransfer, if not nil, is called at each tick when leadership is about to return to the
	// preferred member. The transfer waits until it returns true. It must not block.
	PrepareTransfer func(term Term) (isReady bool)
	// Succeeds, if not nil, says whether one member is there in the place of another. Nobody loses a
	// place or a vote then but to such a one: a wish that asks for it is from before that member came.
	Succeeds func(later, earlier MemberID) bool
	// SurvivesCorruptLog lets Open replace a corrupt Raft log by one that says Outdated. The journal
	// must hold no entries of that log, which is so until this process has opened it.
	SurvivesCorruptLog bool
	// HasBadSector says that a read in Dir keeps failing. A read error then counts as corruption.
	HasBadSector bool
	// PeerKind, if not nil, says whether a member can be asked for its last entry. By default all can.
	PeerKind func(id MemberID) PeerKind
	// CheckPosition, if not nil, validates a position with bounds that a peer has sent.
	CheckPosition func(at Position) error
	// IsQuiet leaves it to another group of the node to tell of a wrong clock.
	IsQuiet bool
	// Dir is the folder of the group's own log, and Log its options: with a journal and buffers.
	Dir string
	Log log.Options
	// Stalls says whether the disk hangs. It may be nil.
	Stalls *vfs.StallTimer
	// Committer is the group commit of the own log, and of those of the replicas.
	Committer *log.Committer

	Host      Host
	Transport Transport
	// Now is the time of day. It is compared with that of the others, and decides nothing else.
	Now    func() clock.UnixMs
	Logger *zap.Logger

	// BacklogBytes is how much may be appended and not committed before producers wait. 32 MiB.
	BacklogBytes int64
	// MarkBytes is how much of marks is kept for members that lag; who needs older ones gets a copy.
	// 16 MiB.
	MarkBytes int
	// MessageBytes is how many bytes of logs go into one message; one mark or batch at least. 4 MiB.
	MessageBytes int
	// ReserveBytes is the space that is kept for votes and marks on a full disk. 4 MiB.
	ReserveBytes int
}

func (o *Options) ensureDefaults() {
	o.BacklogBytes = cmp.Or(o.BacklogBytes, 32<<20)
	o.MarkBytes = cmp.Or(o.MarkBytes, 16<<20)
	o.MessageBytes = cmp.Or(o.MessageBytes, 4<<20)
	o.ReserveBytes = cmp.Or(o.ReserveBytes, 4<<20)
	o.Log.SegmentBytes = cmp.Or(o.Log.SegmentBytes, int64(o.MarkBytes/4))
	if o.Logger == nil {
		o.Logger = zap.NewNop()
	}
	o.Logger = o.Logger.With(zap.Uint64("member", uint64(o.ID)))
}

func (o *Options) validate() error {
	switch {
	case o.Host == nil || o.Transport == nil || o.Committer == nil || o.Now == nil:
		return errors.New("group: Host, Transport, Committer and Now must all be set")
	case o.Log.Journal == nil || o.Log.Buffers == nil:
		return errors.New("group: a member needs the commit journal; use an fsync mode but periodic")
	case o.ID == 0 || slices.Contains(o.First, 0):
		return errors.New("group: 0 is no member's id; use a positive number that was never used")
	case len(o.First) > 0 && !slices.Contains(o.First, o.ID):
		return fmt.Errorf("group: member %d is none of the first ones, %v; who joins later names none",
			o.ID, o.First)
	case o.AdoptsAt != 0 && len(o.First) != 1:
		return errors.New("group: only a group of one can adopt logs: nobody else has them")
	case len(o.First) > votersMax:
		return fmt.Errorf("group: there are %d first members; use %d at most", len(o.First), votersMax)
	}
	return nil
}
