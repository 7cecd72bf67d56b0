package failuretag

import (
	"encoding/binary"
	"math"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/ledger"
)

const (
	// number is far above Kafka's own tags, which count from 0 in each structure.
	number = 0x4348
	// delayBytes is the size of the part before the reason.
	delayBytes = 4
	// The tag sparedNumber has one of these two values.
	sparedNumber, putOff, interrupted = 0x434a, "\x01", "\x02"
	// The tag longNumber has a delay that exceeds delayBytes.
	longNumber, longBytes = 0x434b, 8
)

// Set adds f to the tags of an acknowledgement batch. It rounds the delay up, so that the retry is
// never early.
func Set(tags *kmsg.Tags, f ledger.Failure) {
	delay := min(max(f.RetryAfter, 0), ledger.RetryAfterMax)
	ms := uint64((delay + time.Millisecond - 1) / time.Millisecond)
	short := binary.BigEndian.AppendUint32(nil, uint32(min(ms, math.MaxUint32)))
	tags.Set(number, append(short, f.Reason...))
	if ms > math.MaxUint32 {
		tags.Set(longNumber, binary.BigEndian.AppendUint64(nil, ms))
	}
	if f.IsPutOff {
		tags.Set(sparedNumber, []byte(putOff))
	} else if f.IsInterrupted {
		tags.Set(sparedNumber, []byte(interrupted))
	}
}

// Get returns the failure in the tags of an acknowledgement batch, within the bounds of package
// ledger. It returns nil if the tag is absent or too short, because a faulty explanation must not
// invalidate its acknowledgement.
//
// The reason is valid UTF-8. It is a copy, and is never longer than the bytes that it was sent in.
// The memory that a request reserves for its strings therefore covers it.
func Get(tags *kmsg.Tags) (f *ledger.Failure) {
	tags.Each(func(key uint32, value []byte) {
		if key != number || len(value) < delayBytes {
			return
		}
		delay := time.Duration(binary.BigEndian.Uint32(value)) * time.Millisecond
		reason := strings.ToValidUTF8(ledger.CutReason(value[delayBytes:]), "?")
		f = &ledger.Failure{Reason: reason, RetryAfter: delay}
	})
	tags.Each(func(key uint32, value []byte) {
		if key == sparedNumber && f != nil {
			f.IsPutOff, f.IsInterrupted = string(value) == putOff, string(value) == interrupted
		}
		if key == longNumber && f != nil && len(value) == longBytes {
			ms := min(binary.BigEndian.Uint64(value), uint64(ledger.RetryAfterMax.Milliseconds()))
			f.RetryAfter = max(f.RetryAfter, time.Duration(ms)*time.Millisecond)
		}
	})
	return f
}
