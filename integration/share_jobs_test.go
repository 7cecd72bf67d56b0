package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/integration/chronostest"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// exitWithSuffix prints a job's value, and exits with the number that follows its first letter.
const exitWithSuffix = `v=$(cat); echo $v; exit ${v#?}`

// record returns a job for a partition. headers are NAME=VALUE.
func (d *shareOperator) record(partition int32, key, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: d.topic, Partition: partition, Value: []byte(value)}
	if key != "" {
		r.Key = []byte(key)
	}
	for _, h := range headers {
		name, text, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(text)})
	}
	return r
}

// deadLetter returns the dead letter of a job at an offset of partition 0.
func (d *shareOperator) deadLetter(offset int, key, value string, headers ...string) *kgo.Record {
	r := d.record(0, key, value, append([]string{
		deadletter.HeaderGroup + "=" + d.group, deadletter.HeaderTopic + "=" + d.topic,
		deadletter.HeaderPartition + "=0", fmt.Sprint(deadletter.HeaderOffset, "=", offset),
	}, headers...)...)
	r.Topic = "dlq." + d.topic
	return r
}

func (d *shareOperator) produce(records ...*kgo.Record) {
	d.t.Helper()
	produceSync(d.t, d.client, records...)
}

// create gives the group a start offset in each partition, as its first worker would.
func (d *shareOperator) create() {
	d.t.Helper()
	d.must("share", "reset", d.group, "--topic", d.topic, "--to-latest")
}

func (d *shareOperator) jobs(flags ...string) (jobs []httpapi.Job) {
	d.t.Helper()
	for line := range strings.Lines(d.must(append([]string{"share", "jobs", d.group, "-o", "json"}, flags...)...)) {
		var j httpapi.Job
		if err := json.Unmarshal([]byte(line), &j); err != nil {
			d.t.Fatal(err)
		}
		jobs = append(jobs, j)
	}
	return jobs
}

func jobsText(jobs []httpapi.Job) string {
	var words []string
	for _, j := range jobs {
		words = append(words, fmt.Sprintf("%d/%d:%s", j.Partition, j.Offset, j.State))
	}
	return strings.Join(words, " ")
}

// wantJobs checks a list. Each word of want is PARTITION/OFFSET:STATE.
func (d *shareOperator) wantJobs(want string, flags ...string) {
	d.t.Helper()
	if got := jobsText(d.jobs(flags...)); got != want {
		d.t.Fatalf("the jobs with %q are %q; want %q", flags, got, want)
	}
}

func (d *shareOperator) awaitJobs(want string, flags ...string) {
	d.t.Helper()
	d.eventually(func() error {
		if got := jobsText(d.jobs(flags...)); got != want {
			return fmt.Errorf("the jobs with %q are %q; want %q", flags, got, want)
		}
		return nil
	})
}

// job returns the command line of a verb for the job at PARTITION/OFFSET.
func (d *shareOperator) job(verb, place string, flags ...string) []string {
	return slices.Concat([]string{"share", verb, d.group, d.topic}, strings.Split(place, "/"), flags)
}

func (d *shareOperator) redrive(flags ...string) []string {
	return append([]string{"share", "redrive", d.group}, flags...)
}

func (q watchedQueue) crash() {
	q.killAll()
	q.startAll()
}

// TestJobControl kills all brokers between the steps. The groups share the brokers, so that they
// share the restarts.
func TestJobControl(t *testing.T) {
	onNodeAndCluster(t, func(q watchedQueue) {
		var stories [][]func()
		for name, story := range map[string]func(*shareOperator) []func(){
			"states": controlJobs, "redrives": redriveSelectively, "cancels": cancelJobs, "backlog": cancelInBacklog,
		} {
			d := *q.shareOperator
			d.group, d.topic = name, name
			d.must("topic", "create", name, "--partitions", "3")
			d.must("topic", "create", "dlq."+name, "--config", "errors.deadletterqueue.group.enable=true")
			d.configure("share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq."+name)
			stories = append(stories, story(&d))
		}
		for step := range stories[0] {
			if step > 0 {
				q.crash()
			}
			for _, story := range stories {
				story[step]()
			}
		}
	})
}

