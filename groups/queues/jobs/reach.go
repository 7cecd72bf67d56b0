package jobs

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/offsetset"
)

// reachRangesMax bounds the ranges of offsets in a Reach.
const reachRangesMax = 4000

// Reach holds the jobs that the steps of a dry run have matched. The zero value is empty.
type Reach struct {
	// Offsets are those of the jobs or their dead letters, by the ID of the topic and the partition.
	Offsets map[string]offsetset.Set `json:"Offsets,omitempty"`
	// IsCoarse means that Offsets also has some of the gaps between the jobs.
	IsCoarse bool `json:"IsCoarse,omitempty"`
}

// Add adds the jobs of another step.
func (r *Reach) Add(other Reach) {
	if r.Offsets == nil {
		r.Offsets = map[string]offsetset.Set{}
	}
	for place, offsets := range other.Offsets {
		r.Offsets[place] = offsetset.Union(r.Offsets[place], offsets)
	}
	ranges := 0
	for _, offsets := range r.Offsets {
		ranges += offsets.Len()
	}
	if ranges <= reachRangesMax {
		return
	}
	r.IsCoarse = true
	for place, offsets := range r.Offsets {
		r.Offsets[place] = offsets.Coarsen(offsets.Len() * reachRangesMax / ranges)
	}
}

// eachPlace calls visit for each sequence of jobs that are stored together, with their key in
// Reach.Offsets.
func (l *jobList) eachPlace(jobs []Job, visit func(place string, together []Job)) {
	image := l.n.o.Replicas.Image()
	for len(jobs) > 0 {
		count := 1
		for count < len(jobs) && jobs[count].isStoredWith(&jobs[0]) {
			count++
		}
		name, index, place := jobs[0].Topic, jobs[0].Partition, ""
		if d := jobs[0].DeadLetter; d != nil {
			name, index = d.Topic, d.Partition
		}
		if topic := image.Topic(name); topic != nil {
			place = fmt.Sprintf("%s-%d", topic.ID, index)
		}
		visit(place, jobs[:count])
		jobs = jobs[count:]
	}
}

// storedAt returns the offset of the job's dead letter, or else of its record.
func (j *Job) storedAt() batch.Offset {
	if j.DeadLetter != nil {
		return j.DeadLetter.Offset
	}
	return j.Offset
}

func (l *jobList) reachOf(jobs []Job) Reach {
	r := Reach{Offsets: map[string]offsetset.Set{}}
	l.eachPlace(jobs, func(place string, together []Job) {
		each := []offsetset.Set{r.Offsets[place]}
		for i := range together {
			at := together[i].storedAt()
			each = append(each, offsetset.Range(at, at+1))
		}
		r.Offsets[place] = offsetset.Union(each...)
	})
	return r
}

// within returns those of the jobs that a Reach has, in the memory of jobs.
func (l *jobList) within(r *Reach, jobs []Job) []Job {
	kept := jobs[:0]
	l.eachPlace(jobs, func(place string, together []Job) {
		for i := range together {
			if r.Offsets[place].Has(together[i].storedAt()) {
				kept = append(kept, together[i])
			}
		}
	})
	return kept
}
