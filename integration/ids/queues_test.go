package ids

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

// queue is a share group of the topic.
type queue struct {
	name     string
	isUnique bool
	isJoined bool        // A worker has created it, so it is no queue in the manual's sense.
	isHeld   atomic.Bool // Its workers do not fetch.

	mu   sync.RWMutex    // A worker holds it from a fetch to its last report.
	pass *idoracle.Group // nil until the queue exists
}

// backoff is the least wait for a retry in a queue.
const backoff = 300 * time.Millisecond

// createQueues sets up the topic, and the groups that exist before the load.
func (r *run) createQueues(rng *rand.Rand) {
	r.must("create the topic", func() error { return r.createTopic(rng) })
	r.queues = []*queue{{name: "first", isUnique: r.has(uniqueness)}}
	if r.has(twoGroups) {
		r.queues = append(r.queues, &queue{name: "second"})
	}
	if r.has(joinedGroup) {
		r.queues = append(r.queues, &queue{name: "joined", isJoined: true})
	}
	for i := 0; i < len(r.queues) && !r.has(firstQueue); i++ {
		q := r.queues[i]
		r.must("create a group", func() error { return r.create(rng, q) })
		r.beginPass(q, idoracle.Group{Name: q.name})
	}
	configs := object{"chronos.share.retention.wait": "true"}
	if !r.has(history) {
		configs["chronos.schedule.history.ms"] = "0"
	}
	if r.has(tiering) {
		configs["remote.storage.enable"], configs["local.retention.bytes"] = "true", "0"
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

func (r *run) createTopic(rng *rand.Rand) error {
	t := kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: r.partitionCount.Load(), ReplicationFactor: -1}
	if r.has(offline) { // Another replica would stand in for a missing one.
		t.ReplicationFactor = 1
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = []kmsg.CreateTopicsRequestTopic{t}
	var response kmsg.CreateTopicsResponse
	if err := r.ask(r.anyNode(rng), requestMax, request, &response); err != nil {
		return err
	}
	if code := response.Topics[0].ErrorCode; code != kerr.TopicAlreadyExists.Code {
		return kerr.ErrorForCode(code)
	}
	return nil
}

// join creates a group as a Kafka client does. The member leaves again, because the workers need no membership.
func (r *run) join(rng *rand.Rand, q *queue) error {
	var found kmsg.FindCoordinatorResponse
	err := r.ask(r.anyNode(rng), requestMax, &kmsg.FindCoordinatorRequest{CoordinatorKey: q.name}, &found)
	if err = errors.Join(err, kerr.ErrorForCode(found.ErrorCode)); err != nil {
		return err
	}
	beat := func(epoch int32, topics ...string) error {
		var response kmsg.ShareGroupHeartbeatResponse
		return errors.Join(r.ask(found.NodeID, requestMax, &kmsg.ShareGroupHeartbeatRequest{
			GroupID: q.name, MemberID: strings.Repeat("0", 22), MemberEpoch: epoch, SubscribedTopicNames: topics,
		}, &response), kerr.ErrorForCode(response.ErrorCode))
	}
	if err := beat(0, topic); err != nil {
		return err
	}
	for node := range int32(len(r.kafkaAddrs)) { // The first fetch gives the group its topic.
		r.workAt(rng, &queue{name: q.name, pass: &idoracle.Group{Queue: q.name}}, node+1)
	}
	if err := beat(-1); err != nil {
		return err
	}
	return r.reset(rng, q) // A partition that no fetch has reached in time would start at a later end.
}

func (r *run) create(rng *rand.Rand, q *queue) error {
	if q.isJoined {
		return r.join(rng, q)
	}
	settings := object{
		"name": topic, "group": q.name, "partitions": r.partitionCount.Load(), "attempts": 3,
		"backoff": backoff.String(), "lock": lockTime.String(), "unique": q.isUnique, "ordered": r.has(ordering),
		"fair": r.has(fairness) || r.has(ordering),
	}
	if r.timeLimit > 0 {
		settings["timeout"] = r.timeLimit.String()
	}
	return r.call(rng, "/v1/queues", settings, nil)
}

// beginPass gives the queue's further attempts to a new group of the history. None of its workers may be running.
func (r *run) beginPass(q *queue, g idoracle.Group) {
	g.Queue = q.name
	if !q.isJoined {
		g.IsUnique, g.IsOrdered, g.Backoff = q.isUnique, r.has(ordering), backoff
	}
	q.pass = &g
	r.mu.Lock()
	defer r.mu.Unlock()
	r.passes = append(r.passes, q.pass)
}

// checkDrained redrives the dead jobs, and fails unless nothing is left to run.
func (r *run) checkDrained(rng *rand.Rand) error {
	errs := []error{r.checkFinished(rng)}
	for _, q := range r.queues {
		// A joined group gets its dead-letter topic with its first dead job.
		err := r.redrive(rng, q.name)
		if err != nil && (!q.isJoined || !strings.Contains(err.Error(), "no dead-letter topic")) {
			errs = append(errs, err)
		}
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
		if drained < int(r.partitionCount.Load()) {
			errs = append(errs, fmt.Errorf("the group %s has %+v", q.name, share))
		}
	}
	return errors.Join(errs...)
}

// describeQueues returns what the server says of the groups and their first jobs.
func (r *run) describeQueues(rng *rand.Rand) (text string) {
	for _, q := range r.queues {
		for _, path := range []string{"/v1/shares/" + q.name, "/v1/shares/" + q.name + "/jobs?limit=10"} {
			var response object
			err := r.call(rng, path, nil, &response)
			text += fmt.Sprintln(path, response, err)
		}
	}
	return text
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
