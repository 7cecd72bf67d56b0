package server_test

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/groups/coordinators"
	"github.com/chronosdb/chronosdb/replication"
)

// acknowledged has the right answer to each question, such as "records mixed".
type acknowledged map[string][]string

// soleTopics have their only replica on server 1. It is the preferred leader of the other topics.
var soleTopics = []string{"sole", "tiered", "young"}

// writer fills a site, and records what the servers acknowledge.
type writer struct {
	*site
	want       acknowledged
	run        int
	plain, txn *kgo.Client
}

func (s *site) client(o ...kgo.Opt) *kgo.Client {
	c, err := kgo.NewClient(append(o, kgo.SeedBrokers(addrOf(kafkaPorts+1).String()), kgo.Dialer(s.dial),
		kgo.ProducerBatchCompression(kgo.NoCompression()))...)
	s.check(err)
	return c
}

// fill writes the data of run 1 or 2. Its last records are only in the journal when it returns.
func (s *site) fill(run int, want acknowledged) {
	w := &writer{s, want, run, s.client(), s.client(kgo.TransactionalID("writer"))}
	defer w.plain.Close()
	defer w.txn.Close()
	mixed := []string{"mixed", "sole"}[:min(s.servers, 2)]
	if run == 1 {
		w.createTopics(mixed)
	} else {
		w.create("young")
	}
	pass(collectTime)
	for i := range 6 {
		w.expect("records tiered", w.send(w.plain, "tiered", fmt.Sprint("cold", i), 4000))
	}
	w.fillTable()
	s.isBusy.Store(true)
	for _, topic := range mixed {
		w.fillLog(topic)
	}
	s.isBusy.Store(false)
	for _, topic := range mixed {
		w.fillSchedule(topic)
	}
	pass(collectTime)
	w.fillQueue()
	for _, topic := range slices.Concat(mixed, []string{"tiered", "young"}[:run]) {
		w.expect("records "+topic, w.send(w.plain, topic, "last", 0, "chronos-message-id"))
		w.want["offset "+topic] = []string{fmt.Sprint(run - 1)}
		var offsets kadm.Offsets
		offsets.AddOffset(topic, 0, int64(run-1), -1)
		s.check(kadm.NewClient(w.plain).CommitAllOffsets(s.t.Context(), "readers", offsets))
	}
}

func (w *writer) createTopics(mixed []string) {
	// With one partition in each internal topic, there are not a hundred empty ones to sweep.
	for _, topic := range []string{coordinators.OffsetsTopic, coordinators.TransactionsTopic} {
		w.create(topic, "cleanup.policy=compact")
	}
	for _, topic := range mixed {
		w.create(topic)
	}
	w.create("table", "cleanup.policy=compact", "min.cleanable.dirty.ratio=0.01")
	w.create("tiered", "remote.storage.enable=true", "local.retention.bytes=0")
	w.create("jobs")
	w.create("dlq.jobs")
	// The coordinators take the number of their partitions at a start.
	w.stop()
	w.start()
	pass(collectTime)
	w.check(w.call(`POST /v1/queues {"name":"jobs","partitions":1}`, nil))
}

func (w *writer) create(topic string, configs ...string) {
	spec := replication.TopicSpec{
		Name: topic, Partitions: -1, ReplicationFactor: -1, Internal: strings.HasPrefix(topic, "__"),
		Assignment: map[int32][]int32{0: []int32{1, 2, 3}[:w.servers]},
		Configs:    map[string]string{"internal.segment.bytes": "16384"},
	}
	if slices.Contains(soleTopics, topic) {
		spec.Assignment[0] = []int32{1}
	}
	for _, pair := range configs {
		name, value, _ := strings.Cut(pair, "=")
		spec.Configs[name] = value
	}
	_, err := w.first.Load().Replicas().CreateTopic(spec, false)
	w.check(err)
}

// send produces one record, whose key is name. A header without "=" gets the record's value, which send returns.
func (w *writer) send(c *kgo.Client, topic, name string, padding int, headers ...string) string {
	value := fmt.Sprint(name, "-", w.run)
	r := &kgo.Record{Topic: topic, Key: []byte(name), Value: []byte(value)}
	for _, pair := range append(headers, "padding="+strings.Repeat(".", padding)) {
		key, text, _ := strings.Cut(pair, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: key, Value: []byte(cmp.Or(text, value))})
	}
	w.check(c.ProduceSync(w.t.Context(), r).FirstErr())
	return value
}

func (w *writer) expect(question, value string) { w.want[question] = append(w.want[question], value) }

func (w *writer) fillTable() {
	w.expect("records table", w.send(w.plain, "table", fmt.Sprint("kept", w.run), 2000))
	for range 3 {
		w.send(w.plain, "table", "replaced", 5000)
	}
}

func (w *writer) fillLog(topic string) {
	for i := range 4 { // Each batch nearly fills a page, because the server unshares files with much padding.
		w.expect("records "+topic, w.send(w.plain, topic, fmt.Sprint("plain", i), 3950))
	}
	var before kadm.Offsets
	before.AddOffset(topic, 0, int64(w.run), -1)
	deleted, err := kadm.NewClient(w.plain).DeleteRecords(w.t.Context(), before)
	w.check(errors.Join(err, deleted.Error()))
	w.want["records "+topic] = w.want["records "+topic][1:]
}

