package integration

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// copier reads a topic and writes it to another one, with its offsets in the same transactions.
type copier struct {
	addr, from, to string
	recordsMax     int // maximum records per transaction
	opts           []kgo.Opt
	session        *kgo.GroupTransactSession
	rounds         int
}

// round copies the available records, up to recordsMax, in one transaction and returns how many it
// read. Every third round aborts.
func (c *copier) round(ctx context.Context) (int, error) {
	if c.session == nil {
		session, err := kgo.NewGroupTransactSession(append([]kgo.Opt{
			kgo.SeedBrokers(c.addr), kgo.TransactionalID(c.to), kgo.DefaultProduceTopic(c.to),
			kgo.ConsumerGroup(c.to), kgo.ConsumeTopics(c.from),
			kgo.FetchIsolationLevel(kgo.ReadCommitted()),
			kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
			kgo.MetadataMinAge(clientRetry),
			kgo.RetryBackoffFn(func(int) time.Duration { return clientRetry }),
		}, c.opts...)...)
		if err != nil {
			return 0, err
		}
		c.session = session
		// A transaction that an earlier session left open blocks the offset fetch. Initializing the
		// producer ID aborts it. franz-go by itself would do that only at the first record.
		if _, _, err := session.Client().ProducerID(ctx); err != nil {
			return 0, err
		}
	}
	c.rounds++
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	records := c.session.PollRecords(wait, c.recordsMax).Records()
	if len(records) == 0 {
		return 0, nil
	}
	if err := c.session.Begin(); err != nil {
		return len(records), err
	}
	copies := make([]*kgo.Record, len(records))
	for i, r := range records {
		copies[i] = &kgo.Record{Key: r.Key, Value: r.Value}
	}
	// Produce synchronously, so that the records of an aborted transaction also reach the log.
	sent := c.session.ProduceSync(ctx, copies...).FirstErr()
	_, err := c.session.End(ctx, kgo.TransactionEndTry(sent == nil && c.rounds%3 != 0))
	return len(records), errors.Join(sent, err)
}

func (c *copier) close() {
	if c.session != nil {
		c.session.Close()
		c.session = nil
	}
}

// TestGroupCopiesExactlyOnce copies a topic in transactions that include the consumer offsets. Some
// abort, and the server is killed in between. Each record must arrive exactly once. Clients up to
// 3.9 add the group to the transaction with a separate request, and keep their producer epoch.
func TestGroupCopiesExactlyOnce(t *testing.T) {
	harness.Parallel(t)
	for name, opts := range map[string][]kgo.Opt{
		"new": {kgo.MaxVersions(kversion.Stable())}, "3.9": {kgo.MaxVersions(kversion.V3_9_0())},
		"server side": serverSide(),
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			copyOnce(t, opts)
		})
	}
}

func copyOnce(t *testing.T, opts []kgo.Opt) {
	const count, kills = 500, 2
	s, ctx := harness.Start(t, harness.Options{}), testContext(t)
	c := &copier{
		addr: s.Addr(), from: createTopic(t, s.Addr(), 2), to: topicName(t) + "-copy", recordsMax: 25,
		// A member that cannot leave while the server is down blocks its successor for one session
		// timeout.
		opts: append(opts, kgo.SessionTimeout(6*time.Second)),
	}
	defer c.close()
	createNamedTopic(t, s.Addr(), c.to, 1)
	cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(c.from))
	produceSync(t, cl, numbered(count)...)
	admin, read := kadm.NewClient(cl), 0
	for killed := 0; ; {
		n, err := c.round(ctx)
		if ctx.Err() != nil {
			t.Fatalf("after %d records: %v", read, err)
		}
		if err != nil { // The next session fences this one.
			c.close()
		}
		read += n
		if killed < kills && read > (killed+1)*count/(kills+1) {
			s.Restart()
			killed++
		}
		if n > 0 || err != nil {
			continue
		}
		committed, err := admin.FetchOffsets(kadm.RequireStable(ctx), c.to)
		if err != nil { // The connection may date from before the kill.
			continue
		}
		done := int64(0)
		committed.Each(func(o kadm.OffsetResponse) { done += max(o.At, 0) })
		if done == count {
			break
		}
	}
	produceSync(t, newClient(t, s.Addr(), kgo.DefaultProduceTopic(c.to)), &kgo.Record{Value: []byte("end")})
	out := newClient(t, s.Addr(), kgo.ConsumeTopics(c.to), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	seen := map[string]int{}
	for seen["end"] == 0 {
		for _, r := range poll(ctx, t, out, 1) {
			seen[string(r.Value)]++
		}
	}
	for i := range count {
		if n := seen[numberedValue(i)]; n != 1 {
			t.Fatalf("record %d arrived %d times", i, n)
		}
	}
	if len(seen) != count+1 {
		t.Errorf("%d different records arrived", len(seen))
	}
}
