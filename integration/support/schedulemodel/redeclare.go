package schedulemodel

import "slices"

// A record that redeclares a pending or an ended recurring record inherits its next occurrence and
// its remaining count. The model cannot know which deliveries were in flight at that time, so it
// allows each possible outcome.

// mayContinue is called when r replaces earlier, and records that r may inherit from it. Neither a
// delay nor a new first time begins another series.
func (r *Record) mayContinue(earlier *Record) {
	if r.recurs() && earlier.recurs() && !slices.Contains(r.continues, earlier) {
		r.continues = append(r.continues, earlier)
	}
}

// inherit adds the times that r may inherit: the pending occurrence, or the one after it.
func (r *Record) inherit() error {
	if r.delivered > 0 {
		return nil
	}
	isOver := r.ID != "" && r.UntilMs > 0 && r.UntilMs < slices.Max(r.batch.appended)
	r.mayEnd = r.mayEnd || isOver
	for _, earlier := range r.continues {
		r.mayEnd = r.mayEnd || r.Count > 0 && earlier.Count > 0 && r.earlierRuns() >= r.Count
		for _, at := range r.batch.appended {
			if r.HasDelay { // An edit ignores its delay.
				r.times = with(r.times, at+r.EveryMs)
			} else if r.DueMs != 0 && r.DueMs <= at { // It may go on with its first run that is ahead.
				ahead := NextEvery(r.DueMs, r.EveryMs, at)
				r.times, r.mayEnd = with(r.times, ahead), r.mayEnd || r.UntilMs > 0 && ahead > r.UntilMs
			}
		}
		if r.DueMs != 0 && (r.EveryMs != earlier.EveryMs || (r.DueMs-earlier.DueMs)%r.EveryMs != 0) {
			continue // The first time gives it other runs.
		}
		for _, due := range earlier.dues() {
			r.times = with(r.times, due)
		}
		for _, scheduled := range earlier.times {
			next, err := earlier.after(scheduled, scheduled)
			if err != nil {
				return err
			}
			r.times = with(r.times, next)
		}
	}
	return nil
}

// after returns the rule's first time after at. origin is the start of an interval rule.
func (r *Record) after(origin, at int64) (int64, error) {
	if r.Cron != "" {
		return NextCron(r.Cron, r.Zone, at)
	}
	return NextEvery(origin, max(r.EveryMs, 1), at), nil
}

// isInherited reports whether r's first delivery may be an outstanding occurrence of an earlier
// declaration.
func (r *Record) isInherited(due int64) bool {
	return r.delivered == 0 && slices.ContainsFunc(r.continues, func(earlier *Record) bool {
		return slices.Contains(earlier.dues(), due) || earlier.isBetween(due) || earlier.isInherited(due)
	})
}

// movedFrom returns the possible times by the rule of an occurrence that an operator may have moved
// to due, before r inherited it. The occurrence after it counts from there.
func (r *Record) movedFrom(due int64) []int64 {
	var times []int64
	for _, earlier := range r.continues {
		if slices.Contains(earlier.moves, due) {
			times = append(times, earlier.times...)
		}
		if earlier.delivered == 0 {
			times = append(times, earlier.movedFrom(due)...)
		}
	}
	return times
}

// earlierRuns returns an upper bound for the deliveries of the earlier declarations. It counts one
// extra for each, which a crash may have undone.
func (r *Record) earlierRuns() (runs int32) {
	for _, earlier := range r.continues {
		runs = max(runs, earlier.delivered+1+earlier.earlierRuns())
	}
	return runs
}
