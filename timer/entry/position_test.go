package entry

import (
	"errors"
	"math"
	"testing"
)

func TestPositionText(t *testing.T) {
	for _, p := range []Position{
		{0, 0, 0}, {1, 2, 3}, {math.MaxInt64, math.MaxInt32, math.MaxInt32},
	} {
		got, err := ParsePosition([]byte(p.String()))
		if err != nil || got != p {
			t.Errorf("%v was read as %v, %v", p, got, err)
		}
	}
	for _, bad := range []string{
		"", "1", "1.2", "1.2.", "1.2.3.", "1.2.3.4", ".1.2", "1..2", "-1.2.3", "+1.2.3", "01.2.3",
		"1.2.03", "2147483648.0.0", "0.9223372036854775808.0",
		"0.99999999999999999999.0", "1.2.3 ", "a.b.c",
	} {
		if p, err := ParsePosition([]byte(bad)); !errors.Is(err, ErrBadPosition) {
			t.Errorf("%q was read as %v, %v", bad, p, err)
		}
	}
}

func FuzzPosition(f *testing.F) {
	f.Add([]byte("1.2.3"))
	f.Add([]byte("2147483647.9223372036854775807.0"))
	f.Fuzz(func(t *testing.T, text []byte) {
		if p, err := ParsePosition(text); err == nil && p.String() != string(text) {
			t.Fatalf("%q was read as %v", text, p)
		}
	})
}
