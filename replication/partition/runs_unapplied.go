package partition

import (
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// unappliedFacts has the changes of facts that are appended, and may not be in the index yet. With
// the index it forms a run.Facts. The schedule's limit on the index's lag bounds it.
type unappliedFacts struct {
	index   *timer.Schedule
	byKey   map[string]unappliedFact
	batches []unappliedBatch // the oldest first
}

type unappliedFact struct {
	value   []byte
	isThere bool
	end     batch.Offset // of its batch
}

type unappliedBatch struct {
	end     batch.Offset
	changes staging.Facts
}

func (u *unappliedFacts) add(end batch.Offset, changes staging.Facts) {
	if u.byKey == nil {
		u.byKey = map[string]unappliedFact{}
	}
	for _, key := range changes.Forget {
		u.byKey[key] = unappliedFact{end: end}
	}
	for _, f := range changes.Keep {
		u.byKey[f.Key] = unappliedFact{f.Value, true, end}
	}
	u.batches = append(u.batches, unappliedBatch{end, changes})
}

// trim drops what the index has applied.
func (u *unappliedFacts) trim() {
	_, applied := u.index.Progress()
	drop := func(key string) {
		if u.byKey[key].end <= applied {
			delete(u.byKey, key)
		}
	}
	for len(u.batches) > 0 && u.batches[0].end <= applied {
		for _, key := range u.batches[0].changes.Forget {
			drop(key)
		}
		for _, f := range u.batches[0].changes.Keep {
			drop(f.Key)
		}
		u.batches[0], u.batches = unappliedBatch{}, u.batches[1:]
	}
	if len(u.batches) == 0 {
		u.byKey = nil // A map keeps the memory of its largest burst.
	}
}

// end returns the staging offset after the last unapplied change, or 0.
func (u *unappliedFacts) end() batch.Offset {
	if len(u.batches) == 0 {
		return 0
	}
	return u.batches[len(u.batches)-1].end
}

// Fact implements run.Facts.
func (u *unappliedFacts) Fact(key string) ([]byte, bool, error) {
	if f, isChanged := u.byKey[key]; isChanged {
		return f.value, f.isThere, nil
	}
	return u.index.Fact(key)
}

// FactKeys implements run.Facts, in no order.
func (u *unappliedFacts) FactKeys(from, to string, fn func(key string) bool) error {
	for key, f := range u.byKey {
		if f.isThere && from <= key && key < to && !fn(key) {
			return nil
		}
	}
	return u.index.FactKeys(from, to, func(key string) bool {
		_, isChanged := u.byKey[key]
		return isChanged || fn(key)
	})
}
