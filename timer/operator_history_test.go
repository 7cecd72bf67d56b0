package timer

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file adds operator commands to optionsHistory.

// commandEffects models the effect of operator commands on a record.
type commandEffects struct {
	epoch   batch.LeaderEpoch
	staged  UnixMs // original due time
	isMoved bool
	// moves holds the requested due times of each occurrence of a recurring record. The model cannot
	// tell whether a move came in time.
	moves map[entry.Occurrence][]UnixMs
	// ended is set if a cancellation returned OutcomeDone, and maybe is set if its outcome is unknown.
	ended, maybe bool
}

// sentCommand is an operator command that the test has appended.
type sentCommand struct {
	staging.Command
	st      *CommandFuture
	outcome Outcome // 0 if unknown
	applied bool
}

// operatorState tracks all operator commands of a history.
type operatorState struct {
	open       []*sentCommand // commands without an outcome
	keys       []entry.Key    // candidate targets, not all still pending
	wantsPause bool           // the last pause or resume in the log is a pause
	paused     bool           // that pause has been applied
	count      map[string]int
}

// requiredOutcomes lists the command outcomes and the events of IDs that the histories must cover.
var requiredOutcomes = []string{
	"cancel done", "cancel not pending", "cancel delivering", "move done", "move not pending",
	"move delivering", "pause done", "resume done", "accepted event", "replaced event", "moved event",
	"cancelled event", "cancel_missed event", "expired event", "delivered event", "ended event", "runs_missed event",
}

func (a *modelRecord) resetEffects() {
	if a.isMoved {
		a.due = a.staged
	}
	a.isMoved, a.moves, a.ended, a.maybe = false, nil, false, false
}

// cancelOrMove cancels or moves a record that is or was pending.
func (h *optionsHistory) cancelOrMove() {
	o := &h.operator
	for _, e := range h.dump() {
		if len(o.keys) < 40 {
			o.keys = append(o.keys, e.Key)
		} else if h.rng.IntN(4) == 0 {
			o.keys[h.rng.IntN(len(o.keys))] = e.Key
		}
	}
	if len(o.keys) == 0 {
		return
	}
	k := o.keys[h.rng.IntN(len(o.keys))]
	if soon := h.dump(); len(soon) > 0 && h.rng.IntN(2) == 0 {
		k = soon[0].Key // This record may be in flight.
	}
	c := staging.Command{Op: staging.OpCancel, Key: k}
	if h.rng.IntN(3) > 0 {
		c.Op = staging.OpMove
		c.Due = h.now() + UnixMs(h.rng.IntN(2000)-300)
	}
	if a := h.target(k); a != nil {
		c.ID = []byte(a.id)
	}
	h.send(c)
}

func (h *optionsHistory) pauseOrResume() {
	switch {
	case h.operator.wantsPause:
		h.send(staging.Command{Op: staging.OpResume})
	case h.rng.IntN(3) == 0:
		h.send(staging.Command{Op: staging.OpPause})
	}
}

// send appends an operator command.
func (h *optionsHistory) send(c staging.Command) {
	st, base := h.operate(c)
	h.pad(base)
	o := &sentCommand{Command: c, st: st}
	h.log = append(h.log, &modelRecord{sentCommand: o})
	h.operator.open = append(h.operator.open, o)
	h.replayModel()
}

// target returns the record of a key.
func (h *optionsHistory) target(k entry.Key) *modelRecord {
	if k.Offset >= Offset(len(h.log)) {
		return nil
	}
	a := h.log[k.Offset]
	if a == nil || a.sentCommand != nil || a.epoch != k.Epoch {
		return nil
	}
	return a
}

// applyCommand applies a command to the model.
func (h *optionsHistory) applyCommand(o *sentCommand, held map[string]*modelRecord) {
	if o.Op == staging.OpPause || o.Op == staging.OpResume {
		h.operator.wantsPause = o.Op == staging.OpPause
		h.operator.paused = h.operator.wantsPause && o.applied
		return
	}
	a := h.target(o.Key)
	switch {
	case a == nil || a.removed, o.Op == staging.OpPauseRecord, o.Op == staging.OpResumeRecord:
	case a.every > 0 && o.Op == staging.OpMove:
		if a.moves == nil {
			a.moves = map[entry.Occurrence][]UnixMs{}
		}
		a.moves[o.Key.Occurrence] = append(a.moves[o.Key.Occurrence], o.Due)
	case a.every > 0:
		a.ended = a.ended || o.outcome == OutcomeDone
		a.maybe = a.maybe || o.outcome == 0
	case a.due != o.Key.Due:
	case o.Op == staging.OpMove:
		a.isMoved = a.isMoved || a.due != o.Due
		a.due = o.Due
	default:
		a.removed = true
		if a.id != "" && held[a.id] == a {
			delete(held, a.id)
		}
	}
}

// collectOutcomes records the outcomes of the commands that have completed.
func (h *optionsHistory) collectOutcomes() {
	left := h.operator.open[:0]
	for _, o := range h.operator.open {
		out := h.outcomes(o.st)
		if out == nil {
			left = append(left, o)
			continue
		}
		o.outcome, o.applied = out[0], true
		h.operator.count[o.Op.String()+" "+o.outcome.String()]++
	}
	if len(left) != len(h.operator.open) {
		h.operator.open = left
		h.replayModel()
	}
}

// reopened updates the model after a restart, which applies every command in the log and abandons
// the open futures.
func (h *optionsHistory) reopened() {
	h.operator.open = nil
	for _, a := range h.log {
		if a != nil && a.sentCommand != nil {
			a.applied = true
		}
	}
	h.operator.wantsPause, h.operator.paused = false, false
	h.replayModel()
}
