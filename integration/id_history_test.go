package integration

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// historian gives schedule IDs their fates in the queue "mails", and asks for their histories.
type historian struct {
	*puller
	known map[string][]httpapi.TopicHistory // by ID, before any fault
}

// idFates has, for each ID, its fate, its events, and its failed attempts and outcome in the queue.
var idFates = map[string]string{
	"invoice/7": "completed: accepted delivered | 1 busy, 2 timeout, completed",
	"charge-8":  "dead: accepted delivered | 1 declined, 2 stolen, dead",
	"backlog-9": "cancelled: accepted delivered cancel_missed | dropped",
	"offer-10":  "cancelled: accepted replaced accepted moved cancelled",
	"report-11": "recurring: accepted delivered | completed",
}

// TestIDHistorySurvives keeps the histories of five IDs through each way in which a partition changes hands.
func TestIDHistorySurvives(t *testing.T) {
	harness.Parallel(t)
	h := &historian{puller: &puller{workstation: newWorkstation(t)}, known: map[string][]httpapi.TopicHistory{}}
	h.connect(harness.StartCluster(t, 3))
	h.puller = h.create(t, "mails", "--partitions 1 --backoff 1ms")
	h.live()
	h.check("at first")

	// Only a single replica can be unavailable while the cluster has a quorum.
	h.expect(0, "topic create lonely --replicas 1", "")
	h.enqueue("lonely", `{"value": "x", "schedule": {"id": "alone", "in": "1h"}}`)
	h.c.AwaitPreferred()
	leader := h.c.Leader("mails", 0)
	h.expect(0, fmt.Sprintf("topic move lonely --partition 0 --to %d", leader), "")
	h.c.Broker(leader).Kill()
	h.check("after the leader was killed")
	for _, flags := range []string{"--topic lonely", ""} {
		out := h.expect(1, "schedule history --id alone "+flags, "the events of partition lonely-0 cannot be read: ")
		if !strings.HasPrefix(out, "No record with this ID was found, but the search is incomplete.") {
			t.Errorf("the answer without the partition is %s", out)
		}
	}
	h.c.UpAll()
	h.c.AwaitInSync()
	h.await("schedule history --id alone", "The record is scheduled")

	// The move copies the history to a broker that has deleted its replica.
	h.expect(0, "topic replicas mails 1", "")
	target := h.c.Leader("mails", 0)%3 + 1
	h.expect(0, fmt.Sprintf("topic move mails --partition 0 --to %d", target), "")
	h.check("after a move")

	backup := filepath.Join(h.dir, "backup")
	h.expect(0, "backup create "+backup, "")
	for _, b := range h.c.Brokers {
		b.Kill()
	}
	restored := harness.PrepareSingle(t)
	h.expect(0, "restore "+backup+" --data-dir "+restored.Brokers[0].DataDir(), "")
	restored.UpAll()
	h.connect(restored)
	h.expect(0, "restore finish --overdue deliver", "")
	h.check("after a restore")
}

func (h *historian) connect(c *harness.Cluster) {
	h.c = c
	h.expect(0, "profile set all --bootstrap "+strings.Join(c.Addrs(), ","), "")
	h.expect(0, "profile use all", "")
}

// live brings about the fates of idFates.
func (h *historian) live() {
	put := func(id, when string) {
		h.enqueue("mails", fmt.Sprintf(`{"value": %q, "schedule": {"id": %q, %s}}`, id, id, when))
	}
	attempt := func(job, route, more string) {
		h.settle(route, h.receive(`{"wait": "1m"}`, job)[0], more, 200, "done")
	}
	put("invoice/7", `"in": "0s"`)
	attempt("invoice/7:1", "fail", `, "reason": "busy"`)
	attempt("invoice/7:2", "fail", `, "reason": "timeout"`)
	attempt("invoice/7:3", "complete", "")
	put("charge-8", `"in": "0s"`)
	attempt("charge-8:1", "fail", `, "reason": "declined"`)
	attempt("charge-8:2", "fail", `, "reason": "stolen", "final": true`)
	h.await("schedule history --topic mails --id charge-8", "Its dead letter is in")
	put("report-11", `"in": "0s", "every": "24h"`)
	attempt("report-11:1", "complete", "")
	put("backlog-9", `"in": "0s"`)
	h.await("schedule history --topic mails --id backlog-9", "waits for a worker")
	h.expect(0, "schedule cancel --topic mails --id backlog-9", "")
	put("offer-10", `"in": "1h"`)
	put("offer-10", `"in": "2h"`)
	h.expect(0, "schedule move --topic mails --id offer-10 --in 3h", "")
	h.expect(0, "schedule cancel --topic mails --id offer-10", "")
}

// check waits for a complete answer for each ID, which must have its fate, and the same times and offsets as the first.
func (h *historian) check(when string) {
	h.t.Helper()
	for id, want := range idFates {
		var answer httpapi.History
		noError(h.t, harness.Eventually(testenv.Patience, func() error {
			out, err := h.command("schedule history --topic mails -o json --id " + id).Output()
			if err != nil {
				return fmt.Errorf("%s, %s: %w: %s", when, id, err, out)
			}
			return json.Unmarshal(out, &answer)
		}))
		if got := historyOutline(answer.Topics); got != want {
			h.t.Fatalf("%s, the history of %s is %q, want %q", when, id, got, want)
		}
		answer.Topics[0].SinceMs = 0 // It advances with the clock.
		if h.known[id] == nil {
			h.known[id] = answer.Topics
		} else if !reflect.DeepEqual(answer.Topics, h.known[id]) {
			h.t.Errorf("%s, the history of %s is\n%+v\nbut it was\n%+v", when, id, answer.Topics, h.known[id])
		}
	}
}

func historyOutline(topics []httpapi.TopicHistory) string {
	var words []string
	for _, t := range topics {
		words = append(words, t.Fate+":")
		for _, e := range t.Events {
			words = append(words, e.Type)
		}
		for _, q := range t.Queues {
			for _, j := range q.Jobs {
				words = append(words, "|")
				for _, f := range j.Failures {
					words = append(words, fmt.Sprintf("%d %s,", f.Attempt, f.Reason))
				}
				words = append(words, j.State)
			}
		}
	}
	return strings.Join(words, " ")
}
