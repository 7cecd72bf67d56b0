package shareclients

import (
	"context"
	"encoding/binary"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// The client closes its idle connection after 30 to 60 s, because it has already fetched the next job.
func TestALongJobOutlastsTheConnectionOfADefaultClient(t *testing.T) {
	needAll(t)
	harness.Parallel(t)
	q := newKeyedQueue(t, harness.Start(t, harness.Options{Args: serverFlags}), "exports", "--partitions", "1")
	q.fill(2, func(int) string { return "" })
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	closed, results := make(chan struct{}, 1), make(chan error, 2)
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, addr)
		return &fetchConn{Conn: conn, closed: closed}, err
	}
	cl := q.client(kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareMaxRecords(1),
		kgo.ShareMaxRecordsStrict(), kgo.Dialer(dial), kgo.ShareAckCallback(func(_ *kgo.Client, all kgo.ShareAckResults) {
			for _, r := range all {
				results <- r.Err
			}
		}))
	defer cl.Close()
	for i := range 2 {
		jobs := cl.PollFetches(ctx).Records()
		if len(jobs) != 1 || jobs[0].DeliveryCount() != 1 {
			t.Fatalf("poll %d gets %+v", i, jobs)
		}
		if i == 0 {
			select {
			case <-closed:
				time.Sleep(time.Second) // The job goes on, so the server sees the end of the connection first.
			case <-ctx.Done():
				t.Fatal("the client has kept its connection")
			}
		}
		jobs[0].Ack(kgo.AckAccept)
		if err := cl.FlushAcks(ctx); err != nil {
			t.Fatal(err)
		}
		if err := <-results; err != nil {
			t.Fatalf("accept job %d: %v", i, err)
		}
	}
}

// fetchConn reports its end if it has carried a ShareFetch.
type fetchConn struct {
	net.Conn
	hasFetched atomic.Bool
	closed     chan<- struct{}
}

func (c *fetchConn) Write(request []byte) (int, error) {
	if kmsg.Key(binary.BigEndian.Uint16(request[4:])) == kmsg.ShareFetch {
		c.hasFetched.Store(true)
	}
	return c.Conn.Write(request)
}

func (c *fetchConn) Close() error {
	err := c.Conn.Close()
	if c.hasFetched.Load() {
		select {
		case c.closed <- struct{}{}:
		default:
		}
	}
	return err
}

// The first worker sends nothing but heartbeats while it holds the job. That outlasts both its lock and the server's
// patience with an idle connection. The second worker gets the job only at the time limit.
func TestAMemberHoldsItsJobUntilTheTimeLimit(t *testing.T) {
	needAll(t)
	harness.Parallel(t)
	const limit = 6 * time.Second
	s := harness.Start(t, harness.Options{Args: append([]string{"--connections-max-idle", "2s"}, serverFlags...)})
	q := newKeyedQueue(t, s, "exports", "--lock", "2s", "--backoff", "0", "--timeout", limit.String())
	q.fill(1, func(int) string { return "" })
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	take := func(attempt int32) {
		cl := q.client(kgo.ShareGroup(q.name), kgo.ConsumeTopics(q.name), kgo.ShareMaxRecords(1),
			kgo.ShareMaxRecordsStrict(), kgo.FetchMaxWait(100*time.Millisecond))
		t.Cleanup(cl.Close)
		if jobs := cl.PollFetches(ctx).Records(); len(jobs) != 1 || jobs[0].DeliveryCount() != attempt {
			t.Fatalf("the worker for attempt %d gets %+v", attempt, jobs)
		}
	}
	began := time.Now()
	take(1)
	take(2)
	if held := time.Since(began); held < limit {
		t.Errorf("the first worker has lost the job after %v", held)
	}
}
