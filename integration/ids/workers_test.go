package ids

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/idoracle"
)

const (
	positionHeader = "chronos-position"
	pollTime       = 200 * time.Millisecond
)

// verdict is a worker's response to a job. The values are Kafka's types of acknowledgement.
type verdict int8

const (
	accept verdict = iota + 1
	release
	reject
)

func (v verdict) String() string { return [...]string{"", "succeeds", "fails", "is rejected"}[v] }

// startWorkers adds the workers to one crew, and what holds them back and redrives their jobs to the other.
func (r *run) startWorkers(workers, load *crew) {
	for i, g := range r.history.Groups {
		for _, work := range []func(*rand.Rand, string){r.workOverHTTP, r.workOverKafka} {
			workers.add(r.newRand(), pollTime/2, func(rng *rand.Rand) {
				if r.isFinal.Load() || !r.holds[i].Load() {
					work(rng, g.Name)
				}
			})
		}
		r.holds[i].Store(true)
		if i > 0 && r.has(backlog) {
			continue
		}
		load.add(r.newRand(), 2*time.Second, func(rng *rand.Rand) { r.holds[i].Store(chance(rng, 40)) })
		if r.has(redrives) {
			load.add(r.newRand(), 4*time.Second, func(rng *rand.Rand) { _ = r.redrive(rng, g.Name) })
		}
	}
}

// attempt decides on a job that a fetch has returned.
func (r *run) attempt(rng *rand.Rand, a *idoracle.Attempt) verdict {
	v := accept
	switch {
	case r.isFinal.Load():
	case r.has(retries) && chance(rng, 35):
		v = release
	case r.has(deadLetters) && chance(rng, 35):
		v = reject
	}
	a.Succeeded, a.Door = v == accept, fmt.Sprint(a.Door, ", ", v)
	return v
}

func (r *run) record(a idoracle.Attempt, reportErr error) {
	if a.Succeeded && reportErr == nil {
		a.Confirmed = r.now()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Attempts = append(r.history.Attempts, a)
}

func (r *run) workOverHTTP(rng *rand.Rand, group string) {
	var response struct {
		Jobs []struct {
			Receipt, Value string
			Offset         int64
			Headers        []struct{ Name, Value string }
		}
	}
	broker, path := rng.IntN(len(r.httpAddrs)), "/v1/shares/"+group
	began := r.now()
	poll := object{"max": 1 + rng.IntN(12), "wait": pollTime.String()}
	if r.callBroker(broker, requestMax, path+"/receive", poll, &response) != nil {
		return
	}
	ended := r.now()
	for _, j := range response.Jobs {
		a := idoracle.Attempt{Group: group, Began: began, Ended: ended}
		a.Value, a.Door = valueOf(j.Value), fmt.Sprintf("HTTP, broker %d, offset %d", broker+1, j.Offset)
		for _, h := range j.Headers {
			if h.Name == positionHeader {
				a.Position = h.Value
			}
		}
		route, report := "/complete", object{"receipt": j.Receipt}
		if v := r.attempt(rng, &a); v != accept {
			route, report["final"] = "/fail", v == reject
		}
		r.record(a, r.callBroker(broker, requestMax, path+route, report, nil))
	}
}

// workOverKafka has a share session of one fetch. It asks any broker for all partitions, so that it also reaches
// a leader that was deposed.
func (r *run) workOverKafka(rng *rand.Rand, group string) {
	node := r.anyNode(rng)
	t, err := r.describeTopic(node)
	if err != nil {
		return
	}
	conn, err := r.connect(r.kafkaAddrs[node-1], requestMax)
	if err != nil {
		return
	}
	defer conn.Close()
	fetch := kmsg.NewPtrShareFetchRequest()
	fetch.GroupID, fetch.MemberID = &group, new(fmt.Sprintf("%022x", rng.Uint64()))
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxRecords, fetch.BatchSize = int32(pollTime.Milliseconds()), 1, 20, 20
	fetch.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: t.TopicID}}
	for p := range int32(partitions) {
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions,
			kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	var response kmsg.ShareFetchResponse
	a := idoracle.Attempt{Group: group, Began: r.now()}
	if exchange(conn, fetch, &response) != nil || len(response.Topics) == 0 {
		return
	}
	a.Ended = r.now()
	var attempts []idoracle.Attempt
	acks := kmsg.ShareAcknowledgeRequestTopic{TopicID: t.TopicID}
	for _, p := range response.Topics[0].Partitions {
		own := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}
		for _, j := range r.acquiredIn(&p) {
			a.Run, a.Door = j.Run, fmt.Sprintf("Kafka, broker %d, offset %d", node, j.Offset)
			own.AcknowledgementBatches = append(own.AcknowledgementBatches,
				kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{int8(r.attempt(rng, &a))},
				})
			attempts = append(attempts, a)
		}
		if len(own.AcknowledgementBatches) > 0 {
			acks.Partitions = append(acks.Partitions, own)
		}
	}
	var result kmsg.ShareAcknowledgeResponse
	err = exchange(conn, &kmsg.ShareAcknowledgeRequest{
		GroupID: &group, MemberID: fetch.MemberID, ShareSessionEpoch: -1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{acks},
	}, &result)
	err = errors.Join(err, kerr.ErrorForCode(result.ErrorCode))
	for _, t := range result.Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	for _, a := range attempts {
		r.record(a, err)
	}
}

// acquiredIn omits the records that are in a response only because they share a batch with an acquired one.
func (r *run) acquiredIn(p *kmsg.ShareFetchResponseTopicPartition) []idoracle.Job {
	type acquired = kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
	jobs, _, err := jobsIn(p.Partition, p.Records)
	if err != nil {
		r.t.Errorf("decode a share fetch of partition %d: %v", p.Partition, err)
	}
	return slices.DeleteFunc(jobs, func(j idoracle.Job) bool {
		return !slices.ContainsFunc(p.AcquiredRecords, func(a acquired) bool {
			return a.FirstOffset <= j.Offset && j.Offset <= a.LastOffset
		})
	})
}
