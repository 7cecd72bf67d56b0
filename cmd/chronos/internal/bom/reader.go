package bom

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"
)

// Encoding is what the start of the input says about the rest.
type Encoding int

// The results of NewReader.
const (
	Unmarked Encoding = iota // no byte order mark; the input is unchanged
	UTF8                     // the mark is removed
	UTF16                    // the mark is removed and the text is converted to UTF-8
	Binary                   // the bytes of a UTF-16 mark, but no text; the input is unchanged
)

// ErrInvalidUTF16 reports half of a code unit or of a surrogate pair.
var ErrInvalidUTF16 = errors.New("the text is not valid UTF-16")

const (
	markUTF8 = "\xef\xbb\xbf"
	// unitBytes is the size of a UTF-16 code unit, and so of the UTF-16 mark.
	unitBytes = 2
	// probeBytesMax limits how much of the first line is examined to tell UTF-16 from binary data.
	probeBytesMax = 4096
)

// NewReader returns a reader for the content of in, and the encoding that it detected. The input is
// UTF-16 if it has the mark and its first line is valid text. NewReader waits for the first byte,
// and for more only if that byte can start a mark.
func NewReader(in io.Reader) (io.Reader, Encoding) {
	r := bufio.NewReaderSize(&stickyReader{in: in}, probeBytesMax)
	var order binary.ByteOrder
	switch {
	case startsWith(r, markUTF8):
		_, _ = r.Discard(len(markUTF8)) // The bytes are buffered.
		return r, UTF8
	case startsWith(r, "\xff\xfe"):
		order = binary.LittleEndian
	case startsWith(r, "\xfe\xff"):
		order = binary.BigEndian
	default:
		return r, Unmarked
	}
	if !firstLineIsText(r, order) {
		return r, Binary
	}
	_, _ = r.Discard(unitBytes) // The bytes are buffered.
	return &utf16Reader{in: r, order: order}, UTF16
}

// Decode is like NewReader for input that is in memory.
func Decode(data []byte) ([]byte, error) {
	r, _ := NewReader(bytes.NewReader(data))
	return io.ReadAll(r)
}

// stickyReader repeats the first error of its input. A bufio.Reader reports an error only once, so
// an error during a Peek would be lost, and a terminal would need a second Ctrl-D.
type stickyReader struct {
	in  io.Reader
	err error
}

// Read implements io.Reader.
func (s *stickyReader) Read(p []byte) (n int, err error) {
	if s.err == nil {
		n, s.err = s.in.Read(p)
	}
	return n, s.err
}

// startsWith reports whether r starts with mark. It waits for no byte after the first mismatch.
func startsWith(r *bufio.Reader, mark string) bool {
	for n := 1; n <= len(mark); n++ {
		if start, _ := r.Peek(n); string(start) != mark[:n] {
			return false
		}
	}
	return true
}

// firstLineIsText reports whether the line after the mark is valid UTF-16 without control
// characters other than tabs and line endings.
func firstLineIsText(r *bufio.Reader, order binary.ByteOrder) bool {
	for at := unitBytes; at+2*unitBytes <= probeBytesMax; {
		c, size, err := peekRune(r, order, at)
		switch {
		case errors.Is(err, io.EOF):
			// If the only line ends with a one-byte line feed, the input consists of lines of bytes.
			all, _ := r.Peek(at)
			return all[at-1] != '\n'
		case err != nil, unicode.IsControl(c) && !unicode.IsSpace(c):
			return false
		case c == '\n':
			return true
		}
		at += size
	}
	return true
}

// peekRune decodes the character that starts at an offset from the read position of r.
func peekRune(r *bufio.Reader, order binary.ByteOrder, at int) (c rune, size int, err error) {
	var units [2]rune
	for i := range units {
		size += unitBytes
		p, err := r.Peek(at + size)
		if errors.Is(err, io.EOF) && len(p) > at {
			err = ErrInvalidUTF16
		}
		if err != nil {
			return 0, 0, err
		}
		units[i] = rune(order.Uint16(p[len(p)-unitBytes:]))
		if !utf16.IsSurrogate(units[0]) {
			return units[0], size, nil
		}
	}
	if c = utf16.DecodeRune(units[0], units[1]); c == unicode.ReplacementChar {
		return 0, 0, ErrInvalidUTF16
	}
	return c, size, nil
}

// utf16Reader converts UTF-16 to UTF-8.
type utf16Reader struct {
	in      *bufio.Reader
	order   binary.ByteOrder
	decoded []byte // converted but not yet returned
	err     error
}

// Read implements io.Reader. It returns at the end of each line, so that a complete line never
// waits for the next one.
func (u *utf16Reader) Read(p []byte) (int, error) {
	for u.err == nil && len(u.decoded) < len(p) && !bytes.HasSuffix(u.decoded, []byte("\n")) {
		c, size, err := peekRune(u.in, u.order, 0)
		u.err = err
		if err == nil {
			_, _ = u.in.Discard(size) // The bytes are buffered.
			u.decoded = utf8.AppendRune(u.decoded, c)
		}
	}
	if len(u.decoded) == 0 {
		return 0, u.err
	}
	n := copy(p, u.decoded)
	u.decoded = append(u.decoded[:0], u.decoded[n:]...)
	return n, nil
}
