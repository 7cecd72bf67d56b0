package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	reconnectClients = 1500
	// reconnectBackoff is the pause after a failed login: the default retry.backoff.ms of Java.
	reconnectBackoff = 100 * time.Millisecond
	metricReconnect  = "last client"
)

func (b *bench) reconnectRow() row {
	return row{
		name: fmt.Sprintf("reconnect %d clients", reconnectClients), run: b.runReconnect,
		fresh: true, with: []string{kafkaName},
		goals: []goal{relative(metricReconnect, 1, kafkaName)},
	}
}

// runReconnect restarts the server, and then connects all clients at once. The clock starts when
// the server is ready, so the time that Kafka needs to start does not count against it.
func (b *bench) runReconnect(ctx context.Context, t *target) error {
	var clients []*kgo.Client
	defer func() {
		for _, cl := range clients {
			cl.Close()
		}
	}()
	login := &sharedSCRAM{user: t.security.user}
	for range reconnectClients {
		cl, err := kgo.NewClient(kgo.SeedBrokers(t.addr),
			kgo.DialTLSConfig(t.security.tls), kgo.SASL(login))
		if err != nil {
			return fmt.Errorf("create a client: %w", err)
		}
		clients = append(clients, cl)
	}
	if err := errors.Join(t.Stop(), t.start()); err != nil {
		return err
	}
	before, err := t.procUsage()
	if err != nil {
		return err
	}
	began, took, failures := time.Now(), make([]time.Duration, len(clients)), make([]int, len(clients))
	var logins sync.WaitGroup
	for i, cl := range clients {
		// The goroutine ends with its login or with ctx.
		logins.Go(func() {
			for cl.Ping(ctx) != nil && wait(ctx, reconnectBackoff) == nil {
				failures[i]++
			}
			took[i] = time.Since(began)
		})
	}
	logins.Wait()
	after, err := t.procUsage()
	slices.Sort(took)
	b.recordTime(metricReconnect, took[len(took)-1])
	b.recordTime("median client", took[len(took)/2])
	b.recordCount("most retries of a client", slices.Max(failures))
	b.recordCPU(after.minus(before), reconnectClients)
	b.recordUsage(after.minus(before))
	return errors.Join(err, ctx.Err())
}
