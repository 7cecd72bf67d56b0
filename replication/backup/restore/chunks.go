package restore

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/backup/cut"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// manifestKey names the copy of the manifest among the downloads.
const manifestKey = "manifest"

// fetcher reads the chunks of one backup, from the downloads if they are there and otherwise from
// the store. The downloads are a directory in which an update collects its chunks before it changes
// any log.
type fetcher struct {
	manifest          *backup.Manifest
	remote, downloads objectstore.Store
	// buffers has one entry for each chunk that may be in memory.
	buffers    chan []byte
	onProgress func(backup.Progress)

	mu struct { // held during onProgress, which may print and take a leaf lock
		lockorder.Mutex[lockorder.Files]
		downloaded map[string]bool // by SHA-256
		progress   backup.Progress
	}
}

func newFetcher(m *backup.Manifest, remote, downloads objectstore.Store, o *Options) *fetcher {
	f := &fetcher{
		manifest: m, remote: remote, downloads: downloads, buffers: make(chan []byte, o.Workers),
		onProgress: o.OnProgress,
	}
	f.mu.downloaded = map[string]bool{}
	for range o.Workers {
		f.buffers <- nil
	}
	return f
}

// findDownloads takes over the chunks that an interrupted update has left, and deletes those that
// are not in the backup.
func (f *fetcher) findDownloads(ctx context.Context) error {
	left := map[string]bool{}
	for object, err := range f.downloads.List(ctx, "") {
		if err != nil {
			return err
		}
		left[object.Key] = true
	}
	delete(left, manifestKey)
	for i := 0; i < len(f.manifest.Partitions) && len(left) > 0; i++ {
		for _, l := range f.manifest.Partitions[i].Logs {
			for _, c := range l.Chunks {
				if key := c.Key(); left[key] {
					f.markDownloaded(c)
					delete(left, key)
				}
			}
		}
	}
	for _, key := range slices.Sorted(maps.Keys(left)) {
		if err := f.downloads.Delete(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (f *fetcher) markDownloaded(c backup.Chunk) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.downloaded[c.SHA256] = true
}

func (f *fetcher) isDownloaded(c backup.Chunk) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.mu.downloaded[c.SHA256]
}

// advance adds to the progress, and returns the bytes fetched so far.
func (f *fetcher) advance(done, total int64) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	p := &f.mu.progress
	p.Done += done
	p.Total = max(p.Total, p.Done+total)
	if f.onProgress != nil {
		f.onProgress(*p)
	}
	return p.Done
}

// expect adds to the bytes that will be fetched.
func (f *fetcher) expect(bytes int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.mu.progress.Total += bytes
}

// read returns the verified content of a chunk. Only a read from the store ends with ctx.
func (f *fetcher) read(ctx context.Context, c backup.Chunk, buf []byte) ([]byte, error) {
	if f.isDownloaded(c) {
		data, err := backup.ReadCopy(context.WithoutCancel(ctx), f.downloads, c, buf)
		if err == nil { // Otherwise the store has another copy.
			return data, nil
		}
	}
	data, err := backup.ReadChunk(ctx, f.remote, c, buf)
	if chunkErr := (*backup.ChunkError)(nil); errors.As(err, &chunkErr) {
		chunkErr.Partitions = f.usersOf(c)
	}
	if err != nil {
		return nil, err
	}
	f.advance(c.Bytes, 0)
	return data, nil
}

// usersOf names the partitions that have a chunk.
func (f *fetcher) usersOf(c backup.Chunk) (names []string) {
	isSame := func(other backup.Chunk) bool { return other.SHA256 == c.SHA256 }
	for i := range f.manifest.Partitions {
		p := &f.manifest.Partitions[i]
		if slices.ContainsFunc(p.Logs[0].Chunks, isSame) ||
			slices.ContainsFunc(p.Logs[1].Chunks, isSame) {
			names = append(names, p.Name())
		}
	}
	return names
}

// fetch is a chunk that is being read ahead. It owns one of the fetcher's buffers.
type fetch struct {
	buf  []byte
	err  error
	done sync.WaitGroup
}

