package recordid

import (
	"cmp"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// Declared is a query about the recurring jobs that a batch declares. It is sent twice. The first
// request has no Declarations, and waits until earlier cancellations and replacements of the IDs
// have reached all partitions. The second request asks which running jobs the declarations
// continue.
type Declared struct {
	IDs          IDs                   `json:"ids"`
	Declarations []staging.Declaration `json:"declarations,omitempty"` // one for each ID
	// EndHolds marks a third request, which is sent only if the batch did not replace the jobs after
	// all. It releases the runs that the second request has held back.
	EndHolds bool `json:"end_holds,omitempty"`
	// From is the partition of the batch. Only a request with Declarations needs it.
	From *int32 `json:"from,omitempty"`
	// Parents, with one for each ID, asks whether those jobs were cancelled. The request then has no
	// Declarations.
	Parents []staging.Parent `json:"parents,omitempty"`
}

// Continued is the response to Declared.
type Continued struct {
	Jobs map[int][]staging.Running `json:"jobs,omitempty"` // by the index in IDs
	// Parents says, by the same index, whether each parent in the Raft group was cancelled.
	Parents map[int]bool `json:"parents,omitempty"`
}

// IsParentCancelled returns what the responses say about the parent with an index.
func IsParentCancelled(responses []*Continued, i int) (isCancelled, isKnown bool) {
	for _, r := range responses {
		if isCancelled, isKnown = r.Parents[i]; isKnown {
			break
		}
	}
	return isCancelled, isKnown
}

// DeclaredIDs returns the IDs for which the batch may continue a running job.
func (n *Batch) DeclaredIDs() []string {
	if len(n.Declarations) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.Declarations)), func(id string) bool {
		return n.Declarations[id] == staging.Declaration{}
	})
}

// ChangeDoubled makes q ask for the state of each unchanged record that is one of several with its
// ID, and reports whether there is one. The declaration has to replace them all.
func (q *Declared) ChangeDoubled(responses []*Continued) (isChanged bool) {
	isSame := func(job staging.Running) bool { return job.IsSame }
	for i := range q.Declarations {
		if jobs := jobsOf(responses, i); len(jobs) > 1 && slices.ContainsFunc(jobs, isSame) {
			q.Declarations[i], isChanged = q.Declarations[i].Changed(), true
		}
	}
	return isChanged
}

// jobsOf returns the records with one ID. There are several only if version 0.6.0 has skipped an
// offline partition. An ended one is then outdated by any other.
func jobsOf(responses []*Continued, i int) (jobs []staging.Running) {
	for _, r := range responses {
		jobs = append(jobs, r.Jobs[i]...)
	}
	hasEnded := func(job staging.Running) bool { return job.HasEnded }
	if first := slices.IndexFunc(jobs, hasEnded); first >= 0 && len(jobs) > 1 {
		ended := jobs[first]
		jobs = slices.DeleteFunc(jobs, hasEnded)
		if len(jobs) == 0 {
			jobs = append(jobs, ended)
		}
	}
	return jobs
}

// Continue sets Running from the responses. Of several records with one ID, the declaration
// continues the one that has got furthest, and replaces all.
func (n *Batch) Continue(ids []string, responses []*Continued) {
	n.Running = map[string]staging.Running{}
	for i, id := range ids {
		jobs := jobsOf(responses, i)
		for _, job := range jobs {
			if job.Of != nil && len(jobs) > 1 {
				*job.Of = job.Of.Changed() // Even the same declaration has to replace the record.
			}
		}
		if len(jobs) > 1 {
			jobs = slices.DeleteFunc(jobs, func(job staging.Running) bool { return !job.IsHeld() })
		}
		if len(jobs) > 0 {
			n.Running[id] = slices.MinFunc(jobs, func(a, b staging.Running) int {
				return cmp.Or(cmp.Compare(a.Left, b.Left), cmp.Compare(b.Due, a.Due))
			})
		}
	}
}
