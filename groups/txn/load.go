package txn

import (
	"context"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// replay builds the transactions of one shard.
func (c *Coordinator) replay(
	ctx context.Context, s *shard, log coordinator.Log,
) (map[string]*transaction, error) {
	byID, unknown := make(map[string]*transaction), 0
	err := log.Replay(func(key, value []byte) error {
		if s.ReplayOwner(key, value) {
			return nil
		}
		r, err := decodeRecord(key, value)
		switch {
		case err != nil:
			return err
		case !r.known:
			unknown++
		case r.metadata == nil:
			delete(byID, r.id)
		default:
			byID[r.id] = &transaction{c: c, shard: s, id: r.id, metadata: *r.metadata}
		}
		return ctx.Err()
	})
	if unknown > 0 {
		c.log.Warn("records of unknown kinds were skipped", zap.Int("records", unknown))
	}
	return byID, err
}
