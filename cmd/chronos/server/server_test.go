package server_test

import (
	"context"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// start runs a server on the test's own listeners, and connects a client to it.
func start(t *testing.T, o server.Options) (*server.Server, *kgo.Client) {
	t.Helper()
	kafka, kafkaErr := net.Listen("tcp", "127.0.0.1:0")
	web, webErr := net.Listen("tcp", "127.0.0.1:0")
	if err := errors.Join(kafkaErr, webErr); err != nil {
		t.Fatal(err)
	}
	isDev := o.Config.Dev
	o.Config, o.KafkaListener, o.HTTPListener = config.Default(), kafka, web
	o.Config.DataDir, o.Config.JournalBytes, o.Config.Dev = t.TempDir(), 16<<20, isDev
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel() // The server must outlive the context of Start.
	s, err := server.Start(ctx, o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	if s.KafkaAddr() != kafka.Addr() || s.HTTPAddr() != web.Addr() {
		t.Fatalf("the server ignores the given listeners: %v, %v", s.KafkaAddr(), s.HTTPAddr())
	}
	client, err := kgo.NewClient(kgo.SeedBrokers(kafka.Addr().String()), kgo.AllowAutoTopicCreation(),
		kgo.DefaultProduceTopic("orders"), kgo.ConsumeTopics("orders"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)
	return s, client
}

func TestTwoServersInOneProcessFailIndependently(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	produceAndFetch := func(client *kgo.Client, value string) {
		t.Helper()
		err := client.ProduceSync(ctx, kgo.StringRecord(value)).FirstErr()
		if got := client.PollFetches(ctx).Records(); err != nil || len(got) != 1 || string(got[0].Value) != value {
			t.Fatalf("produced %q with error %v, fetched %v", value, err, got)
		}
	}
	disk, failed := vfs.NewFaulty(vfs.OS()), make(chan error, 1)
	faulty, faultyClient := start(t, server.Options{FS: disk, OnFailure: func(err error) { failed <- err }})
	healthy, healthyClient := start(t, server.Options{})
	produceAndFetch(faultyClient, "a")
	produceAndFetch(healthyClient, "b")

	disk.Add(vfs.Fault{Op: vfs.OpAny, Err: syscall.EIO})
	faultyClient.Produce(ctx, kgo.StringRecord("lost"), nil)
	select {
	case err := <-failed:
		if !errors.Is(err, syscall.EIO) || !strings.HasPrefix(err.Error(), "data directory /") {
			t.Errorf("OnFailure received %v", err)
		}
	case <-ctx.Done():
		t.Fatal("OnFailure was not called")
	}
	_ = faulty.Close() // It cannot flush to the failed disk.

	produceAndFetch(healthyClient, "c")
	if err := healthy.Close(); err != nil {
		t.Error(err)
	}
	<-healthy.Done()
}
