package bom

import (
	"encoding/binary"
	"strings"
	"testing"
	"unicode/utf16"
)

func encode(order binary.AppendByteOrder, text string) string {
	var out []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		out = order.AppendUint16(out, unit)
	}
	return string(out)
}

func TestTextIsDecoded(t *testing.T) {
	for _, text := range []string{"", "a", "k\tv\r\n上 😀 \ufffd\r\n", strings.Repeat("😀é", 4096) + "\n\x00"} {
		for _, in := range []string{
			text, "\ufeff" + text, encode(binary.LittleEndian, text), encode(binary.BigEndian, text),
		} {
			if got := Decode([]byte(in)); string(got) != text {
				t.Errorf("%.20q became %.20q", in, got)
			}
		}
	}
}

func TestUnmarkedDataIsUnchanged(t *testing.T) {
	for _, in := range []string{"\xef", "\xef\xbb\n", "\xff\xd8\xff", "a\ufeff", "a\x00\n\x00"} {
		if got := Decode([]byte(in)); string(got) != in {
			t.Errorf("%q became %q", in, got)
		}
	}
}
