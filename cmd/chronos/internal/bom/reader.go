package bom

import (
	"bytes"
	"io"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Mark is the byte order mark in UTF-8.
const Mark = "\ufeff"

// IsUTF8 reports whether JSON or YAML is in UTF-8. Neither allows a zero byte, and UTF-16 without a
// mark has one in each ASCII character.
func IsUTF8(text []byte) bool { return utf8.Valid(text) && bytes.IndexByte(text, 0) < 0 }

// NewReader returns a reader for the text in r. Its first Read waits for three bytes or the end.
func NewReader(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// Decode is like NewReader for input that is in memory.
func Decode(data []byte) []byte {
	text, _ := io.ReadAll(NewReader(bytes.NewReader(data))) // Neither reader can fail.
	return text
}
