package upgrades

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	dueNow, dueLater = "chronos-schedule-delay=0s", "chronos-schedule-delay=1000h"
	withID, cancelID = "chronos-schedule-id=", "chronos-schedule-cancel="
)

// record takes headers as name=value.
func record(topic string, partition int32, value string, headers ...string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(value)}
	for _, h := range headers {
		name, text, _ := strings.Cut(h, "=")
		r.Headers = append(r.Headers, kgo.RecordHeader{Key: name, Value: []byte(text)})
	}
	return r
}

func (d site) newProducer(options ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append(options, kgo.SeedBrokers(d.Server.Addr()),
		kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	d.Must(err)
	return cl
}

func (d site) send(records ...*kgo.Record) {
	d.Helper()
	cl := d.newProducer()
	defer cl.Close()
	for _, r := range records {
		d.Must(cl.ProduceSync(d.T.Context(), r).FirstErr())
	}
}

func (d site) transact(end kgo.TransactionEndTry, records ...*kgo.Record) {
	d.Helper()
	cl := d.newProducer(kgo.TransactionalID("shop"))
	defer cl.Close()
	d.Must(cl.BeginTransaction())
	d.Must(cl.ProduceSync(d.T.Context(), records...).FirstErr())
	d.Must(cl.EndTransaction(d.T.Context(), end))
}

// post returns the body of a route that must succeed.
func (d site) post(path, body string) []byte {
	d.Helper()
	response, err := http.Post("http://"+d.Server.HTTPAddr()+path, "application/json", strings.NewReader(body))
	d.Must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		d.T.Fatalf("%s: %s, %v: %s", path, response.Status, err, text)
	}
	return text
}

// work runs a queue's jobs until it has had the wanted ones, and fails at any other. It rejects
// those whose values begin with "dead". A last job in each partition shows that none is left.
func (d site) work(queue string, partitions int32, want ...string) {
	d.Helper()
	want = slices.Clone(want)
	for i := range partitions {
		want = append(want, fmt.Sprint("last-", i))
		d.send(record(queue, i, want[len(want)-1]))
	}
	left := slices.Clone(want)
	d.Await(func() error {
		var got struct {
			Jobs []struct{ Value, Receipt string }
		}
		d.Must(json.Unmarshal(d.post("/v1/shares/"+queue+"/receive", `{"max":100,"wait":"1s"}`), &got))
		for _, job := range got.Jobs {
			if !slices.Contains(want, job.Value) {
				d.T.Fatalf("the queue %s runs %s, want only %q", queue, job.Value, want)
			}
			left = slices.DeleteFunc(left, func(value string) bool { return value == job.Value })
			verb, more := "complete", ""
			if strings.HasPrefix(job.Value, "dead") {
				verb, more = "fail", `,"final":true`
			}
			d.post("/v1/shares/"+queue+"/"+verb, fmt.Sprintf(`{"receipt":%q%s}`, job.Receipt, more))
		}
		if len(left) > 0 {
			return fmt.Errorf("the queue %s has not run %q", queue, left)
		}
		return nil
	})
}

// wantValues waits until the committed records of a topic have exactly some values.
func (d site) wantValues(topic string, want ...string) {
	d.Helper()
	want = slices.Sorted(slices.Values(want))
	d.Await(func() error {
		got := strings.Fields(strings.Join(d.ask("consume "+topic+` --committed --until end -f %s\n`), ""))
		if !slices.Equal(got, want) {
			return fmt.Errorf("the topic %s has %q, want %q", topic, got, want)
		}
		return nil
	})
}

// application uses only what version 0.5.0 has, with the commands of its release. Its fields are
// what the servers owe it.
type application struct {
	site
	cluster            *harness.Cluster
	days               int
	events, jobs, dead []string
	reminders          map[string]string // the values of the pending records, by ID
}

