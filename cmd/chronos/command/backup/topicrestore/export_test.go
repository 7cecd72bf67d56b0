package topicrestore

import (
	"context"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// RunCommitting is Run for a backup whose cut is taken to have come just after a producer's commit was decided.
func RunCommitting(
	ctx context.Context, m *backup.Manifest, s objectstore.Store, o Options, id batch.ProducerID,
) (*Result, error) {
	src, err := newSource(m, s, o.Topic)
	if err != nil {
		return nil, err
	}
	src.committing = map[batch.ProducerID]bool{id: true}
	return src.restore(ctx, s, o)
}
