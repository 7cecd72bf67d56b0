package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// This file turns the older chunks of a tiered partition into data objects, one for each chunk.

// unsavedObjectsMax limits the objects of a partition that are uploaded again after a crash.
const unsavedObjectsMax = 64

// uploads is the record of one partition in datadir.Uploads.
type uploads struct {
	// Objects is indexed by piece.key.
	Objects map[string]tier.Imported `json:"objects"`
	// Bounds is State, encoded as bounds.Bounds.
	Bounds []byte `json:"bounds"`

	State      tier.State `json:"-"`
	referenced []string
}

// keepOnlyTail limits the local log to the records that the source had on its disk. It has settled
// the deliveries and copied the message IDs only below those.
func (p *replica) keepOnlyTail() {
	p.whole, p.Partition = &p.Logs[progress.PartitionLog], new(*p.Partition)
	l := &p.Logs[progress.PartitionLog]
	l.Start = max(l.Start, l.Remote.End)
	for len(l.Chunks) > 0 && l.Chunks[0].End <= l.Start {
		l.Chunks = l.Chunks[1:]
	}
}

// piece is the part of a chunk that becomes a data object.
type piece struct {
	chunk    int // the index in the log
	from, to batch.Offset
	// key has all that decides the content of the object.
	key string
}

func (r *run) piecesOf(l *backup.Log) (all []piece) {
	for i, from := 0, l.Start; from < l.Remote.End; i++ {
		c := l.Chunks[i]
		to := min(c.End, l.Remote.End)
		all = append(all, piece{i, from, to, fmt.Sprintf("%s-%d-%d-%d", c.SHA256, from, to, r.recovery)})
		from = to
	}
	return all
}

// uploadPartition stores the objects that the area lacks and then a manifest, and sets p.uploads.
// Even a partition without remote records gets a state. Otherwise its leader would take the objects
// of an earlier backup for those of a lost state.
func (r *run) uploadPartition(ctx context.Context, a *remoteArea, p *replica) error {
	if p.whole == nil {
		return nil
	}
	var old uploads
	if err := getJSON(ctx, a.records, p.dirName(), &old); r.hadUploaded() {
		b, boundsErr := bounds.Read(old.Bounds)
		p.uploads.State = b.Tier
		return cmp.Or(err, boundsErr)
	} else if err != nil {
		old = uploads{} // The record only saves work.
	}
	t, u := r.image.TopicByID(p.TopicID), &p.uploads
	s := tier.State{
		Area: metadata.RemoteArea("", t), Generation: t.RemoteGeneration, Start: p.whole.Start,
		GapsBelow: p.whole.GapsBelow,
	}
	folder := tier.Folder{Store: a.store, Prefix: tier.Prefix(s.Area, p.Index)}
	pieces := r.piecesOf(p.whole)
	var missing []piece
	u.Objects = map[string]tier.Imported{}
	for _, one := range pieces {
		if o, ok := old.Objects[one.key]; ok && a.listed[folder.Prefix+o.Name] == o.Bytes+o.IndexBytes {
			u.Objects[one.key] = o
		} else {
			missing = append(missing, one)
			r.chunks.expect(p.whole.Chunks[one.chunk].Bytes)
		}
	}
	save := func() error { return putJSON(context.WithoutCancel(ctx), a.records.Put, p.dirName(), u) }
	for some := range slices.Chunk(missing, unsavedObjectsMax) {
		if err := errors.Join(r.uploadPieces(ctx, folder, p, some), save()); err != nil {
			return err
		}
	}
	objects := make([]tier.Imported, len(pieces))
	for i, one := range pieces {
		objects[i] = u.Objects[one.key]
	}
	s, referenced, err := folder.ImportManifest(ctx, s, p.Topic, objects, r.manifest.TakenAt)
	if err != nil {
		return err
	}
	u.State, u.Bounds, u.referenced = s, (&bounds.Bounds{Tier: s}).Append(nil), referenced
	return save()
}

