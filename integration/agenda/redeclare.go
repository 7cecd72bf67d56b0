package agenda

import "slices"

// A record that declares a pending job again takes over its next run and its remaining count. The
// book cannot know which deliveries were on their way then, so it allows each possible outcome.

// mayContinue notes that r replaces an earlier record.
func (r *Record) mayContinue(earlier *Record) {
	if r.recurs() && !r.HasDelay && (r.DueMs == 0 || r.DueMs == earlier.DueMs) && !earlier.ended &&
		r.EveryMs == earlier.EveryMs && r.Cron == earlier.Cron && r.Zone == earlier.Zone &&
		r.Count == earlier.Count && r.UntilMs == earlier.UntilMs &&
		!slices.Contains(r.continues, earlier) {
		r.continues = append(r.continues, earlier)
	}
}

// inherit adds the times of the run that r may take over: the pending one, or the one after it.
func (r *Record) inherit() error {
	if r.shown > 0 {
		return nil
	}
	for _, earlier := range r.continues {
		for _, due := range earlier.dues() {
			r.times = with(r.times, due)
		}
		for _, scheduled := range earlier.times {
			next, err := r.after(scheduled, scheduled)
			if err != nil {
				return err
			}
			r.times = with(r.times, next)
		}
	}
	return nil
}

// after returns the first time of the rule after another one; origin is where an interval begins.
func (r *Record) after(origin, at int64) (int64, error) {
	if r.Cron != "" {
		return NextCron(r.Cron, r.Zone, at)
	}
	return NextEvery(origin, max(r.EveryMs, 1), at), nil
}

// isInherited says whether r's first run may be one that an earlier declaration still owed.
func (r *Record) isInherited(due int64) bool {
	return r.shown == 0 && slices.ContainsFunc(r.continues, func(earlier *Record) bool {
		return slices.Contains(earlier.dues(), due) || earlier.isBetween(due) || earlier.isInherited(due)
	})
}

// earlierRuns returns how many runs the earlier declarations have had at most. A crash may have
// taken back one delivery of each.
func (r *Record) earlierRuns() (runs int32) {
	for _, earlier := range r.continues {
		runs = max(runs, earlier.shown+1+earlier.earlierRuns())
	}
	return runs
}
