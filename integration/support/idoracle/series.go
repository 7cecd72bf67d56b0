package idoracle

import "slices"

// The declarations of a recurring record form a series, whose runs they share. Repeating or editing
// a declaration adds no run, also after the series has ended, and drops none. All runs count toward
// the latest count, whatever else has changed. Only a cancellation or a single record ends a
// series, so that the next declaration begins another.
//
// A delay puts off the first run of a new series, and moves no other. A pending series stays in its
// partition until its key changes.

func (s *search) hasRightRuns(order []*fact) bool {
	first := 0 // of the current series
	for i, f := range order {
		if !f.recurs() {
			first = i + 1
			continue
		}
		series := order[first : i+1]
		if !s.addsNoRun(series) || !s.keepsTimes(series) || !s.keepsPartition(series) {
			return false
		}
	}
	return first == len(order) || s.dropsNoRun(order[first:])
}

func (f *fact) hasTimetableOf(other *fact) bool {
	return f.Rule.Timetable == other.Rule.Timetable && f.Rule.First == other.Rule.First
}

// addsNoRun checks the runs of the last declaration of a series against those before it.
func (s *search) addsNoRun(series []*fact) bool {
	last := series[len(series)-1]
	runs, isRetimed := []Job(nil), false
	for _, f := range series {
		runs, isRetimed = append(runs, f.runs()...), isRetimed || !f.hasTimetableOf(last)
	}
	if last.Rule.Count > 0 && len(last.runs()) > 0 && len(runs) > last.Rule.Count {
		return s.fail(0, TooManyRuns, "a series of %d has %d runs with those of %s", last.Rule.Count,
			len(runs), last)
	}
	for _, j := range last.runs() {
		isSame := func(other Job) bool { return other.Run != j.Run && j.Due != 0 && other.Due == j.Due }
		if !isRetimed && slices.ContainsFunc(runs, isSame) {
			return s.fail(0, TooManyRuns, "%s repeats the run for %s", j.label(), seconds(j.Due))
		}
		if last.Rule.Until != 0 && (j.Due > last.Rule.Until || s.hasEndedBefore(last, series)) {
			return s.fail(0, TooManyRuns, "%s has a run after the end of its series", last)
		}
	}
	return true
}

// hasEndedBefore reports whether a series had its last run, and had passed its end time, before f.
func (h *History) hasEndedBefore(f *fact, series []*fact) bool {
	at := f.Invoked - h.slack()
	return f.Rule.Until < at && slices.ContainsFunc(series, func(o *fact) bool {
		return slices.ContainsFunc(o.runs(), func(j Job) bool {
			return j.Due+o.Rule.Every > f.Rule.Until && j.Appended < at
		})
	})
}

// keepsTimes checks the due times of the last declaration's runs.
func (s *search) keepsTimes(series []*fact) bool {
	last := series[len(series)-1]
	isEdited := slices.ContainsFunc(series, func(f *fact) bool { return f.Rule != last.Rule })
	for _, j := range last.runs() {
		if len(series) == 1 && last.Delay > 0 && j.Due < last.Invoked+last.Delay-s.slack() {
			return s.fail(0, Early, "%s is due before the delay of %s has passed", j.label(), last)
		}
		for _, f := range series {
			isOff := func(o Job) bool { return min(j.Due, o.Due) > 0 && (j.Due-o.Due)%f.Rule.Every != 0 }
			if !isEdited && slices.ContainsFunc(f.runs(), isOff) {
				return s.fail(0, Shifted, "%s is out of step with the runs of %s", j.label(), f)
			}
		}
	}
	return true
}

// keepsPartition compares the last declaration's runs with those since the series has got its key,
// or has gone on after an end.
func (s *search) keepsPartition(series []*fact) bool {
	runs, home := 0, []Job(nil)
	for i, f := range series {
		if i > 0 && s.mayMove(f, series[i-1], runs) {
			home = nil
		}
		runs, home = runs+len(f.runs()), append(home, f.runs()...)
	}
	for _, j := range home {
		if j.Partition != home[0].Partition {
			return s.fail(0, Moved, "%s is in another partition than %s", j.label(), home[0].label())
		}
	}
	return true
}

// mayMove reports whether f has another key than the declaration before it, or may have found the
// series ended after a number of runs.
func (h *History) mayMove(f, before *fact, runs int) bool {
	if f.Key != "" && f.Key != before.Key {
		return true
	}
	if before.Rule.Count > 0 {
		return runs >= before.Rule.Count
	}
	return f.inForce+before.Rule.Every+h.slack() > before.Rule.Until
}

// dropsNoRun checks that a series which nothing has stopped runs to its end.
func (s *search) dropsNoRun(series []*fact) bool {
	last := series[len(series)-1]
	runs, everyMax, latest := 0, Time(0), Time(0)
	for i, f := range series {
		everyMax = max(everyMax, f.Rule.Every)
		if i > 0 && !f.hasTimetableOf(series[i-1]) { // The edit may have put off the next run.
			latest = max(latest, f.inForce)
		}
		for _, j := range f.runs() {
			runs, latest = runs+1, max(latest, j.Appended)
		}
	}
	if runs < last.Rule.Count {
		return s.fail(0, TooFewRuns, "a series of %d ends after %d runs with %s", last.Rule.Count, runs,
			last)
	}
	// After an outage, one late run stands for all that were missed.
	horizon := last.Rule.Until - everyMax - s.slack()
	if max(latest, series[0].inForce) < horizon {
		return s.fail(0, TooFewRuns, "%s has no run after %s", last, seconds(latest))
	}
	return true
}