func (r *run) uploadPieces(ctx context.Context, f tier.Folder, p *replica, pieces []piece) error {
	chunks := make([]backup.Chunk, len(pieces))
	for i, one := range pieces {
		chunks[i] = p.whole.Chunks[one.chunk]
	}
	ahead := lookahead{r.chunks, p.whole.Chunks, map[int][]marker{}}
	return r.chunks.each(ctx, chunks, func(c backup.Chunk, data []byte) error {
		one := pieces[0]
		pieces = pieces[1:]
		s, err := scanChunk(data, one.from, one.to)
		if err == nil {
			err = ahead.endTransactions(ctx, s, one.chunk+1)
		}
		if err != nil {
			return fmt.Errorf("chunk %s: %w", c.SHA256, err)
		}
		o, err := f.ImportObject(ctx, data[s.at:s.at+s.bytes], one.from, s.aborted)
		if err == nil {
			p.uploads.Objects[one.key] = o
		}
		return err
	})
}

// marker is the end of a transaction.
type marker struct {
	producer batch.ProducerID
	offset   batch.Offset
	isCommit bool
}

// scan describes a piece of a chunk.
type scan struct {
	at, bytes int // the piece's place in the chunk
	// A transaction counts from its first record in the piece, so that earlier chunks do not matter.
	open    map[batch.ProducerID]batch.Offset
	aborted []tier.Aborted
	// markers has each producer's first marker in the chunk.
	markers []marker
}

// scanChunk finds the fewest batches that cover a range of offsets, and their transactions.
func scanChunk(data []byte, from, to batch.Offset) (*scan, error) {
	s, hasMarker := &scan{open: map[batch.ProducerID]batch.Offset{}}, map[batch.ProducerID]bool{}
	for next := from; len(data) > 0; {
		b, rest, err := batch.Next(data)
		if err != nil {
			return nil, err
		}
		id := b.ProducerID()
		if data = rest; b.LastOffset() < from {
			s.at += len(b)
		} else if next < to {
			s.bytes, next = s.bytes+len(b), b.LastOffset()+1
			if _, isOpen := s.open[id]; !isOpen && b.IsTransactional() && !b.IsControl() && b.Count() > 0 {
				s.open[id] = b.BaseOffset()
			}
		}
		if !b.IsControl() {
			continue
		}
		if m, ok, err := batch.ReadMarker(b); err != nil {
			return nil, err
		} else if ok {
			found := marker{id, b.BaseOffset(), m.Commit}
			s.end(found)
			if !hasMarker[id] {
				s.markers, hasMarker[id] = append(s.markers, found), true
			}
		}
	}
	return s, nil
}

func (s *scan) end(m marker) {
	if first, isOpen := s.open[m.producer]; isOpen && !m.isCommit {
		s.aborted = append(s.aborted, tier.Aborted{Producer: m.producer, First: first, Marker: m.offset})
	}
	delete(s.open, m.producer)
}

// lookahead finds markers in later chunks, including those of the local log.
type lookahead struct {
	fetcher *fetcher
	chunks  []backup.Chunk
	// markers is indexed like chunks. It spans at most the longest transaction.
	markers map[int][]marker
}

// endTransactions ends the open transactions of s with the chunks from an index on. Its buffer is
// its own, because the caller may hold all of the fetcher's.
func (l lookahead) endTransactions(ctx context.Context, s *scan, from int) (err error) {
	maps.DeleteFunc(l.markers, func(i int, _ []marker) bool { return i < from })
	var buf []byte
	for i := from; len(s.open) > 0; i++ {
		if i == len(l.chunks) { // A leader uploads only below the last stable offset.
			return fmt.Errorf("the transaction at offset %d has no end; restore without --remote-storage",
				slices.Min(slices.Collect(maps.Values(s.open))))
		}
		if _, isKnown := l.markers[i]; !isKnown {
			l.fetcher.expect(l.chunks[i].Bytes)
			if buf, err = l.fetcher.read(ctx, l.chunks[i], buf[:0]); err != nil {
				return err
			}
			later, err := scanChunk(buf, 0, 0)
			if err != nil {
				return err
			}
			l.markers[i] = later.markers
		}
		for _, m := range l.markers[i] {
			s.end(m)
		}
	}
	return nil
}
