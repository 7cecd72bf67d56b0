package tier

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/bounds"
)

// This file reads objects without the caches, for the jobs that must see what the store has now.

// tailBytes is the first guess of a footer's size.
const tailBytes = 4 << 10

// footerIn finds the footer in the last bytes of a data object. It returns nil if there is none.
func footerIn(name string, tail []byte) *footer {
	index, at := &footer{}, bytes.LastIndex(tail, []byte(`{"blocks"`))
	if at < 0 || digest(tail[at:]) != parseName(name).digest {
		return nil
	}
	if json.Unmarshal(tail[at:], index) != nil || len(index.Blocks) == 0 {
		return nil
	}
	return index
}

func (f *footer) end() batch.Offset { return f.Blocks[len(f.Blocks)-1].End }

// findFooter reads the footer of a data object that no manifest describes.
func (f Folder) findFooter(ctx context.Context, name string, size int64) (*footer, error) {
	limit := min(size, bounds.IndexBytesMax)
	for n := int64(0); n < limit; {
		n = min(max(16*n, tailBytes), limit)
		tail, err := f.Store.GetRange(ctx, f.Prefix+name, size-n, int(n))
		if err != nil {
			return nil, storeError(err)
		}
		if index := footerIn(name, tail); index != nil {
			return index, nil
		}
	}
	return nil, damaged("%s/%s%s has no intact footer", f.Store, f.Prefix, name)
}

// blockAt reads the first block of an object that ends above an offset. It may return nil.
func (f Folder) blockAt(
	ctx context.Context, name string, index *footer, offset batch.Offset,
) ([]byte, error) {
	i := slices.IndexFunc(index.Blocks, func(b block) bool { return b.End > offset })
	if i < 0 {
		return nil, nil
	}
	return f.readBlock(ctx, Entry{Name: name}, index.Blocks[i])
}

// objectsOf returns the data objects of a manifest that overlap a range of offsets.
func (f Folder) objectsOf(
	ctx context.Context, m *manifest, from, to batch.Offset,
) (objects []Entry, _ error) {
	for _, e := range endingAbove(m.Pages, from) {
		if e.Base >= to {
			break
		}
		page, err := f.readList(ctx, e)
		if err != nil {
			return nil, err
		}
		objects = append(objects, page.Objects...)
	}
	objects = endingAbove(append(objects, m.Objects...), from)
	return slices.DeleteFunc(objects, func(e Entry) bool { return e.Base >= to }), nil
}

// batchesAt returns a manifest's batches from an offset up to the end of their block.
func (f Folder) batchesAt(
	ctx context.Context, m *manifest, offset batch.Offset,
) ([]batch.Batch, error) {
	objects, err := f.objectsOf(ctx, m, offset, offset+1)
	if len(objects) == 0 {
		return nil, err
	}
	index, err := f.readFooter(ctx, objects[0])
	if err != nil {
		return nil, err
	}
	data, err := f.blockAt(ctx, objects[0].Name, index, offset)
	return slices.Collect(batchesIn(data, offset, objects[0].End)), err
}

// localBatchesAt returns some committed batches of the local log, from an offset on.
func (p *Partition) localBatchesAt(f *Facts, offset batch.Offset) ([]batch.Batch, error) {
	if offset < f.LocalStart || offset >= f.Committed {
		return nil, nil
	}
	data, err := p.log.Read(nil, ReadRequest{
		From: offset, Bound: f.Committed, MaxBytes: readBytesMax, MinOne: true,
	})
	if err != nil {
		return nil, err
	}
	return slices.Collect(batchesIn(data, offset, f.Committed)), nil
}

func beginAlike(a, b []batch.Batch) bool {
	return len(a) > 0 && len(b) > 0 && bytes.Equal(a[0], b[0])
}
