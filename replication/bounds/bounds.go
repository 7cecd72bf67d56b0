package bounds

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/varint"
)

const version = 1

// ErrFormat means that bytes are no bounds that this version knows.
var ErrFormat = errors.New("the bounds of a partition cannot be read; start the version that" +
	" wrote them, or a newer one")

// Bounds are those of one partition. The zero value is that of a new one.
type Bounds struct {
	// Start is where the partition log begins.
	Start batch.Offset
	// Settled is the offset of the partition log below which the staging log has the settlements of
	// all deliveries, and all message ids. It may be compacted up to there.
	Settled batch.Offset
	// Stated is the staging offset below which record states stand for all that is not pending. The
	// staging log may be cleaned up to there.
	Stated batch.Offset
	// Untold says that other partitions may not have heard of batches from UntoldFrom on, in the
	// staging log.
	Untold     bool
	UntoldFrom batch.Offset
	// Milestones say when the message ids of the partition log were appended.
	Milestones dedup.Milestones
	// AppendedBy is a time by which those behind the milestones were, up to the mark; 0 is not known.
	AppendedBy dedup.UnixMs
}

// Append appends the bounds to p. That is never nothing.
func (b *Bounds) Append(p []byte) []byte {
	untold := batch.Offset(0)
	if b.Untold {
		untold = b.UntoldFrom + 1
	}
	p = append(p, version)
	for _, n := range [...]batch.Offset{b.Start, b.Settled, b.Stated, untold} {
		p = binary.AppendUvarint(p, uint64(n))
	}
	p = binary.AppendUvarint(p, uint64(len(b.Milestones)))
	for _, m := range b.Milestones {
		p = binary.AppendVarint(binary.AppendUvarint(p, uint64(m.End)), int64(m.At))
	}
	return binary.AppendVarint(p, int64(b.AppendedBy))
}

// Check validates bounds that a peer has sent together with the ends of a partition's logs.
func Check(p []byte, logEnd, stagingEnd batch.Offset) error {
	b, err := Read(p)
	if err == nil && (max(b.Start, b.Settled) > logEnd || b.Stated > stagingEnd) {
		return fmt.Errorf("%w: the bounds %d, %d and %d lie beyond the log ends %d and %d", ErrFormat,
			b.Start, b.Settled, b.Stated, logEnd, stagingEnd)
	}
	return err
}

// Read returns what Append wrote.
func Read(p []byte) (Bounds, error) {
	d := varint.NewReader(p)
	offset := func() batch.Offset { return batch.Offset(d.Unsigned(math.MaxInt64)) }
	d.Require(d.Byte() == version)
	b := Bounds{Start: offset(), Settled: offset(), Stated: offset()}
	if untold := offset(); untold > 0 {
		b.Untold, b.UntoldFrom = true, untold-1
	}
	for range d.Unsigned(dedup.MilestonesMax) {
		b.Milestones = append(b.Milestones, dedup.Milestone{End: offset(), At: dedup.UnixMs(d.Signed())})
	}
	b.AppendedBy = dedup.UnixMs(d.Signed())
	if !d.IsDone() {
		return Bounds{}, ErrFormat
	}
	return b, nil
}
