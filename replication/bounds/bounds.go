package bounds

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/dedup"
)

// Bounds have versionTiered only if they have a Tier. versionCounted and Partitions, unless that is
// 0, precede either version.
const version, versionTiered, versionCounted = 1, 2, 3

// ErrFormat means that encoded bounds are malformed or have an unknown version.
var ErrFormat = errors.New(
	"cannot decode the bounds of a partition; run the version that wrote them, or a newer one")

// Bounds are the leader's decisions for one partition. The zero value suits a new partition.
type Bounds struct {
	// Start is the first offset of the local partition log. Without a Tier, clients see it too.
	Start batch.Offset
	// CompactableTo is the offset up to which the partition log may be compacted. Below it, the
	// staging log has a settlement for every delivery and a copy of every message ID.
	CompactableTo batch.Offset
	// CleanableTo is the offset up to which the staging log may be cleaned. Later record states
	// summarize everything below it, except the pending records.
	CleanableTo batch.Offset
	// HasUnpropagated is set if staged batches at or after UnpropagatedFrom may have cancellations or
	// replacements that have not reached the topic's other partitions.
	HasUnpropagated  bool
	UnpropagatedFrom batch.Offset
	// AppendTimes are samples of the partition log's append times, which date its message IDs.
	AppendTimes dedup.TimeSamples
	// AppendedBy is an upper bound on the append times of the batches after the last sample, up to the
	// Raft entry that carries these bounds. It is 0 if unknown.
	AppendedBy dedup.UnixMs
	Tier       Tier
	// Partitions is the topic's partition count with which the Raft group has last responded to an ID
	// lookup, or 0. Only the topic's first partition in the Raft group has it.
	Partitions int32
}

// Append appends the encoded bounds to p. The encoding is never empty.
func (b *Bounds) Append(p []byte) []byte {
	unpropagated := batch.Offset(0)
	if b.HasUnpropagated {
		unpropagated = b.UnpropagatedFrom + 1
	}
	if b.Partitions > 0 {
		p = binary.AppendUvarint(append(p, versionCounted), uint64(b.Partitions))
	}
	if b.Tier == (Tier{}) {
		p = append(p, version)
	} else {
		p = b.Tier.append(append(p, versionTiered))
	}
	for _, n := range [...]batch.Offset{b.Start, b.CompactableTo, b.CleanableTo, unpropagated} {
		p = binary.AppendUvarint(p, uint64(n))
	}
	p = binary.AppendUvarint(p, uint64(len(b.AppendTimes)))
	for _, m := range b.AppendTimes {
		p = binary.AppendVarint(binary.AppendUvarint(p, uint64(m.End)), int64(m.At))
	}
	return binary.AppendVarint(p, int64(b.AppendedBy))
}

// Check validates bounds that a peer has sent together with the ends of a partition's logs.
func Check(p []byte, logEnd, stagingEnd batch.Offset) error {
	b, err := Read(p)
	if err == nil && (max(b.Start, b.CompactableTo) > logEnd || b.CleanableTo > stagingEnd) {
		return fmt.Errorf("%w: the bounds %d, %d and %d lie beyond the log ends %d and %d", ErrFormat,
			b.Start, b.CompactableTo, b.CleanableTo, logEnd, stagingEnd)
	}
	if b.Tier.Next() > logEnd {
		return fmt.Errorf("%w: the remote records end at %d, beyond the log end %d", ErrFormat,
			b.Tier.Next(), logEnd)
	}
	return err
}

// Read decodes the output of Append.
func Read(p []byte) (Bounds, error) {
	d := varint.NewReader(p)
	offset := func() batch.Offset { return batch.Offset(d.Unsigned(math.MaxInt64)) }
	var b Bounds
	v := d.Byte()
	if v == versionCounted {
		b.Partitions = int32(d.Unsigned(math.MaxInt32))
		v = d.Byte()
	}
	if v != version {
		d.Require(v == versionTiered)
		b.Tier = readTier(&d)
	}
	b.Start, b.CompactableTo, b.CleanableTo = offset(), offset(), offset()
	if unpropagated := offset(); unpropagated > 0 {
		b.HasUnpropagated, b.UnpropagatedFrom = true, unpropagated-1
	}
	for range d.Unsigned(dedup.TimeSamplesMax) {
		b.AppendTimes = append(b.AppendTimes, dedup.TimeSample{
			End: offset(), At: dedup.UnixMs(d.Signed()),
		})
	}
	b.AppendedBy = dedup.UnixMs(d.Signed())
	if !d.IsDone() {
		return Bounds{}, ErrFormat
	}
	return b, nil
}
