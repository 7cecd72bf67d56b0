package log

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestFromStartRetries checks that a lookup is retried only if the start offset has moved.
func TestFromStartRetries(t *testing.T) {
	l := mustOpen(t, testOptions(vfs.NewCrash(1)))
	defer mustClose(t, l)
	ends := mustAppend(t, l, 20)
	mustFlush(t, l)
	calls := 0
	err := l.FromStart(func() error { calls++; return ErrOffsetOutOfRange })
	if calls != 1 || !errors.Is(err, ErrOffsetOutOfRange) {
		t.Errorf("%d lookups with an unchanged start, %v", calls, err)
	}
	calls = 0
	err = l.FromStart(func() error {
		calls++
		if calls > 5 {
			return nil
		}
		if err := l.AdvanceStart(ends[calls]); err != nil {
			t.Fatal(err)
		}
		return ErrOffsetOutOfRange
	})
	if calls != 6 || err != nil {
		t.Errorf("%d lookups while the start moved 5 times, %v", calls, err)
	}
}
