package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// postTo sends a request to a path below /v1. headers are pairs of a name and a value.
func postTo(t *testing.T, s *harness.Server, path, body string, headers ...string) posted {
	t.Helper()
	r, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+s.HTTPAddr()+"/v1/"+path, strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return posted{status: response.StatusCode, text: string(text)}
}

// withoutWarnings is the end of a response that has only receipts.
const withoutWarnings = "}]}"

func TestHTTPEnqueueKeepsItsTrace(t *testing.T) {
	harness.Parallel(t)
	const first = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	const second = "00-1af7651916cd43dd8448eb211c80319c-17ad6b7169203331-01"
	s := harness.Start(t, harness.Options{})
	createNamedTopic(t, s.Addr(), "traced", 1, "max.message.bytes", "1000")
	traced := []string{"traceparent", first, "tracestate", "a=1", "tracestate", "b=2"}
	const kept = "traceparent=" + first + " tracestate=a=1,b=2 "
	cases := []struct {
		body    string
		headers []string
		want    string
	}{
		{`{"value":"v","idempotency_key":"once"}`, traced, kept},
		{`{"records":[{"value":"v","schedule":{"in":"0s","id":"a"}}]}`, traced, kept},
		{`{"value":"v","headers":{"traceparent":"own"}}`, traced, "traceparent=own "},
		{`{"value":"` + strings.Repeat("v", 920) + `"}`, traced, ""},
		{`{"value":"v"}`, []string{"traceparent", "invalid", "tracestate", "a=1"}, ""},
		{`{"value":"v"}`, []string{"traceparent", first, "traceparent", second}, ""},
		{`{"value":"v"}`, []string{"traceparent", first, "tracestate", "?"}, "traceparent=" + first + " "},
	}
	const path, cron = "topics/traced/records", `{"value":"v","schedule":{"id":"cron","cron":"0 0 29 2 *"}}`
	for _, c := range cases {
		postTo(t, s, path, c.body, c.headers...).want(t, 200, withoutWarnings)
	}
	postTo(t, s, path, cases[0].body, "traceparent", second).want(t, 200, `"duplicate":true`)
	postTo(t, s, path, cron, traced...).want(t, 200, "due_ms")
	postTo(t, s, path, cron, "traceparent", second).want(t, 200, `"unchanged":true`)
	records := consumeAll(t, s.Addr(), "traced")
	if len(records) != len(cases) {
		t.Fatalf("the topic has %d records, want %d", len(records), len(cases))
	}
	for i, r := range records {
		got := ""
		for _, h := range r.Headers {
			if strings.HasPrefix(h.Key, "trace") {
				got += fmt.Sprintf("%s=%s ", h.Key, h.Value)
			}
		}
		if got != cases[i].want {
			t.Errorf("record %d has %q, want %q", i, got, cases[i].want)
		}
	}
}

func TestMisspelledQueueIsNoticed(t *testing.T) {
	harness.Parallel(t)
	s, w := harness.Start(t, harness.Options{}), newWorkstation(t)
	const job = `{"value":"v"}`
	postTo(t, s, "queues", `{"name":"mails"}`).want(t, 200, "")
	postTo(t, s, "queues/mails/records", job).want(t, 200, withoutWarnings)
	postTo(t, s, "queues/mials/records", job).want(t, 404, "check the queue's name")
	post(s, "mials", job).want(t, 200, "has created the topic mials")
	post(s, "mails", job).want(t, 200, withoutWarnings)

	put := "schedule put --value v --in 1h --bootstrap " + s.Addr() + " --topic "
	w.expect(0, put+"maills", `did you mean the queue "mails"?`)
	w.expect(0, "produce nails --bootstrap "+s.Addr(), `did you mean the queue "mails"?`)
	for _, topic := range []string{"mails", "maills", "orders"} {
		if strings.Contains(w.expect(0, put+topic, "accepted"), "warning") {
			t.Errorf("topic %s has got a warning", topic)
		}
	}
}

func TestKeyOfACancelledRecordIsWarnedOf(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), 3)
	const reminder, cancellation = `{"value":"v","schedule":{"in":"1h","id":"a"}}`, `{"schedule":{"cancel":"a"}}`
	post(s, topic, reminder, "first").want(t, 200, withoutWarnings)
	post(s, topic, cancellation).want(t, 200, withoutWarnings)
	post(s, topic, reminder, "first").want(t, 200, partition.DuplicateWarning)
	newWorkstation(t).expect(0, "schedule put --value v --in 1h --message-id first --bootstrap "+s.Addr()+
		" --topic "+topic, partition.DuplicateWarning)
	post(s, topic, `{"value":"plain"}`, "first").want(t, 200, `"duplicate":true`+withoutWarnings)
	post(s, topic, reminder, "second").want(t, 200, `"duplicate":false`+withoutWarnings)
	s.Stop()
	if strings.Count(s.Logs(), partition.DuplicateWarning) != 2 {
		t.Error("the log should have one warning for each protocol")
	}
}

func TestHiddenOffsetsAreLoggedOnce(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	conn := dial(t, s.Addr())
	for _, c := range [][2]string{{"overdue", "0"}, {"mixed", "1h"}, {"again", "1h"}} {
		createNamedTopic(t, s.Addr(), c[0], 1)
		produceRaw(t, conn, c[0], encode(t, harness.PlainBatch(time.Now().UnixMilli(),
			harness.Record("plain"), harness.Record("scheduled", headerDelay, c[1]))))
	}
	s.Stop()
	var notices []string
	for line := range strings.Lines(s.Logs()) {
		if strings.Contains(line, "has no offsets") {
			notices = append(notices, line)
		}
	}
	if len(notices) != 1 || !strings.Contains(notices[0], "mixed") {
		t.Errorf("the notices are %q", notices)
	}
}

func TestBatchWithIDsSaysWhyItNeedsOtherLeaders(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartSettledCluster(t, 3)
	postTo(t, c.Broker(1), "queues", `{"name":"thin","partitions":3,"replicas":1}`).want(t, 200, "")
	s := c.Broker(c.Leader("thin", 0))
	c.Broker(c.Leader("thin", 1)).Kill()
	const job, why = `{"value":"v","partition":0}`, "needs a leader for every partition of topic thin"
	post(s, "thin", job).want(t, 200, withoutWarnings)
	post(s, "thin", job, "key").want(t, 503, why)
	produceRaw(t, dial(t, s.Addr()), "thin", encode(t, harness.PlainBatch(time.Now().UnixMilli(),
		harness.Record("v", "chronos-message-id", "key"))))
	await(t, "the reason in the log", func() (string, bool) { return "", strings.Contains(s.Logs(), why) })
}
