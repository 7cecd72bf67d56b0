package server

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log"
)

// startDevWithJob starts a server with --dev and schedules an hourly record.
func startDevWithJob(t *testing.T, mode string) *Server {
	t.Helper()
	c := config.Default()
	c.Dev, c.KafkaAddr, c.HTTPAddr, c.JournalBytes = true, "127.0.0.1:0", "127.0.0.1:0", 16<<20
	c.FsyncMode, c.FsyncInterval = mode, time.Hour
	s, err := Start(t.Context(), Options{Config: c})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	client, err := kgo.NewClient(kgo.SeedBrokers(s.KafkaAddr().String()), kgo.AllowAutoTopicCreation())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	job := &kgo.Record{Topic: "jobs", Headers: []kgo.RecordHeader{
		{Key: "chronos-schedule-id", Value: []byte("job")}, {Key: "chronos-schedule-every", Value: []byte("1h")},
	}}
	if err := client.ProduceSync(t.Context(), job).FirstErr(); err != nil || !s.AwaitCoordinators(t.Context()) {
		t.Fatal(err)
	}
	return s
}

func TestAdvanceEndsAtItsLimitOfStops(t *testing.T) {
	s := startDevWithJob(t, "batch")
	s.dev.stopsMax = 5
	err := s.Advance(t.Context(), 24*time.Hour)
	if err == nil || !strings.Contains(err.Error(), "of 1d: one advance stops at no more than 5 due times") {
		t.Errorf("the error is %v", err)
	}
	if got := s.Advanced().Round(time.Hour); got != 5*time.Hour {
		t.Errorf("the clock has advanced by %v, want 5h", got)
	}
	if err := s.Advance(t.Context(), 4*time.Hour); err != nil {
		t.Errorf("the next advance failed: %v", err)
	}
}

// TestAdvanceNamesThePartitionThatHoldsItUp stalls a schedule through a long --fsync-interval.
func TestAdvanceNamesThePartitionThatHoldsItUp(t *testing.T) {
	s := startDevWithJob(t, log.Periodic.String())
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	err := s.Advance(ctx, 24*time.Hour)
	if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "partition jobs-0") {
		t.Errorf("the error is %v", err)
	}
}