// runDay does the same on any server. It also changes what the day before has left.
func (a *application) runDay() {
	a.days++
	today := func(name string) string { return fmt.Sprint(name, "-", a.days) }
	yesterday := func(name string) string { return fmt.Sprint(name, "-", a.days-1) }
	job := func(queue string, partition int32, name string) *kgo.Record {
		return record(queue, partition, today(name), dueNow, withID+today(name))
	}
	a.ask("schedule put --topic reports --id yearly --cron @yearly --value yearly")
	a.ask("schedule put --topic events --every 100ms --count 2 --id " + today("series") + " --value " + today("run"))
	a.events = append(a.events, today("run"), today("run"))

	for i, name := range []string{"kept", "cancelled", "replaced"} {
		a.send(record("events", int32(i), today(name), dueLater, withID+today(name)))
		a.reminders[today(name)] = today(name)
	}
	a.send(record("events", 0, "", cancelID+yesterday("cancelled")),
		record("events", 1, today("replacement"), dueLater, withID+yesterday("replaced")))
	delete(a.reminders, yesterday("cancelled"))
	a.reminders[yesterday("replaced")] = today("replacement")

	for i, name := range []string{"kept", "header", "command", "prefix", "committed", "aborted", "tomorrow"} {
		a.send(job("jobs", int32(i%3), name))
	}
	a.send(record("jobs", 0, "", cancelID+today("header")), record("jobs", 1, "", cancelID+yesterday("tomorrow")))
	a.ask("schedule cancel --yes --topic jobs --id " + today("command"))
	a.ask("schedule cancel --yes --topic jobs --id-prefix prefix-")
	for name, end := range map[string]kgo.TransactionEndTry{"committed": kgo.TryCommit, "aborted": kgo.TryAbort} {
		a.transact(end, record("jobs", 2, "", cancelID+today(name)), record("events", 0, today(name)),
			job("events", 1, name+"-due"), record("events", 2, today(name+"-later"), dueLater, withID+today(name)))
	}
	a.events = append(a.events, today("committed"), today("committed-due"))
	a.reminders[today("committed")] = today("committed-later")
	a.jobs = append(slices.DeleteFunc(a.jobs, func(value string) bool { return value == yesterday("tomorrow") }),
		today("kept"), today("aborted"), today("tomorrow"))

	a.sendPairs(today("pair"))

	a.ask("share reset mail --to-latest --yes")
	a.send(job("mail", 0, "sent"), job("mail", 0, "dead"), job("mail", 0, "dead-cancelled"))
	a.work("mail", 1, today("sent"), today("dead"), today("dead-cancelled"))
	a.ask(fmt.Sprint("consume dlq.mail -n ", 2*a.days))
	a.send(record("mail", 0, "", cancelID+today("dead-cancelled")))
	a.dead = append(a.dead, today("dead"))

	var offsets kadm.Offsets
	offsets.AddOffset("events", 0, int64(a.days), -1)
	a.Must(a.Admin.CommitAllOffsets(a.T.Context(), "billing", offsets))
	a.wantValues("events", a.events...)
}

// sendPairs sends a batch in which due records share their IDs with the next ones. Version 0.5.0
// drops the first of each.
func (a *application) sendPairs(id string) {
	cl := a.newProducer(kgo.ManualFlushing())
	defer cl.Close()
	sent := kgo.AbortingFirstErrPromise(cl)
	for _, r := range []*kgo.Record{
		record("pairs", 0, "first", dueNow, withID+id), record("pairs", 0, id, dueNow, withID+id),
		record("pairs", 0, "first", dueNow, withID+id+"-cron"),
		record("pairs", 0, "cron", "chronos-schedule-cron=@yearly", withID+id+"-cron"),
	} {
		cl.Produce(a.T.Context(), r, sent.Promise())
	}
	a.Must(cl.Flush(a.T.Context()))
	a.Must(sent.Err())
}

