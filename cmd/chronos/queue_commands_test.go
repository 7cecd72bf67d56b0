package main

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// call sends a request to the HTTP API, and returns the status and the body.
func (s queueSession) call(line string) string {
	s.T.Helper()
	method, rest, _ := strings.Cut(line, " ")
	path, body, _ := strings.Cut(rest, " ")
	r, err := http.NewRequestWithContext(s.T.Context(), method, "http://"+s.server.http+path, strings.NewReader(body))
	if err != nil {
		s.T.Fatal(err)
	}
	r.Header.Set("Content-Type", "application/json")
	if strings.HasPrefix(path, "/health") { // A team may not read the details.
		r.SetBasicAuth("admin", teamPassword)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		s.T.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		s.T.Fatal(err)
	}
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

// record adds requests and their responses to the transcript.
func (s queueSession) record(lines ...string) {
	s.T.Helper()
	for _, line := range lines {
		fmt.Fprintf(&s.Text, "> %s\n%s\n", line, s.call(line))
	}
}

func (s queueSession) await(line, want string) {
	s.T.Helper()
	poll, end := time.Tick(20*time.Millisecond), time.Now().Add(testenv.Patience)
	for got := s.call(line); !strings.Contains(got, want); got = s.call(line) {
		if (<-poll).After(end) {
			s.T.Fatalf("%s: want %s in %s", line, want, got)
		}
	}
}

// enqueue produces one job for each key, with the key as its value.
func (s queueSession) enqueue(topic string, keys []string, opts ...kgo.Opt) {
	s.T.Helper()
	var records []*kgo.Record
	for _, key := range keys {
		records = append(records, &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(key)})
	}
	if err := groupClient(s.T, s.Addr, opts...).ProduceSync(s.T.Context(), records...).FirstErr(); err != nil {
		s.T.Fatal(err)
	}
}

func numbered(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint("account-", i))
	}
	return keys
}

func TestQueueCommands(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue list", "queue create mails --partitions 1 --backoff 1h")
	s.Text.Reset()
	s.enqueue("mails", []string{"1", "2", "2", "65", "65", "65"})
	s.call(`POST /v1/topics/mails/records {"key":"3","value":"3","schedule":{"in":"0s","id":"invoice-7"}}`)
	s.await("GET /v1/shares/mails", `"lag":7`)
	s.expect("queue work mails --count 7 -- sh -c exit${IFS}$(cat)")
	s.await("GET /v1/shares/mails", `"dead_lettered":3`)
	s.enqueue("mails", []string{"new", "x" + strings.Repeat("ä", 200)})
	s.call(`POST /v1/topics/mails/records {"value":"later","schedule":{"in":"1h"}}`)
	s.Text.Reset()
	s.expect(
		"queue list", "queue describe mails", "queue jobs mails --state Dead,ready --values",
		"queue jobs mails --failure STATUS --state dead -n 1", "queue jobs mails --id unknown",
		"queue retry mails --failure 2 --dry-run", "queue retry mails --failure 2", "queue retry mails --failure 2",
		"queue retry mails 0 0", "queue retry mails 0 3", "queue jobs mails --state ready -p 0",
		"!queue drop mails --id invoice-7", "queue drop mails --id invoice-7 -y -o json",
		"queue drop mails --key 65 --dry-run", "queue drop mails --state dead -p 0 --offset 4 --yes",
		"queue redrive mails --failure 65 --dry-run", "queue redrive mails --id unknown", "queue drop mails 0 7",
		"queue pause mails", "queue list -o json", "queue resume mails",
		"queue purge mails --dry-run", "!queue purge mails", "queue purge mails -y", "queue list",
		"queue purge mails --dead -y", "queue jobs mails",
		"!queue jobs", "!queue jobs a b", "!queue jobs nothing", "!queue job mails 0", "!queue job mails 0 x",
		"!queue drop mails", "!queue drop mails 0 1 --key k", "!queue retry mails --state dead",
		"!queue drop mails --state gone -y", "!queue drop mails --failure= -y", "!queue work mails cat",
		"!queue push mails", "!queue purge nothing -y", "!queue purge mails --topic= -y",
	)
	s.record(
		`POST /v1/shares/mails/jobs/drop {}`, `POST /v1/shares/mails/jobs/drop {"all":true,"id":null}`,
		`POST /v1/shares/mails/jobs/drop {"state":[]}`, `POST /v1/shares/mails/jobs/drop {"all":true,"cursor":"x"}`,
		`POST /v1/shares/mails/jobs/drop {"topic":"nothing"}`,
	)
	s.golden("queue_commands.txt")
}

