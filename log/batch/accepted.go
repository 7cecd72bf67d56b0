package batch

import (
	"bytes"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// HeaderMessageAccepted stands beside a chronos-message-id that counted when its record was
// accepted. Consumers see both, and programs that copy headers pass both on: by this one their
// copies are known, whose id is a plain header. Its value has a digest for each message id of the
// record, of 12 letters from a to p, which no program on the way takes for a number or a time.
const HeaderMessageAccepted = "chronos-message-accepted"

const (
	digestLetters = 12
	// acceptedBytes is how much longer a record gets with one message id: by the header with its two
	// lengths, and at most by a byte each of the record's length and its number of headers.
	acceptedBytes = 1 + len(HeaderMessageAccepted) + 1 + digestLetters + 2
	// digestsMax is how many digests of one record are told apart. Of a record with more, no id
	// counts: a record may be stored that came before, but none is dropped.
	digestsMax = 8
	// attrAccepted is the attribute of a record whose message id counts in this partition: that of the
	// last digest. Kafka defines no attributes of records, clients neither set nor show them, and so
	// no copy has it, also not one that comes back.
	attrAccepted int8 = 1 << 6
)

// digest is what an accepted header says of one message id: the upper 48 bits of its XXH64. Of two
// ids with one digest, the second may be stored once too often.
type digest uint64

// digestOf leaves out quotes: some programs put them around all texts that they pass on.
func digestOf(id []byte) digest { return digest(xxhash.Sum64(bytes.Trim(id, `"`)) >> 16) }

func (d digest) append(dst []byte) []byte {
	for shift := 4 * (digestLetters - 1); shift >= 0; shift -= 4 {
		dst = append(dst, 'a'+byte(d>>shift&0xf))
	}
	return dst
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

// IsAcceptedHeader says whether a header is the one that stands beside message ids that counted, in
// any letter case and with '_' or '.' for '-': programs on the way change that.
func IsAcceptedHeader(name []byte) bool {
	if len(name) != len(HeaderMessageAccepted) {
		return false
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

// acceptedIDs are the digests of a record's accepted headers. The zero value has not looked yet.
type acceptedIDs struct {
	looked  bool
	count   int // may be one more than there is room for
	digests [digestsMax]digest
	last    digest // the last one of the last header
}

// isCopy says whether a message id of the record is a plain header, as it has counted elsewhere.
func (a *acceptedIDs) isCopy(r Record, id []byte) bool {
	if !a.looked {
		a.look(r.Headers)
	}
	if a.count == 0 {
		return false
	}
	d := digestOf(id)
	if r.Attributes&attrAccepted != 0 && d == a.last {
		return false // It counted here.
	}
	return a.count > digestsMax || slices.Contains(a.digests[:a.count], d)
}

func (a *acceptedIDs) look(h RawHeaders) {
	a.looked = true
	at := 0
	for range h.Count {
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 {
			return // ParseControl says so.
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

// OwnMessageID returns the value of the first message id that is no copy. Whether it is sound is
// for ParseControl to say.
func (r Record) OwnMessageID() (id []byte, ok bool) {
	var accepted acceptedIDs
	at := 0
	for range r.Headers.Count {
		var name, value []byte
		if name, value, at = headerAt(r.Headers.Bytes, at); at < 0 {
			break
		}
		if isMessageID(name) && !accepted.isCopy(r, value) {
			return value, true
		}
	}
	return nil, false
}

// AppendAccepted appends the accepted header of a record with these headers, whose message id
// counts. It has to be the last one, or to stand before what only the server adds. It names the
// record's other message ids as well, so the accepted headers that came with it are to be left out.
func AppendAccepted(dst []byte, h RawHeaders, id []byte) []byte {
	var room [2 * digestLetters]byte
	return appendAccepted(dst, h.appendDigests(room[:0], id))
}

func appendAccepted(dst, digests []byte) []byte {
	dst = appendVarint(dst, int32(len(HeaderMessageAccepted)))
	dst = append(dst, HeaderMessageAccepted...)
	return appendBytes(dst, digests)
}

// appendDigests appends the digests of all message ids, last that of the one that counts.
func (h RawHeaders) appendDigests(dst, counts []byte) []byte {
	last := digestOf(counts)
	at := 0
	for range h.Count {
		var name, value []byte
		if name, value, at = headerAt(h.Bytes, at); at < 0 {
			break
		}
		if !isMessageID(name) {
			continue
		}
		if d := digestOf(value); d != last {
			dst = d.append(dst)
		}
	}
	return last.append(dst)
}

// withoutAccepted returns the headers without accepted ones, in buf if there are any.
func (h RawHeaders) withoutAccepted(buf []byte) (kept RawHeaders, _ []byte) {
	at, from, copied := 0, 0, false
	kept = h
	for range h.Count {
		start := at
		var name []byte
		if name, _, at = headerAt(h.Bytes, at); at < 0 {
			break
		}
		if !IsAcceptedHeader(name) {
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
