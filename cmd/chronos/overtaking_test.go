package main

import (
	"errors"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestProducerThatOvertakesItsOwnJobIsReported(t *testing.T) {
	testenv.Slow(t)
	s := newQueueSessionIn(t, t.TempDir()) // The manual's team has no transactional IDs.
	for _, name := range []string{"outbox", "paused", "repaired", "resumed"} {
		s.expect("queue create " + name + " --ordered --partitions 1")
	}
	s.expect("queue create unordered --partitions 1")
	post := func(paths ...string) {
		for _, path := range paths {
			s.await("POST /v1/topics/"+path, "200 ")
		}
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(s.server.kafka), kgo.ClientID("connector"), kgo.TransactionalID("t"))
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	commit := func(topic string, headers ...[]kgo.RecordHeader) {
		err := client.BeginTransaction()
		for _, h := range headers {
			r := &kgo.Record{Topic: topic, Key: []byte("ann"), Headers: h}
			err = errors.Join(err, client.ProduceSync(t.Context(), r).FirstErr())
		}
		if err := errors.Join(err, client.EndTransaction(t.Context(), kgo.TryCommit)); err != nil {
			t.Fatal(err)
		}
	}
	named := []kgo.RecordHeader{{Key: "chronos-schedule-id", Value: []byte("open")}}
	waiting := []kgo.RecordHeader{{Key: "chronos-schedule-delay", Value: []byte("0")}}
	commit("unordered", named, nil)
	commit("repaired", nil, named, waiting)
	commit("repaired", nil, named)
	const open, deposit = `/records {"key":"ann","value":"open","schedule":{"id":"a","in":"0s"}}`,
		`/records {"key":"ann","value":"deposit"}`
	post("resumed/pause", "resumed"+open, "resumed/resume")
	s.await("GET /v1/topics/resumed/records", `"open"`)
	post("resumed/pause", "resumed"+deposit, "paused/pause", "paused"+open, "paused"+deposit)
	commit("outbox", named, nil)

	s.await("GET /health/details", "in topic outbox")
	health := s.call("GET /health/details")
	for _, want := range []string{"share_overtaken_jobs", "connector", "in topic paused", "chronos-schedule-delay=0"} {
		if !strings.Contains(health, want) || strings.Count(health, "sent a plain record") != 2 {
			t.Errorf("want %s, and two cases, in %s", want, health)
		}
	}
	code, out, _ := run(t, command(t, "doctor", "--http", s.server.http))
	if code != 0 || !strings.Contains(out, "note: jobs of an ordered queue") || !strings.Contains(out, "connector") {
		t.Errorf("doctor exits with %d, and prints:\n%s", code, out)
	}
}