// each calls use for the chunks in order, and meanwhile reads ahead with all free buffers. It waits
// for a buffer only while it has none, so concurrent calls cannot block each other forever.
func (f *fetcher) each(
	ctx context.Context, chunks []backup.Chunk, use func(c backup.Chunk, data []byte) error,
) error {
	ctx, cancel := context.WithCancel(ctx)
	var queue []*fetch
	defer func() {
		cancel()
		for _, one := range queue {
			one.done.Wait()
			f.buffers <- one.buf
		}
	}()
	for i, c := range chunks {
		for i+len(queue) < len(chunks) {
			buf, ok := f.takeBuffer(len(queue) == 0)
			if !ok {
				break
			}
			queue = append(queue, f.begin(ctx, chunks[i+len(queue)], buf))
		}
		queue[0].done.Wait()
		if queue[0].err != nil {
			return queue[0].err
		}
		if err := use(c, queue[0].buf); err != nil {
			return err
		}
		f.buffers <- queue[0].buf
		queue = queue[1:]
	}
	return nil
}

func (f *fetcher) takeBuffer(mayWait bool) (buf []byte, ok bool) {
	if mayWait {
		return <-f.buffers, true
	}
	select {
	case buf = <-f.buffers:
		return buf, true
	default:
		return nil, false
	}
}

// begin starts to read a chunk. With a single buffer it reads at once, and starts no goroutine.
func (f *fetcher) begin(ctx context.Context, c backup.Chunk, buf []byte) *fetch {
	one := &fetch{buf: buf}
	read := func() {
		var data []byte
		data, one.err = f.read(ctx, c, buf[:0])
		if one.err == nil {
			one.buf = data
		}
	}
	if cap(f.buffers) == 1 {
		read()
	} else {
		one.done.Go(read) // each waits for it.
	}
	return one
}

// download stores the chunks among the downloads, unless they are there.
func (f *fetcher) download(ctx context.Context, chunks []backup.Chunk) error {
	return f.each(ctx, slices.DeleteFunc(slices.Clone(chunks), f.isDownloaded),
		func(c backup.Chunk, data []byte) error { return f.keep(ctx, c, data) })
}

func (f *fetcher) keep(ctx context.Context, c backup.Chunk, data []byte) error {
	if f.isDownloaded(c) {
		return nil
	}
	if err := backup.PutCopy(ctx, f.downloads, c, data); err != nil {
		return err
	}
	f.markDownloaded(c)
	return nil
}

// hasBatch reports whether the batch of a chunk that ends at an offset has the given ID. The rest
// of the chunk will be needed, so it joins the downloads.
func (f *fetcher) hasBatch(
	ctx context.Context, c backup.Chunk, end batch.Offset, id cut.BatchID,
) (ok bool, err error) {
	err = f.each(ctx, []backup.Chunk{c}, func(_ backup.Chunk, data []byte) error {
		last, _, err := splitAt(data, end)
		if err != nil {
			return fmt.Errorf("chunk %s: %w", c.SHA256, err)
		}
		ok = last != nil && last.LastOffset()+1 == end && cut.IDOf(last) == id
		return f.keep(ctx, c, data)
	})
	return ok, err
}

// splitAt returns the last batch that begins below an offset, or nil, and the batches after it.
func splitAt(batches []byte, at batch.Offset) (last batch.Batch, rest []byte, _ error) {
	for len(batches) > 0 {
		b, next, err := batch.Next(batches)
		if err != nil {
			return nil, nil, err
		}
		if b.BaseOffset() >= at {
			break
		}
		last, batches = b, next
	}
	return last, batches, nil
}

// manifestFile is the JSON form of a manifest among the downloads.
type manifestFile struct {
	Summary    backup.Summary     `json:"summary"`
	Metadata   []byte             `json:"metadata"`
	Partitions []backup.Partition `json:"partitions"`
	Defaults   map[string]string  `json:"topic_defaults,omitempty"`
}

// saveManifest adds the manifest to the downloads, which then suffice to finish the update.
func (f *fetcher) saveManifest(ctx context.Context) error {
	m := f.manifest
	data, err := json.Marshal(manifestFile{m.Summary, m.Metadata, m.Partitions, m.TopicDefaults})
	if err != nil {
		return fmt.Errorf("encode the manifest: %w", err)
	}
	return f.downloads.Put(ctx, manifestKey, data)
}

// savedManifest returns what saveManifest has stored, or nil.
func savedManifest(ctx context.Context, downloads objectstore.Store) (*backup.Manifest, error) {
	file, err := downloads.Get(ctx, manifestKey)
	if errors.Is(err, objectstore.ErrNotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	var m manifestFile
	if err := errors.Join(json.NewDecoder(file).Decode(&m), file.Close()); err != nil {
		return nil, fmt.Errorf("read the manifest in %s: %w", downloads, err)
	}
	return &backup.Manifest{
		Summary: m.Summary, Metadata: m.Metadata, Partitions: m.Partitions, TopicDefaults: m.Defaults,
	}, nil
}
