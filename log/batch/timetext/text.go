package timetext

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"encoding/json/jsontext"
	"math"
	"strconv"
	"unicode/utf8"
)

// javaString is the prefix that Java's ObjectOutputStream writes for a String. A two-byte length
// follows. Some applications serialize all header values this way.
const javaString = "\xac\xed\x00\x05t"

// Unwrap unwraps a header value. It removes Java serialization, JSON quotes, and the surrounding
// white space that shells and files leave. A binary number is returned unchanged.
func Unwrap(v []byte) []byte {
	if isBinary(v) {
		return v
	}
	if rest, ok := bytes.CutPrefix(v, []byte(javaString)); ok && len(rest) >= 2 &&
		int(binary.BigEndian.Uint16(rest)) == len(rest)-2 {
		v = rest[2:]
	}
	return bytes.TrimSpace(Unquote(bytes.TrimSpace(v)))
}

// isBinary reports whether v is an 8-byte big-endian number, as Java's ByteBuffer.putLong writes
// it. Any 8 bytes that are not text qualify. A time before the year 10889 starts with two zero
// bytes, so it is never text.
func isBinary(v []byte) bool { return len(v) == bigEndianBytes && !isText(bytes.TrimSpace(v)) }

// isText reports whether v is valid UTF-8 without control characters.
func isText(v []byte) bool {
	for _, c := range v {
		if c < ' ' || c == 0x7f {
			return false
		}
	}
	return utf8.Valid(v)
}

// Unquote removes JSON quoting from a text or an ID, so that JSON-encoded and plain header
// values are equivalent. Spring, for example, encodes every non-string value, such as a UUID, as
// JSON. A value that is not a JSON string, or is an empty one, is returned unchanged. Nested
// quoting is removed too, which makes the function idempotent.
func Unquote(v []byte) []byte {
	for {
		inner, ok := unquoteOnce(v)
		if !ok || len(inner) == 0 {
			return v
		}
		v = inner
	}
}

// HasHalfPair reports whether Unquote turns half of a surrogate pair in v into U+FFFD.
func HasHalfPair(v []byte) bool {
	for {
		inner, ok := unquoteOnce(v)
		if !ok || bytes.IndexByte(v, '\\') < 0 {
			return false
		}
		if _, err := jsontext.AppendUnquote(nil, v); err != nil {
			return true
		}
		v = inner
	}
}

func unquoteOnce(v []byte) (inner []byte, ok bool) {
	if len(v) < 2 || v[0] != '"' || v[len(v)-1] != '"' {
		return v, false
	}
	inner = v[1 : len(v)-1]
	for _, c := range inner {
		switch {
		case c == '\\':
			return unescape(v)
		case c < ' ' || c == '"':
			return v, false
		}
	}
	return inner, true
}

// unescape reads a JSON string that has escapes in it.
func unescape(v []byte) (inner []byte, ok bool) {
	var s string
	if !utf8.Valid(v) || json.Unmarshal(v, &s) != nil {
		return v, false
	}
	return []byte(s), true
}

// maxShownBytes bounds the client bytes that an error repeats.
const maxShownBytes = 64

// Printable returns client bytes fit for a log line: bounded, and quoted unless they
// are plain text.
func Printable(p []byte) string {
	if len(p) <= maxShownBytes && isPlain(p) {
		return string(p)
	}
	return Quoted(p)
}

// Quoted returns client bytes in quotes, bounded.
func Quoted(p []byte) string {
	if len(p) <= maxShownBytes {
		return strconv.QuoteToASCII(string(p))
	}
	cut := maxShownBytes
	for cut > maxShownBytes-utf8.UTFMax && !utf8.RuneStart(p[cut]) {
		cut--
	}
	return strconv.QuoteToASCII(string(p[:cut])) + "..."
}

// isPlain reports whether p is printable ASCII without spaces or quotes.
func isPlain(p []byte) bool {
	for _, c := range p {
		if c <= ' ' || c >= 0x7f || c == '"' {
			return false
		}
	}
	return len(p) > 0
}

// Count reads a positive decimal number.
func Count(v []byte) (int32, string) {
	const want = "a number from 1 to 2147483647"
	switch v = Unwrap(v); {
	case len(v) == 0:
		return 0, "has no value; write " + want
	case !allDigits(v):
		return 0, Quoted(v) + " is not a whole number; write " + want
	}
	digits := bytes.TrimLeft(v, "0")
	if len(digits) == 0 {
		return 0, Quoted(v) + " would deliver nothing; write " + want + ", or leave the record out"
	}
	if len(digits) > maxDecimalDigits || decimal(digits) > math.MaxInt32 {
		return 0, Quoted(v) + " is too large; write " + want + ", or leave it out for no end"
	}
	return int32(decimal(digits)), ""
}
