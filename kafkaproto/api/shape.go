package api

import (
	"encoding/binary"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Before kmsg decodes a request, the body is checked against its shape (its wire layout) without
// storing any field. This guards against two weaknesses of kmsg:
//   - It allocates an array with as many elements as there are bytes left, before it notices that
//     the elements are missing.
//   - It iterates over up to four billion tagged fields that do not exist, so a 20-byte frame can
//     occupy a CPU for most of a minute.
//
// The check also computes the memory that the decoded request will need, so that the request is
// charged accurately. shapes.go defines the shapes, and a test compares them with kmsg's encoder in
// every version.

// tagsMax limits the tagged fields in one structure. No known client sends more than one unknown
// tag.
const tagsMax = 64

// stringBytesMax is Kafka's limit for one string. kmsg decodes a longer one, but cannot encode a
// response that repeats it.
const stringBytesMax = 32767

// The memory that decoded elements occupy, rounded up.
const (
	elementBytes = 160 // a structure in an array
	scalarBytes  = 48  // a number or string header in an array
	tagsBytes    = 400 // the map of a structure with unknown tagged fields
	tagBytes     = 64  // one unknown tagged field
)

// Limits on the memory that a request may need in addition to its frame.
const (
	// decodeFactor is the allowed ratio of decoded size to frame size for all APIs except Produce.
	decodeFactor = 64
	// produceFactor is the allowed ratio for Produce, whose records stay in the frame. It applies only
	// to the first produceFactorBytes, because a larger request must consist mostly of records. A
	// topic with one batch of one small record decodes to nine times its size.
	produceFactor      = 12
	produceFactorBytes = 1 << 20
	memoryMin          = 8 << 10
	// decodeFactorBytes is the largest frame to which decodeFactor applies. Only group requests can be
	// larger, and their elements may need largeMemoryMax, which is enough for 200,000 offsets. With
	// their strings, they then need no more than the worst frame of decodeFactorBytes.
	decodeFactorBytes = 1 << 20
	largeMemoryMax    = 32 << 20
	// requestBytes is the fixed overhead of every request.
	requestBytes = 1 << 10
)

// MemoryOf returns the maximum memory that a request with the given API key and frame size may need
// in addition to its frame. Start rejects requests that would need more.
func MemoryOf(key int16, frameBytes int64) int64 {
	if key == produceKey {
		return memoryMin + produceFactor*min(frameBytes, produceFactorBytes)
	}
	if frameBytes > decodeFactorBytes {
		return largeMemoryMax
	}
	return memoryMin + decodeFactor*frameBytes
}

// IsGroupRequest reports whether the requests of an API grow with the members, subscriptions or
// offsets of a group.
func IsGroupRequest(key int16) bool {
	return slices.Contains(groupRequests, kmsg.Key(key))
}

var groupRequests = []kmsg.Key{
	kmsg.JoinGroup, kmsg.SyncGroup, kmsg.LeaveGroup, kmsg.ConsumerGroupHeartbeat,
	kmsg.OffsetCommit, kmsg.TxnOffsetCommit, kmsg.OffsetFetch, kmsg.OffsetDelete,
	kmsg.ShareGroupHeartbeat, kmsg.DescribeShareGroupOffsets, kmsg.AlterShareGroupOffsets,
	kmsg.DeleteShareGroupOffsets,
}

// kind is how a field is encoded.
type kind uint8

const (
	fixed    kind = iota // a fixed number of bytes
	text                 // a string, possibly null
	blob                 // bytes, possibly null
	array                // a length followed by the elements
	nested               // a non-nullable structure
	nullable             // one byte, followed by a structure unless the byte is -1
)

// field is one field of a structure. It exists in versions since to until; an until of 0 means no
// upper bound.
type field struct {
	kind kind
	// size is the byte size of a fixed field. For an array it is the size of a fixed element, 0 for
	// structures, or -1 for strings.
	size         int
	since, until int16
	fields       structure // for array, nested and nullable
	memory       int64     // decoded size of an array element, if above elementBytes
}

// structure lists the regular fields and the known tagged fields of a struct.
type structure struct {
	fields []field
	tagged []field // by tag number
}

func (f field) from(version int16) field { f.since = version; return f }

func (f field) to(version int16) field { f.until = version; return f }

func (f field) in(version int16) bool {
	return version >= f.since && (f.until == 0 || version <= f.until)
}

// shapeReader is a cursor in a request body. After an error, bad stays set and all reads return
// zero.
type shapeReader struct {
	p        []byte
	version  int16
	flexible bool
	bad      bool
	memory   int64 // decoded size of the fields read so far
}

// checkShape validates a request body and returns its decoded size in memory. It returns
// ErrMalformed if the body is truncated, has too many tagged fields, or would need more than
// MemoryOf allows.
func (r row) checkShape(version int16, flexible bool, body []byte) (memory int64, err error) {
	w := shapeReader{p: body, version: version, flexible: flexible}
	w.structure(r.shape)
	if w.bad {
		return 0, malformed("the body is truncated or has more than %d tagged fields, or a string of "+
			"more than %d bytes", tagsMax, stringBytesMax)
	}
	if limit := MemoryOf(r.key, int64(len(body))); w.memory > limit {
		return 0, malformed("decoding the %d-byte body needs %d bytes of memory; the limit is %d",
			len(body), w.memory, limit)
	}
	if r.key != produceKey {
		w.memory += int64(len(body)) // strings are copied, records are not
	}
	return requestBytes + w.memory + w.memory/8, nil // allows for allocator rounding
}

func (w *shapeReader) structure(s structure) {
	for i := range s.fields {
		if s.fields[i].in(w.version) {
			w.field(&s.fields[i])
		}
		if w.bad {
			return
		}
	}
	if w.flexible {
		w.tags(s.tagged)
	}
}

func (w *shapeReader) field(f *field) {
	switch f.kind {
	case fixed:
		w.skip(f.size)
	case text:
		w.skip(max(w.stringLength(), 0))
	case blob:
		w.skip(max(w.length(), 0))
	case array:
		w.array(f)
	case nested:
		w.structure(f.fields)
	case nullable:
		if len(w.p) > 0 && int8(w.p[0]) == -1 {
			w.skip(1)
			return
		}
		w.skip(1)
		w.structure(f.fields)
	}
}

func (w *shapeReader) array(f *field) {
	n := max(w.length(), 0)
	if n > len(w.p) {
		w.fail()
		return
	}
	switch {
	case f.size > 0:
		w.memory += int64(n) * scalarBytes
		w.skip(n * f.size)
	case f.size < 0:
		w.memory += int64(n) * scalarBytes
		for range n {
			w.skip(max(w.stringLength(), 0))
			if w.bad {
				return
			}
		}
	default:
		w.memory += int64(n) * max(f.memory, elementBytes)
		for range n {
			w.structure(f.fields)
			if w.bad {
				return
			}
		}
	}
}

// tags reads a tagged field section. A known field is checked within its declared size, which is
// also how kmsg reads it.
func (w *shapeReader) tags(known []field) {
	n := w.uvarint()
	if n > tagsMax {
		w.fail()
	}
	unknown := false
	for range n {
		number, size := w.uvarint(), w.uvarint()
		if size > uint64(len(w.p)) {
			w.fail()
		}
		if w.bad {
			return
		}
		inside := shapeReader{p: w.p[:size], version: w.version, flexible: true}
		if number < uint64(len(known)) {
			inside.field(&known[number])
			w.bad = w.bad || inside.bad
			w.memory += inside.memory
		} else {
			unknown = true
			w.memory += tagBytes
		}
		w.skip(int(size))
	}
	if unknown {
		w.memory += tagsBytes
	}
}

func (w *shapeReader) fail() { w.p, w.bad = nil, true }

func (w *shapeReader) skip(n int) {
	if n < 0 || n > len(w.p) {
		w.fail()
		return
	}
	w.p = w.p[n:]
}

func (w *shapeReader) uvarint() uint64 {
	v, rest, err := uvarint(w.p)
	if err != nil {
		w.fail()
		return 0
	}
	w.p = rest
	return v
}

// stringLength reads the length of a string; negative is null.
func (w *shapeReader) stringLength() int {
	if w.flexible {
		n := int(w.uvarint()) - 1
		if n > stringBytesMax {
			w.fail()
		}
		return n
	}
	if len(w.p) < 2 {
		w.fail()
		return 0
	}
	n := int(int16(binary.BigEndian.Uint16(w.p)))
	w.skip(2)
	return n
}

// length reads the length of bytes or of an array; negative is null.
func (w *shapeReader) length() int {
	if w.flexible {
		return int(w.uvarint()) - 1
	}
	if len(w.p) < 4 {
		w.fail()
		return 0
	}
	n := int(int32(binary.BigEndian.Uint32(w.p)))
	w.skip(4)
	return n
}
