package bom

import (
	"encoding/binary"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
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
	long := strings.Repeat("😀é", probeBytesMax) + "\n\x00"
	for _, text := range []string{"", "a", "k\tv\r\n上 😀 \ufffd\r\n", long} {
		for in, want := range map[string]Encoding{
			text: Unmarked, "\ufeff" + text: UTF8,
			encode(binary.LittleEndian, text): UTF16, encode(binary.BigEndian, text): UTF16,
		} {
			r, encoding := NewReader(iotest.OneByteReader(strings.NewReader(in)))
			if err := iotest.TestReader(r, []byte(text)); err != nil || encoding != want {
				t.Errorf("%.20q: encoding %d, want %d; %.200v", in, encoding, want, err)
			}
		}
	}
}

func TestBinaryDataIsUnchanged(t *testing.T) {
	for _, in := range []string{
		"\xef", "\xef\xbb\n", "\xff\xd8\xff", "a\ufeff", "a\x00\n\x00",
		"\xff\xfe\n", "\xff\xfeabc\n", "\xfe\xff\x00\x01", "\xff\xfe\x00\xd8a\x00", "\xff\xfe\x00\x00a\x00\x00\x00",
	} {
		if got, err := Decode([]byte(in)); err != nil || string(got) != in {
			t.Errorf("%q became %q, %v", in, got, err)
		}
	}
}

func TestInvalidUTF16IsAnError(t *testing.T) {
	for _, rest := range []string{"b", "\x00\xd8", "\x00\xd8b\x00", "\x00\xdc\x00\xd8"} {
		got, err := Decode([]byte(encode(binary.LittleEndian, "a\n") + rest))
		if string(got) != "a\n" || !errors.Is(err, ErrInvalidUTF16) {
			t.Errorf("%q: got %q, %v", rest, got, err)
		}
	}
}

// stalled fails the test if it is read. It stands for a pipe whose writer is idle.
type stalled struct{ t *testing.T }

func (s stalled) Read([]byte) (int, error) {
	s.t.Error("the reader waits for input after a complete line")
	return 0, io.EOF
}

func TestCompleteLineDoesNotWait(t *testing.T) {
	for _, in := range []string{"\n", "\ufeff\n", encode(binary.LittleEndian, "\n")} {
		r, _ := NewReader(io.MultiReader(strings.NewReader(in), stalled{t}))
		if n, err := r.Read(make([]byte, 100)); n != 1 || err != nil {
			t.Errorf("%q: read %d bytes, %v", in, n, err)
		}
	}
}
