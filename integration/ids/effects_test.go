package ids

import (
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// This file makes sure that the features do something. One that never changes an outcome cannot reveal a fault.

// effects counts how often a feature has made a difference in a history that the oracle has accepted. Deployments
// have several counts, and the other features without an entry only set up the site or its clients.
var effects = map[feature]func(r *run) int{
	reuse:      explained(func(h *idoracle.History) { h.Ops = withoutKind(h.Ops, idoracle.Cancel) }),
	prefixes:   explained(func(h *idoracle.History) { h.Ops = withoutKind(h.Ops, idoracle.CancelPrefix) }),
	successors: sparedJobs,
	uniqueness: explainedByGroups(func(g *idoracle.Group) { g.IsUnique = false }),
	transactions: func(r *run) int {
		return count(r.history.Ops, func(o idoracle.Op) bool { return o.Transaction != "" && o.Acked != 0 })
	},
	recurrence: func(r *run) int {
		return count(r.history.Ops, func(o idoracle.Op) bool {
			isRun := func(j idoracle.Job) bool { return j.Value == o.Value && j.RedrivenFor == "" && !j.IsExtra }
			return count(r.history.Jobs, isRun) > 1
		})
	},
	extraRuns:   func(r *run) int { return count(r.history.Jobs, func(j idoracle.Job) bool { return j.IsExtra }) },
	retries:     verdicts(idoracle.Fails),
	deadLetters: verdicts(idoracle.IsRejected),
	redrives: func(r *run) int {
		return count(r.history.Jobs, func(j idoracle.Job) bool { return j.RedrivenFor != "" && j.Appended < r.loadEnded })
	},
	ordering:   func(r *run) int { return waits(r, func(a, b *idoracle.Job) bool { return a.Key == b.Key }) },
	faults:     func(r *run) int { return len(r.faults) },
	messageIDs: explainedByOps(func(o *idoracle.Op) { o.MessageID = "" }),
	deadlines:  explainedByOps(func(o *idoracle.Op) { o.Deadline = 0 }),
	overlaps: func(r *run) int { // Both policies must have had an effect.
		skips := explainedByOps(func(o *idoracle.Op) { o.Overlap = "" })
		mustWait := func(a, b *idoracle.Job) bool { return a.ID == b.ID && r.overlapOf(a.ID) == idoracle.Wait }
		return min(skips(r), waits(r, mustWait))
	},
	resets:     revived(func(g *idoracle.Group) bool { return g.Name != g.Queue }),
	laterQueue: revived(func(g *idoracle.Group) bool { return g.Name == g.Queue }),
	firstQueue: func(r *run) int { return leftOut(r, func(g *idoracle.Group) bool { return g.Name == "first" }) },
	joinedGroup: func(r *run) int {
		return count(r.history.Jobs, func(j idoracle.Job) bool { return j.RedrivenFor == "joined" && isDoomed(j.Value) })
	},
	largeJobs: func(r *run) int {
		return count(r.history.Jobs, func(j idoracle.Job) bool { return j.RedrivenFor != "" && isLarge(j.Value) })
	},
	offline: func(r *run) int {
		wasSent := func(o idoracle.Op) bool { return strings.HasPrefix(o.Door, offlineDoor) && !o.IsAborted }
		return count(r.history.Ops, wasSent)
	},
	plainRecords: plainBehindHeld,
	pauses:       heldPlainRecords,
	cleanup:      func(r *run) int { return int(min(r.paths.DeletedRows.Load(), r.paths.NeededPins.Load())) },
}

func (all *tally) addFeatures(r *run) {
	for _, f := range r.features {
		if measure := effects[f]; measure != nil {
			all.add(effect{f, ""}, measure(r))
		}
	}
	if r.has(deployments) {
		all.addDeployments(r)
	}
	all.addRecalls(r)
	if r.has(directories) && r.directoryHits != nil {
		all.add(effect{directories, ""}, int(r.directoryHits.Load()))
	}
}

func count[T any](all []T, matches func(T) bool) (n int) {
	for _, one := range all {
		if matches(one) {
			n++
		}
	}
	return n
}

// explained counts the IDs that only a feature explains: the oracle rejects them once erase has removed the feature.
func explained(erase func(h *idoracle.History)) func(r *run) int {
	return func(r *run) int {
		h := r.history
		h.Ops, h.Groups = slices.Clone(h.Ops), slices.Clone(h.Groups)
		erase(&h)
		return len(idoracle.Check(&h).Violations)
	}
}

func explainedByOps(erase func(o *idoracle.Op)) func(r *run) int {
	return explained(func(h *idoracle.History) {
		for i := range h.Ops {
			erase(&h.Ops[i])
		}
	})
}

func explainedByGroups(erase func(g *idoracle.Group)) func(r *run) int {
	return explained(func(h *idoracle.History) {
		for i := range h.Groups {
			erase(&h.Groups[i])
		}
	})
}

func withoutKind(ops []idoracle.Op, kind idoracle.Kind) []idoracle.Op {
	return slices.DeleteFunc(ops, func(o idoracle.Op) bool { return o.Kind == kind })
}

func verdicts(v idoracle.Verdict) func(r *run) int {
	return func(r *run) int {
		return count(r.history.Attempts, func(a idoracle.Attempt) bool { return a.Verdict == v })
	}
}

// waits counts the attempts during which a later job of the same line was in the partition.
func waits(r *run, isSameLine func(a, b *idoracle.Job) bool) int {
	jobs := r.history.Jobs
	return count(r.history.Attempts, func(a idoracle.Attempt) bool {
		i := slices.IndexFunc(jobs, func(j idoracle.Job) bool { return j.Run == a.Run && j.Offset == a.Offset })
		return slices.ContainsFunc(jobs[i+1:], func(j idoracle.Job) bool {
			return j.Partition == a.Partition && j.Appended < a.Began && isSameLine(&jobs[i], &j)
		})
	})
}
