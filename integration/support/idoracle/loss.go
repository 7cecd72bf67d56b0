package idoracle

import "slices"

// Every accepted single record is delivered, unless a later operation or its deadline explains its
// absence. A record that is due at once is not pending, so no put keeps it from the topic, unless a
// pause or an untrusted clock has held it up. Under such a clock, one of its own batch does not.
//
// Every job runs to its success in each group, unless a later operation reaches it, its deadline
// passes, a worker discards it, or it arrives while another job holds its ID. Dead jobs are
// redriven before the end, so a job that has used up its attempts is no exception, in any group.

func (s *search) hasNoLoss(order []*fact) bool {
	for i, r := range order {
		if r.Kind != Put || s.mayExpire(r) {
			continue
		}
		later := slices.Concat(order[i+1:], s.partial)
		withdraws := func(p *fact) bool { return s.mayWithdraw(p, r) }
		if !r.recurs() && !r.wasSeen() && !slices.ContainsFunc(later, withdraws) {
			return s.fail(0, Lost, "%s was never delivered, and no operation explains that", r)
		}
		for _, g := range s.Groups {
			for _, j := range r.jobs {
				isOwed := !g.IsAbandoned && !j.isCopy() && !r.hasAttempt(j.Run, g, Attempt.endsJob)
				if isOwed && s.highestReach(later, target{r, j.Run, g}) == never &&
					!s.mayBeSkipped(order, r, j, g) {
					return s.fail(0, Lost, "%s of %s never succeeded in %s, and nothing explains that",
						j.label(), r, g.Name)
				}
			}
		}
	}
	return true
}

// mayWithdraw reports whether p may have kept the earlier record r from its delivery.
func (h *History) mayWithdraw(p, r *fact) bool {
	if p.Kind != Put || !r.IsImmediate || h.HasPauses {
		return true
	}
	sharesBatch := r.Stream != "" && p.Stream == r.Stream && p.Invoked == r.Invoked
	return h.Skew > 0 && !sharesBatch
}

// mayBeSkipped reports whether the job j of r may have arrived while another one held its ID, in a
// unique queue or under the overlap policy skip. A job that has started is not skipped, and a
// redriven copy makes no duplicates.
func (s *search) mayBeSkipped(order []*fact, r *fact, j Job, g Group) bool {
	if r.wasTried(j.Run, g) {
		return false
	}
	arrived := max(r.Invoked, j.Appended-s.slack())
	for i, p := range order {
		excludes := g.IsUnique || r.Overlap == Skip && p.Overlap == Skip
		for _, first := range p.jobs {
			isAhead := first.Partition == j.Partition && first.Offset < j.Offset && !first.isCopy()
			if excludes && isAhead && s.mayHoldID(p, first, g, arrived, order[i+1:]) {
				return true
			}
		}
	}
	return false
}

// mayHoldID reports whether the job j of p may have held its ID at a time or later. A job holds its
// ID only while it can still start. later has the operations after p.
func (h *History) mayHoldID(p *fact, j Job, g Group, at Time, later []*fact) bool {
	t, withdrawn := target{p, j.Run, g}, never
	for _, o := range later {
		if !g.follows(o) {
			withdrawn = max(withdrawn, h.reachOf(o, t))
		} else if h.reachOf(o, t) == always {
			return false // The group has never had the job.
		}
	}
	hasFinished := p.hasAttempt(j.Run, g, func(a Attempt) bool {
		return a.Offset == j.Offset && a.Verdict != Fails && a.Confirmed != 0 && a.Confirmed < at
	})
	// A job that never runs, for no reason of its own, was skipped itself.
	wasAdmitted := p.wasTried(j.Run, g) || h.mayExpire(p) || withdrawn != never
	// The runs of a recurring record do not overlap even if the running one is cancelled.
	isFreed := g.IsUnique && withdrawn == always || h.isExpiredAt(at, p)
	return wasAdmitted && !hasFinished && !isFreed
}
