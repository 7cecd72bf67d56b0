package validator

import (
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// inflatedRatio times its own size is what a compressed batch may inflate to where its topic's
// max.message.bytes is less. Work grows with the bytes that come out, and the sender pays only for
// those that go in. Ordinary logs shrink to a tenth or a thirtieth.
const inflatedRatio = 100

// headersPerByte is how many headers a batch may have for each byte that was sent. No codec makes a
// record smaller than a byte or so, as each has an offset of its own: records that have dozens of
// headers, and are all the same, stay below it.
const headersPerByte = 64

// Limits are what one batch may take, and what it does take.
type Limits struct {
	Bytes    int // it may take as it is, with its header
	inflated int // its records may take
	Holds    int // they do take, at most; Walk finds out
	headers  int // its records may have together
}

// LimitsOf returns the limits of a batch that a producer sends.
func LimitsOf(b batch.Batch, cfg *metadata.TopicConfig) Limits {
	// At least 1: to package batch, 0 is no limit.
	l := Limits{Bytes: int(max(cfg.MaxMessageBytes, 1)), headers: headersPerByte * len(b)}
	l.inflated = min(max(l.Bytes, inflatedRatio*len(b)), InflatedBytesMax)
	l.Holds = l.inflated
	return l
}

// LimitsOfAccepted are those of a part of a batch that was accepted before: none but what is
// bearable.
func LimitsOfAccepted(whole Limits) Limits {
	return Limits{Bytes: math.MaxInt, inflated: InflatedBytesMax, Holds: whole.Holds}
}

// explain says to whoever sent a batch that inflates beyond its limit what to do.
func (l Limits) explain(b batch.Batch, err error) error {
	if !errors.Is(err, compression.ErrBomb) {
		return err
	}
	return fmt.Errorf("%w, which is what a batch of %d bytes in %s may hold in this topic; send "+
		"fewer records at a time, or send them uncompressed", err, len(b), b.Codec())
}

// InflatedBytesMax bounds what one compressed batch may inflate to.
const InflatedBytesMax = 64 << 20

// StoredBytesMax bounds what a batch of the partition log may inflate to: what a producer's
// may, and what the server adds, which is less.
const StoredBytesMax = 2 * InflatedBytesMax
