package main

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// A queue whose group has another name is ordered from its creation on, too.
func TestAPlainJobFollowsTheHeldJobOfItsKey(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	s := newQueueSessionIn(t, t.TempDir()) // The manual's team has no transactional IDs.
	client, err := kgo.NewClient(kgo.SeedBrokers(s.server.kafka), kgo.TransactionalID("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	for topic, group := range map[string]string{"accounts": "accounts", "outbox": "bank"} {
		s.expect("queue create " + topic + " --ordered --group " + group)
		err := client.BeginTransaction()
		for value, headers := range [][]kgo.RecordHeader{{{Key: "chronos-schedule-id", Value: []byte("open")}}, nil} {
			r := &kgo.Record{Topic: topic, Key: []byte("ann"), Value: fmt.Append(nil, value), Headers: headers}
			err = errors.Join(err, client.ProduceSync(t.Context(), r).FirstErr())
		}
		if err := errors.Join(err, client.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{
			"/pause", `/records {"key":"ann","value":"2","schedule":{"id":"a"}}`,
			`/records {"key":"ann","value":"3"}`, "/resume",
		} {
			s.await("POST /v1/topics/"+topic+path, "200 ")
		}
		work := command(t, "queue", "work", topic, "--group", group, "--bootstrap", s.server.kafka, "-n", "4", "--", "cat")
		if code, out, stderr := run(t, work); code != 0 || strings.Join(strings.Fields(out), "") != "0123" {
			t.Errorf("the worker of %s exits with %d, and prints %q and %q", topic, code, out, stderr)
		}
	}
}
