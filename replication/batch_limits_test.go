package replication

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/validator"
)

var compressing = []compression.Codec{compression.Gzip, compression.Snappy, compression.Lz4, compression.Zstd}

// highest is a level that every codec treats as its maximum.
const highest = 22

// packed builds a compressed batch with one record for each value.
func (n *node) packed(c compression.Codec, level compression.Level, values ...[]byte) batch.Batch {
	n.t.Helper()
	now := batch.UnixMs(n.clock.Now().UnixMilli())
	builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer())
	for _, v := range values {
		if err := builder.Append(batch.RecordFields{TimestampMs: now, Value: v}); err != nil {
			n.t.Fatal(err)
		}
	}
	b, err := builder.Build(nil)
	if err != nil {
		n.t.Fatal(err)
	}
	if b, err = batch.Recompress(b, c, level, 0); err != nil {
		n.t.Fatal(err)
	}
	return b
}

func (n *node) produce(b batch.Batch) error {
	_, err := n.part().Append(context.Background(), append(batch.Batch(nil), b...), partition.AppendOptions{})
	return err
}

// setHeaderScan enables or disables the features that make the topic scan record headers.
func (n *node) setHeaderScan(value string) {
	n.t.Helper()
	n.set(metadata.ConfigScheduleEnable, value)
	n.set(metadata.ConfigDedupEnable, value)
}

// TestBombIsRejectedWithItsCause also covers a batch that is decompressed only to convert it to the
// topic's codec.
func TestBombIsRejectedWithItsCause(t *testing.T) {
	seeds.Long(t)
	zeros := make([]byte, validator.InflatedBytesMax)
	// Snappy does not compress well enough to build a bomb.
	for _, codec := range []compression.Codec{compression.Gzip, compression.Lz4, compression.Zstd} {
		b := startNode(t).packed(codec, 0, zeros)
		for _, set := range [][2]string{
			{metadata.ConfigMaxMessageBytes, "1048588"},
			{metadata.ConfigMaxMessageBytes, "33554432"},
			{metadata.ConfigCompressionType, "snappy"},
		} {
			n := startNode(t)
			n.set(set[0], set[1])
			if set[0] == metadata.ConfigCompressionType {
				n.setHeaderScan("false")
			}
			err := n.produce(b)
			if !errors.Is(err, compression.ErrBomb) {
				t.Fatalf("%s with %s=%s: %v", codec, set[0], set[1], err)
			}
			for _, part := range []string{"exceed the limit", fmt.Sprint(len(b)), codec.String(), "uncompressed"} {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("%q does not say %q", err, part)
				}
			}
		}
	}
}

// TestStoredBombStaysReadable covers batches that were stored without the decompression limit being
// checked.
func TestStoredBombStaysReadable(t *testing.T) {
	seeds.Long(t)
	n := startNode(t)
	b := n.packed(compression.Zstd, 0, make([]byte, validator.InflatedBytesMax), []byte("last"))
	n.setHeaderScan("false")
	if err := n.produce(b); err != nil {
		t.Fatal(err)
	}
	n.setHeaderScan("true")
	if err := n.produce(b); !errors.Is(err, compression.ErrBomb) {
		t.Fatalf("sent again: %v", err)
	}
	n.idle()
	n.restart()
	if found, err := n.part().OffsetForTime(int64(b.BaseTimestamp()), false); err != nil || found.Offset != 0 {
		t.Errorf("the lookup by timestamp returned offset %d, %v", found.Offset, err)
	}
	stored := 0
	err := n.part().ReadAll(0, func(b batch.Batch) error { stored += b.Count(); return nil })
	if err != nil || stored != 2 {
		t.Errorf("%d records are read, %v", stored, err)
	}
}

// logLines returns about n bytes of highly repetitive JSON log lines.
func logLines(rng *rand.Rand, n int) (lines [][]byte) {
	services := []string{"checkout", "inventory", "gateway", "mailer"}
	ms := int64(1_700_000_000_000)
	for n > 0 {
		ms += rng.Int64N(40)
		line := fmt.Appendf(nil, `{"ts":%d,"level":"info","logger":"http","caller":"server/handler.go:118",`+
			`"msg":"request served","service":"%s","host":"node-%d.eu-central-1.example.org","method":"GET",`+
			`"path":"/api/v1/orders/%d","status":200,"duration_ms":%d,"trace_id":"%08x"}`, ms,
			services[rng.IntN(4)], rng.IntN(6), rng.IntN(100_000), rng.IntN(90), rng.Uint32())
		lines, n = append(lines, line), n-len(line)
	}
	return lines
}

