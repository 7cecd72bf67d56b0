package txn

import (
	"cmp"
	"context"

	"github.com/chronosdb/chronosdb/groups/coordinator"
)

// LoadError returns why a shard has failed to load, or nil if none has.
func (c *Coordinator) LoadError() error { return c.run.LoadError() }

// replay builds the transactions of one shard.
func (c *Coordinator) replay(
	ctx context.Context, s *shard, log coordinator.Log,
) (map[string]*transaction, error) {
	byID, unknown := make(map[string]*transaction), coordinator.UnknownRecords{}
	err := log.Replay(func(key, value []byte) error {
		if s.ReplayOwner(key, value) {
			return nil
		}
		r, err := decodeRecord(key, value)
		switch {
		case err != nil:
			return err
		case !r.known:
			unknown.Add(key, value)
		case r.metadata == nil:
			delete(byID, r.id)
		default:
			byID[r.id] = &transaction{c: c, shard: s, id: r.id, metadata: *r.metadata}
		}
		return ctx.Err()
	})
	return byID, cmp.Or(err, unknown.Err())
}
