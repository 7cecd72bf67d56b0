package runoracle

import (
	"slices"
)

// checkRounds compares the views of earlier rounds with the final run.
func (s *story) checkRounds() {
	signals := s.final.signals()
	for _, v := range s.views {
		if v.Round == s.final.Round {
			continue
		}
		seen, data := v.signals(), v.Find("data", "")
		switch {
		case v.Round > s.final.Round:
			s.report(WholeRestarts, "has gone back from round %d", v.Round)
		case len(seen) > len(signals) || !slices.Equal(seen, signals[:len(seen)]):
			s.report(WholeRestarts, "has lost or reordered the signals of round %d", v.Round)
		case v.IsCancelled && !s.final.IsCancelled:
			s.report(WholeRestarts, "has lost the cancellation of round %d", v.Round)
		case data != nil && v.StartedMs != s.final.StartedMs:
			s.report(WholeRestarts, "has changed the time of its start since round %d", v.Round)
		}
	}
}

func (s *story) checkRestarts() {
	for _, c := range s.commits {
		if !c.IsAcknowledged || c.Restart == nil {
			continue
		}
		if slices.ContainsFunc(s.shownAfter(c.Answered), func(r *Run) bool {
			data := r.Find("data", "")
			return data == nil || r.Round <= c.Round || r.Round == c.Round+1 && !isSame(data.Data, c.Restart)
		}) {
			s.report(WholeRestarts, "has lost the acknowledged restart of round %d", c.Round)
		}
	}
	s.checkRound(s.final)
	for _, v := range s.views {
		s.checkRound(&v.Run)
	}
}

// checkRound requires that a later round comes from a restart, and has nothing older but inputs.
func (s *story) checkRound(r *Run) {
	if r.Round == 0 {
		return
	}
	data := r.Find("data", "")
	if data == nil || !slices.ContainsFunc(s.commits, func(c Commit) bool {
		return c.Round == r.Round-1 && c.Restart != nil && isSame(c.Restart, data.Data)
	}) {
		s.report(WholeRestarts, "has a round %d with the data of no restart", r.Round)
		return
	}
	for _, v := range r.Values {
		if v.Sequence < data.Sequence && v.Kind != "signal" && v.Kind != "cancellation" {
			s.report(WholeRestarts, "still has the %s %q in round %d", v.Kind, v.Name, r.Round)
		}
	}
}

// checkKeys judges the responses to repeated signals. checkSignals finds one that is stored twice.
func (s *story) checkKeys() {
	sent := s.sent("signal")
	for _, r := range sent {
		if r.Result == "done" && slices.ContainsFunc(sent, func(first Request) bool {
			return first.Data == r.Data && first.precedes(r.Sent)
		}) {
			s.report(WholeRestarts, "has taken the repeated signal %.60s for a new one", r.Data)
		}
	}
}
