package group

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/lockorder"
	"github.com/chronosdb/chronosdb/log/mutant"
)

// inboxMax bounds the messages that wait for Advance, and inboxBytesMax the bytes beside those
// before the last. More are lost.
const inboxMax, inboxBytesMax = 4096, 64 << 20

// intake is where anybody leaves input for the group's owner.
type intake struct {
	wake chan struct{} // capacity 1
	// rewrites says that RewriteOwnLog was called, and forgetMarks has not seen that yet.
	rewrites atomic.Bool

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		input
		// grown are the partitions that have something to mark, grownBytes what they have appended.
		grown      map[PartitionID]struct{}
		grownBytes int64
		// backlog is what was appended and is not committed; room is closed when it falls, if anybody
		// waits for that.
		backlog int64
		room    chan struct{}
		status  Status
		// confirmation is shared by all who have asked for one since the last has begun.
		confirmation *Confirmation
		isClosed     bool
	}
}

// input is what has come since the owner looked.
type input struct {
	messages []*Message
	bytes    int // of them
	ticks    int
	wanted   *wish
	aside    *bool
	gone     []MemberID // at most peersMax
	heir     MemberID
	trouble  error
}

// give changes the input and wakes the owner.
func (g *Group) give(change func(in *input)) {
	g.intake.mu.Lock()
	change(&g.intake.mu.input)
	g.intake.mu.Unlock()
	g.intake.nudge()
}

func (in *intake) nudge() {
	select {
	case in.wake <- struct{}{}:
	default:
	}
}

// Woken has a value when Advance may have something to do.
func (g *Group) Woken() <-chan struct{} { return g.intake.wake }

// Flushed says that a log of a replica is durable further than it was.
func (g *Group) Flushed() { g.intake.nudge() }

// Receive takes a message. It never blocks.
func (g *Group) Receive(m *Message) {
	g.give(func(in *input) {
		if bytes := m.size(); len(in.messages) < inboxMax && (bytes == 0 || in.bytes < inboxBytesMax) {
			in.messages, in.bytes = append(in.messages, m), in.bytes+bytes
		}
	})
}

// Tick lets time pass. Nothing that is promised depends on how often it is called.
func (g *Group) Tick() { g.give(func(in *input) { in.ticks++ }) }

// Want says which voters the group should have, and who is to stay a learner. Whoever leads works
// towards that: those that are new get a copy first. All members are to be told, also after a
// start.
func (g *Group) Want(voters []MemberID, learners ...MemberID) error {
	w := &wish{voters: slices.Compact(slices.Sorted(slices.Values(voters))), ranks: voters}
	w.learners = without(slices.Compact(slices.Sorted(slices.Values(learners))), voters)
	if len(w.voters) == 0 || len(w.voters) > votersMax || w.voters[0] == 0 {
		return fmt.Errorf("a group cannot have the voters %v: name 1 to %d, by positive numbers", voters,
			votersMax)
	}
	if n := len(w.voters) + len(w.learners); n > MembersMax {
		return fmt.Errorf("a group cannot have %d members; %d is the most", n, MembersMax)
	}
	g.give(func(in *input) { in.wanted = w })
	return nil
}

// StandAside lets a member hand over, and lead only if no other does; or ends that.
func (g *Group) StandAside(aside bool) { g.give(func(in *input) { in.aside = &aside }) }

// Miss says that a member's process seems to have ended. That only hurries an election.
func (g *Group) Miss(id MemberID) {
	g.give(func(in *input) { in.gone = appendBounded(in.gone, id, peersMax) })
}

// HandOver asks a leader to let another voter lead.
func (g *Group) HandOver(to MemberID) { g.give(func(in *input) { in.heir = to }) }

// Report takes what a partition has met by itself: a full disk, or damage.
func (g *Group) Report(err error) {
	g.give(func(in *input) {
		if !isDamage(in.trouble) {
			in.trouble = err
		}
	})
}

// Grown says that a partition that leads has appended so many bytes, or has other bounds. It never
// blocks.
func (g *Group) Grown(id PartitionID, bytes int) {
	mu := &g.intake.mu
	mu.Lock()
	first := len(mu.grown) == 0
	mu.grown[id] = struct{}{}
	mu.grownBytes += int64(bytes)
	mu.backlog += int64(bytes)
	mu.Unlock()
	if first {
		g.intake.nudge()
	}
}

// AwaitRoom waits while more is appended and not committed than may be, or until the leadership
// ends.
func (g *Group) AwaitRoom(ctx context.Context) error {
	mu := &g.intake.mu
	for {
		mu.Lock()
		if mu.backlog < g.o.BacklogBytes || mutant.On(mutant.BacklogUnbounded) {
			mu.Unlock()
			return nil
		}
		if mu.room == nil {
			mu.room = make(chan struct{})
		}
		room := mu.room
		mu.Unlock()
		select {
		case <-room:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take returns the input.
func (in *intake) take() (taken input) {
	in.mu.Lock()
	defer in.mu.Unlock()
	taken, in.mu.input = in.mu.input, input{}
	return taken
}

// ticksWaiting returns how many ticks have come that the owner has not taken.
func (in *intake) ticksWaiting() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.mu.ticks
}

// hasDamage says that some was reported which the owner has not taken.
func (in *intake) hasDamage() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return isDamage(in.mu.trouble)
}

// takeGrown appends the partitions that have grown to dst, and returns by how much.
func (in *intake) takeGrown(dst []PartitionID) (_ []PartitionID, bytes int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for id := range in.mu.grown {
		dst = append(dst, id)
	}
	clear(in.mu.grown)
	bytes, in.mu.grownBytes = in.mu.grownBytes, 0
	return dst, bytes
}

// release takes bytes out of the backlog, as far as it has them.
func (in *intake) release(bytes int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.backlog = max(0, in.mu.backlog-bytes)
	if in.mu.room != nil {
		close(in.mu.room)
		in.mu.room = nil
	}
}