func controlJobs(d *shareOperator) []func() {
	const all = "0/0:waiting 0/1:blocked 0/2:blocked 0/4:waiting 1/0:ready 1/1:ready 0/3:dead"
	return []func(){func() {
		d.wantFailure("there is no such share group", "share", "jobs", d.group)
		d.wantFailure("there is no such share group", "share", "pause", d.group+"-typo")
		d.configure("chronos.share.retry.backoff.ms=600000", "chronos.share.key.ordering.enable=true")
		d.produce(d.record(0, "k", "a1"), d.record(0, "k", "b0"), d.record(0, "k", "c0"), d.record(0, "\xff", "d65"),
			d.record(0, "", "e1", "chronos-job-name=copied"))
		d.work(exitWithSuffix, "a1", "d65", "e1")
		d.want("paused: states", "share", "pause", d.group)
		d.produce(d.record(1, "k", "f0"), d.record(1, "", "\xff\x00", "h=\xfe"))
		d.awaitJobs(all)
	}, func() {
		d.wantJobs(all)
		d.wantJobs("0/0:waiting 0/1:blocked 0/2:blocked 1/0:ready", "--key", "k")
		d.wantJobs("0/3:dead", "--key", "\xff")
		d.wantJobs("0/1:blocked 0/2:blocked 0/3:dead", "--state", "dead,blocked")
		d.wantJobs("1/0:ready 1/1:ready", "-t", d.topic, "-p", "1")
		d.wantFailure("has no partition 3", "share", "jobs", d.group, "-t", d.topic, "-p", "3")
		if j := d.jobs("--state", "waiting")[1]; j.Attempts != 1 || j.NextAttemptMs < j.TimestampMs+600_000 || j.ID != nil {
			d.t.Errorf("the waiting job is %+v", j)
		}
		d.want(`"value_base64":"/wA=","headers":[{"name":"h","value_base64":"/g=="}]`, d.job("job", "1/1", "-o", "json")...)
		d.want("d65", d.job("job", "0/3", "--raw")...)
		d.want("Empty, paused, 0 members, lag 6; dead letters go to dlq.states limits: ordered by key",
			"share", "describe", d.group)
		d.want("states Empty yes 2 ordered by key", "share", "list")

		d.wantFailure("waits for an earlier job with the same key", d.job("retry", "0/1")...)
		for _, place := range []string{"0/5", "2/0", "7/0", "0/9223372036854775807"} {
			d.wantFailure("no such job", d.job("drop", place)...)
		}
		d.want("not retried: the job is ready already", d.job("retry", "1/0")...)
		d.wantJobs(all)
		d.want("ready: states-0 offset 4", d.job("retry", "0/4")...)
		d.want("which was blocked", d.job("drop", "0/1")...)
		d.want("which was retrying", d.job("drop", "0/0")...)
		d.want("which was ready", d.job("drop", "1/1")...)
		d.want("redriven: states-0 offset 3", d.job("retry", "0/3")...)
		d.metric(`dropped_records_total{group=%q,reason="operator"}`, 3)
	}, func() {
		d.wantFailure("no such job", d.job("drop", "0/0")...)
		d.wantFailure("no such job", d.job("retry", "0/3")...)
		d.wantJobs("0/2:ready 0/4:ready 0/5:ready 1/0:ready")
		d.want("resumed: states", "share", "resume", d.group)
		d.work("echo $(cat)", "c0", "d65", "e1", "f0")
		d.produce(d.record(2, "", "held"))
		worker, lines, gate := d.startJob([]string{"--count", "1"})
		if j := d.jobs(); jobsText(j) != "2/0:acquired" || j[0].Owner.ClientID == "" || j[0].Owner.ClientHost == "" {
			d.t.Errorf("the jobs are %+v", j)
		}
		d.wantFailure("a worker holds offset 0", d.job("drop", "2/0")...)
		d.wantFailure("a worker holds offset 0", d.job("retry", "2/0")...)
		_ = gate.Close()
		if lines.Scan() || worker.Wait() != nil {
			d.t.Fatalf("the worker says %q, and ends with %v", lines.Text(), worker.ProcessState)
		}
		d.wantJobs("")
	}}
}

