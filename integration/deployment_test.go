package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// deployment is a new server for the queue mails. Its workers write each attempt to the file ran,
// and fail the job "bad".
type deployment struct {
	*workstation
	server *harness.Server
	ran    *os.File
}

func newDeployment(t *testing.T, flags ...string) *deployment {
	d := &deployment{workstation: newWorkstation(t), server: harness.Start(t, harness.Options{Args: flags})}
	d.expect(0, "profile set test --bootstrap "+d.server.Addr(), "")
	d.expect(0, "profile use test", "")
	d.ran = d.create("ran")
	return d
}

func (d *deployment) create(name string) *os.File {
	f, err := os.OpenFile(filepath.Join(d.dir, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	d.check(err)
	d.t.Cleanup(func() { f.Close() })
	return f
}

func (d *deployment) awaitFile(f *os.File, isRight func(text string) bool) {
	d.t.Helper()
	d.check(harness.Eventually(testenv.Patience, func() error {
		if text, _ := os.ReadFile(f.Name()); !isRight(string(text)) {
			return fmt.Errorf("%s has %q", f.Name(), text)
		}
		return nil
	}))
}

func (d *deployment) post(path, body string, into any) (status int) {
	response, err := http.Post("http://"+d.server.HTTPAddr()+"/v1"+path, "application/json", strings.NewReader(body))
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	_ = json.NewDecoder(response.Body).Decode(&into)
	return response.StatusCode
}

func (d *deployment) run(job string) (ok bool) {
	fmt.Fprintln(d.ran, job)
	return job != "bad"
}

func (d *deployment) startCommand(line string, isEarly bool) {
	cmd, log := d.command(line), d.create("log")
	cmd.Stderr = log
	d.check(cmd.Start())
	d.t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test kills it.
	d.awaitFile(log, func(text string) bool { return !isEarly || strings.Contains(text, "waiting for queue mails") })
}

func (d *deployment) startKafkaWorker() (stop func()) {
	client := newClient(d.t, d.server.Addr(), kgo.ShareGroup("mails"), kgo.ConsumeTopics("mails"),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.MetadataMaxAge(time.Second),
		kgo.FetchMaxWait(100*time.Millisecond))
	// It ends when the client is closed, or with the test.
	go func() {
		for d.t.Context().Err() == nil {
			fetches := client.PollFetches(d.t.Context())
			if fetches.IsClientClosed() {
				return
			}
			for job := range fetches.RecordsAll() {
				job.Ack(map[bool]kgo.AckStatus{true: kgo.AckAccept, false: kgo.AckRelease}[d.run(string(job.Value))])
			}
		}
	}()
	return client.Close
}

// startWorker returns once an early worker has met the missing queue.
func (d *deployment) startWorker(kind string, isEarly bool) {
	switch kind {
	case "work":
		d.write("job", `job=$(cat); echo "$job" >> ran; [ "$job" != bad ]`)
		d.startCommand("queue work mails -- sh job", isEarly)
	case "push":
		endpoint := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if job, _ := io.ReadAll(r.Body); !d.run(string(job)) {
				w.WriteHeader(http.StatusInternalServerError)
			}
		}))
		d.t.Cleanup(endpoint.Close)
		d.startCommand("queue push mails --url "+endpoint.URL, isEarly)
	case "http":
		if isEarly && d.post("/shares/mails/receive", "{}", nil) != http.StatusNotFound {
			d.t.Error("an HTTP worker has found a queue")
		}
		// It ends with the test.
		go harness.Eventually(testenv.Patience, func() error {
			var received struct {
				Jobs []struct{ Value, Receipt string }
			}
			d.post("/shares/mails/receive", `{"wait": "200ms"}`, &received)
			for _, job := range received.Jobs {
				verb := map[bool]string{true: "complete", false: "fail"}[d.run(job.Value)]
				d.post("/shares/mails/"+verb, fmt.Sprintf(`{"receipt": %q}`, job.Receipt), nil)
			}
			if d.t.Context().Err() != nil {
				return nil
			}
			return io.EOF
		})
	}
}

// TestDeploymentInAnyOrder starts a producer (P), a worker (W) and chronos apply (A).
func TestDeploymentInAnyOrder(t *testing.T) {
	harness.Parallel(t)
	for _, kind := range []string{"work", "push", "http", "kafka"} {
		for _, order := range []string{"APW", "AWP", "PAW", "PWA", "WAP", "WPA"} {
			t.Run(kind+" "+order, func(t *testing.T) {
				harness.Parallel(t)
				newDeployment(t).deploy(kind, order)
			})
		}
	}
}

