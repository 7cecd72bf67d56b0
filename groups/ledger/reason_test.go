package ledger

import (
	"strings"
	"testing"
	"unicode/utf8"
)

func TestALongReasonKeepsBothEnds(t *testing.T) {
	if fits := strings.Repeat("x", FailureBytesMax); CutReason(fits) != fits {
		t.Error("a reason that fits is changed")
	}
	for _, filler := range []string{"x", "é", "€", "😀", "\xff."} {
		for _, count := range []int{FailureBytesMax / 2, FailureBytesMax, 100_000} {
			for shift := range utf8.UTFMax {
				start, end := "first"+strings.Repeat("<", shift), strings.Repeat(">", shift)+"last"
				f := Failure{Reason: start + strings.Repeat(filler, count) + end}
				got := f.reason()
				if len(got) > FailureBytesMax || !utf8.ValidString(got) ||
					!strings.HasPrefix(got, start) || !strings.HasSuffix(got, end) ||
					utf8.ValidString(filler) && strings.ContainsRune(got, utf8.RuneError) {
					t.Fatalf("%d times %q gives %d bytes: %q", count, filler, len(got), got)
				}
			}
		}
	}
}
