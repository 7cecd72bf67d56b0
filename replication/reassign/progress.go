package reassign

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The states of an operation. These texts are part of the HTTP API.
const (
	StateRunning   = "running"
	StateDone      = "done"
	StateCancelled = "cancelled"
)

// Progress describes an operation for operators.
type Progress struct {
	ID      metadata.OperationID
	Kind    metadata.OperationKind
	Brokers []int32
	State   string
	// EndedAt is the zero time while the operation runs.
	StartedAt, EndedAt time.Time
	Moves, MovesDone   int
	// Bytes is the estimate of the plan. It does not include what producers have written since.
	Bytes, BytesDone int64
	TimeLeft         time.Duration // -1 if unknown
	// WaitsFor says what holds up one of the moves, or is empty.
	WaitsFor string
}

// Progress describes the running operations and those that have ended last. It needs no quorum.
func (s *Service) Progress(ctx context.Context) ([]Progress, error) {
	v := s.broker.View()
	var copied map[metadata.OperationID]int64
	if len(running(v.Image)) > 0 {
		copied = s.copiedBytes(ctx, s.layouts.of(v.Image))
	}
	waits, now := s.steer(v.Image, v).waits, s.now()
	s.speeds.forgetEnded(v.Image)
	var all []Progress
	for _, o := range v.Image.Operations() {
		p := progressOf(o, copied[o.ID])
		if o.IsRunning() {
			p.WaitsFor, p.TimeLeft = waits[o.ID], s.speeds.timeLeft(o, sample{now, p.BytesDone})
		}
		all = append(all, p)
	}
	return all, ctx.Err()
}

// progressOf describes an operation whose unfinished moves have copied the given bytes.
func progressOf(o *metadata.Operation, copied int64) Progress {
	p := Progress{
		ID: o.ID, Kind: o.Kind, Brokers: o.Brokers, State: StateRunning, TimeLeft: -1,
		StartedAt: time.UnixMilli(int64(o.StartedAt)), Moves: o.PlannedMoves,
		MovesDone: max(o.PlannedMoves-len(o.Moves), 0), Bytes: o.PlannedBytes,
	}
	left := -copied
	for _, m := range o.Moves {
		left += m.Bytes
	}
	p.BytesDone = max(o.PlannedBytes-max(left, 0), 0)
	if !o.IsRunning() {
		p.State, p.EndedAt = StateDone, time.UnixMilli(int64(o.EndedAt))
	}
	if o.IsCancelled {
		p.State = StateCancelled
	}
	return p
}

// copiedBytes returns the bytes that the unfinished moves of each operation have copied so far. It
// asks the joining members for their sizes.
func (s *Service) copiedBytes(ctx context.Context, l *layout) map[metadata.OperationID]int64 {
	requests := map[int32]*sizesRequest{}
	for _, g := range l.image.ReplicaGroups()[1:] {
		for _, node := range nodesOf(g.Joining) {
			if requests[node] == nil {
				requests[node] = &sizesRequest{}
			}
			requests[node].Groups = append(requests[node].Groups, g.ID)
		}
	}
	onJoiners := map[metadata.ReplicaGroupID]int64{}
	for _, list := range s.sizesAt(ctx, requests) {
		for _, one := range list {
			onJoiners[l.places[one.Number].group] += one.Bytes
		}
	}
	copied := map[metadata.OperationID]int64{}
	for id, tasks := range l.tasks {
		for _, t := range tasks {
			m := t.move()
			bytes := m.Bytes - withoutPartitions(*m, t.partitions).Bytes
			if len(without(m.To, l.image.ReplicaGroup(id).Nodes())) > 0 {
				bytes = min(bytes, onJoiners[id])
			}
			copied[t.operation.ID] += bytes
		}
	}
	return copied
}

// sample is the progress of an operation at some time.
type sample struct {
	at    clock.UnixMs
	bytes int64
}

// The speed of an operation is its mean over the last speedWindowMs to twice as long, so that the
// estimate follows a change of the throttle. If nobody has asked for speedForgottenMs, it is the
// mean since the start.
const speedWindowMs, speedForgottenMs = 5_000, 60_000

// speeds holds two samples of each running operation, the older one first.
type speeds struct {
	mu      lockorder.Mutex[lockorder.Leaf]
	samples map[metadata.OperationID][2]sample
}

func (s *speeds) forgetEnded(image *metadata.Image) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.samples, func(id metadata.OperationID, _ [2]sample) bool {
		return !slices.Contains(running(image), image.Operation(id))
	})
}

// timeLeft records a sample, and returns the time that the rest takes at the recent speed, or -1.
func (s *speeds) timeLeft(o *metadata.Operation, now sample) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	last, ok := s.samples[o.ID]
	if !ok || now.at-last[1].at > speedForgottenMs {
		last = [2]sample{{o.StartedAt, 0}, now}
	} else if now.at-last[1].at >= speedWindowMs {
		last = [2]sample{last[1], now}
	}
	if s.samples == nil {
		s.samples = map[metadata.OperationID][2]sample{}
	}
	s.samples[o.ID] = last
	bytes, ms := now.bytes-last[0].bytes, now.at-last[0].at
	if bytes <= 0 || ms <= 0 {
		return -1
	}
	const longestMs = float64(365 * 24 * time.Hour / time.Millisecond)
	left := float64(o.PlannedBytes-now.bytes) * float64(ms) / float64(bytes)
	return time.Duration(min(left, longestMs)) * time.Millisecond
}
