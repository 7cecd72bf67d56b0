package integration

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestEpochRisesAtEveryStart checks the leader epoch, which is the first part of a scheduled
// record's position. If a restart kept the epoch, a staged batch lost in a crash and the next batch
// at the same offset would have the same position. The delivery of the first would then count for
// the second.
func TestEpochRisesAtEveryStart(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	topic := createTopic(t, s.Addr(), 1)
	starts := []func(){
		func() {}, // the initial start
		s.Restart, // after SIGKILL
		func() { s.Stop(); s.Up() },
	}
	last := -1
	for i, start := range starts {
		start()
		cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic))
		past := time.Now().Add(-time.Second).UnixMilli()
		produceSync(t, cl, &kgo.Record{Value: []byte("due"), Headers: []kgo.RecordHeader{
			{Key: headerTs, Value: strconv.AppendInt(nil, past, 10)},
		}})
		got := consume(t, s.Addr(), topic, i+1)[i]
		text, _, _ := strings.Cut(header(t, got.Record, headerPosition), ".")
		epoch, err := strconv.Atoi(text)
		if err != nil || epoch <= last {
			t.Errorf("start %d: leader epoch %q after %d", i+1, text, last)
		}
		last = epoch
	}
}
