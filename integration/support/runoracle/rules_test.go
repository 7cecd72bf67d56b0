package runoracle

import (
	"slices"
	"strings"
	"testing"
)

// These are beginnings of scripts.
const (
	reserved = "start order, job, step reserve, "
	charged  = reserved + "step charge, "
	shipped  = charged + "do ship, "
	stopped  = charged + "cancel, job, stop cancelled, "
	refunded = "do release, do undo_charge charge, do undo_reserve reserve, "
	freed    = "do undo_reserve reserve, "
	opened   = "start account, signal one, signal two, signal three, job 2, "
	round    = "consume, step book, restart, "
)

func TestRightScripts(t *testing.T) {
	for name, text := range map[string]string{
		"a completed run":             shipped + "step mail, end completed",
		"a cancelled run":             stopped + refunded + "end cancelled",
		"a run without a step":        "start order, cancel, job, end cancelled",
		"a cancellation in last step": shipped + "declare mail, cancel, do mail, end completed",
		"a released step": reserved + "declare charge, cancel, do charge, stop cancelled, " + refunded +
			"end cancelled",
		"a step that was not released": reserved + "cancel, declare charge, store undo_charge cancelled, " +
			"stop cancelled, " + freed + "end cancelled",
		"a lost worker": reserved + "declare charge, begin charge, cancel, job, stop cancelled, do undo_charge, " +
			freed + "end cancelled",
		"a worker that is lost before its step": reserved + "declare charge, cancel, job, stop cancelled, " +
			"do undo_charge, " + freed + "end cancelled",
		"a repeated undo": stopped + "succeed release, job, " + refunded + "end cancelled",
		"a final error": reserved + "declare charge, refuse charge, store charge error, stop failed, do undo_charge, " +
			freed + "end failed",
		"kept steps": shipped + "cancel, job, end cancelled",
		"a step after keep": shipped + "declare mail, begin mail, cancel, job, stop cancelled, do undo_mail, " +
			"end cancelled",
		"a retried step": charged + "exhaust ship, stall, look, retry, job, do ship, step mail, end completed",
		"a cancelled stall": charged + "exhaust ship, stall, look, cancel, job, stop cancelled, " + refunded +
			"end cancelled",
		"a cancellation in a last attempt": charged + "cancel, exhaust ship, stop cancelled, " + refunded +
			"end cancelled",
		"a retried undo":     stopped + "exhaust release, stall, look, retry, job, " + refunded + "end cancelled",
		"a refused undo":     stopped + "refuse release, stall, retry, job, " + refunded + "end cancelled",
		"a terminated run":   charged + "terminate",
		"a terminated stall": stopped + "exhaust release, stall, look, terminate, look",
		"a released sibling": "start trip, job, declare car, cancel, declare room, do car, " +
			"store undo_room cancelled, stop cancelled, do undo_car car, end cancelled",
		"siblings in any order": "start trip, job, step car, step room, cancel, stop cancelled, do undo_car car, " +
			"do undo_room room, end cancelled",
		"a stall after a sibling's backoff": "start trip, job, declare car, exhaust car, hold car, suspend, " +
			"job, step room, stall, terminate",
		"a lost child": "start cart, children completed failed, job, stop failed, do undo_items_0 0, end failed",
		"a deploy":     "start order, job 2, step reserve, job 1, job 2, step charge, terminate",
		"an old run":   charged + "job 2, do ship, step mail, end completed",
		"a step that a restore has undone": reserved + "backup, step charge, restore, cancel, job, stop cancelled, " +
			freed + "end cancelled",
		"rounds":                          opened + round + "look, " + round + "repeat one, job 2, " + round + "suspend",
		"an unseen signal":                opened + "signal four, " + round + round + round + "job 2, " + round + "suspend",
		"a cancelled restart":             opened + "consume, step book, cancel, look, restart, consume, end cancelled",
		"a signal after the cancellation": "start account, cancel, signal one, job 2, end cancelled",
	} {
		if got := Judge(play(t, text)); got != nil {
			t.Errorf("%s has given %v", name, got)
		}
	}
}

