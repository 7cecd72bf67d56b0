package integration

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// TestFewFileDescriptors gives a server far fewer file descriptors than its partitions have files,
// with a scheduled record in each partition. The server must accept and deliver the records, and
// keep all of them across a restart.
func TestFewFileDescriptors(t *testing.T) {
	harness.Parallel(t)
	const (
		files      = 200
		partitions = 150
	)
	s := harness.Start(t, harness.Options{FilesMax: files})
	topic := createTopic(t, s.Addr(), partitions)
	c := newClient(t, s.Addr(), kgo.DefaultProduceTopic(topic), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	var want []string
	send := func(name string, headers ...kgo.RecordHeader) {
		t.Helper()
		var records []*kgo.Record
		for i := range partitions {
			value := fmt.Sprintf("%s %d", name, i)
			want = append(want, value)
			records = append(records, &kgo.Record{
				Partition: int32(i), Value: []byte(value), Headers: headers,
			})
		}
		if err := c.ProduceSync(testContext(t), records...).FirstErr(); err != nil {
			t.Fatal(err)
		}
	}
	check := func() {
		t.Helper()
		var got []string
		for _, r := range consume(t, s.Addr(), topic, len(want)) {
			got = append(got, string(r.Value))
		}
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Fatalf("read %d records, want %d, or others", len(got), len(want))
		}
	}
	send("plain")
	send("soon", kgo.RecordHeader{Key: headerDelay, Value: []byte("2s")})
	check()
	due := time.Now().Add(5 * time.Second)
	send("after the restart", kgo.RecordHeader{
		Key: headerTs, Value: fmt.Append(nil, due.UnixMilli()),
	})
	s.Stop()
	s.Up()
	send("plain again")
	check()
}
