package validator

import (
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The allowance of a batch is the work that its sender is not charged for: see Charge.
const (
	// A batch may decompress to inflatedRatio times its size, up to allowanceBytesMax, or to the
	// topic's max.message.bytes if that is more. Ordinary logs shrink to a tenth or a thirtieth.
	inflatedRatio, allowanceBytesMax = 100, 32 << 20
	// headersPerByte is how many headers it may have for each byte that was sent. No codec makes a
	// record much smaller than a byte, so identical records with dozens of headers stay below it.
	headersPerByte = 64
)

// headersMax bounds the headers of a charged batch. A header takes two bytes or more, so only names
// that resemble a control header, and count as several, can reach the bound.
const headersMax = InflatedBytesMax

// Limits are what one batch may take, and what it does take.
type Limits struct {
	Bytes    int // it may take as it is, with its header
	inflated int // its records may take
	Holds    int // they do take, at most; Walk finds out
	headers  int // its records may have together
	// cost is nil while inflated and headers are the allowance.
	cost *cost
}

// LimitsOf returns the limits of a batch that a producer sends.
func LimitsOf(b batch.Batch, cfg *metadata.TopicConfig) Limits {
	// At least 1: to package batch, 0 is no limit.
	l := Limits{Bytes: int(max(cfg.MaxMessageBytes, 1)), headers: headersPerByte * len(b)}
	l.inflated = min(max(l.Bytes, min(inflatedRatio*len(b), allowanceBytesMax)), InflatedBytesMax)
	l.Holds = l.inflated
	return l
}

// LimitsOfAccepted are those of a part of a batch that was accepted before: none but what is
// bearable.
func LimitsOfAccepted(whole Limits) Limits {
	return Limits{Bytes: math.MaxInt, inflated: StoredBytesMax, Holds: whole.Holds, cost: whole.cost}
}

// exceed raises the limits from the allowance to the maximum, and has further work added to c.
func (l *Limits) exceed(c *cost) {
	l.inflated, l.headers, l.cost = max(l.inflated, InflatedBytesMax), max(l.headers, headersMax), c
}

// explain says to whoever sent a batch that inflates beyond its limit what to do.
func (l Limits) explain(b batch.Batch, err error) error {
	if !errors.Is(err, compression.ErrBomb) {
		return err
	}
	return fmt.Errorf("%w, which is what a batch of %d bytes in %s may hold; send "+
		"fewer records at a time, or send them uncompressed", err, len(b), b.Codec())
}

// InflatedBytesMax bounds what one compressed batch may inflate to.
const InflatedBytesMax = 64 << 20

// StoredBytesMax bounds what a batch of the partition log may inflate to: what a producer's
// may, and what the server adds, which is less.
const StoredBytesMax = 2 * InflatedBytesMax
