package names

import (
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/timer/staging"
)

// Declared asks about the recurring jobs that a batch declares. It is sent twice. Without
// Declarations, it waits until earlier cancellations and replacements of the ids have reached all
// partitions. With them, it asks which jobs they continue.
type Declared struct {
	IDs          IDs                   `json:"ids"`
	Declarations []staging.Declaration `json:"declarations,omitempty"` // one for each id
}

// Continued is the response to Declared.
type Continued struct {
	Jobs map[int][]staging.Running `json:"jobs,omitempty"` // by the index in IDs
}

// DeclaredIDs returns the ids under which the batch may continue a job.
func (n *Batch) DeclaredIDs() []string {
	if len(n.Declarations) == 0 {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(n.Declarations)), func(id string) bool {
		return n.Declarations[id] == staging.Declaration{}
	})
}

// Continue notes which jobs the batch continues. An id has several only after a partition has been
// offline, and the declaration then replaces them all.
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
