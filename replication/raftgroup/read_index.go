package raftgroup

import (
	"bytes"
	"encoding/binary"

	"github.com/chronosdb/chronosdb/log/base/task"
)

// ReadIndex is a pending check, by Raft's read index protocol, that a quorum still accepts this
// member as leader. A paused or partitioned leader cannot tell locally that it has been deposed,
// and would otherwise serve stale state.
type ReadIndex struct {
	done        chan struct{}
	isConfirmed bool // set before done is closed
}

// Done returns a channel that is closed when a quorum has responded or leadership has ended.
func (r *ReadIndex) Done() <-chan struct{} { return r.done }

// IsConfirmed reports whether this member was the leader at some point after Group.ReadIndex was
// called. It returns false until Done is closed.
func (r *ReadIndex) IsConfirmed() bool {
	return task.IsClosed(r.done) && r.isConfirmed
}

func (r *ReadIndex) end(isConfirmed bool) {
	if r != nil {
		r.isConfirmed = isConfirmed
		close(r.done)
	}
}

// ReadIndex asks a quorum to confirm this member's leadership. All calls made while a request is in
// flight share the next request.
func (g *Group) ReadIndex() *ReadIndex {
	mu := &g.mailbox.mu
	defer g.mailbox.signal()
	mu.Lock()
	defer mu.Unlock()
	if mu.readIndex == nil {
		mu.readIndex = &ReadIndex{done: make(chan struct{})}
		if mu.isClosed {
			mu.readIndex.end(false)
		}
	}
	return mu.readIndex
}

// startReadIndex sends the queued read index request, unless another is in flight.
func (g *Group) startReadIndex() {
	// Raft confirms a request only on a heartbeat response, which never comes if all other voters
	// have been removed since. A sole voter is a quorum.
	if s := g.marks.applied; g.readIndex != nil && len(s.members.Voters) == 1 && !s.isJoint() {
		g.endReadIndex(g.leader.leads)
	}
	if g.readIndex != nil {
		return
	}
	g.readIndex = g.mailbox.takeReadIndex()
	if g.readIndex == nil {
		return
	}
	if !g.leader.leads {
		g.endReadIndex(false)
		return
	}
	g.readIndexSeq++
	g.raft.ReadIndex(g.readContext())
}

func (g *Group) readContext() []byte { return binary.AppendUvarint(nil, g.readIndexSeq) }

// handleReadState completes the request in flight if Raft has confirmed its context.
func (g *Group) handleReadState(requestCtx []byte) {
	if bytes.Equal(requestCtx, g.readContext()) {
		g.endReadIndex(g.leader.leads)
	}
}

func (g *Group) endReadIndex(isConfirmed bool) {
	g.readIndex.end(isConfirmed)
	g.readIndex = nil
	if !isConfirmed {
		// Also fail the queued request: a stalled write may keep the Raft goroutine from starting it.
		g.mailbox.takeReadIndex().end(false)
	}
}

func (in *mailbox) takeReadIndex() (r *ReadIndex) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.mu.isClosed {
		r, in.mu.readIndex = in.mu.readIndex, nil
	}
	return r
}

// close fails the queued read index request and all later ones.
func (in *mailbox) close() {
	in.mu.Lock()
	defer in.mu.Unlock()
	if !in.mu.isClosed {
		in.mu.isClosed = true
		in.mu.readIndex.end(false)
	}
}
