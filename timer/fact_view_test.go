package timer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// keepLarge stores facts with large values that begin with a text.
func (h *fixture) keepLarge(text string, keys ...string) {
	var f staging.Facts
	for _, key := range keys {
		f.Keep = append(f.Keep, staging.Fact{Key: key, Value: []byte(text + strings.Repeat(".", index.InlineBytesMax))})
	}
	b, _, err := f.Build(clock.ToMs(h.clock.Now()))
	h.must(err)
	_, _, err = h.staging.Append(b, h.epoch)
	h.must(err)
	h.idle()
}

func TestAViewHasTheFactsOfOneBatch(t *testing.T) {
	for _, c := range []struct {
		replaced  []string
		isCleaned bool
		want      string
	}{
		{[]string{"a", "b", "c"}, false, "old old old "},
		{[]string{"a", "b", "c"}, true, "new new new "}, // The read begins again.
		{[]string{"a"}, true, "old old old "},           // The view has stale byte positions.
	} {
		h := newFixture(t, Options{})
		h.keepLarge("old", "a", "b", "c")
		got, views := "", 0
		h.must(h.s.ViewFacts(t.Context(), func(v *FactView) error {
			value, _, err := v.Fact("a")
			got, views = fmt.Sprintf("%.3s ", value), views+1
			if views == 1 {
				h.keepLarge("new", c.replaced...)
			}
			if views == 1 && c.isCleaned {
				h.clean()
			}
			return errors.Join(err, v.Scan("b", "z", func(_ string, value []byte) bool {
				got += fmt.Sprintf("%.3s ", value)
				return true
			}))
		}))
		if got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestAViewStopsWithItsContext(t *testing.T) {
	h, visited := newFixture(t, Options{}), 0
	h.keepLarge("old", "a", "b")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := h.s.ViewFacts(ctx, func(v *FactView) error {
		return v.Scan("a", "z", func(string, []byte) bool { visited++; cancel(); return true })
	})
	if !errors.Is(err, context.Canceled) || visited != 1 {
		t.Errorf("got %v after %d facts", err, visited)
	}
}
