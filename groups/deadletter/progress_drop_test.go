package deadletter

import (
	"errors"
	"testing"
)

func TestDropOfARangeChecksEveryOffset(t *testing.T) {
	drop := &Change{Drop: Range(0, 9)}
	if _, err := (Progress{Done: Range(4, 5)}).Apply(drop, 0); !errors.Is(err, ErrDone) {
		t.Errorf("over a finished dead letter: %v", err)
	}
	if _, err := (Progress{Claims: []Claim{{ID: 2, Offsets: Range(8, 12)}}}).Apply(drop, 0); !errors.Is(err, ErrClaimed) {
		t.Errorf("over a claimed dead letter: %v", err)
	}
}
