package ids

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/integration/idoracle"
)

// queue is a share group of the topic.
type queue struct {
	name     string
	isUnique bool
	isHeld   atomic.Bool // Its workers do not fetch.

	mu   sync.RWMutex    // A worker holds it from a fetch to its last report.
	pass *idoracle.Group // nil until the queue exists
}

func (r *run) createQueues(rng *rand.Rand) {
	r.queues = []*queue{{name: "first", isUnique: r.has(uniqueness)}}
	if r.has(twoGroups) {
		r.queues = append(r.queues, &queue{name: "second"})
	}
	for _, q := range r.queues {
		r.must("create a queue", func() error { return r.create(rng, q) })
		r.beginPass(q, idoracle.Group{Name: q.name})
	}
	configs := object{"chronos.share.retention.wait": "true"}
	if !r.has(history) {
		configs["chronos.schedule.history.ms"] = "0"
	}
	if r.has(tiering) {
		configs["remote.storage.enable"], configs["local.retention.bytes"] = "true", "0"
	}
	r.history.ReplacesJobs = r.has(replacement)
	if r.history.ReplacesJobs {
		configs["chronos.schedule.replace.jobs"] = "true"
	}
	r.configure(rng, configs)
	// A broker shows a change just before its partitions have it, but shows no later one until they do.
	r.configure(rng, object{"delete.retention.ms": "3600000"}) // The topic is not compacted.
}

// configure changes the topic's configs, and waits until each broker shows them.
func (r *run) configure(rng *rand.Rand, configs object) {
	const path = "/v1/topics/" + topic + "/configs"
	r.must("configure the topic", func() error { return r.call(rng, path, object{"set": configs}, nil) })
	for broker := range r.httpAddrs {
		r.must("see the topic's configs", func() error {
			var shown struct {
				Configs []struct{ Name, Value string }
			}
			err := r.callBroker(broker, requestMax, path, nil, &shown)
			missing := maps.Clone(configs)
			for _, c := range shown.Configs {
				if missing[c.Name] == c.Value {
					delete(missing, c.Name)
				}
			}
			if err == nil && len(missing) > 0 {
				err = fmt.Errorf("broker %d does not show %v", broker+1, missing)
			}
			return err
		})
	}
}

func (r *run) create(rng *rand.Rand, q *queue) error {
	return r.call(rng, "/v1/queues", object{
		"name": topic, "group": q.name, "partitions": partitions, "attempts": 3, "backoff": "300ms",
		"lock": lockTime.String(), "unique": q.isUnique, "ordered": r.has(ordering),
		"fair": r.has(fairness) || r.has(ordering),
	}, nil)
}

// beginPass gives the queue's further attempts to a new group of the history. None of its workers may be running.
func (r *run) beginPass(q *queue, g idoracle.Group) {
	g.Queue, g.IsUnique, g.IsOrdered = q.name, q.isUnique, r.has(ordering)
	q.pass = &g
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passes = append(r.passes, q.pass)
}

// checkDrained redrives the dead jobs, and fails unless nothing is left to run.
func (r *run) checkDrained(rng *rand.Rand) error {
	errs := []error{r.checkFinished(rng)}
	for _, q := range r.queues {
		errs = append(errs, r.redrive(rng, q.name))
	}
	return errors.Join(errs...)
}

// checkFinished fails unless all jobs are finished or dead. It asks in the order in which a record passes through the
// states, so that it misses none.
func (r *run) checkFinished(rng *rand.Rand) error {
	var count struct {
		Pending int
		Offline []string
	}
	if err := r.call(rng, "/v1/schedules/count?topic="+topic, nil, &count); err != nil {
		return err
	}
	var errs []error
	if count.Pending+len(count.Offline) > 0 {
		errs = append(errs, fmt.Errorf("the schedule has %+v", count))
	}
	for _, q := range r.queues {
		var share struct {
			Partitions []struct{ Start, End int64 }
		}
		errs = append(errs, r.call(rng, "/v1/shares/"+q.name, nil, &share))
		drained := 0
		for _, p := range share.Partitions {
			if p.Start == p.End && p.End > 0 {
				drained++
			}
		}
		if drained < partitions {
			errs = append(errs, fmt.Errorf("the group %s has %+v", q.name, share))
		}
	}
	return errors.Join(errs...)
}

// redrive fails unless the group had no dead job.
func (r *run) redrive(rng *rand.Rand, group string) error {
	var result struct{ Sent, Left int }
	if err := r.call(rng, "/v1/shares/"+group+"/redrive", object{}, &result); err != nil {
		return err
	}
	if result.Sent+result.Left > 0 {
		return fmt.Errorf("the redrive of %s has %+v", group, result)
	}
	return nil
}
