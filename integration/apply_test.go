package integration

import (
	"bufio"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const billingFile = `name: billing
topics:
  - name: invoices
    partitions: 2
    config: {retention.ms: 30d, cleanup.policy: [delete], min.cleanable.dirty.ratio: .50, confluent.x: Y}
queues:
  - name: mails
    attempts: 5
    rate: 120/MIN
    ordered: no
    backoff-factor: 2
    dead-letter-retention: forever
    config: {max.message.bytes: 2MiB}
  - name: urgent
    group: mails
    partitions: 1
    group-config: {chronos.share.topic.priority: "urgent,mails"}
schedules:
  - {id: monthly, topic: invoices, cron: 0 6 1 1 *, tz: Europe/Berlin, value: one, jitter: 1h}
  - {id: a b/ü, topic: mails, every: 10d, tz: Europe/Berlin, count: 3, key: k, header: {h: ""}}
`

// startPipeline returns a workstation whose current profile is a new server.
func startPipeline(t *testing.T) *workstation {
	w, s := newWorkstation(t), harness.Start(t, harness.Options{})
	w.expect(0, "profile set test --bootstrap "+s.Addr(), "")
	w.expect(0, "profile use test", "")
	return w
}

// apply runs chronos apply with a file that has the given text.
func (w *workstation) apply(code int, text, flags, want string) string {
	w.t.Helper()
	w.write("chronos.yaml", text)
	return w.expect(code, "apply -f chronos.yaml "+flags, want)
}

// pendingIDs returns the topic and the ID of each pending record.
func (w *workstation) pendingIDs() (all string) {
	w.t.Helper()
	for line := range strings.Lines(w.expect(0, "schedule list -o json", "")) {
		var one struct{ Topic, ID string }
		w.check(json.Unmarshal([]byte(line), &one))
		all += one.Topic + "/" + one.ID + ";"
	}
	return all
}

func TestApplyConverges(t *testing.T) {
	harness.Parallel(t)
	w := startPipeline(t)
	planned := w.apply(0, billingFile, "--dry-run", "5 changed, 0 unchanged\nnothing was changed")
	w.expect(0, "topic list", "there are no topics")
	done := w.apply(0, billingFile, "--prune", "5 changed")
	toPast := strings.NewReplacer("would create", "created", "would change", "changed",
		"nothing was changed: --dry-run\n", "")
	times := regexp.MustCompile(`next run: .*`)
	if times.ReplaceAllString(toPast.Replace(planned), "") != times.ReplaceAllString(done, "") {
		t.Error("the dry run shows other changes than the run")
	}
	w.expect(0, "schedule now --topic mails --yes", "")
	w.await("schedule list --topic mails", ".1 ") // The second run is pending.
	before := w.expect(0, "schedule list -o json", "")
	w.apply(0, billingFile, "--prune -o json", `"changes":[],"unchanged":5`)
	w.expect(0, "schedule list -o json", before)

	changed := strings.NewReplacer("partitions: 2", "partitions: 3", "30d", "1d", "attempts: 5", "attempts: 50",
		"ordered: no", "ordered: yes", "    rate: 120/MIN\n", "", "forever", "7d",
		"key: k", "key: other").Replace(billingFile)
	out := w.apply(0, changed, "", "3 changed, 2 unchanged")
	for _, want := range []string{
		"partitions: 2 -> 3", "retention.ms: 2592000000 -> 86400000", "dead-letter-retention: forever -> 7d",
		"attempts: 5 -> 50", "key: k -> other", "which keeps its next run",
	} {
		if !strings.Contains(out, want) {
			t.Errorf("the difference lacks %q", want)
		}
	}
	w.apply(0, changed, "", "no changes, 5 unchanged")
	w.await("schedule list --topic mails --key other", "2 times")
	w.expect(0, "share config mails", "120/min")

	// The first entry is valid, and must not be created.
	w.expect(0, "topic create compacted --config cleanup.policy=compact", "")
	out = w.apply(1, `name: billing
topics: [fresh, {name: invoices, partitions: 1}, dlq.mails]
queues:
  - compacted
  - name: mails
    attempts: 500
  - name: large
    replicas: 3
  - {name: urgent, group: mails}
schedules:
  - {id: a, topic: missing, every: 1h}
`, "", "6 errors in chronos.yaml; nothing was changed")
	for _, want := range []string{
		":2: topic invoices has partitions=3", ":2: dlq.mails is the dead-letter topic", ":4: topic compacted has",
		":6: cannot configure group mails", ":8: cannot create topic", ":11: there is no topic missing",
	} {
		if !strings.Contains(out, "chronos.yaml"+want) {
			t.Errorf("the errors lack %q", want)
		}
	}
	w.apply(2, "topics: [fresh]\nqueus: []", "-o json", `"errors":[{"line":2,`)
	w.expect(1, "topic describe fresh", "there is no topic")
}

func TestApplyPrunesOnlyItsOwnRecords(t *testing.T) {
	harness.Parallel(t)
	w := startPipeline(t)
	job := func(topic, id string) string { return fmt.Sprintf("\n  - {topic: %s, id: %s, every: 1d}", topic, id) }
	w.apply(0, "name: one\ntopics: [a, b]\nschedules:"+job("a", "kept")+job("a", "gone")+job("b", "gone"), "", "")
	w.apply(0, "name: two\nschedules:"+job("a", "theirs"), "--prune", "1 changed,")
	w.expect(0, "schedule put -t a --id manual --every 1d --value x", "")
	all := w.pendingIDs()
	for _, text := range []string{"", "name: one", "name: one\nschedules:\n", "name: one\ntopics: [a]"} {
		w.apply(1, text, "--prune", "--prune would have no effect")
	}
	rest := "name: one\nschedules:" + job("a", "kept")
	w.apply(0, rest, "", "no changes")
	w.apply(0, rest, "--prune --dry-run", "would prune: recurring record gone in b")
	w.apply(1, rest+job("a", "theirs")+job("a", "manual"), "--prune", "2 errors")
	if got := w.pendingIDs(); got != all {
		t.Errorf("the pending records are %s, want %s", got, all)
	}
	w.write("renamed.yml", rest)
	w.expect(0, "apply -f renamed.yml --prune", "2 changed, 1 unchanged")
	if got := w.pendingIDs(); got != "a/kept;a/theirs;a/manual;" {
		t.Errorf("the pending records are %s", got)
	}
	w.apply(0, rest+job("a", "theirs"), "--adopt", "two -> one")
	w.apply(0, "name: two\nschedules: []", "--prune", "no changes")
	w.apply(0, "name: one\nschedules: []", "--prune", "2 changed")
	if got := w.pendingIDs(); got != "a/manual;" {
		t.Errorf("the pending records are %s", got)
	}
	w.expect(0, "topic describe b", "")
}

// TestApplyLeavesAnOperatorsWorkAlone pauses a record, and triggers a run that waits in its queue.
func TestApplyLeavesAnOperatorsWorkAlone(t *testing.T) {
	harness.Parallel(t)
	w := startPipeline(t)
	start := time.Now().AddDate(1, 0, 0).Format(time.DateOnly) + "T09:00"
	text := "name: a\nqueues: [{name: q, unique: on}]\nschedules:\n" +
		"  - {id: a, topic: q, cron: 'cron(0 10 * * ? *)', tz: Asia/Tokyo, " +
		"start: '" + start + "', max-lateness: 5m, value: one}"
	w.apply(0, text, "", "unique: true")
	w.expect(0, "schedule trigger --topic q --id a", "")
	w.expect(0, "schedule pause --topic q --id a", "")
	w.apply(0, text, "", "no changes")
	text = strings.Replace(text, "5m, value: one", "300s, value: two", 1)
	w.apply(0, text, "", "next run\n  value: one -> two\n  next run: none")
	w.expect(0, "schedule list -o json", `"paused":true`)
	w.apply(0, "name: a\nschedules: []", "--prune", "pruned")
	w.expect(0, "queue work q -n 1 -- cat", "one")
	w.apply(0, "name: a\nqueues: [{name: q, unique: on, partitions: 2}]", "", "unique only within each of the 2 partitions")
}

func TestApplyCompletesAKilledRun(t *testing.T) {
	harness.Parallel(t)
	w, text := startPipeline(t), "name: many\nqueues: [a, b]\nschedules:\n"
	for i := range 20 {
		text += fmt.Sprintf("  - {topic: b, id: job-%d, every: 1d}\n", i)
	}
	for _, last := range []string{"created: topic a", "created: recurring record"} {
		cmd := w.command("apply -f -")
		cmd.Stdin = strings.NewReader(text)
		out, err := cmd.StdoutPipe()
		w.check(err)
		w.check(cmd.Start())
		for lines := bufio.NewScanner(out); lines.Scan(); {
			if strings.HasPrefix(lines.Text(), last) {
				_ = cmd.Process.Kill() // It may have finished.
			}
		}
		_ = cmd.Wait() // It reports the signal.
	}
	w.apply(0, text, "", "unchanged")
	w.apply(0, text, "--prune", "no changes, 22 unchanged")
	if got := w.pendingIDs(); strings.Count(got, ";") != 20 {
		t.Errorf("the pending records are %s", got)
	}
}

func TestApplyInACluster(t *testing.T) {
	harness.Parallel(t)
	k, w := harness.StartSettledCluster(t, 3), newWorkstation(t)
	at := " --bootstrap " + k.Broker(1).Addr()
	const text = `name: a
topics: [{name: spread, partitions: 3, replicas: 1}, {name: safe, replicas: 2}]
schedules:
  - {topic: safe, id: a, every: 1d, overlap: skip}
`
	w.apply(0, text, at, "unchanged")
	w.await("apply -f chronos.yaml --prune --bootstrap "+k.Broker(2).Addr(), "no changes, 3 unchanged")
	k.Broker(3).Kill()
	w.apply(1, "name: a\nschedules: []", "--prune"+at, "the list of records to prune is incomplete")
	w.await("schedule list --topic safe"+at, "every 24h")
}

// applyWithFewRights runs as a user who may write to invoices, and read orders.eu.
func (w *workstation) applyWithFewRights() {
	const job = "name: a\nschedules: [{id: a, every: 1d, topic: %s}]"
	w.apply(1, fmt.Sprintf(job, "orders.eu"), "", "chronos.yaml:2: you may not write to orders.eu")
	w.apply(1, fmt.Sprintf(job, "invoices"), "", "chronos.yaml:2: cannot read the pending records of invoices")
	w.apply(1, "topics: [other]", "", "chronos.yaml:1: cannot read the configs of topic other")
	w.expect(0, "acl create billing --read invoices --profile localhost", "")
	w.apply(0, fmt.Sprintf(job, "invoices"), "--prune", "1 change")
	w.apply(0, "name: a\nschedules: []", "--prune", "pruned: recurring record a in invoices")
	w.expect(0, "acl delete billing --read invoices --profile localhost", "")
}
