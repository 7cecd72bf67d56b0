package staging

import (
	"fmt"

	"github.com/chronosdb/chronosdb/log/base/varint"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// Fact is a value that the staging log keeps under a key, until a later record replaces or forgets
// it. It is never delivered.
type Fact struct {
	Key   string
	Value []byte
}

// WakeUp is a pending record that has ID as its key. Unless it is due at once, that is also its
// schedule ID.
type WakeUp struct {
	ID    string
	Value []byte
	Due   UnixMs
}

// Facts is an atomic change of facts and their wake-ups. Its fields take effect in their order.
type Facts struct {
	Forget  []string // keys
	Keep    []Fact
	Cancel  []string // IDs of wake-ups
	WakeUps []WakeUp
}

// IsEmpty reports whether f changes nothing.
func (f *Facts) IsEmpty() bool {
	return len(f.Forget)+len(f.Keep)+len(f.Cancel)+len(f.WakeUps) == 0
}

// Build returns the staged batch of a change that is not empty.
func (f *Facts) Build(now UnixMs) (_ batch.Batch, info Info, err error) {
	p := beginBatch(make([]byte, 0, f.bytes()))
	add := func(key, value []byte, d Decision, options ScheduleOptions) {
		d.Appended, d.Due, d.Timestamp = now, max(d.Due, now), now
		if failure := d.setOptions(options); failure != nil {
			err = failure
		}
		if d.id != nil {
			info.IDHashes = append(info.IDHashes, HashID(d.id))
		}
		p = appendStaged(p, batch.Record{OffsetDelta: int32(info.Count), Key: key, Value: value}, &d)
		info.Count++
	}
	if len(f.Forget) > 0 {
		var keys []byte
		for _, key := range f.Forget {
			keys = appendUnsignedText(keys, key)
		}
		add(nil, keys, Decision{Action: ActionForget}, noOptions)
	}
	for _, one := range f.Keep {
		add([]byte(one.Key), one.Value, Decision{Action: ActionKeep}, noOptions)
	}
	for _, id := range f.Cancel {
		options := noOptions
		options.Cancel = []byte(id)
		add(nil, nil, Decision{Action: ActionCancel, Flags: FlagControl}, options)
	}
	info.MinDue = entry.Never
	for _, w := range f.WakeUps {
		d, options := Decision{Flags: FlagControl, Due: w.Due}, noOptions
		if w.Due > now {
			options.ID = []byte(w.ID)
		} else {
			d.Flags, info.DueNow, info.DueNowAt = d.Flags|FlagDueNow, info.DueNow+1, now
		}
		add([]byte(w.ID), w.Value, d, options)
		info.MinDue = min(info.MinDue, w.Due)
	}
	frame := singleFrame(batch.KindStaged, now)
	frame.count = info.Count
	return frame.seal(p), info, err
}

// bytes estimates the size of the batch.
func (f *Facts) bytes() int {
	const recordBytes = 128
	n := recordBytes * (1 + len(f.Forget) + len(f.Keep) + len(f.Cancel) + len(f.WakeUps))
	for _, one := range f.Keep {
		n += len(one.Value)
	}
	return n
}

// EachForgotten calls fn with each key in the value of an ActionForget record.
func EachForgotten(value []byte, fn func(key string)) error {
	for d := varint.NewReader(value); d.Len() > 0; {
		key := d.Text(uint64(d.Len()))
		if d.Failed() {
			return fmt.Errorf("%w: the list of forgotten facts is corrupt", ErrBadDecision)
		}
		fn(string(key))
	}
	return nil
}
