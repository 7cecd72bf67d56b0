package schedulemodel

import (
	"errors"
	"testing"
)

func TestOnlyARetriedDeclarationMayBeOvertaken(t *testing.T) {
	for name, c := range map[string]struct {
		everyMs                     int64
		isRetried, wasIdle, isWrong bool
	}{
		"a declaration":                 {everyMs: 500, isWrong: true},
		"a retried declaration":         {everyMs: 500, isRetried: true},
		"the same, after an idle point": {everyMs: 500, isRetried: true, wasIdle: true, isWrong: true},
		"a retried single record":       {isRetried: true, isWrong: true},
	} {
		k, m := NewModel(), Moment{NowMs: 1000, Step: 1}
		r := &Record{ID: "a", DueMs: 2000, EveryMs: c.everyMs}
		b := &Batch{Records: []*Record{r}}
		err := k.Append(b, m)
		if c.isRetried {
			err = errors.Join(err, k.Append(b, m))
		}
		k.Committed(m)
		if c.wasIdle {
			err = errors.Join(err, k.Idle(m))
		}
		if err != nil {
			t.Fatal(err)
		}
		k.orders = append(k.orders, order{dueMin: 3000, dueMax: 3000, step: 2})
		err = k.checkOrder(r, order{dueMin: 2000, dueMax: 2000, step: 3})
		if errors.Is(err, ErrOrder) != c.isWrong {
			t.Errorf("%s is overtaken, and the verdict is %v", name, err)
		}
	}
}
