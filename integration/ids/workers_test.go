package ids

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/idoracle"
)

const (
	pollTime = 200 * time.Millisecond
	// workTimeMax bounds the time that a slow job takes. Jobs that should take turns can overlap only meanwhile.
	workTimeMax = 40 * time.Millisecond
	// takeTimeMax bounds how long after the end of an HTTP poll a healthy leader locks jobs for it.
	takeTimeMax = 500 * time.Millisecond
)

// acknowledgeTypes has Kafka's number for each verdict.
var acknowledgeTypes = map[idoracle.Verdict]int8{
	idoracle.Succeeds: 1, idoracle.Fails: 2, idoracle.IsRejected: 3, idoracle.IsDiscarded: 3,
}

// startWorkers adds the workers to one crew, and what holds them back and redrives their jobs to the other.
func (r *run) startWorkers(workers, load *crew) {
	doors := []func(*rand.Rand, *queue){r.workOverKafka, r.workOverKafka}
	if r.has(httpWorkers) {
		doors[0] = r.workOverHTTP
	}
	for i, q := range r.queues {
		for _, work := range doors {
			workers.add(r.newRand(), pollTime/2, func(rng *rand.Rand) {
				q.mu.RLock()
				defer q.mu.RUnlock()
				if q.pass != nil && (r.isFinal.Load() || !q.isHeld.Load()) {
					work(rng, q)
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

// isDoomed selects the records whose jobs use up their attempts, however many a group allows.
func isDoomed(value string) bool { return crc32.ChecksumIEEE([]byte(value))%8 == 0 }

// verdict decides on a job that a fetch has returned.
func (r *run) verdict(rng *rand.Rand, value string) idoracle.Verdict {
	switch {
	case r.isFinal.Load():
	case r.has(joinedGroup) && isDoomed(value):
		return idoracle.Fails
	case isLarge(value) && chance(rng, 75):
		return idoracle.IsRejected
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
	if len(attempts) > 0 && r.has(successors) && chance(rng, 15) {
		r.sendSuccessor(rng, attempts[rng.IntN(len(attempts))])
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

// noteFetch adds a fetch that ends now. After an error, a broker may still be working on it.
func (r *run) noteFetch(group string, began idoracle.Time, overKafka bool, err error) {
	f := idoracle.Fetch{From: began, To: r.now(), Group: group, IsExact: overKafka && err == nil}
	switch {
	case errors.Is(err, errNotSent):
		return
	case err != nil:
		f.To += requestMax
	case !overKafka:
		f.To += takeTimeMax
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.history.Fetches = append(r.history.Fetches, f)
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

func (r *run) workOverHTTP(rng *rand.Rand, q *queue) {
	g := q.pass
	var response struct{ Jobs []polledJob }
	broker, path := rng.IntN(len(r.httpAddrs)), "/v1/shares/"+g.Queue
	a := idoracle.Attempt{Group: g.Name, Began: r.now(), Door: fmt.Sprint("HTTP, broker ", broker+1)}
	poll := object{"max": 1 + rng.IntN(12), "wait": pollTime.String()}
	err := r.callBroker(broker, requestMax, path+"/receive", poll, &response)
	r.noteFetch(g.Name, a.Began, false, err)
	if err != nil {
		return
	}
	a.Ended = r.now()
	for _, j := range response.Jobs {
		a.Run, a.Offset = j.run(), j.Offset
		a.Verdict = r.verdict(rng, a.Value)
		route, body := "/complete", object{"receipt": j.Receipt}
		if a.Verdict != idoracle.Succeeds {
			route, body["final"] = "/fail", a.Verdict == idoracle.IsRejected
		}
		r.report(rng, func() error { return r.callBroker(broker, requestMax, path+route, body, nil) }, a)
	}
}

// workOverKafka asks any broker, so that it also reaches a leader that was deposed.
func (r *run) workOverKafka(rng *rand.Rand, q *queue) { r.workAt(rng, q, r.anyNode(rng)) }

// workAt has a share session for all partitions, which ends with its first jobs.
func (r *run) workAt(rng *rand.Rand, q *queue, node int32) {
	g := q.pass
	t, err := r.describeTopic(node, topic)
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
	for p := range int32(len(t.Partitions)) {
		fetch.Topics[0].Partitions = append(fetch.Topics[0].Partitions,
			kmsg.ShareFetchRequestTopicPartition{Partition: p})
	}
	a := idoracle.Attempt{Group: g.Name, Door: fmt.Sprint("Kafka, broker ", node)}
	response, ok := r.fetchJobs(conn, fetch, &a)
	if !ok {
		return
	}
	var attempts []idoracle.Attempt
	acks := kmsg.ShareAcknowledgeRequestTopic{TopicID: t.TopicID}
	for _, p := range response.Topics[0].Partitions {
		own := kmsg.ShareAcknowledgeRequestTopicPartition{Partition: p.Partition}
		for _, j := range r.acquiredIn(&p) {
			a.Run, a.Offset, a.Verdict = j.Run, j.Offset, r.verdict(rng, j.Value)
			if q.isJoined && a.Verdict == idoracle.IsRejected {
				a.Verdict = idoracle.IsDiscarded
			}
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

// fetchJobs sets the times of a. A broker responds at once if it does not lead some partitions, and forgets the others
// with the session. So a second fetch asks only for those, and waits until the broker has loaded them.
func (r *run) fetchJobs(
	conn net.Conn, fetch *kmsg.ShareFetchRequest, a *idoracle.Attempt,
) (_ *kmsg.ShareFetchResponse, ok bool) {
	var response kmsg.ShareFetchResponse
	a.Began = r.now()
	err := exchange(conn, fetch, &response)
	a.Ended = r.now()
	r.noteFetch(a.Group, a.Began, true, errors.Join(err, failureIn(&response)))
	if err != nil || len(response.Topics) == 0 {
		return nil, false
	}
	others := kmsg.ShareFetchRequestForgottenTopicsData{TopicID: response.Topics[0].TopicID}
	for _, p := range response.Topics[0].Partitions {
		if len(p.AcquiredRecords) > 0 {
			return &response, true
		}
		if p.ErrorCode != 0 {
			others.Partitions = append(others.Partitions, p.Partition)
		}
	}
	if n := len(others.Partitions); fetch.ShareSessionEpoch > 0 || n == 0 || n == len(fetch.Topics[0].Partitions) {
		return &response, true
	}
	fetch.ShareSessionEpoch, fetch.Topics = 1, nil
	fetch.ForgottenTopicsData = []kmsg.ShareFetchRequestForgottenTopicsData{others}
	return r.fetchJobs(conn, fetch, a)
}

// failureIn returns the errors after which a leader may have locked jobs. Most brokers are not the leader.
func failureIn(response *kmsg.ShareFetchResponse) error {
	err := kerr.ErrorForCode(response.ErrorCode)
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if p.ErrorCode != kerr.NotLeaderForPartition.Code {
				err = errors.Join(err, kerr.ErrorForCode(p.ErrorCode))
			}
		}
	}
	return err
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
	var jobs []idoracle.Job
	batches, err := harness.SplitBatches(p.Records)
	if err = errors.Join(err, visitRecords(batches, func(b *kmsg.RecordBatch, record *kmsg.Record) {
		jobs = append(jobs, r.jobOf(p.Partition, b, record))
	})); err != nil {
		r.t.Errorf("decode a share fetch of partition %d: %v", p.Partition, err)
	}
	return slices.DeleteFunc(jobs, func(j idoracle.Job) bool {
		return !slices.ContainsFunc(p.AcquiredRecords, func(a acquired) bool {
			return a.FirstOffset <= j.Offset && j.Offset <= a.LastOffset
		})
	})
}