// redriveSelectively uses a topic that forgets message IDs after a second. The counts would also
// include a record that the topic discards as a duplicate.
func redriveSelectively(d *shareOperator) []func() {
	start := time.Now().Add(-time.Hour)
	minute := func(n int) string { return fmt.Sprint(start.Add(time.Duration(n) * time.Minute).UnixMilli()) }
	return []func(){func() {
		d.must("topic", "alter", d.topic, "--config", "chronos.dedup.ttl.ms=1000")
		d.configure("share.delivery.count.limit=3")
		d.create()
		for i, key := range []string{"a", "b", "a", "c", "d", "e", "f", "a"} {
			letter := d.deadLetter(100+i, key, fmt.Sprint(key, i))
			letter.Timestamp = start.Add(time.Duration(i) * time.Minute)
			d.produce(letter, d.deadLetter(100+i, key, "other", deadletter.HeaderGroup+"=other"))
		}
		d.want("would redrive: 3 records", d.redrive("--key", "a", "--dry-run")...)
		d.want("redriven: 2 records", d.redrive("--key", "a", "--dead-to", minute(7), "--rate", "10")...)
		d.want("which was dead", d.job("drop", "0/103")...)
		d.want("redriven: 0 records", d.redrive("--key", "nobody")...)
	}, func() {
		d.wantJobs("0/101:dead 0/104:dead 0/105:dead 0/106:dead 0/107:dead", "--state", "dead")
		d.want("redriven: 2 records", d.redrive("--dead-from", minute(2), "--dead-to", minute(6))...)
		d.want("redriven: 1 record", d.redrive("-t", d.topic, "-p", "0", "--offset", "107")...)
	}, func() {
		d.want("redriven: 0 records", d.redrive("--key", "a")...)
		d.want("redriven: 2 records", d.redrive()...)
		d.want("0 dead-letter records left", d.redrive("--dry-run")...)
		d.work("echo $(cat)", "a0", "a2", "a7", "b1", "d4", "e5", "f6")
		d.wantJobs("")
	}}
}

// testJobPages lists with pages of every small size, among records that are not jobs of the group.
func testJobPages(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "chronos.share.retry.backoff.ms=600000", "share.isolation.level=read_committed")
	d.create()
	d.produce(d.record(0, "k", "a1"), d.record(0, "", "b0"), d.record(0, "k", "c1"), d.record(1, "k", "d65"))
	d.work(exitWithSuffix, "a1", "b0", "c1", "d65")
	txn := newClient(t, brokers[0].Addr(), kgo.TransactionalID(t.Name()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for _, commits := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		if err := txn.BeginTransaction(); err != nil {
			t.Fatal(err)
		}
		produceSync(t, txn, d.record(0, "k", "x"), d.record(0, "", "y"))
		if err := txn.EndTransaction(testContext(t), commits); err != nil {
			t.Fatal(err)
		}
	}
	other := *d
	other.group += "-other"
	other.configure("errors.deadletterqueue.topic.name=dlq." + d.topic)
	other.create()
	d.produce(other.deadLetter(50, "k", "theirs"), d.deadLetter(51, "", "ours"), d.record(2, "k", "z"))
	other.want("redriven: 1 record", other.redrive()...)
	const all = "0/0:waiting 0/2:waiting 0/6:ready 0/7:ready 2/0:ready 0/51:dead 1/0:dead"
	d.awaitJobs(all)
	d.wantFailure("no such job", d.job("drop", "0/3")...)
	for flag, want := range map[string]string{
		"--topic=" + d.topic: all, "--key=k": "0/0:waiting 0/2:waiting 0/6:ready 2/0:ready 1/0:dead",
	} {
		for size := 1; size <= 3; size++ {
			var got []httpapi.Job
			for cursor, isFirst := "", true; isFirst || cursor != ""; isFirst = false {
				cmd, note := d.command("share", "jobs", d.group, "-o", "json", flag, "-n", fmt.Sprint(size),
					"--cursor", cursor), new(strings.Builder)
				cmd.Stderr = note
				out, err := cmd.Output()
				if err != nil || bytes.Count(out, []byte("\n")) > size {
					t.Fatalf("%v: %s%s", err, out, note)
				}
				for line := range bytes.Lines(out) {
					got = append(got, httpapi.Job{})
					_ = json.Unmarshal(line, &got[len(got)-1]) // A failure shows in the comparison below.
				}
				_, cursor, _ = strings.Cut(strings.TrimSpace(note.String()), "--cursor ")
			}
			if jobsText(got) != want {
				t.Errorf("%s in pages of %d: %s", flag, size, jobsText(got))
			}
		}
	}
}

// testJobListStoresNothing lists partitions in which the group has no start offset.
func testJobListStoresNothing(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.configure("share.auto.offset.reset=latest")
	d.put("a", "b", "c")
	d.must("share", "reset", d.group, "--topic", d.topic, "--partition", "0", "--to-earliest")
	d.wantJobs("0/0:ready")
	d.wantFailure("no such job", d.job("drop", "1/0")...)
	d.want(d.topic+" 1 - 0", "share", "reset", d.group, "--topic", d.topic, "--to-earliest", "--dry-run")
}