func (d *deployment) deploy(kind, order string) {
	const file = "queues: [{name: mails, partitions: 2, attempts: 2, backoff: 10ms}]"
	var stop func()
	for i, step := range order {
		switch {
		case step == 'P':
			if kind == "kafka" && order == "WPA" { // The client wins the race for the new topic. PWA has its loss.
				d.expect(0, "topic create mails", "")
				d.await("share describe mails -o json", `"start":0`)
			}
			const jobs = `{"records": [{"value": "one"}, {"value": "bad"}, {"value": "two"}]}`
			if status := d.post("/topics/mails/records", jobs, nil); status/100 != 2 {
				d.t.Fatalf("the jobs got the status %d", status)
			}
			if kind == "kafka" && order == "WPA" { // Even without a queue, the failing job is kept.
				d.await("share describe mails -o json", `"accepted":2,"dead_lettered":1,"dropped":0`)
				d.check(d.ran.Truncate(0))
			}
		case step == 'W' && kind == "kafka":
			if stop = d.startKafkaWorker(); i > 0 { // The client joins once the topic exists.
				d.await("share describe mails", "1 member")
			}
		case step == 'W':
			d.startWorker(kind, strings.Contains(order[i:], "A"))
		case kind == "kafka" && i == 2: // With Kafka's defaults, the group is past the jobs.
			const remedy = "share reset mails --topic mails --to-earliest"
			d.await("queue create mails --dry-run", "starts after 3 records")
			d.apply(0, file, "", remedy)
			if order == "PWA" && !strings.Contains(d.server.Logs(), "starts after the existing records") {
				d.t.Error("the server has not warned of the skipped jobs")
			}
			stop()
			d.await(remedy, "")
			d.startKafkaWorker()
		default:
			if out := d.apply(0, file, "", "1 changed, 0 unchanged"); strings.Contains(out, "skipped") {
				d.t.Error("apply warns of skipped jobs")
			}
		}
	}
	d.expect(0, "consume dlq.mails -n 1", "bad")
	d.awaitFile(d.ran, func(text string) bool {
		return fmt.Sprint(slices.Sorted(strings.FieldsSeq(text))) == "[bad bad one two]"
	})
	d.apply(0, file, "--reset", "no changes, 1 unchanged")
	d.apply(0, strings.Replace(file, "mails", "fresh", 1), "", "")
	fresh := d.expect(0, "queue create fresh -o json", "")
	d.expect(0, "queue create mails -o json", strings.ReplaceAll(fresh, "fresh", "mails"))
}

func TestOnlyAWorkerWithoutAGroupWaits(t *testing.T) {
	harness.Parallel(t)
	d := newDeployment(t)
	d.expect(0, "produce mails", "")
	cmd, log := d.command("queue work mails -- cat"), d.create("log")
	cmd.Stderr = log
	d.check(cmd.Start())
	d.awaitFile(log, func(text string) bool { return strings.Contains(text, "waiting for queue") })
	d.check(cmd.Process.Signal(syscall.SIGTERM))
	d.check(cmd.Wait())
	d.expect(1, "share describe mails", "")
	d.expect(0, "share config by-hand --config share.auto.offset.reset=earliest", "")
	d.expect(0, "queue work mails --group by-hand -n 1 -- cat", "hello")
	d.expect(0, "share reset bare --topic mails --to-earliest", "")
	d.expect(0, "queue work mails --group bare -n 1 -- cat", "hello")
	d.apply(0, "queues: [mails]", "", "keeps partitions=1, while a new queue has 6")
}

func TestWorkerOfAnEmptyPlainTopicWaits(t *testing.T) {
	harness.Parallel(t)
	d := newDeployment(t)
	d.expect(0, "topic create mails", "")
	cmd, log := d.command("queue work mails -n 1 -- cat"), d.create("log")
	cmd.Stderr = log
	d.check(cmd.Start())
	d.awaitFile(log, func(text string) bool { return strings.Contains(text, "waiting for queue") })
	d.expect(0, "produce mails", "")
	d.apply(0, "queues: [mails]", "", "backoff")
	d.check(cmd.Wait())
}

