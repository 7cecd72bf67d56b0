package restore

import (
	"context"
	"fmt"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// This file lets the restore of a topic into a running server read a backup as this package does.

// Reader reads the chunks of a backup. It is safe for concurrent use, and all calls together keep a
// fixed number of chunks in memory.
type Reader struct{ chunks *fetcher }

// NewReader returns a reader for a backup in a store.
func NewReader(m *backup.Manifest, s objectstore.Store) Reader {
	return Reader{newFetcher(m, s, nil, &Options{Workers: workersDefault})}
}

// Each passes the batches of a log to use, one chunk at a time, and meanwhile reads ahead. It omits
// the batches that begin below from. The bytes are valid only during the call.
func (r Reader) Each(
	ctx context.Context, l *backup.Log, from batch.Offset, use func(batches []byte) error,
) error {
	chunks := l.Chunks
	for len(chunks) > 0 && chunks[0].End <= from {
		chunks = chunks[1:]
	}
	return r.chunks.each(ctx, chunks, func(c backup.Chunk, data []byte) error {
		_, data, err := splitAt(data, from)
		if err != nil {
			return fmt.Errorf("chunk %s: %w", c.SHA256, err)
		}
		return use(data)
	})
}

// FirstEpoch returns the first leader epoch after a restore from the backup, whose image is source.
func FirstEpoch(m *backup.Manifest, source *metadata.Image) (batch.LeaderEpoch, error) {
	return topology.RestoredEpoch(source, newestEpoch(m))
}

// UnknownTopicError returns an ErrUnknownTopic that suggests other names in the image.
func UnknownTopicError(source *metadata.Image, name string) error {
	return fmt.Errorf("%w: %q; %s", ErrUnknownTopic, name, nearestTopics(source, name))
}