// testJobScansAreBounded puts the wanted job behind more data than one request reads.
func testJobScansAreBounded(t *testing.T, brokers []*harness.Server) {
	const large = 80
	d := newShareOperator(t, brokers)
	d.create()
	zeros := string(make([]byte, 900_000))
	for i := range large {
		d.produce(d.record(0, "", zeros), d.deadLetter(1000+i, "", zeros))
	}
	d.produce(d.record(0, "k", "ready"), d.deadLetter(2000, "k", "first"), d.deadLetter(2001, "k", "second"))
	get := func(path, want string) {
		t.Helper()
		var body []byte
		err := harness.Eventually(testenv.Patience, func() error {
			resp, err := http.Get("http://" + brokers[0].HTTPAddr() + httpapi.SharePath(d.group) + path)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err = io.ReadAll(resp.Body)
			if bytes.Contains(body, []byte("is still indexing")) { // That may outlast a request.
				return errors.New(resp.Status)
			}
			return err
		})
		if err != nil || !strings.Contains(string(body), want) {
			t.Errorf("%s: want %s in %.200s, %v", path, want, body, err)
		}
	}
	get("/jobs?key=k&state=ready", `{"jobs":[],"next_cursor"`)
	get("/jobs?key=k&state=dead", `{"jobs":[],"next_cursor"`)
	get("/jobs/"+d.topic+"/0/2000", `"value":"first"`)
	get(fmt.Sprintf("/jobs/%s/0/2000?dead_letter=0.%d", d.topic, large), `"value":"first"`)
	get(fmt.Sprintf("/jobs/%s/0/2001?dead_letter=0.%d", d.topic, large), "unknown-job")
	d.wantJobs("0/80:ready 0/2000:dead 0/2001:dead", "--key", "k")
	d.want("which was dead", d.job("drop", "0/2000")...)
	d.want("redriven: 1 record", d.redrive("--key", "k")...)
	d.want("80 dead-letter records left", d.redrive("--dry-run")...)
}

// testConcurrentRedrives races redrives and drops through all brokers, without deduplication.
func testConcurrentRedrives(t *testing.T, brokers []*harness.Server) {
	const letters = 300
	d := newShareOperator(t, brokers)
	d.must("topic", "alter", d.topic, "--config", "chronos.dedup.enable=false")
	d.configure("share.delivery.count.limit=3")
	d.create()
	var records []*kgo.Record
	for i := range letters {
		records = append(records, d.deadLetter(1000+i, fmt.Sprint(i%3), "", fmt.Sprint("chronos-job-name=", 1000+i)))
	}
	d.produce(records...)
	lines := [][]string{d.redrive("--rate", "500"), d.redrive("--rate", "700"), d.redrive("--key", "1")}
	for offset := 1002; offset < 1000+letters; offset += 60 {
		lines = append(lines, d.job("drop", fmt.Sprint("0/", offset)))
	}
	var running sync.WaitGroup
	errs, outputs := make([]error, len(lines)), make([][]byte, len(lines))
	for i, line := range lines {
		cmd := d.command(line...)
		running.Go(func() { outputs[i], errs[i] = cmd.CombinedOutput() })
	}
	running.Wait()
	outcomes := map[string]int{}
	for i, line := range lines {
		if line[1] == "redrive" && errs[i] != nil {
			t.Errorf("%q: %s", line, outputs[i])
		} else if line[1] == "drop" && errs[i] == nil {
			outcomes[line[len(line)-1]]++
		}
	}
	for _, j := range d.jobs("-n", "1000") {
		outcomes[*j.ID]++
		if j.State != "ready" || outcomes[*j.ID] > 1 {
			t.Errorf("job %s is %s, and was sent or dropped %d times", *j.ID, j.State, outcomes[*j.ID])
		}
	}
	if len(outcomes) != letters {
		t.Errorf("%d of %d jobs were sent or dropped", len(outcomes), letters)
	}
}

