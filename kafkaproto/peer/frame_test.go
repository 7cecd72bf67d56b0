package peer

import (
	"bufio"
	"net"
	"runtime"
	"strings"
	"testing"
)

func FuzzReadFrame(f *testing.F) {
	f.Add(encode("", "one", strings.Repeat("x", copiedPartMax+1)))
	f.Add(encode("cut short")[:12])
	f.Add("\x7f\xff\xff\xff\x00\x00\x00\x00x")
	f.Fuzz(func(t *testing.T, wire string) {
		r := bufio.NewReader(strings.NewReader(wire))
		for frame, err := readFrame(r); err == nil; frame, err = readFrame(r) {
			var ok bool
			if wire, ok = strings.CutPrefix(wire, encode(string(frame))); !ok {
				t.Fatalf("%q was not on the wire", frame)
			}
		}
	})
}

func TestClaimedLengthCostsLittle(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := readFrame(bufio.NewReader(strings.NewReader("\x7f\xff\xff\xff\x00\x00\x00\x00x")))
	runtime.ReadMemStats(&after)
	if cost := after.TotalAlloc - before.TotalAlloc; err == nil || cost > preallocBytesMax+1<<20 {
		t.Errorf("%d bytes allocated, %v", cost, err)
	}
}

func TestSmallPartsAreJoinedAndLargeOnesNotCopied(t *testing.T) {
	small, large := []byte("small"), make([]byte, copiedPartMax+1)
	writes := 0
	w := frameWriter{out: func(b *net.Buffers) error {
		writes++
		if len(*b) != 3 || &(*b)[1][0] != &large[0] {
			t.Errorf("%d buffers, or the large part was copied", len(*b))
		}
		return nil
	}}
	little := outgoing{parts: [][]byte{small}, size: 5}
	w.write([]outgoing{little, {parts: [][]byte{small, large}, size: int64(5 + len(large))}, little, little})
	if writes != 1 {
		t.Errorf("%d writes", writes)
	}
}