// wantNothingLost collects all that the servers owe.
func (a *application) wantNothingLost() {
	offsets, err := a.Admin.FetchOffsets(a.T.Context(), "billing")
	a.Must(err)
	if o, _ := offsets.Lookup("events", 0); o.At != int64(a.days) {
		a.T.Errorf("the committed offset is %d, want %d", o.At, a.days)
	}
	a.wantValues("events", a.events...)
	a.ask("schedule now --yes --topic events")
	a.wantValues("events", slices.AppendSeq(a.events, maps.Values(a.reminders))...)
	if list := fmt.Sprint(a.ask("schedule list --topic reports")); strings.Count(list, "@yearly") != 1 {
		a.T.Errorf("want one yearly report, got %s", list)
	}
	pairs := fmt.Sprint(a.ask(`consume pairs --until end -f %s\n`), a.ask("schedule list --topic pairs"))
	if strings.Count(pairs, "pair-") != 2*a.days || strings.Count(pairs, "first\n") < 4 {
		a.T.Errorf("want a record and a cron for each of %d days, and two days' first records: %s", a.days, pairs)
	}
	a.work("jobs", 3, a.jobs...)
	a.ask("queue redrive mail")
	a.work("mail", 1, a.dead...)
}

// startApplication has a release serve the application's first day.
func startApplication(t *testing.T, commit string, c *harness.Cluster) *application {
	a := &application{site: startReleased(t, commit, c), cluster: c, reminders: map[string]string{}}
	a.ask("topic create events --partitions 3")
	a.ask("topic create reports --partitions 1")
	a.ask("topic create pairs --partitions 2")
	a.ask("queue create jobs --partitions 3")
	a.ask("queue create mail --partitions 1")
	a.settle()
	a.runDay()
	return a
}

func (a *application) settle() {
	if len(a.cluster.Brokers) > 1 {
		a.cluster.AwaitPreferred()
		a.Do("cluster wait")
	}
}

func (a *application) roll(binary string) {
	for _, s := range a.cluster.Brokers {
		a.on(s).restartAs(binary)
		a.settle()
	}
}

func TestAnUnchangedApplicationReturnsTo070(t *testing.T) {
	harness.Parallel(t)
	a := startApplication(t, commit070, harness.PrepareCluster(t, make([]string, 3)))
	a.roll(a.current)
	a.runDay()
	a.runDay()
	backups := t.TempDir()
	a.Do("backup create " + backups)

	a.roll(a.released)
	a.runDay()
	a.wantNothingLost()
	a.ask("restore " + backups + " --data-dir " + filepath.Join(t.TempDir(), "data"))
}

func TestAnUnchangedApplicationLeaves050(t *testing.T) {
	harness.Parallel(t)
	three := func(t *testing.T) *harness.Cluster { return harness.PrepareCluster(t, make([]string, 3)) }
	stopWhole := func(a *application) { restartAllAs(a.cluster, a.current) }
	for name, c := range map[string]struct {
		prepare func(*testing.T) *harness.Cluster
		refuser string // the commit of a release that stops at the last raise of the level
		upgrade func(*application)
	}{
		"node":    {func(t *testing.T) *harness.Cluster { return harness.PrepareSingle(t) }, commit050, stopWhole},
		"cluster": {three, commit050, stopWhole},
		// The operators of these have not run chronos cluster upgrade.
		"cluster on 0.6.0 at level 5": {three, commit050, func(a *application) {
			restartAllAs(a.cluster, harness.BuildReleased(a.T, commit060))
			a.settle()
			a.Do("cluster status", "at feature level 5")
			stopWhole(a)
		}},
		"cluster on 0.7.0 at level 6": {three, commit060, func(a *application) {
			restartAllAs(a.cluster, harness.BuildReleased(a.T, commit070))
			a.settle()
			a.Do("cluster status", "at feature level 6")
			a.runDay()
			a.roll(a.current)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			a := startApplication(t, commit050, c.prepare(t))
			c.upgrade(a)
			a.settle()
			level := fmt.Sprint("feature level ", metadata.FeatureLevel)
			if len(a.cluster.Brokers) > 1 {
				level = fmt.Sprint("feature level ", metadata.LowestLevel)
				a.Do("cluster status", "at "+level)
			}
			a.runDay()
			a.runDay()
			a.wantNothingLost()
			a.Server.Kill()
			a.released = harness.BuildReleased(t, c.refuser)
			a.wantRefused(level)
		})
	}
}
