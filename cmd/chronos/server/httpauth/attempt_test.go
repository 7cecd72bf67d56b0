package httpauth

import (
	"strconv"
	"testing"
)

func TestAnAttemptDroppedAtTheLimitStaysSpent(t *testing.T) {
	var s spentAttempts
	for i := range int64(spentMax) {
		s.all = append(s.all, spentAttempt{keyOf(strconv.FormatInt(i, 10)), i})
	}
	const now = spentMax
	if !s.add(keyOf("new"), now, now) || len(s.all) != spentMax {
		t.Fatalf("a new attempt was refused, or %d are kept", len(s.all))
	}
	if s.add(keyOf("0"), 0, now) || s.add(keyOf("1"), 1, now) {
		t.Error("an attempt was accepted twice")
	}
	if s.add(keyOf("future"), now+1, now) {
		t.Error("an attempt from the future was accepted; dropping it would block all others")
	}
}
