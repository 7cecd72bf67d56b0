package integration

import (
	"strconv"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestFsyncModes produces plain and scheduled records in every fsync mode and kills the server. A
// process crash must not lose an acknowledged record in any mode.
func TestFsyncModes(t *testing.T) {
	harness.Parallel(t)
	const count = 100
	for _, mode := range []string{"batch", "every_event", "periodic"} {
		t.Run(mode, func(t *testing.T) {
			harness.Parallel(t)
			s := harness.Start(t, harness.Options{
				Args: []string{"--fsync-mode", mode, "--fsync-interval", "20ms"},
			})
			topic := createTopic(t, s.Addr(), 1)
			cl := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic))
			for i := range count - 1 {
				produceSync(t, cl, &kgo.Record{Value: []byte(numberedValue(i))})
			}
			// Schedule the last record from the current time, so that it is pending at the kill however long
			// the others took.
			due := time.Now().Add(ahead).UnixMilli()
			produceSync(t, cl, &kgo.Record{
				Value:   []byte(numberedValue(count - 1)),
				Headers: []kgo.RecordHeader{{Key: headerTs, Value: strconv.AppendInt(nil, due, 10)}},
			})
			s.Restart()
			got := consume(t, s.Addr(), topic, count)
			for i, r := range got {
				if want := numberedValue(i); string(r.Value) != want {
					t.Fatalf("record %d is %.20q, want %.20q", i, r.Value, want)
				}
			}
			last := got[count-1]
			if headerMs(t, last.Record, headerScheduledFor) != due || last.at.UnixMilli() < due {
				t.Errorf("due %d, arrived %d with %q", due, last.at.UnixMilli(), last.Headers)
			}
		})
	}
}
