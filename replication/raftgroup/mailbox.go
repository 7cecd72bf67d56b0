package raftgroup

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// This file has the methods through which other goroutines pass input to a member. A mark is a Raft
// entry that holds the new end offsets of some partitions, but not their batches.

// inboxMax limits the number of queued messages. inboxBytesMax limits the size of their batches,
// and can be exceeded by one message. Further messages are dropped.
const inboxMax, inboxBytesMax = 4096, 64 << 20

// mailbox passes input from any goroutine to the Raft goroutine, and the Status back. Its lock is a
// leaf lock and is never held during I/O, so callers may hold their own locks.
type mailbox struct {
	wake task.Signal
	// rewrites is set by RewriteRaftLog and cleared by compactMarks.
	rewrites atomic.Bool
	standing atomic.Pointer[Standing] // nil if the member confirms no leader
	// quorumLevel is the result of QuorumLevel.
	quorumLevel atomic.Uint32

	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		input
		// appended holds the partitions that need a mark, and appendedBytes the size of their appends.
		appended      map[PartitionID]struct{}
		appendedBytes int64
		// backlog is the number of bytes appended but not committed. released exists while producers wait
		// for the backlog to shrink, and is closed when it does.
		backlog  int64
		released chan struct{}
		status   Status
		// readIndex is the next read index request, shared by all callers since the last one started.
		readIndex *ReadIndex
		isClosed  bool
	}
}

// input is the input that has arrived since the Raft goroutine last drained the mailbox.
type input struct {
	messages   []*Message
	bytes      int // size of the batches in messages
	ticks      int
	desired    *membership
	notServing *bool
	down       []MemberID // at most peersMax
	transferee MemberID
	reported   error
}

// post calls change under the mailbox lock and wakes the Raft goroutine.
func (g *Group) post(change func(in *input)) {
	g.mailbox.mu.Lock()
	change(&g.mailbox.mu.input)
	g.mailbox.mu.Unlock()
	g.mailbox.signal()
}

func (in *mailbox) signal() { in.wake.Notify() }

// Woken returns a channel that receives a value when Advance may have work to do.
func (g *Group) Woken() <-chan struct{} { return g.mailbox.wake }

// Flushed notifies the member that the synced end offset of a log has advanced.
func (g *Group) Flushed() { g.mailbox.signal() }

// Receive queues a message from a peer, or drops it if the mailbox is full. It never blocks.
func (g *Group) Receive(m *Message) {
	g.post(func(in *input) {
		if bytes := m.size(); len(in.messages) < inboxMax && (bytes == 0 || in.bytes < inboxBytesMax) {
			in.messages, in.bytes = append(in.messages, m), in.bytes+bytes
		}
	})
}

// Tick advances the logical clock. Safety does not depend on how often it is called.
func (g *Group) Tick() { g.post(func(in *input) { in.ticks++ }) }

// SetMembership sets the desired members. The leader moves the Raft group toward them, and lets new
// members catch up before they vote. The setting is neither persisted nor replicated, so it must be
// made on every member after every startup.
func (g *Group) SetMembership(desired Membership) error {
	voters, m := desired.Voters, newMembership(desired)
	if len(m.voters) == 0 || len(m.voters) > votersMax || m.voters[0] == 0 {
		return fmt.Errorf("invalid voters %v: a replica group needs 1 to %d voters with positive IDs",
			voters,
			votersMax)
	}
	if n := len(m.voters) + len(m.learners); n > MembersMax {
		return fmt.Errorf("a replica group cannot have %d members; the limit is %d", n, MembersMax)
	}
	g.post(func(in *input) { in.desired = m })
	return nil
}

// SetNotServing sets whether the broker is not serving clients. Such a member transfers its
// leadership, and leads only if no other member does.
func (g *Group) SetNotServing(notServing bool) {
	g.post(func(in *input) { in.notServing = &notServing })
}

// ReportDown reports that a peer's process appears to have exited. It only speeds up the election.
func (g *Group) ReportDown(id MemberID) {
	g.post(func(in *input) { in.down = appendBounded(in.down, id, peersMax) })
}

// TransferLeadership asks this member, if it is the leader, to transfer leadership to a voter.
func (g *Group) TransferLeadership(to MemberID) { g.post(func(in *input) { in.transferee = to }) }

// Report passes on an error that a partition has encountered, such as a full disk or corruption.
func (g *Group) Report(err error) {
	g.post(func(in *input) {
		if !isCorruption(in.reported) {
			in.reported = err
		}
	})
}

// NotifyAppended requests a mark for a leader partition that has appended the given number of bytes
// or changed its bounds. It never blocks.
func (g *Group) NotifyAppended(id PartitionID, bytes int) {
	mu := &g.mailbox.mu
	mu.Lock()
	first := len(mu.appended) == 0
	mu.appended[id] = struct{}{}
	mu.appendedBytes += int64(bytes)
	mu.backlog += int64(bytes)
	mu.Unlock()
	if first {
		g.mailbox.signal()
	}
}

// AwaitRoom blocks until the uncommitted backlog is below Options.BacklogBytes, leadership ends or
// ctx is done.
func (g *Group) AwaitRoom(ctx context.Context) error {
	mu := &g.mailbox.mu
	for {
		mu.Lock()
		if mu.backlog < g.backlogLimit() {
			mu.Unlock()
			return nil
		}
		if mu.released == nil {
			mu.released = make(chan struct{})
		}
		released := mu.released
		mu.Unlock()
		select {
		case <-released:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// take removes and returns the queued input.
func (in *mailbox) take() (taken input) {
	in.mu.Lock()
	defer in.mu.Unlock()
	taken, in.mu.input = in.mu.input, input{}
	return taken
}

// queuedTicks returns the number of ticks that the Raft goroutine has not processed.
func (in *mailbox) queuedTicks() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.mu.ticks
}

// hasCorruption reports whether a corruption report is queued.
func (in *mailbox) hasCorruption() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return isCorruption(in.mu.reported)
}

// takeAppended moves the partitions that need a mark to dst, and returns the size of their appends.
func (in *mailbox) takeAppended(dst []PartitionID) (_ []PartitionID, bytes int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for id := range in.mu.appended {
		dst = append(dst, id)
	}
	clear(in.mu.appended)
	bytes, in.mu.appendedBytes = in.mu.appendedBytes, 0
	return dst, bytes
}

// release subtracts bytes from the backlog, down to zero, and wakes waiting producers.
func (in *mailbox) release(bytes int64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.mu.backlog = max(0, in.mu.backlog-bytes)
	if in.mu.released != nil {
		close(in.mu.released)
		in.mu.released = nil
	}
}