// TestLogTextIsNotABomb checks that the most compressible realistic data is accepted at the highest
// compression levels.
func TestLogTextIsNotABomb(t *testing.T) {
	seeds.Long(t)
	rng := rand.New(rand.NewPCG(seeds.New(t), 0))
	beats := make([][]byte, 50_000)
	for i := range beats {
		beats[i] = fmt.Appendf(nil, "2026-01-01T%02d:%02d:%02dZ INFO  [main] heartbeat: ok", i/3600%24, i/60%60, i%60)
	}
	for name, lines := range map[string][][]byte{
		"a few lines": logLines(rng, 4<<10), "many lines": logLines(rng, 2<<20), "heartbeats": beats,
	} {
		for _, codec := range compressing {
			n := startNode(t)
			b := n.packed(codec, highest, lines...)
			if err := n.produce(b); err != nil {
				t.Errorf("%s in %s: %v", name, codec, err)
			}
			plain := 0
			for _, line := range lines {
				plain += len(line)
			}
			t.Logf("%s in %s: %d bytes in %d", name, codec, plain, len(b))
		}
	}
}

// TestLargestRecordOfACompressedBatch checks that the limit applies to each decompressed record, as
// in Kafka 4.4.
func TestLargestRecordOfACompressedBatch(t *testing.T) {
	small, large := make([]byte, 100), make([]byte, 5000)
	for _, scan := range []string{"true", "false"} {
		n := startNode(t)
		n.setHeaderScan(scan)
		n.set(metadata.ConfigMaxDecompressedBytes, "5000")
		for _, c := range []struct {
			codec  compression.Codec
			values [][]byte
			want   string
		}{
			{compression.Gzip, [][]byte{small, small}, ""},
			{compression.None, [][]byte{small, large}, ""},
			{compression.Gzip, [][]byte{small, large}, "record 1: batch is invalid: it has 5"},
		} {
			err := n.produce(n.packed(c.codec, 0, c.values...))
			if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, batch.ErrInvalid) ||
				!strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), "is 5000")) {
				t.Errorf("header scan %s, %s: %v, want %q", scan, c.codec, err, c.want)
			}
		}
	}
}

// TestWellCompressedBatchIsAccepted sends such a batch down each path that decompresses it again.
func TestWellCompressedBatchIsAccepted(t *testing.T) {
	seeds.Long(t)
	for name, c := range map[string]struct {
		codec   compression.Codec
		size    int
		headers []string
		recode  bool
	}{
		"gzip":       {codec: compression.Gzip, size: 3 << 20},
		"lz4":        {codec: compression.Lz4, size: 5 << 20},
		"largest":    {codec: compression.Zstd, size: validator.InflatedBytesMax - 64, headers: []string{messageID}},
		"scheduled":  {codec: compression.Zstd, size: 5 << 20, headers: []string{inAMinute, messageID}},
		"not walked": {codec: compression.Gzip, size: 5 << 20, recode: true},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t)
			if c.recode {
				n.setHeaderScan("false")
				n.set(metadata.ConfigCompressionType, "zstd")
			}
			b, err := batch.Recompress(n.record(strings.Repeat("x", c.size), c.headers...), c.codec, 0, 0)
			if err == nil {
				err = n.produce(b)
			}
			if err != nil {
				t.Fatal(err)
			}
			n.idle()
			n.restart()
			n.advance(time.Minute)
			stored := 0
			err = n.part().ReadAll(0, func(b batch.Batch) error {
				r, err := batch.NewReader(b, validator.StoredBytesMax)
				if err != nil {
					return err
				}
				defer r.Close()
				rec, _, err := r.Next()
				stored += len(rec.Value)
				return err
			})
			if err != nil || stored != c.size {
				t.Errorf("%d of %d bytes are stored: %v", stored, c.size, err)
			}
		})
	}
}
