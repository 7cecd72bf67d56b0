package runoracle

import (
	"slices"
	"time"
)

// rewind returns what a history still promises after the restore. All that was answered before the
// backup began must hold, and all that was sent after it ended must be gone. Anything between may
// be either.
func (r Restore) rewind(h History) History {
	isUndone := func(sent time.Time) bool { return sent.After(r.BackupEnded) && sent.Before(r.At) }
	h.Requests = slices.Clone(h.Requests)
	for i, request := range h.Requests {
		if isUndone(request.Sent) {
			h.Requests[i].Verdict = Void
		} else if r.isInDoubt(request.Answered) && request.Verdict != Void {
			h.Requests[i].Verdict = Unknown
		}
	}
	h.Views = slices.DeleteFunc(slices.Clone(h.Views),
		func(v *View) bool { return r.isInDoubt(v.Got) })
	h.Commits = slices.DeleteFunc(slices.Clone(h.Commits),
		func(c Commit) bool { return isUndone(c.Sent) })
	for i, c := range h.Commits {
		h.Commits[i].IsAcknowledged = c.IsAcknowledged && !r.isInDoubt(c.Answered)
	}
	h.HasFaults = true
	return h
}

// isInDoubt reports whether the restore may have undone what was seen at a time.
func (r Restore) isInDoubt(got time.Time) bool {
	return !got.Before(r.BackupBegan) && got.Before(r.At)
}