func TestApplyResetsWhatTheFileLeavesOut(t *testing.T) {
	harness.Parallel(t)
	d := newDeployment(t)
	const urgent = "{name: urgent, group: mails, concurrency: 3}]"
	d.apply(0, "topics: [{name: t, config: {segment.ms: 1d}}]\n"+
		"queues: [{name: mails, rate: 5/s, attempts: 50, no-burst: yes}, "+urgent, "", "no-burst: true")
	d.expect(0, "queue pause mails", "")
	d.apply(0, "queues: [mails]", "--reset", "no changes") // The group has another queue.
	d.apply(0, "topics: [mails, dlq.mails]", "--reset", "no changes")
	const file = "topics: [t]\nqueues: [mails, " + urgent
	d.apply(0, file, "", "keeps rate=5/s, which the file does not set; add it, or undo it with --reset")
	d.apply(0, file, "--reset --dry-run", "attempts: 50 -> 10\n2 changed, 1 unchanged")
	d.apply(0, file, "--reset", "rate: 5/s -> (none)")
	if out := d.apply(0, file, "", ""); out != "no changes, 3 unchanged\n" {
		t.Error("a setting is left")
	}
	d.expect(0, "queue create mails --concurrency 3 --attempts 10", "chronos.share.paused=true")
	d.apply(0, "topics: [{name: table, config: {cleanup.policy: compact, retention.ms: -1}}]", "", "")
	d.apply(0, "topics: [table]", "--reset", "no changes")
	d.apply(0, "topics: [table]", "", "a reset could delete records")
}

func TestApplySaysWhenARecordRunsNext(t *testing.T) {
	harness.Parallel(t)
	d := newDeployment(t)
	at := time.Now().UTC().Add(-time.Hour).Truncate(time.Second)
	day := func(n int) string { return at.AddDate(0, 0, n).Format("2006-01-02T15:04:05.000Z") }
	file := func(keys string) string { return "name: a\nqueues: [q]\nschedules: [{topic: q, " + keys + "}]" }
	job := "id: a, at: '" + day(0) + "', "
	d.apply(0, file(job+"every: 7d, count: 5"), "", "next run: now\n  runs left: 5")
	d.await("schedule list", day(7))
	d.apply(0, file(job+"every: 7d, count: 6"), "", "next run: "+day(7)+"\n  runs left: 5")
	d.apply(0, file(job+"every: 2d, count: 6"), "", "next run: "+day(7)+" -> "+day(2)+"\n  runs left: 5")
	d.expect(0, "schedule list", day(2))
	d.expect(0, "schedule put -t q --id a --value v --every 3d -n 6 --at "+day(0), day(3))
	for _, count := range []int{6, 1} {
		var response any
		body := fmt.Sprintf(`{"value": "v", "schedule": {"id": "a", "every": "4d", "due": %q, "count": %d}}`, day(0), count)
		status := d.post("/topics/q/records", body, &response)
		t.Log(response)
		if status/100 != 2 || strings.Contains(d.expect(0, "schedule list", ""), day(4)) != (count > 1) {
			t.Errorf("with the count %d: %d %v", count, status, response)
		}
	}
	d.await("queue describe q", "lag 1")

	d.apply(0, file("id: once, every: 1d, count: 1"), "", "runs left: 1")
	d.expect(0, "schedule now -t q --id once", "")
	d.await("apply -f chronos.yaml --dry-run", "has ended, so its entry can be removed")
	d.apply(0, file("id: once, every: 1d, count: 3"), "", "runs left: 2")
}

func TestApplyLogsOnlyWhatHappened(t *testing.T) {
	harness.Parallel(t)
	d := newDeployment(t, "--log-level=info")
	d.apply(0, billingFile, "--prune", "")
	other := "name: billing\nschedules: [{id: other, topic: mails, every: 1d}]"
	d.apply(0, other, "--prune --dry-run", "if another file has this name too")
	if out := d.apply(0, strings.Replace(other, "other, topic: mails", "monthly, topic: invoices", 1), "--prune",
		"pruned"); strings.Contains(out, "another file") {
		t.Error("an ordinary pruning warns")
	}
	d.server.Stop()
	if logs := d.server.Logs(); strings.Contains(logs, "request refused") || strings.Count(logs, "record cancelled") != 1 {
		t.Error(logs)
	}
}
