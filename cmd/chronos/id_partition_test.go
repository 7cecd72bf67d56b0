package main

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// doors returns a function for each interface that sends a record without a key to the topic jobs.
// when is "in" or "every". The result is what the user sees.
func (s queueSession) doors() map[string]func(id, value, when string) string {
	output := func(err error) string {
		if err != nil {
			s.T.Fatal(err, s.Text.String())
		}
		defer s.Text.Reset()
		return s.Text.String()
	}
	header := map[string]string{"in": "delay", "every": "every"}
	return map[string]func(id, value, when string) string{
		"http": func(id, value, when string) string {
			return s.call(fmt.Sprintf(`POST /v1/topics/jobs/records {"value":%q,"idempotency_key":%q,"schedule":{"id":%q,%q:"1h"}}`,
				value, id+value, id, when))
		},
		"put": func(id, value, when string) string {
			return output(s.Run(schedule.New(s.Clock), "put", "-t", "jobs", "--id", id, "--value", value, "--"+when, "1h"))
		},
		"produce": func(id, value, when string) string {
			produce := commands.NewProduce(s.Clock)
			produce.SetIn(strings.NewReader(value))
			return output(s.Run(produce, "jobs", "-H", "chronos-schedule-id="+id, "-H", "chronos-schedule-"+header[when]+"=1h"))
		},
	}
}

func (s queueSession) partitionOfID(id string) int32 {
	s.T.Helper()
	var page httpapi.Page
	_, body, _ := strings.Cut(s.call("GET /v1/schedules?topic=jobs&id="+id), " ")
	if err := json.Unmarshal([]byte(body), &page); err != nil || len(page.Schedules) != 1 {
		s.T.Fatal(err, body)
	}
	return page.Schedules[0].Partition
}

func TestScheduleIDChoosesThePartition(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("topic create jobs --partitions 7")
	java := kgo.StickyKeyPartitioner(nil).ForTopic("")
	for door, send := range s.doors() {
		for _, id := range []string{door + "-a", door + "-b", door + "-c"} {
			want := int32(java.Partition(&kgo.Record{Key: []byte(id)}, 7))
			if said := send(id, "1", "in"); s.partitionOfID(id) != want {
				t.Errorf("%s is not in partition %d: %s", id, want, said)
			}
			s.await(`POST /v1/topics/jobs/records {"schedule":{"cancel":"`+id+`"}}`, fmt.Sprint(`"partition":`, want))
			elsewhere := (want + 1) % 7
			s.await(fmt.Sprintf(`POST /v1/topics/jobs/records {"value":"","partition":%d,"schedule":{"id":%q,"every":"1h"}}`,
				elsewhere, id), "200 ")
			if said := send(id, "2", "every"); s.partitionOfID(id) != elsewhere {
				t.Errorf("the recurring record %s has left partition %d: %s", id, elsewhere, said)
			}
			// The client library of produce does not pass on the warnings of a response.
			if said := send(id, "3", "in"); door != "produce" && !strings.Contains(said, "schedule trigger") {
				t.Errorf("%s has ended without a warning: %s", id, said)
			}
		}
	}
	s.server.stop(t, syscall.SIGTERM)
	for _, want := range []string{"HTTP request accepted with a warning", "schedule trigger", "chronos-produce"} {
		if !strings.Contains(s.server.stderr.String(), want) {
			t.Errorf("the log lacks %q:\n%s", want, s.server.stderr.String())
		}
	}
}

func TestADeclarationWithoutAnEffectSaysSo(t *testing.T) {
	t.Parallel()
	const post = `POST /v1/topics/jobs/records {"value":"v","schedule":{"id":"pay","every":"1h","count":1}}`
	s := newQueueSession(t)
	put := func(want string) {
		t.Helper()
		defer s.Text.Reset()
		err := s.Run(schedule.New(s.Clock), strings.Fields("put -t jobs --id pay --value v --every 1h -n 1")...)
		if err != nil || !strings.Contains(s.Text.String(), want) {
			t.Errorf("put prints %s (%v), want %q", s.Text.String(), err, want)
		}
	}
	s.expect("topic create jobs --partitions 3")
	s.await(post, "200 ")
	s.await(post, `"unchanged":true`)
	put("none, because the same record is pending")
	s.call(`POST /v1/schedules/move {"topic":"jobs","id":"pay","in":"0s"}`)
	s.await("GET /v1/schedules/ended?topic=jobs&id=pay", `"count":1,"runs":1`)
	s.await(post, `"unchanged":true}],"warnings":["the recurring record \"pay\" has ended`)
	put("has ended, so this declaration has no effect")
	s.call(`POST /v1/schedules/cancel {"topic":"jobs","id":"pay"}`)
	if got := s.call(post); !strings.Contains(got, "due_ms") {
		t.Errorf("after a cancellation: %s", got)
	}
}

func TestClientThatBreaksAControlIsReported(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	byCRC := kgo.RecordPartitioner(kgo.StickyKeyPartitioner(
		func(key []byte, n int) int { return int(crc32.ChecksumIEEE(key) % uint32(n)) }))
	scatter := func(s queueSession, topic, value string, headers ...string) {
		client := groupClient(s.T, s.Addr, kgo.ClientID("odd"), kgo.RecordPartitioner(kgo.ManualPartitioner()))
		for partition := range int32(2) {
			r := &kgo.Record{Topic: topic, Partition: partition, Value: []byte(strings.Repeat(value, int(partition)+1))}
			for _, h := range headers {
				name, text, _ := strings.Cut(h, "=")
				r.Headers = append(r.Headers, kgo.RecordHeader{Key: "chronos-schedule-" + name, Value: []byte(text)})
			}
			if err := client.ProduceSync(s.T.Context(), r).FirstErr(); err != nil {
				s.T.Fatal(err)
			}
		}
	}
	for name, c := range map[string]struct {
		flags, want string
		breakIt     func(s queueSession)
	}{
		"limit": {"--key-concurrency 1 --partitions 6", "one key", func(s queueSession) {
			s.enqueue("jobs", numbered(20), byCRC, kgo.ClientID("odd"))
			s.enqueue("jobs", numbered(20))
		}},
		"unique": {"--unique --partitions 2", "one schedule ID", func(s queueSession) {
			scatter(s, "jobs", "", "id=a", "delay=0")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newQueueSession(t)
			s.expect("queue create jobs "+c.flags, "queue create harmless", "queue create unchanged --unique --partitions 2")
			scatter(s, "harmless", "x", "id=a", "delay=0")
			scatter(s, "harmless", "x", "id=b", "every=1h", "overlap=skip")
			scatter(s, "unchanged", "", "id=a", "every=1h", "overlap=skip")
			c.breakIt(s)
			s.await("GET /health/details", "in topic jobs")
			if got := s.call("GET /health/details"); !strings.Contains(got, c.want) || !strings.Contains(got, `\"odd\"`) ||
				strings.Contains(got, "harmless") || strings.Contains(got, "unchanged") {
				t.Errorf("the health is %s", got)
			}
		})
	}
}
