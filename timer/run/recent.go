package run

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// copyBytesMax is the size above which a run has no copy, because each change rewrites the copy.
	copyBytesMax = 8 << 10
	// headBytes is about the memory of a copy without values.
	headBytes = 400
	// generationBytesMax bounds each of the two generations of Recent.
	generationBytesMax = 512 << 10
)

// Recent has copies of the small runs that were born and changed lately, which saves a busy run
// nearly all reads of facts. It must be told of every change. It is not safe for concurrent use.
type Recent struct {
	young, old map[string]Copy
	youngBytes int64
	counts     *Counts
}

// Copy is a run with all its values, as its latest change has left it. It is never changed.
type Copy struct {
	*Run
	// End is the staging offset after that change, which may not be committed yet.
	End batch.Offset
}

// Get returns a copy without a Run if there is none. r may be nil.
func (r *Recent) Get(id string) Copy {
	if r == nil {
		return Copy{}
	}
	if c, ok := r.young[id]; ok {
		return c
	}
	return r.old[id]
}

// count is the function Count for a decision. r may be nil.
func (r *Recent) count(facts Facts) (Counts, error) {
	if r == nil || r.counts == nil {
		return Count(facts)
	}
	return *r.counts, nil
}

// Note takes in a change that has been appended up to end.
func (r *Recent) Note(c *Change, end batch.Offset) {
	r.counts = cmp.Or(c.counts, r.counts)
	for _, d := range c.drafts {
		if earlier, ok := r.young[d.ID]; ok {
			r.youngBytes -= headBytes + earlier.Size()
		}
		delete(r.young, d.ID)
		delete(r.old, d.ID)
		run := d.copy()
		if run == nil {
			continue
		}
		if r.youngBytes > generationBytesMax {
			r.Age()
		}
		if r.young == nil {
			r.young = map[string]Copy{}
		}
		r.young[d.ID] = Copy{run, end}
		r.youngBytes += headBytes + run.Size()
	}
}

// Age drops the copies that have not changed since its last call.
func (r *Recent) Age() { r.old, r.young, r.youngBytes = r.young, nil, 0 }

// copy returns nil unless the run exists, is small, and is known in whole.
func (d *draft) copy() *Run {
	if !d.exists() || !d.isWhole || d.Bytes+int64(d.Count)*valueOverhead > copyBytesMax {
		return nil
	}
	r := &Run{Head: d.Head, Values: slices.Concat(d.copied, d.added)}
	// A request's data may be a small part of a large buffer.
	r.Head.Progress = bytes.Clone(d.Progress)
	for i := len(d.copied); i < len(r.Values); i++ {
		r.Values[i].Data = bytes.Clone(r.Values[i].Data)
	}
	return r
}

// Load is the function of that name for a run that has a copy. The caller must not change the
// result.
func (c Copy) Load(l Lookup, now UnixMs) *Run {
	if !l.finds(&c.Head, now) {
		return nil
	}
	if l.WantsAll {
		return c.Run
	}
	r := &Run{Head: c.Head}
	for _, v := range c.Values {
		if v.Kind == KindCancellation || v.Kind == KindResult {
			r.Values = append(r.Values, v)
		}
	}
	return r
}
