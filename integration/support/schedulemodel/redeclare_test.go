package schedulemodel

import (
	"errors"
	"testing"
)

// An operator moves the run of 30 s to 26 s, and the record is then edited once or twice.
func TestTheRunAfterAnInheritedMoveCountsFromTheRule(t *testing.T) {
	for _, c := range []struct {
		edits            int
		isMoved, isWrong bool
		next             int64
	}{
		{edits: 1, isMoved: true, next: 35_000},
		{edits: 2, isMoved: true, next: 35_000},
		{edits: 1, isMoved: true, next: 40_000, isWrong: true},
		{edits: 1, next: 35_000},
		{edits: 1, next: 30_000, isWrong: true},
	} {
		k, m := NewModel(), Moment{NowMs: 25_500, Step: 1}
		declare := func() *Record {
			r := &Record{ID: "a", Cron: "*/5 * * * * *"}
			if err := k.Append(&Batch{Records: []*Record{r}}, m); err != nil {
				t.Fatal(err)
			}
			return r
		}
		r, due := declare(), int64(30_000)
		if c.isMoved {
			due = 26_000
			r.Moved(0, due, m)
		}
		for range c.edits {
			r = declare()
		}
		if err := r.advance(due, due); err != nil {
			t.Fatal(err)
		}
		_, err := r.check(&Delivery{StampMs: c.next}, Moment{NowMs: c.next}, 1, c.next)
		if errors.Is(err, ErrTime) != c.isWrong || err != nil && !c.isWrong {
			t.Errorf("%+v: the verdict is %v", c, err)
		}
	}
}
