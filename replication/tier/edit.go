package tier

import (
	"context"
	"fmt"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
)

// Edit prepares the manifest that follows a State. What it writes is garbage until the result of
// Save is committed.
type Edit struct {
	Folder Folder
	// Stamp belongs on every object that the edit adds.
	Stamp Stamp

	state State
	sizes Sizes
	next  manifest
}

// newEdit continues from s, whose manifest is m, or nil if it has none.
func newEdit(f Folder, s State, m *manifest, epoch batch.LeaderEpoch, sizes Sizes) *Edit {
	e := &Edit{Folder: f, state: s, sizes: sizes}
	if m != nil {
		e.next.Foreign, e.next.Writers, e.next.Copies = m.Foreign, m.Writers, m.Copies
	}
	e.Stamp = e.next.Foreign.next(parseName(s.Root).Stamp, epoch)
	if s.HasRecords() {
		e.next.Epochs = slices.Clone(m.Epochs[max(m.epochsUpTo(s.Start)-1, 0):])
		e.next.Pages = slices.Clone(endingAbove(m.Pages, s.Start))
		e.next.Objects = slices.Clone(endingAbove(m.Objects, s.Start))
	}
	return e
}

// Append adds a stored object, which must begin where the previous one ends.
func (e *Edit) Append(o *Object) error {
	if o.Base != e.state.Next() || o.End <= o.Base {
		return fmt.Errorf("%s has the offsets from %d up to %d, but the next is %d", o.Name, o.Base,
			o.End, e.state.Next())
	}
	m := &e.next
	m.Objects, e.state.End = append(m.Objects, o.Entry), o.End
	for _, one := range o.epochs {
		if len(m.Epochs) == 0 || m.Epochs[len(m.Epochs)-1].Epoch < one.Epoch {
			m.Epochs = append(m.Epochs, one)
		}
	}
	return nil
}

// replace puts a stored object in the place of the one that has the same end.
func (e *Edit) replace(ctx context.Context, o Entry) error {
	swap := func(objects []Entry) []Entry {
		if rest := endingAbove(objects, o.Base); len(rest) > 0 && rest[0].End == o.End {
			rest[0] = o
		}
		return objects
	}
	if pages := endingAbove(e.next.Pages, o.Base); len(pages) > 0 {
		return e.rewritePage(ctx, &pages[0], swap)
	}
	swap(e.next.Objects)
	return nil
}

// rewritePage stores a changed copy of a page, unless change leaves its objects as they are.
func (e *Edit) rewritePage(ctx context.Context, page *Entry, change func([]Entry) []Entry) error {
	m, err := e.Folder.readList(ctx, *page)
	if err != nil {
		return err
	}
	if objects := change(slices.Clone(m.Objects)); !slices.Equal(objects, m.Objects) {
		*page, err = e.Folder.putList(ctx, e.Stamp, kindPage, manifest{Objects: objects})
	}
	return err
}

// TrimPage drops the objects below the start from the first page. Whole pages, and the objects
// outside pages, are dropped by every edit.
func (e *Edit) TrimPage(ctx context.Context) error {
	if len(e.next.Pages) == 0 {
		return nil
	}
	return e.rewritePage(ctx, &e.next.Pages[0], func(objects []Entry) []Entry {
		return endingAbove(objects, e.state.Start)
	})
}

// Save stores the new pages and then the manifest. It returns the State to commit.
func (e *Edit) Save(ctx context.Context, topic string) (State, error) {
	m, s := &e.next, e.state
	for n := e.sizes.PageObjects; len(m.Objects) >= n; m.Objects = m.Objects[n:] {
		page, err := e.Folder.putList(ctx, e.Stamp, kindPage, manifest{Objects: m.Objects[:n]})
		if err != nil {
			return s, err
		}
		m.Pages = append(m.Pages, page)
	}
	m.Topic, m.Start, m.GapsBelow = topic, s.Start, s.GapsBelow
	root, err := e.Folder.putList(ctx, e.Stamp, kindManifest, *m)
	s.Root, s.RootBytes, s.Bytes = root.Name, root.IndexBytes, root.Bytes
	s.MaxTime, s.AgesFrom = root.MaxTime, root.AgesFrom
	return s, err
}