// testRedriveKeepsJobOptions redrives for all groups, to a topic that rebuilds the batch.
func testRedriveKeepsJobOptions(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.must("topic", "alter", d.topic, "--config", "compression.type=zstd", "--config", "chronos.schedule.header.ts=due")
	d.configure("chronos.share.retry.backoff.ms=600000")
	d.create()
	d.produce(d.deadLetter(100, "", "a0", "chronos-job-deadline=1700000000000", "due=1700000000000"),
		d.deadLetter(101, "", "b1", "chronos-job-name=b"))
	d.want("redriven: 2 records", d.redrive("--all-groups")...)
	d.work(exitWithSuffix, "b1")
	d.metric(`dropped_records_total{group=%q,reason="expired"}`, 1)
	d.want("1 dropped", "schedule", "cancel", "-t", d.topic, "--id", "b")
	d.wantJobs("")
}

// TestInterruptedRedrive stops a selective redrive between its append and its commit, with a second
// record that the topic refuses.
func TestInterruptedRedrive(t *testing.T) {
	harness.Parallel(t)
	s := chronostest.Start(t)
	d := &shareOperator{t: t, group: "jobs", topic: "jobs", client: newClient(t, s.Addr(),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))}
	run := func(fails bool, want string, line ...string) {
		t.Helper()
		out, err := exec.CommandContext(testContext(t), mustBinary(t),
			append(line, "--bootstrap", s.Addr())...).CombinedOutput()
		if (err != nil) != fails || !strings.Contains(string(out), want) {
			t.Fatalf("%q: want %q in (exit: %v)\n%s", line, want, err, out)
		}
	}
	run(false, "", "queue", "create", "jobs")
	run(false, "", "topic", "alter", "jobs", "--config", "chronos.schedule.max.pending=0",
		"--config", "chronos.schedule.header.ts=due", "--config", "chronos.dedup.ttl.ms=3600000")
	d.produce(d.deadLetter(9, "j", "", dueInAnHour()), d.deadLetter(10, "k", fullBatch),
		d.deadLetter(11, "k", "", dueInAnHour()), d.deadLetter(12, "k", "last"))

	// A redrive that has sent nothing leaves no doubt.
	run(true, "too many pending records", d.redrive("--key", "j", "--all-groups")...)
	run(false, `"message":""}`, d.job("job", "0/9", "-o", "json")...)
	run(false, "dropped", d.job("drop", "0/9")...)
	for range 2 { // The topic discards the second copy of the first job.
		run(true, "too many pending records", d.redrive("--key", "k", "--all-groups")...)
	}
	run(true, "a redrive may be sending the job right now", d.job("drop", "0/10")...)
	s.Advance(2 * time.Hour)
	run(true, "offset 10 of jobs-0: an interrupted redrive may have sent the job", d.redrive()...)
	run(false, "unconfirmed", d.job("job", "0/10")...)
	run(false, "dropped", d.job("drop", "0/10")...)
	run(false, "redriven: 2 records", d.redrive("--resend-unconfirmed")...)
	run(false, "lag 3;", "share", "describe", d.group)
}

// fullBatch is a value that a redrive sends in a batch of its own.
var fullBatch = strings.Repeat("x", 256<<10)

// dueInAnHour returns a header with which a redrive for all groups schedules its record, if the
// topic has that alias. A limit on pending records then interrupts the redrive.
func dueInAnHour() string { return fmt.Sprint("due=", time.Now().Add(time.Hour).UnixMilli()) }

// testRepeatedRedriveFailures fails one redrive many times, as the command's retries do while a
// partition has no leader. Each attempt claims 1,000 separate dead letters.
func testRepeatedRedriveFailures(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.must("topic", "alter", d.topic, "--config", "chronos.schedule.max.pending=0",
		"--config", "chronos.schedule.header.ts=due")
	d.configure("share.delivery.count.limit=3")
	d.create()
	var letters []*kgo.Record
	for i := range 2000 {
		letters = append(letters, d.deadLetter(i, fmt.Sprint(i%2), ""))
	}
	letters[0], letters[2] = d.deadLetter(0, "0", fullBatch), d.deadLetter(2, "0", "", dueInAnHour())
	d.produce(letters...)
	for range 12 {
		d.wantFailure("too many pending records", d.redrive("--key", "0", "--rate", "0", "--all-groups")...)
	}
	d.want(`"unconfirmed":true`, "share", "jobs", d.group, "--state", "dead", "-n", "1", "-o", "json")
	d.eventually(func() error { return d.command(d.redrive("--key", "0", "--rate", "0")...).Run() })
	if ready := len(d.jobs("--state", "ready", "-n", "2000")); ready != 1000 {
		t.Errorf("%d jobs are ready", ready)
	}
}
