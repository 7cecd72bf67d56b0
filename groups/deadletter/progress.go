package deadletter

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/batch/offsetset"
)

// This file tracks which dead letters a group has finished with. A step of a redrive claims its
// dead letters, appends their records, and then marks them as done. The claim keeps a drop from
// succeeding while the record is being sent. After a crash, it tells a later redrive that the
// record may have been sent.

const (
	// ClaimLifetime is longer than a request can take. After it, a claim's redrive has stopped.
	ClaimLifetime = 30 * time.Second
	// progressBytesMax bounds an encoded Progress, so that it fits into one append. Selective changes
	// stop at selectiveBytesMax, so that a redrive of all dead letters always has room, and closes the
	// gaps.
	progressBytesMax, selectiveBytesMax = 128 * math.MaxInt16, 128 * 24_000
	// progressVersion is the first number of an encoded Progress.
	progressVersion = 0
)

// These errors refuse a change or a send. Nothing has changed then.
var (
	ErrDone        = errors.New("the job was already redriven or dropped")
	ErrClaimed     = errors.New("a redrive may be sending the job right now")
	ErrUnconfirmed = errors.New("an interrupted redrive may have sent the job")
	ErrFragmented  = errors.New("too many separate dead letters were redriven or dropped")
)

var (
	encoding    = base64.RawStdEncoding
	errEncoding = errors.New("cannot decode the progress of the redrives")
)

// Progress is the state of one group in one partition of its dead-letter topic.
type Progress struct {
	// Done holds the offsets that no redrive has to read again: those that were redriven, dropped or
	// deleted, and those without a dead letter of the group.
	Done   Offsets `json:"Done"`
	Claims []Claim `json:"Claims"`
}

// Claim announces that a redrive is about to send the dead letters at Offsets.
type Claim struct {
	ID      int64        `json:"ID"` // random and positive
	Offsets Offsets      `json:"Offsets"`
	At      batch.UnixMs `json:"At"`
	// DedupMs is how long all destination topics remember a message ID, or 0 if one of them does not.
	DedupMs int64 `json:"DedupMs"`
	// IsSelective marks a redrive with a filter. Its claim stays until all its offsets are done.
	IsSelective bool `json:"IsSelective"`
}

func (c *Claim) isLive(now batch.UnixMs) bool { return now < c.At.Add(ClaimLifetime) }

// Change is an atomic update of a Progress.
type Change struct {
	Done    Offsets `json:"Done"`
	Claim   *Claim  `json:"Claim"`
	Release int64   `json:"Release"` // the ID of a claim that has ended, or 0
	// Drop is like Done, but fails with ErrDone or ErrClaimed.
	Drop Offsets `json:"Drop"`
}

// Apply returns the progress after a change. It does not modify p.
func (p Progress) Apply(c *Change, now batch.UnixMs) (Progress, error) {
	for first, end := range c.Drop.Ranges() {
		if p.Done.Missing(first, end) < int64(end-first) {
			return p, ErrDone
		}
		if slices.ContainsFunc(p.Claims, func(other Claim) bool {
			return other.isLive(now) && other.Offsets.Missing(first, end) < int64(end-first)
		}) {
			return p, ErrClaimed
		}
	}
	next := Progress{Done: Union(p.Done, c.Done, c.Drop), Claims: slices.Clone(p.Claims)}
	if c.Claim != nil {
		next.Claims = append(next.Claims, *c.Claim)
	}
	next.Claims = slices.DeleteFunc(next.Claims, func(old Claim) bool {
		return old.ID == c.Release || next.Done.Covers(old.Offsets) ||
			!old.isLive(now) && !old.IsSelective
	})
	// A change that ends a claim only moves its offsets to Done, so it always fits.
	limit := selectiveBytesMax
	if c.Release != 0 || c.Claim != nil && !c.Claim.IsSelective {
		limit = progressBytesMax
	}
	if _, after := next.Stored(); len(after) > limit {
		if _, before := p.Stored(); len(after) > len(before) {
			return p, ErrFragmented
		}
	}
	return next, nil
}

// Below returns the progress in a partition that has lost its dead letters from end on.
func (p Progress) Below(end batch.Offset) Progress {
	kept := Progress{Done: p.Done.Below(end)}
	for _, c := range p.Claims {
		c.Offsets = c.Offsets.Below(end)
		if !c.Offsets.IsEmpty() {
			kept.Claims = append(kept.Claims, c)
		}
	}
	return kept
}

// CheckSend returns ErrClaimed or ErrUnconfirmed if sending the dead letter at offset could append
// its record a second time. own is the ID of the caller's claim, or 0. dedupMs is how long the
// destination remembers a message ID.
func (p Progress) CheckSend(offset batch.Offset, own, dedupMs int64, now batch.UnixMs) (err error) {
	for _, c := range p.Claims {
		// The record was not appended before c.At, and the caller appends it within ClaimLifetime.
		isRemembered := int64(now.Add(ClaimLifetime)-c.At) < min(c.DedupMs, dedupMs)
		switch {
		case c.ID == own || isRemembered || !c.Offsets.Has(offset):
		case c.isLive(now):
			return ErrClaimed
		case c.IsSelective:
			err = ErrUnconfirmed
		}
	}
	return err
}

// IsClaimed reports whether a redrive has begun to send the dead letter at offset.
func (p Progress) IsClaimed(offset batch.Offset) bool {
	return slices.ContainsFunc(p.Claims, func(c Claim) bool { return c.Offsets.Has(offset) })
}

// Stored returns the progress as a committed offset with its metadata. The metadata is empty if
// the offset says everything.
func (p Progress) Stored() (position batch.Offset, metadata string) {
	position = p.Done.Skip(0)
	above := p.Done.Rest(position)
	if above.IsEmpty() && len(p.Claims) == 0 {
		return position, ""
	}
	b := above.AppendTo([]byte{progressVersion})
	for _, c := range p.Claims {
		flags := int64(0)
		if c.IsSelective {
			flags = 1
		}
		for _, n := range [...]int64{c.ID, int64(c.At), c.DedupMs, flags} {
			b = binary.AppendUvarint(b, uint64(max(n, 0)))
		}
		b = c.Offsets.AppendTo(b)
	}
	return position, encoding.EncodeToString(b)
}

// ReadProgress decodes the result of Progress.Stored.
func ReadProgress(position batch.Offset, metadata string) (p Progress, err error) {
	p.Done = Range(0, position)
	if metadata == "" || HasOrigins(metadata) {
		return p, nil
	}
	err = decode(metadata, func(d *varint.Reader) {
		d.Unsigned(progressVersion)
		p.Done = Union(p.Done, offsetset.Read(d))
		for d.Len() > 0 && !d.Failed() {
			p.Claims = append(p.Claims, Claim{
				ID: int64(d.Unsigned(math.MaxInt64)), At: batch.UnixMs(d.Unsigned(math.MaxInt64)),
				DedupMs: int64(d.Unsigned(math.MaxInt64)), IsSelective: d.Unsigned(1) == 1,
				Offsets: offsetset.Read(d),
			})
		}
	})
	return p, err
}

// decode runs read on the bytes of text, and fails unless read uses all of them.
func decode(text string, read func(*varint.Reader)) error {
	b, err := encoding.DecodeString(text)
	if err != nil {
		return fmt.Errorf("%w: %w", errEncoding, err)
	}
	d := varint.NewReader(b)
	read(&d)
	if !d.IsDone() {
		return errEncoding
	}
	return nil
}
