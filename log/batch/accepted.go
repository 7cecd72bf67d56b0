package batch

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// HeaderMessageAccepted is the header that the broker adds when it has used a record's
// chronos-message-id for deduplication. Consumers see both headers, and an application that copies
// headers into a new record forwards both. The broker recognizes such a copy by this header, and
// treats its message ID as a plain header. An ID that is not copied is the record's "own" ID.
//
// The value has one digest for each message ID of the record. A digest is 12 letters from a to p,
// so that no intermediary mistakes it for a number or a time.
const HeaderMessageAccepted = "chronos-message-accepted"

const (
	digestLetters = 12
	// acceptedBytes is the maximum growth of a record with one message ID: the header with its two
	// length prefixes, plus one byte each for the record length and the header count.
	acceptedBytes = 1 + len(HeaderMessageAccepted) + 1 + digestLetters + 2
	// digestsMax is the number of distinct digests tracked per record. If a record has more, all its
	// message IDs are treated as copied. That may store a duplicate, but never drops a record.
	digestsMax = 8
	// attrAccepted is the record attribute for a message ID that was accepted in this partition,
	// namely the ID of the last digest. Kafka defines no record attributes, and clients neither set
	// nor expose them. A copy therefore never has the bit, even if it is produced to the same
	// partition.
	attrAccepted int8 = 1 << 6
)

// digest identifies a message ID in an accepted header. It is the upper 48 bits of the ID's XXH64.
// After a collision, a duplicate of the second ID may be stored.
type digest uint64

// digestOf returns the digest of id. It ignores surrounding quotes, which some applications add to
// every value that they forward.
func digestOf(id []byte) digest { return digest(xxhash.Sum64(bytes.Trim(id, `"`)) >> 16) }

func (d digest) append(dst []byte) []byte {
	var letters [digestLetters]byte
	for i := range letters {
		letters[digestLetters-1-i], d = 'a'+byte(d&0xf), d>>4
	}
	return append(dst, letters[:]...)
}

// nextDigest reads the digest at the start of a header's value.
func nextDigest(v []byte) (d digest, ok bool) {
	if len(v) < digestLetters {
		return 0, false
	}
	for _, c := range v[:digestLetters] {
		if c < 'a' || c > 'p' {
			return 0, false
		}
		d = d<<4 | digest(c-'a')
	}
	return d, true
}

// IsAcceptedHeader reports whether name is HeaderMessageAccepted. It ignores case and allows '_' or
// '.' for '-', because intermediaries rewrite header names.
func IsAcceptedHeader(name []byte) bool {
	if len(name) != len(HeaderMessageAccepted) {
		return false
	}
	if string(name) == HeaderMessageAccepted {
		return true
	}
	for i, c := range name {
		switch want := HeaderMessageAccepted[i]; {
		case c == want, want != '-' && c|('a'-'A') == want:
		case want == '-' && (c == '_' || c == '.'):
		default:
			return false
		}
	}
	return true
}

// acceptedIDs holds the digests in a record's accepted headers. isCopy loads them on first use.
type acceptedIDs struct {
	loaded  bool
	count   int // digestsMax+1 after an overflow
	digests [digestsMax]digest
	last    digest // the last digest of the last header
}

// isCopy reports whether id was copied from an already accepted record, which makes it a plain
// header.
func (a *acceptedIDs) isCopy(r Record, id []byte) bool {
	if !a.loaded {
		a.load(r.Headers)
	}
	if a.count == 0 {
		return false
	}
	d := digestOf(id)
	if r.Attributes&attrAccepted != 0 && d == a.last {
		return false // The ID was accepted in this partition.
	}
	return a.count > digestsMax || slices.Contains(a.digests[:a.count], d)
}

func (a *acceptedIDs) load(h RawHeaders) {
	a.loaded = true
	at := 0
	for range h.Count {
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 {
			return // ParseControl reports the malformed header.
		}
		if !IsAcceptedHeader(name) {
			continue
		}
		value = bytes.Trim(value, `"`)
		for d, ok := nextDigest(value); ok; d, ok = nextDigest(value) {
			a.add(d)
			value = value[digestLetters:]
		}
	}
}

func (a *acceptedIDs) add(d digest) {
	a.last = d
	if a.count > digestsMax || slices.Contains(a.digests[:a.count], d) {
		return
	}
	if a.count < digestsMax {
		a.digests[a.count] = d
	}
	a.count++
}

// OwnMessageID returns the first message ID that is not null, and was not copied from an accepted
// record. It does not validate the value; ParseControl does.
func (r Record) OwnMessageID() (id []byte, ok bool) {
	var accepted acceptedIDs
	at := 0
	for range r.Headers.Count {
		var name, value []byte
		if name, value, at = headerAt(r.Headers.Bytes, at); at < 0 {
			break
		}
		if value != nil && isMessageID(name) && !accepted.isCopy(r, value) {
			return value, true
		}
	}
	return nil, false
}

// soleMessageID returns the message ID of a record that has just one, and no accepted header.
func (h RawHeaders) soleMessageID() (id []byte, ok bool) {
	at, ids := 0, 0
	for range h.Count {
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 || IsAcceptedHeader(name) {
			return nil, false
		}
		if isMessageID(name) {
			id, ids = value, ids+1
		}
	}
	return id, ids == 1 && id != nil
}

// AppendAccepted appends the encoded accepted header for a record with headers h and own message ID
// id. Only headers that the server adds may follow it. The new header also covers the record's
// other message IDs, so the caller must drop any existing accepted headers.
func AppendAccepted(dst []byte, h RawHeaders, id []byte) []byte {
	var digestBuf [2 * digestLetters]byte
	return appendAccepted(dst, h.appendDigests(digestBuf[:0], id))
}

func appendAccepted(dst, digests []byte) []byte {
	dst = appendVarint(dst, int32(len(HeaderMessageAccepted)))
	dst = append(dst, HeaderMessageAccepted...)
	return AppendBytes(dst, digests)
}

// appendDigests appends the digests of all message IDs in h, with the digest of ownID last.
func (h RawHeaders) appendDigests(dst, ownID []byte) []byte {
	last := digestOf(ownID)
	at := 0
	for range h.Count {
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 {
			break
		}
		if value == nil || !isMessageID(name) {
			continue
		}
		if d := digestOf(value); d != last {
			dst = d.append(dst)
		}
	}
	return last.append(dst)
}

// forStorage returns h without its null message IDs, and buf for reuse. If hasOwnID is set, it also
// removes the accepted headers. It copies into buf only if there is a header to remove.
func (h RawHeaders) forStorage(buf []byte, hasOwnID bool) (kept RawHeaders, _ []byte) {
	at, from, copied := 0, 0, false
	kept = h
	for range h.Count {
		start := at
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 {
			break
		}
		isRemoved := hasOwnID && IsAcceptedHeader(name) || value == nil && isMessageID(name)
		if !isRemoved {
			continue
		}
		if !copied {
			buf, copied = buf[:0], true
		}
		buf = append(buf, h.Bytes[from:start]...)
		from = at
		kept.Count--
	}
	if !copied {
		return h, buf
	}
	buf = append(buf, h.Bytes[from:]...)
	kept.Bytes = buf
	return kept, buf
}