func (w *writer) fillSchedule(topic string) {
	const later, id = "chronos-schedule-delay=9h", "chronos-schedule-id"
	for _, name := range []string{"aborted", "committed"} {
		w.check(w.txn.BeginTransaction())
		record, pending := w.send(w.txn, topic, name, 0), w.send(w.txn, topic, name, 0, later, id)
		w.check(w.txn.EndTransaction(w.t.Context(), name == "committed"))
		if name == "committed" {
			w.expect("records "+topic, record)
			w.expect("pending "+topic, pending)
		}
	}
	w.expect("pending "+topic, w.send(w.plain, topic, "pending", 0, later, id))
	w.send(w.plain, topic, "cancelled", 0, later, id)
	w.send(w.plain, topic, "cancelled", 0, "chronos-schedule-cancel")
	w.expect("records "+topic, w.send(w.plain, topic, "delivered", 0, "chronos-schedule-delay=100ms"))
}

func (w *writer) fillQueue() {
	for i := range 3 {
		w.expect("jobs", w.send(w.plain, "jobs", fmt.Sprint("job", i), 0))
	}
	var got response
	w.check(w.call(`POST /v1/shares/jobs/receive {"max":1,"wait":"20s"}`, &got))
	w.check(w.call(fmt.Sprintf(`POST /v1/shares/jobs/complete {"receipts":[%q]}`, got.Jobs[0].Receipt), nil))
	w.want["jobs"] = w.want["jobs"][1:]
}

// response has the fields of the HTTP API that the questions need.
type response struct {
	Records, Schedules, Jobs []struct{ Key, Value, ID, Receipt string }
	NextCursor               string `json:"next_cursor"`
	AtEnd                    bool   `json:"at_end"`
	Unavailable              int    `json:"unavailable_partitions"`
	Partitions               []struct {
		Topic     string
		Committed *int64
	}
}

// readAll follows the cursor, because a page is also limited by real time, which a busy machine uses up.
func (s *site) readAll(topic string) (all response, err error) {
	const pagesMax = 10
	from := "from=earliest"
	for range pagesMax {
		var page response
		if err := s.call("GET /v1/topics/"+topic+"/records?limit=500&"+from, &page); err != nil {
			return all, err
		}
		if page.Unavailable > 0 {
			break
		}
		all.Records = append(all.Records, page.Records...)
		if page.AtEnd {
			return all, nil
		}
		from = "cursor=" + page.NextCursor
	}
	return all, errors.New("the partition is unavailable")
}

// ask returns the answer of server 1 to a question. It changes nothing.
func (s *site) ask(question string) (answer []string, err error) {
	var r response
	kind, topic, _ := strings.Cut(question, " ")
	switch kind {
	case "records":
		r, err = s.readAll(topic)
	case "pending":
		if _, err = s.ask("records " + topic); err == nil { // The list leaves out offline partitions.
			err = s.call("GET /v1/schedules?topic="+topic, &r)
		}
	case "jobs":
		err = s.call("GET /v1/shares/jobs/jobs?state=ready&values=true", &r)
	case "offset":
		err = s.call("GET /v1/groups/readers", &r)
	}
	for _, one := range slices.Concat(r.Records, r.Schedules, r.Jobs) {
		if one.Key != "replaced" { // Compaction may have removed it.
			answer = append(answer, cmp.Or(one.Value, one.ID))
		}
	}
	for _, p := range r.Partitions {
		if p.Topic == topic && p.Committed != nil {
			answer = append(answer, fmt.Sprint(*p.Committed))
		}
	}
	if errors.Is(err, errNotFound) {
		return nil, nil // To a client, that is an answer, and no reason to try again.
	}
	return answer, err
}

// askAll returns the wrong answers and the errors.
func (s *site) askAll(want acknowledged) (wrong, failed []string) {
	questions := slices.Sorted(maps.Keys(want))
	answers, errs := make([][]string, len(want)), make([]error, len(want))
	var asking sync.WaitGroup
	for i, question := range questions {
		asking.Go(func() { answers[i], errs[i] = s.ask(question) })
	}
	asking.Wait()
	for i, question := range questions {
		if errs[i] != nil {
			failed = append(failed, fmt.Sprintf("%s: %v", question, errs[i]))
		} else if !slices.Equal(answers[i], want[question]) {
			wrong = append(wrong, fmt.Sprintf("%s: got %v, want %v", question, answers[i], want[question]))
		}
	}
	return wrong, failed
}

// use checks what only a write can show: that message IDs are remembered, and that a worker gets the jobs.
func (s *site) use(want acknowledged) (wrong []string) {
	for question, values := range want {
		topic, ok := strings.CutPrefix(question, "records ")
		if !ok || topic == "table" {
			continue
		}
		for _, id := range values {
			if strings.HasPrefix(id, "last") {
				s.check(s.call(fmt.Sprintf(`POST /v1/topics/%s/records {"value":"again","idempotency_key":%q}`, topic, id), nil))
			}
		}
	}
	wrong, failed := s.askAll(want)
	var r response
	s.check(s.call(fmt.Sprintf(`POST /v1/shares/jobs/receive {"max":100,"wait":"%v"}`, 20*time.Second), &r))
	var jobs []string
	for _, job := range r.Jobs {
		jobs = append(jobs, job.Value)
	}
	if !slices.Equal(jobs, want["jobs"]) {
		wrong = append(wrong, fmt.Sprintf("a worker gets %v, want %v", jobs, want["jobs"]))
	}
	return append(wrong, failed...)
}
