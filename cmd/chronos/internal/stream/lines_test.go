package stream_test

import (
	"errors"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/stream"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// TestLines checks that lines are returned complete and are not overwritten later, however the
// reader splits the input.
func TestLines(t *testing.T) {
	rng := rand.New(rand.NewPCG(seeds.New(t), 5))
	var want []string
	for range 50 {
		want = append(want, strings.Repeat(string(rune('a'+rng.IntN(26))), rng.IntN(1<<rng.IntN(20)))+"\n")
	}
	want = append(want, "without an end")
	text := strings.Join(want, "")
	for name, in := range map[string]io.Reader{
		"at once":    strings.NewReader(text),
		"in halves":  iotest.HalfReader(strings.NewReader(text)),
		"with error": iotest.DataErrReader(strings.NewReader(text)),
	} {
		lines := stream.NewLines(in)
		var got [][]byte
		line, err := lines.Next()
		for ; err == nil; line, err = lines.Next() {
			got = append(got, line)
		}
		same := slices.EqualFunc(got, want, func(a []byte, b string) bool { return string(a) == b })
		if !same || !errors.Is(err, io.EOF) {
			t.Errorf("%s: %d lines of %d, %v", name, len(got), len(want), err)
		}
	}
	broken := stream.NewLines(iotest.TimeoutReader(iotest.OneByteReader(strings.NewReader("half a line\n"))))
	if line, err := broken.Next(); !errors.Is(err, iotest.ErrTimeout) {
		t.Errorf("%q, %v", line, err)
	}
}
