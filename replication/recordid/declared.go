package recordid

import (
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
}

// Continued is the response to Declared.
type Continued struct {
	Jobs map[int][]staging.Running `json:"jobs,omitempty"` // by the index in IDs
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

// Continue sets Running from the responses. An ID can have several jobs only after a partition has
// been offline. The declaration then replaces all of them.
func (n *Batch) Continue(ids []string, responses []*Continued) {
	n.Running = map[string]staging.Running{}
	for i, id := range ids {
		var jobs []staging.Running
		for _, r := range responses {
			jobs = append(jobs, r.Jobs[i]...)
		}
		if len(jobs) == 1 {
			n.Running[id] = jobs[0]
		}
	}
}
