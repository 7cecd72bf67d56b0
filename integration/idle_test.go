package integration

import (
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestMeasuredIdleCostsNothing parks a thousand fetches and schedules one record an hour ahead. The server
// must use almost no CPU, and a plain record must still wake the fetches.
func TestMeasuredIdleCostsNothing(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("reads CPU time from /proc, which only Linux has")
	}
	const (
		fetches = 1000
		window  = 2 * time.Second
		allowed = 50 * time.Millisecond // the kernel counts in steps of 10 ms
	)
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), 1)
	writer := dial(t, s.Addr())
	mustProduceRaw(t, writer, topic, encode(t, harness.PlainBatch(time.Now().UnixMilli(),
		harness.Record("later", headerDelay, "1h"))))
	parked := make([]*harness.Conn, fetches)
	for i := range parked {
		parked[i] = dial(t, s.Addr())
		if err := parked[i].Send(harness.FetchRequest(topic, 0, 1<<20, testenv.Patience)); err != nil {
			t.Fatal(err)
		}
	}
	// The test cannot tell when all fetches are parked, because a later request on the same connection
	// would wait behind the fetch. It therefore tries several windows. A server that is still parking
	// fetches is idle in a later window, but a server that polls never is.
	used := cpuOver(t, s, window)
	for tries := 1; used > allowed && tries < 4; tries++ {
		used = cpuOver(t, s, window)
	}
	t.Logf("%s of CPU in %s with %d parked fetches", used, window, fetches)
	if used > allowed {
		t.Errorf("idle, the server used %s of CPU in %s, want %s at most", used, window, allowed)
	}
	mustProduceRaw(t, writer, topic, encode(t, harness.PlainBatch(time.Now().UnixMilli(),
		harness.Record("now"))))
	for i, c := range parked {
		resp, err := c.Receive()
		if err != nil {
			t.Fatalf("parked fetch %d: %v", i, err)
		}
		p := resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if len(p.RecordBatches) == 0 {
			t.Fatalf("parked fetch %d woke up with nothing", i)
		}
	}
}

// cpuOver returns the CPU time that the server uses within a window.
func cpuOver(t *testing.T, s *harness.Server, window time.Duration) time.Duration {
	t.Helper()
	before, err := harness.CPU(s.Process().Pid())
	if err != nil {
		t.Fatal(err)
	}
	<-time.After(window)
	after, err := harness.CPU(s.Process().Pid())
	if err != nil {
		t.Fatal(err)
	}
	return after - before
}
