package bounds

import (
	"encoding/binary"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// IndexBytesMax limits a manifest, and any other index in remote storage.
	IndexBytesMax = 64 << 20
	nameBytesMax  = 256
)

// Tier describes the records of a partition in remote storage. It is zero for a partition without
// tiering. Every offset from Start up to Bounds.Start must be reachable from Root.
type Tier struct {
	// Area and Generation are those that the topic had when this state began. After tiering is
	// turned off, only Generation is set, which fences a leader with older metadata.
	Area       string
	Generation int64
	// Start is the log start offset that clients see. End is the offset after the last uploaded batch,
	// and may lie below Start. A deletion moves it along, up to the end of the root's leader epoch,
	// because that leader may have uploaded those batches without a commit.
	Start, End batch.Offset
	// GapsBelow is the offset below which the log was compacted before it was tiered.
	GapsBelow batch.Offset
	// Root is the name of the manifest, which includes its digest. It is empty before the first
	// upload.
	Root      string
	RootBytes int64
	// These are the totals of the manifest, so that they are known during an outage.
	Bytes             int64
	MaxTime, AgesFrom batch.UnixMs
}

// Next returns the offset from which uploads continue.
func (t Tier) Next() batch.Offset { return max(t.Start, t.End) }

// HasRecords reports whether any visible record is in remote storage.
func (t Tier) HasRecords() bool { return t.End > t.Start }

func (t *Tier) append(p []byte) []byte {
	for _, text := range [...]string{t.Area, t.Root} {
		p = append(binary.AppendUvarint(p, uint64(len(text))), text...)
	}
	for _, n := range [...]int64{
		t.Generation, int64(t.Start), int64(t.End), int64(t.GapsBelow), t.RootBytes, t.Bytes,
	} {
		p = binary.AppendUvarint(p, uint64(n))
	}
	return binary.AppendVarint(binary.AppendVarint(p, int64(t.MaxTime)), int64(t.AgesFrom))
}

func readTier(d *varint.Reader) Tier {
	number := func() int64 { return int64(d.Unsigned(math.MaxInt64)) }
	t := Tier{
		Area: string(d.Text(nameBytesMax)), Root: string(d.Text(nameBytesMax)), Generation: number(),
		Start: batch.Offset(number()), End: batch.Offset(number()), GapsBelow: batch.Offset(number()),
		RootBytes: int64(d.Unsigned(IndexBytesMax)), Bytes: number(),
		MaxTime: batch.UnixMs(d.Signed()), AgesFrom: batch.UnixMs(d.Signed()),
	}
	d.Require(t.Area != "" || t.Generation > 0 && t == Tier{Generation: t.Generation})
	return t
}
