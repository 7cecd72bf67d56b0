package replication

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/validator"
)

func blamed(err error) (indexes []int) {
	for _, r := range validator.BlamedRecords(err) {
		indexes = append(indexes, r.Index)
	}
	return indexes
}

func (n *node) wantBlamed(b batch.Batch, codec compression.Codec, cause error, want ...int) {
	n.t.Helper()
	b, err := batch.Recompress(b, codec, 0, 1<<20)
	if err != nil {
		n.t.Fatal(err)
	}
	if _, err := n.try(b, nil); !errors.Is(err, cause) || !slices.Equal(blamed(err), want) {
		n.t.Errorf("%v: got %v for the records %v, want %v for %v", codec, err, blamed(err), cause, want)
	}
}

// A topic without schedules and message IDs reads the records only after a refusal.
func TestARefusedTimestampNamesItsRecords(t *testing.T) {
	for _, enable := range []string{"true", "false"} {
		n := startNode(t)
		n.set(metadata.ConfigScheduleEnable, enable)
		n.set(metadata.ConfigDedupEnable, enable)
		n.set(metadata.ConfigTimestampBeforeMax, "1000")
		for _, codec := range []compression.Codec{compression.None, compression.Zstd} {
			b := n.aged(0, 2*time.Hour, time.Hour, -time.Minute, 3*time.Hour, 0)
			n.wantBlamed(b, codec, validator.ErrInvalidTimestamp, 1, 3, 4)
		}
	}
}

func TestARefusalNamesTheRecordsThatBreakAnyRule(t *testing.T) {
	n := startNode(t)
	n.set(metadata.ConfigCleanupPolicy, "compact")
	n.set(metadata.ConfigMaxDecompressedBytes, "2000")
	now, key := clock.ToMs(n.clock.Now()), []byte("k")
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for _, r := range []batch.RecordFields{
		{TimestampMs: now, Key: key},
		{TimestampMs: now, Key: key, Value: make([]byte, 3000)},
		{TimestampMs: now * 1000, Key: key},
		{TimestampMs: now, Key: key},
		{TimestampMs: now},
		{TimestampMs: now, Key: key, Value: make([]byte, 4000)},
	} {
		if err := builder.Append(r); err != nil {
			t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		t.Fatal(err)
	}
	n.wantBlamed(b, compression.None, validator.ErrKeyless, 2, 4)
	n.wantBlamed(b, compression.Zstd, batch.ErrInvalid, 1, 2, 4, 5)
}
