package idoracle

import "slices"

// The declarations of a recurring record form a series, whose runs they share. Repeating or editing
// a declaration adds no run, also after the series has ended, and drops none. A new series begins
// after a cancellation, or with another timetable together with another count.
// A single record ends a series too.

func (s *search) hasRightRuns(order []*fact) bool {
	first := 0 // of the current series
	for i, f := range order {
		switch {
		case !f.recurs():
			first = i + 1
			continue
		case i > first && f.departsFrom(order[i-1]):
			first = i
		}
		if !s.addsNoRun(order[first : i+1]) {
			return false
		}
	}
	return first == len(order) || s.dropsNoRun(order[first:])
}

func (f *fact) departsFrom(earlier *fact) bool {
	return f.Rule.Timetable != earlier.Rule.Timetable && f.Rule.Count != earlier.Rule.Count
}

// addsNoRun checks the runs of the last declaration of a series against those before it.
func (s *search) addsNoRun(series []*fact) bool {
	last := series[len(series)-1]
	runs, countMax, isRetimed := []Job(nil), 0, false
	for _, f := range series {
		runs, countMax = append(runs, f.runs()...), max(countMax, f.Rule.Count)
		isRetimed = isRetimed || f.Rule.Timetable != last.Rule.Timetable
	}
	if last.Rule.Count > 0 && len(runs) > countMax {
		return s.fail(0, TooManyRuns, "a series of %d has %d runs with those of %s", countMax,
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

// dropsNoRun checks that a series which nothing has stopped runs to its end.
func (s *search) dropsNoRun(series []*fact) bool {
	last, timetable := series[len(series)-1], series[0].Rule.Timetable
	runs, countMin, everyMax, latest := 0, last.Rule.Count, Time(0), Time(0)
	for _, f := range series {
		countMin, everyMax = min(countMin, f.Rule.Count), max(everyMax, f.Rule.Every)
		if f.Rule.Timetable != timetable { // The edit may have put off the next run.
			timetable, latest = f.Rule.Timetable, max(latest, f.inForce)
		}
		for _, j := range f.runs() {
			runs, latest = runs+1, max(latest, j.Appended)
		}
	}
	if len(last.runs()) > 0 { // No lower count had ended the series.
		countMin = last.Rule.Count
	}
	if runs < countMin {
		return s.fail(0, TooFewRuns, "a series of %d ends after %d runs with %s", countMin, runs, last)
	}
	// After an outage, one late run stands for all that were missed.
	horizon := last.Rule.Until - everyMax - s.slack()
	if max(latest, series[0].inForce) < horizon {
		return s.fail(0, TooFewRuns, "%s has no run after %s", last, seconds(latest))
	}
	return true
}
