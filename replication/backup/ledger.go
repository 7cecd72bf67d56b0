package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/progress"
)

const (
	// progressSaveEvery is how often Create saves what it has stored.
	progressSaveEvery = 5 * time.Second
	// progressKeptFor is how long prune keeps the chunks of an interrupted backup.
	progressKeptFor = 7 * 24 * time.Hour
)

// partitionKey identifies a partition across cuts. A topic that is created again has a new ID.
type partitionKey struct {
	topic metadata.TopicID
	index int32
}

func byKey(partitions []Partition) map[partitionKey]Partition {
	m := make(map[partitionKey]Partition, len(partitions))
	for _, p := range partitions {
		m[partitionKey{p.TopicID, p.Index}] = p
	}
	return m
}

// ledger records what one Create has stored. Its methods are safe for concurrent use.
type ledger struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		// stored has the chunks that need no upload.
		stored inventory
		// copies has the logs for which this or an interrupted run has stored chunks. Each log is valid,
		// and ends with its last chunk that is stored together with all chunks before it.
		copies       map[partitionKey]Partition
		changes      int
		savedChanges int
		storedBytes  int64
	}
}

// logCopy is the copy of one log from one cut. The ledger's lock guards log and early.
type logCopy struct {
	log Log
	// early has the chunks that were stored before an earlier one, by their position in log.Chunks.
	early map[int]Chunk
}

// open reads what the store already has. A full backup reuses none of it.
func (g *ledger) open(
	ctx context.Context, s objectstore.Store, clusterID string, isFull bool,
) error {
	listed, err := listChunks(ctx, s)
	if err != nil {
		return err
	}
	saved := &Manifest{}
	if isFull {
		clear(listed.stored)
	} else if saved, err = loadProgress(ctx, s); err != nil {
		return err
	}
	if saved.ClusterID != clusterID || saved.KeyID != keysOf(s).id() {
		saved.Partitions = nil
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.stored, g.mu.copies = listed.trusted(), byKey(saved.Partitions)
	return nil
}

func (g *ledger) snapshot() (inventory, map[partitionKey]Partition) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return maps.Clone(g.mu.stored), maps.Clone(g.mu.copies)
}

func (g *ledger) storedBytes() int64 {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.storedBytes
}

func (g *ledger) has(c Chunk) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.stored.has(c)
}

// distrust makes a chunk's object count as absent until it is written again.
func (g *ledger) distrust(c Chunk) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.stored[c.SHA256] = distrusted
}

func (g *ledger) isDistrusted(c Chunk) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.stored[c.SHA256] == distrusted
}

// add notes that the chunk at a position of a job's log is in the store.
func (g *ledger) add(j *job, position int, c Chunk, wasUploaded bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.stored[c.SHA256] = c.objectBytes()
	if wasUploaded {
		g.mu.storedBytes += c.objectBytes()
	}
	if j.early == nil {
		j.early = map[int]Chunk{}
	}
	j.early[position] = c
	for next, ok := j.early[len(j.log.Chunks)]; ok; next, ok = j.early[len(j.log.Chunks)] {
		delete(j.early, len(j.log.Chunks))
		j.log.Chunks, j.log.End = append(j.log.Chunks, next), next.End
		p := g.mu.copies[j.key()]
		p.Topic, p.TopicID, p.Index = j.partition.Topic, j.partition.TopicID, j.partition.Index
		p.Logs[j.kind] = j.log
		if j.kind == progress.PartitionLog {
			p.Producers = j.partition.Producers
		}
		g.mu.copies[j.key()] = p
		g.mu.changes++
	}
}

// save writes the progress object if it is out of date. Calls must not overlap.
func (g *ledger) save(
	ctx context.Context, s objectstore.Store, clusterID string, now clock.UnixMs,
) error {
	g.mu.Lock()
	changes := g.mu.changes
	if changes == g.mu.savedChanges {
		g.mu.Unlock()
		return nil
	}
	partitions := slices.Collect(maps.Values(g.mu.copies))
	g.mu.Unlock()

	slices.SortFunc(partitions, func(a, b Partition) int {
		return cmp.Or(bytes.Compare(a.TopicID[:], b.TopicID[:]), cmp.Compare(a.Index, b.Index))
	})
	data, err := encodeManifest(&Manifest{
		ClusterID: clusterID, TakenAt: now, PartitionCount: len(partitions), KeyID: keysOf(s).id(),
		Partitions: partitions,
	})
	if err == nil {
		err = s.Put(ctx, progressKey, data)
	}
	if err != nil {
		return fmt.Errorf("save the progress: %w", err)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.savedChanges = changes
	return nil
}

// loadProgress returns what an interrupted backup has stored. It returns an empty manifest if there
// is no progress, or if it is damaged: the next backup then reads that data again.
func loadProgress(ctx context.Context, s objectstore.Store) (*Manifest, error) {
	m, err := readObject(ctx, s, progressKey, decodeManifest)
	switch {
	case errors.Is(err, objectstore.ErrNotFound), errors.Is(err, ErrDamaged),
		err == nil && validateLogs(m.Partitions) != nil:
		return &Manifest{}, nil
	case err != nil:
		return nil, fmt.Errorf("%s in %s: %w", progressKey, s, err)
	}
	return m, nil
}
