package ids

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/idoracle"
)

const (
	pollTime = 200 * time.Millisecond
	// workTimeMax bounds the time that a slow job takes. Jobs that should take turns can overlap only meanwhile.
	workTimeMax = 40 * time.Millisecond
)

// acknowledgeTypes has Kafka's number for each verdict.
var acknowledgeTypes = map[idoracle.Verdict]int8{idoracle.Succeeds: 1, idoracle.Fails: 2, idoracle.IsRejected: 3}

// startWorkers adds the workers to one crew, and what holds them back and redrives their jobs to the other.
func (r *run) startWorkers(workers, load *crew) {
	for i, q := range r.queues {
		for _, work := range []func(*rand.Rand, *idoracle.Group){r.workOverHTTP, r.workOverKafka} {
			workers.add(r.newRand(), pollTime/2, func(rng *rand.Rand) {
				q.mu.RLock()
				defer q.mu.RUnlock()
				if q.pass != nil && (r.isFinal.Load() || !q.isHeld.Load()) {
					work(rng, q.pass)
				}
			})
		}
		q.isHeld.Store(true)
		if i == 1 && r.has(backlog) {
			continue
		}
		load.add(r.newRand(), 2*time.Second, func(rng *rand.Rand) { q.isHeld.Store(chance(rng, 40)) })
		if r.has(redrives) {
			load.add(r.newRand(), 4*time.Second, func(rng *rand.Rand) { _ = r.redrive(rng, q.name) })
		}
	}
}

// verdict decides on a job that a fetch has returned.
func (r *run) verdict(rng *rand.Rand) idoracle.Verdict {
	switch {
	case r.isFinal.Load():
	case r.has(retries) && chance(rng, 35):
		return idoracle.Fails
	case r.has(deadLetters) && chance(rng, 35):
		return idoracle.IsRejected
	}
	return idoracle.Succeeds
}

// report calls send, which gives the server the verdicts of some attempts, and adds them to the history.
func (r *run) report(rng *rand.Rand, send func() error, attempts ...idoracle.Attempt) {
	if len(attempts) > 0 && chance(rng, 10) {
		time.Sleep(between(rng, 0, workTimeMax))
	}
	reported, confirmed := r.now(), idoracle.Time(0)
	if send() == nil {
		confirmed = r.now()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, a := range attempts {
		a.Reported, a.Confirmed = reported, confirmed
		r.history.Attempts = append(r.history.Attempts, a)
	}
}

// polledJob is a job in the response to an HTTP poll.
type polledJob struct {
	Receipt, Value string
	Partition      int32
	Offset         int64
	Attempt        int
	Headers        []struct{ Name, Value string }
}

func (j *polledJob) run() idoracle.Run {
	headers := map[string]string{}
	for _, h := range j.Headers {
		headers[h.Name] = h.Value
	}
	return runOf(j.Partition, j.Value, headers)
}

func (r *run) workOverHTTP(rng *rand.Rand, g *idoracle.Group) {
	var response struct{ Jobs []polledJob }
	broker, path := rng.IntN(len(r.httpAddrs)), "/v1/shares/"+g.Queue
	a := idoracle.Attempt{Group: g.Name, Began: r.now(), Door: fmt.Sprint("HTTP, broker ", broker+1)}
	poll := object{"max": 1 + rng.IntN(12), "wait": pollTime.String()}
	if r.callBroker(broker, requestMax, path+"/receive", poll, &response) != nil {
		return
	}
	a.Ended = r.now()
	for _, j := range response.Jobs {
		a.Run, a.Offset, a.Verdict = j.run(), j.Offset, r.verdict(rng)
		route, body := "/complete", object{"receipt": j.Receipt}
		if a.Verdict != idoracle.Succeeds {
			route, body["final"] = "/fail", a.Verdict == idoracle.IsRejected
		}
		r.report(rng, func() error { return r.callBroker(broker, requestMax, path+route, body, nil) }, a)
	}
}

// workOverKafka has a share session of one fetch. It asks any broker for all partitions, so that it also reaches
// a leader that was deposed.
func (r *run) workOverKafka(rng *rand.Rand, g *idoracle.Group) {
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
	fetch.GroupID, fetch.MemberID = &g.Queue, new(fmt.Sprintf("%022x", rng.Uint64()))
	fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxRecords, fetch.BatchSize = int32(pollTime.Milliseconds()), 1, 20, 20
	fetch.Topics = []kmsg.ShareFetchRequestTopic{{TopicID: t.TopicID}}
	for p := range int32(partitions) {
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions,
			kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	var response kmsg.ShareFetchResponse
	a := idoracle.Attempt{Group: g.Name, Began: r.now(), Door: fmt.Sprint("Kafka, broker ", node)}
	if exchange(conn, fetch, &response) != nil || len(response.Topics) == 0 {
		return
	}
	a.Ended = r.now()
	var attempts []idoracle.Attempt
	acks := kmsg.ShareAcknowledgeRequestTopic{TopicID: t.TopicID}
	for _, p := range response.Topics[0].Partitions {
		own := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}
		for _, j := range r.acquiredIn(&p) {
			a.Run, a.Offset, a.Verdict = j.Run, j.Offset, r.verdict(rng)
			own.AcknowledgementBatches = append(own.AcknowledgementBatches,
				kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					FirstOffset: j.Offset, LastOffset: j.Offset, AcknowledgeTypes: []int8{acknowledgeTypes[a.Verdict]},
				})
			attempts = append(attempts, a)
		}
		if len(own.AcknowledgementBatches) > 0 {
			acks.Partitions = append(acks.Partitions, own)
		}
	}
	request := &kmsg.ShareAcknowledgeRequest{
		GroupID: &g.Queue, MemberID: fetch.MemberID, ShareSessionEpoch: -1,
		Topics: []kmsg.ShareAcknowledgeRequestTopic{acks},
	}
	r.report(rng, func() error { return sendAcknowledgements(conn, request) }, attempts...)
}

func sendAcknowledgements(conn net.Conn, request *kmsg.ShareAcknowledgeRequest) error {
	var result kmsg.ShareAcknowledgeResponse
	err := exchange(conn, request, &result)
	err = errors.Join(err, kerr.ErrorForCode(result.ErrorCode))
	for _, t := range result.Topics {
		for _, p := range t.Partitions {
			err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
		}
	}
	return err
}

// acquiredIn omits the records that are in a response only because they share a batch with an acquired one.
func (r *run) acquiredIn(p *kmsg.ShareFetchResponseTopicPartition) []idoracle.Job {
	type acquired = kmsg.ShareFetchResponseTopicPartitionAcquiredRecord
	jobs, _, err := r.jobsIn(p.Partition, p.Records)
	if err != nil {
		r.t.Errorf("decode a share fetch of partition %d: %v", p.Partition, err)
	}
	return slices.DeleteFunc(jobs, func(j idoracle.Job) bool {
		return !slices.ContainsFunc(p.AcquiredRecords, func(a acquired) bool {
			return a.FirstOffset <= j.Offset && j.Offset <= a.LastOffset
		})
	})
}
