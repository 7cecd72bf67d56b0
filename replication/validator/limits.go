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

// Limits holds the size limits for one batch, and its measured size.
type Limits struct {
	Bytes         int // the maximum size as sent, including the batch header
	inflatedMax   int // the maximum decompressed size
	InflatedBytes int // the decompressed size; an upper bound until Walk has run
	headers       int // the maximum number of record headers
	// cost is nil while inflated and headers are the allowance.
	cost *cost
}

// LimitsOf returns the limits of a batch that a producer sends.
func LimitsOf(b batch.Batch, cfg *metadata.TopicConfig) Limits {
	// The limit is at least 1, because package batch treats 0 as unlimited.
	l := Limits{Bytes: int(max(cfg.MaxMessageBytes, 1)), headers: headersPerByte * len(b)}
	l.inflatedMax = min(max(l.Bytes, min(inflatedRatio*len(b), allowanceBytesMax)), InflatedBytesMax)
	l.InflatedBytes = l.inflatedMax
	return l
}

// LimitsOfCopy returns the limits of a batch in which the server copies accepted records. They
// leave room for the headers that it adds to the largest record that any topic accepts.
func LimitsOfCopy() Limits {
	return Limits{
		Bytes: math.MaxInt, inflatedMax: StoredBytesMax, InflatedBytes: StoredBytesMax,
		headers: 2 * headersMax,
	}
}

// LimitsOfAccepted returns the limits for a part of a batch that has already been accepted. Only
// the hard limit on the decompressed size applies.
func LimitsOfAccepted(whole Limits) Limits {
	return Limits{
		Bytes: math.MaxInt, inflatedMax: StoredBytesMax, InflatedBytes: whole.InflatedBytes,
		cost: whole.cost,
	}
}

// IsCharged reports whether the batch has exceeded its allowance: see Charge.
func (l *Limits) IsCharged() bool { return l.cost != nil }

// exceed raises the limits from the allowance to the maximum, and charges all further work to c.
func (l *Limits) exceed(c *cost) {
	l.inflatedMax, l.headers, l.cost = max(l.inflatedMax, InflatedBytesMax),
		max(l.headers, headersMax), c
}

// explain adds advice for the producer to the error of a batch that exceeds its decompression
// limit.
func (l Limits) explain(b batch.Batch, err error) error {
	if !errors.Is(err, compression.ErrBomb) {
		return err
	}
	return fmt.Errorf("%w, the limit for a batch of %d bytes in %s; send fewer records at a time, "+
		"or send them uncompressed", err, len(b), b.Codec())
}

// InflatedBytesMax bounds the decompressed size of a produced batch.
const InflatedBytesMax = 64 << 20

// StoredBytesMax bounds the decompressed size of a stored batch. It allows for the headers that the
// server adds, which are smaller than InflatedBytesMax.
const StoredBytesMax = 2 * InflatedBytesMax