// The steps of a purge go through a backlog that is larger than one step, and that keeps growing.
func TestPurgeEndsAndSparesOtherQueues(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create a --partitions 1", "queue create b --group a", "queue create a --group other")
	s.enqueue("a", numbered(15_000))
	s.enqueue("b", numbered(5))
	var step httpapi.JobsChanged
	drop := func() {
		response := s.call(`POST /v1/shares/a/jobs/drop {"topic":"a","cursor":"` + step.NextCursor + `"}`)
		if step = (httpapi.JobsChanged{}); json.Unmarshal([]byte(strings.TrimPrefix(response, "200 ")), &step) != nil {
			t.Fatal(response)
		}
	}
	drop()
	s.enqueue("a", numbered(7))
	drop()
	if step != (httpapi.JobsChanged{Matched: 5000, Changed: 5000}) {
		t.Errorf("the second step is %+v", step)
	}
	s.Text.Reset()
	s.expect("queue purge a -y", "queue purge b --group a --dry-run", "queue list")
	s.golden("queue_purge.txt")
}

func TestQueueDelete(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create plain --attempts 3", "queue create read", "group reset audit --topic read --to-earliest",
		"queue create shared", "queue create shared --group second", "queue create urgent --group second",
		"topic create stranger", "queue create jobs --group stranger", "queue create busy")
	s.produce("plain", 2)
	groupClient(t, s.Addr, kgo.ShareGroup("busy"), kgo.ConsumeTopics("busy"))
	s.await("GET /v1/shares/busy", "member_id")
	s.Text.Reset()
	s.expect(
		"queue delete plain --dry-run", "!queue delete plain", "queue delete plain -y", "!queue delete plain -y",
		"queue delete read -y", "queue delete shared -y -o json", "queue delete urgent --group second -y",
		"!queue delete stranger -y", "!queue delete audit -y", "!queue delete busy -y",
		"topic delete jobs", "queue delete stranger -y", "topic list", "group list",
	)
	s.golden("queue_delete.txt")
	s.expect("queue create plain --attempts 4") // The old configs would conflict.
}

func TestQueueOverHTTP(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create typed --attempts 4 --backoff 10s --ordered --rate 5/s --partitions 6 -o json")
	typed := strings.Split(s.Text.String(), "\n")[1]
	const create = `POST /v1/queues {"name":"sent","attempts":4,"backoff":"10s","ordered":true,"rate":"5/s",` +
		`"partitions":6`
	s.await(create+`,"dry_run":true}`, `200 {"dry_run":true`)
	if got := s.call(create + "}"); got != "200 "+strings.ReplaceAll(typed, "typed", "sent")+"\n" {
		t.Errorf("the route responds with\n%s\nbut the command prints\n%s", got, typed)
	}
	s.wantStart("sent", 6, 0)
	if got := s.call(create + "}"); strings.Count(got, `"action":"none"`) != 3 {
		t.Errorf("the repetition responds with %s", got)
	}
	s.expect("group reset readers --topic sent --to-earliest")
	s.Text.Reset()
	for _, fields := range []string{
		`"name":"sent","attempts":5,"partitions":1`, ``, `"name":7`, `"name":"a/b"`, `"name":"q","group":"readers"`,
		`"name":"q","backoff":5`, `"name":"q","backoff":"1m","backoff_max":"10s"`, `"name":"q","ordered":"yes"`,
		`"name":"q","dry_run":null`, `"name":"q","partitions":[1]`, `"name":"q","replicas":3`,
	} {
		s.record("POST /v1/queues {" + fields + "}")
	}
	s.await(`POST /v1/queues {"name":"q","backoff-max":"1h"}`, "unknown field")
	s.expect("topic list")
	s.golden("queue_http.txt")
}

func TestClientThatBreaksTheOrderIsReported(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mixed --ordered --partitions 6", "queue create alike --ordered --partitions 6",
		"queue create unordered")
	librdkafka := []kgo.Opt{kgo.ClientID("rdkafka"), kgo.RecordPartitioner(kgo.StickyKeyPartitioner(
		func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }))}
	s.enqueue("alike", numbered(100), librdkafka...)
	s.enqueue("alike", numbered(100), append(librdkafka, kgo.ClientID("another"))...)
	var records []string
	for _, key := range numbered(20) {
		records = append(records, `{"key":"`+key+`","value":"deposit"}`)
	}
	for _, topic := range []string{"unordered", "mixed"} {
		s.enqueue(topic, numbered(20), librdkafka...)
		s.await("POST /v1/topics/"+topic+`/records {"records":[`+strings.Join(records, ",")+`]}`, "200 ")
	}
	s.await("GET /health/details", "share_key_order")
	health := s.call("GET /health/details")
	s.server.stop(t, syscall.SIGTERM)
	_, logged, _ := strings.Cut(s.server.stderr.String(), "producers put a key")
	logged, _, _ = strings.Cut(logged, "\n")
	for _, text := range []string{health, logged} {
		for _, want := range []string{"mixed", "rdkafka", "User:ANONYMOUS", "CRC-32", "partitioner=murmur2_random"} {
			if !strings.Contains(text, want) || strings.Contains(text, "alike") || strings.Contains(text, "unordered") {
				t.Errorf("want %s, and no other queue, in %s", want, text)
			}
		}
	}
}