type wrongScript struct {
	rule         Rule
	detail, text string
}

// rejects ignores that most scripts end before their runs do.
func rejects(t *testing.T, all []wrongScript) {
	t.Helper()
	for _, c := range all {
		got := Judge(play(t, c.text))
		isWanted := func(v Violation) bool { return v.Rule == c.rule && strings.Contains(v.Detail, c.detail) }
		if !slices.ContainsFunc(got, isWanted) {
			t.Errorf("%q has given %v, want %q with %q", c.text, got, c.rule, c.detail)
		}
	}
}

func TestWrongSteps(t *testing.T) {
	rejects(t, []wrongScript{
		{Cancellations, `"charge" after the news`, reserved + "cancel, step charge"},
		{Cancellations, `"ship" after the news`, charged + "cancel, job, begin ship"},
		{Cancellations, `"room" after the news`, "start trip, job, declare car, cancel, declare room, begin room"},
		{Cancellations, `"book" after the news`, opened + "consume, step book, cancel, restart, consume, step book"},
		{Cancellations, "has hidden", reserved + "cancel, hide, step charge"},
		{FirmEnds, `"ship" after its stored end`, charged + "stop failed, begin ship"},
		{FirmEnds, `"ship" after its stored end`, charged + "stop failed, job 2, begin ship"},
		{StepsInOrder, `"charge" before its undo`, reserved + "begin charge, declare charge"},
		{StepsInOrder, `"ship" before it has passed "charge"`, reserved + "declare charge, succeed charge, begin ship"},
		{StepsInOrder, `"go" before it has passed "car"`, "start trip, job, step car, begin go"},
		{StepsInOrder, `"survey" before`, shipped + "step mail, job 2, begin survey"},
		{StepsOnce, `"charge" despite its outcome`, charged + "begin charge"},
		{Deploys, "continued by version 1", "start order, job 2, step reserve, job 1, declare charge"},
		{Deploys, "lost an attempt", "start order, job 2, step reserve, job 1, fail"},
		{Deploys, "lost an attempt", "start account, job 1, fail"},
	})
}

func TestWrongUndos(t *testing.T) {
	rejects(t, []wrongScript{
		{WholeUndos, `cancelled without "undo reserve"`, stopped + "do release, do undo_charge charge, end cancelled"},
		{WholeUndos, `cancelled without "release"`, charged + "cancel, job, end cancelled"},
		{WholeUndos, `without "undo charge"`, reserved + "declare charge, begin charge, cancel, job, end cancelled"},
		{WholeUndos, `without "undo charge"`, reserved + "declare charge, begin charge, cancel, job, " +
			"store undo_charge cancelled, stop cancelled, " + freed + "end cancelled"},
		{WholeUndos, `failed without "undo charge"`, reserved + "declare charge, refuse charge, store charge error, " +
			"end failed"},
		{WholeUndos, `without "undo reserve"`, stopped + "do release, do undo_charge charge, store undo_reserve, " +
			"end cancelled"},
		{WholeUndos, `without "undo mail"`, shipped + "declare mail, begin mail, cancel, job, end cancelled"},
		{WholeUndos, `without "undo items 0"`, "start cart, children completed failed, job, end failed"},
		{TrueUndos, `"undo reserve" before "undo charge"`, stopped + "do release, " + freed},
		{TrueUndos, `"undo charge" before "release"`, stopped + "succeed release, begin undo_charge charge"},
		{TrueUndos, `"undo charge" before "release"`, stopped + "exhaust release, begin undo_charge charge"},
		{TrueUndos, `"undo reserve" before "undo charge"`, reserved + "declare charge, cancel, job, stop cancelled, " +
			freed},
		{TrueUndos, "before its end was stored", charged + "cancel, job, begin release"},
		{TrueUndos, "before its end was stored", charged + "exhaust ship, begin release, stall"},
		{TrueUndos, "before its end was stored", charged + "begin release, terminate"},
		{TrueUndos, "before its end was stored", shipped + "step mail, begin undo_mail mail, end completed"},
		{TrueUndos, "which it has kept", shipped + "cancel, job, stop cancelled, begin release"},
		{TrueUndos, "which it has not reached", reserved + "cancel, job, stop cancelled, begin release"},
		{TrueUndos, "which it has not reached", "start cart, children completed failed, job, stop failed, " +
			"begin undo_items_1 1"},
		{TrueUndos, "which it has not reached", opened + round + "cancel, stop cancelled, begin undo_book book"},
		{TrueUndos, "cannot have begun", reserved + "cancel, declare charge, stop cancelled, begin undo_charge"},
		{TrueUndos, "the argument", stopped + "do release, begin undo_charge"},
		{TrueUndos, "the argument", stopped + "do release, begin undo_charge reserve"},
		{StepsOnce, `"release" despite its outcome`, stopped + "do release, job, begin release"},
	})
}

