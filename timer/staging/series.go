package staging

import (
	"cmp"

	"github.com/chronosdb/chronosdb/log/batch"
)

// This file lets the records of one batch act on a schedule ID as if they were sent one by one.
// Only the staging knows which of them are duplicates. If they differ, the lookup therefore returns
// the state of the series (Declaration.WantsState), and each record changes that for the next.

// series gives each declaration of a batch the state with which it goes on.
type series struct {
	declared Declarations
	running  map[string]Running
	now      UnixMs
	// acceptedAt is the time at which the next record was accepted, or 0 for now.
	acceptedAt UnixMs
	// isFinal is set if running has the result of the lookup, and the records take effect at now.
	isFinal bool

	left    map[string]leftBehind // by the earlier records of the batch
	current Declaration           // of the record between next and note
}

type leftBehind struct {
	Running
	isDueSingle bool
}

// noSeries is the state of an ID that no record has.
var noSeries = Running{Restarts: true, HasEnded: true}

func (p *Plan) newSeries() series {
	return series{
		declared: p.Declarations, running: p.Running, now: p.Now, isFinal: !p.Transactional,
	}
}

func (c *Commit) newSeries() series {
	return series{
		declared: c.Declarations, running: c.Running, now: c.Now, isFinal: c.IsLookedUp,
	}
}

func (s *series) hasSeveral(id []byte) bool {
	return s.isFinal && s.declared[string(id)].WantsState
}

func (s *series) stateOf(id []byte) leftBehind {
	if state, ok := s.left[string(id)]; ok {
		return state
	}
	if job, ok := s.running[string(id)]; ok {
		return leftBehind{Running: job}
	}
	return leftBehind{Running: noSeries}
}

// next returns the state with which a record goes on, and whether it inherits that state.
func (s *series) next(rec *batch.Record, options *ScheduleOptions) (job Running, continues bool) {
	if options.ID == nil || !options.Recur.recurs() {
		return job, false
	}
	state := s.stateOf(options.ID)
	job = state.Running
	if s.hasSeveral(options.ID) {
		job = s.follow(job, rec, options)
	}
	isOver := s.isFinal && options.Recur.Until < cmp.Or(s.acceptedAt, s.now) && !job.Ends &&
		(job.Restarts || job.HasOwnTime)
	switch {
	case isOver && state.isDueSingle: // That record is a job already, so there is nothing to end.
		return Running{IsSame: true, IsRetimed: true, HasEnded: true}, true
	case isOver:
		return Running{Ends: true, HasEnded: job.HasEnded}, true
	default:
		return job, !job.Restarts
	}
}

// follow compares one of several records with the state that it finds.
func (s *series) follow(state Running, rec *batch.Record, options *ScheduleOptions) Running {
	d := declarationOrNone(*rec, options)
	s.current = d
	switch {
	case state.Restarts || state.Of == nil:
		return state
	case state.HasEnded:
		job := d.After(state.Memory, s.now)
		job.IsPaused, job.Home = state.IsPaused, state.Home
		return job
	}
	earlier := *state.Of
	state.Of = nil
	switch {
	case !d.Edits(earlier):
		return Running{Restarts: true, IsPaused: state.IsPaused}
	case d.Continues(earlier) && d.HasContentOf(earlier):
		return Running{IsSame: true}
	default:
		return d.Resume(earlier, state, s.now)
	}
}

// note remembers what the decision for a record leaves to the next one with its ID. job is the
// result of next, and isDue says that the record is due at once.
func (s *series) note(id []byte, d *Decision, options *ScheduleOptions, job *Running, isDue bool) {
	if d.Action == ActionDrop || !s.hasSeveral(id) {
		return
	}
	r := &options.Recur
	state := leftBehind{Running: noSeries}
	switch {
	case d.Action == ActionCancel && job.Memory != nil:
		state.Running = job.Memory.state()
	case d.Action == ActionCancel:
	case !r.recurs():
		state.HasEnded, state.isDueSingle = isDue, isDue
	default:
		state.Running = Running{
			Of: new(s.current), Due: max(d.Due, 0), Left: r.Count, Cron: r.Cron, Tz: r.Tz,
			Jitter: r.Jitter, IsPaused: d.Flags&FlagPaused != 0, Home: options.Home,
			IsMoved: options.Scheduled != 0, Scheduled: options.Scheduled,
		}
	}
	if s.left == nil {
		s.left = map[string]leftBehind{}
	}
	s.left[string(id)] = state
}

// declarationOrNone returns the declaration of a recurring record. It is the zero value, which
// continues nothing, for headers that only an earlier version accepted.
func declarationOrNone(rec batch.Record, options *ScheduleOptions) Declaration {
	c, err := ParseControl(rec, options.controlNames())
	if err != nil {
		return Declaration{}
	}
	d, err := declarationOf(rec, &c, string(options.TimeHeader))
	if err != nil {
		return Declaration{}
	}
	return d
}