func TestWrongEnds(t *testing.T) {
	rejects(t, []wrongScript{
		{Outages, `ended after the last attempt of "ship"`, charged + "exhaust ship, stop failed"},
		{Outages, `gone on after the last attempt of "ship"`, charged + "exhaust ship, suspend"},
		{Outages, `ended after the last attempt of "release"`, stopped + "exhaust release, end cancelled"},
		{Outages, `gone on after the last attempt of "release"`, stopped + "refuse release, store release error"},
		{Outages, "without a final error", "start trip, job, declare car, exhaust car, suspend, job, stop failed"},
		{Outages, "without a final error", charged + "exhaust ship, stall, become failed"},
		{TrueStalls, "no step has used up", charged + "stall"},
		{TrueStalls, "no step has used up", charged + "refuse ship, stall"},
		{FirmEnds, "is completed, but its stored end is cancelled", stopped + "end completed"},
		{FirmEnds, "without a cancellation", charged + "stop cancelled, " + refunded + "terminate"},
		{FirmEnds, "before its last call", shipped + "end completed"},
		{FirmEnds, "restarted after its stored end", opened + "consume, cancel, stop cancelled, look, restart"},
		{FirmEnds, "terminated without", charged + "become terminated"},
		{FirmEnds, "after it was terminated", charged + "terminate, become completed"},
		{LastSignals, `"entry" despite the signal "one"`, "start account, job 2, signal one, cancel, end cancelled"},
		{OneStory, "the acknowledged end", shipped + "step mail, end completed, become failed"},
	})
}

func TestWrongRestarts(t *testing.T) {
	rejects(t, []wrongScript{
		{SignalsOnce, `has lost the signal "three"`, opened + round + "lose three"},
		{SignalsOnce, `has lost the signal "four"`, opened + "signal four, " + round + "lose four"},
		{SignalsOnce, `"three" before an earlier one`, opened + round + "swap"},
		{SignalsOnce, `"one" twice`, opened + round + "leave one"},
		{SignalsOnce, `"one" twice`, opened + round + "signal one"},
		{WholeRestarts, `the repeated signal "one"`, opened + round + "signal one"},
		{WholeRestarts, "reordered the signals of round 0", opened + round + "swap"},
		{WholeRestarts, "lost or reordered the signals of round 0", opened + round + "lose three"},
		{WholeRestarts, "lost the cancellation", opened + "consume, cancel, look, restart, lose cancellation"},
		{WholeRestarts, `still has the outcome "book"`, opened + round + "leave"},
		{WholeRestarts, "lost the acknowledged restart of round 1", opened + round + round + "round 1"},
		{WholeRestarts, "gone back from round 2", opened + round + round + "look, round 1"},
		{WholeRestarts, "round 2 with the data of no restart", opened + round + "round 2"},
		{WholeRestarts, "the time of its start", opened + round + "born"},
		{OneStory, `lost the acknowledged outcome "book"`, opened + "consume, step book, lose outcome, look, restart"},
	})
}
