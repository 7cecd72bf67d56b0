package groups

import (
	"cmp"
	"context"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/log/batch"
)

// LoadError returns why a shard has failed to load, or nil if none has.
func (c *Coordinator) LoadError() error { return c.run.LoadError() }

// replay builds the groups of one shard.
func (c *Coordinator) replay(
	ctx context.Context, s *shard, log coordinator.Log,
) (map[string]*group, error) {
	r := &replayer{env: c.env, groups: make(map[string]*group), open: make(openTransactions)}
	var err error
	if txnLog, ok := log.(TxnOffsetsLog); ok {
		err = txnLog.ReplayEntries(func(e *Entry) error {
			if e.Marker == nil && s.ReplayOwner(e.Key, e.Value) {
				return nil
			}
			return cmp.Or(ctx.Err(), r.applyEntry(e))
		})
	} else {
		err = log.Replay(func(key, value []byte) error {
			if s.ReplayOwner(key, value) {
				return nil
			}
			return cmp.Or(ctx.Err(), r.apply(key, value))
		})
	}
	c.open[s.Partition()] = r.open
	return r.groups, cmp.Or(err, r.unknown.Err())
}

// replayer rebuilds groups from records.
type replayer struct {
	env     *env
	groups  map[string]*group
	open    openTransactions
	unknown coordinator.UnknownRecords
}

// applyEntry applies a record or a marker.
func (r *replayer) applyEntry(e *Entry) error {
	if e.Marker != nil {
		r.open.end(e.Marker, func(id string) *group { return r.groups[id] }, r.removeIfEmpty)
		return nil
	}
	if e.ProducerID == batch.NoProducerID {
		return r.apply(e.Key, e.Value)
	}
	rec, err := decodeRecord(e.Key, e.Value)
	if err != nil {
		return err
	}
	if !rec.isOffset || rec.tombstone {
		return r.apply(e.Key, e.Value) // we never write this; Kafka applies it immediately
	}
	g := r.groups[rec.groupID]
	if g == nil {
		g = newGroup(r.env, rec.groupID, 0)
		r.groups[rec.groupID] = g
	}
	g.offsets.addOpen(e.ProducerID, rec.key, *rec.offset)
	r.open.add(e.ProducerID, rec.groupID)
	return nil
}

func (r *replayer) removeIfEmpty(g *group) {
	if g.IsRemovable() {
		delete(r.groups, g.id)
	}
}

func (r *replayer) apply(key, value []byte) error {
	rec, err := decodeRecord(key, value)
	if err != nil {
		return err
	}
	if !rec.known {
		if isOfShares, err := r.applyShares(key, value); isOfShares {
			return err
		}
		return r.applyConsumers(key, value)
	}
	g := r.groups[rec.groupID]
	if g == nil {
		if rec.tombstone {
			return nil
		}
		g = newGroup(r.env, rec.groupID, 0)
		r.groups[rec.groupID] = g
	}
	switch {
	case rec.isOffset && rec.tombstone:
		g.offsets.remove(rec.key)
	case rec.isOffset:
		g.offsets.set(rec.key, *rec.offset)
	case rec.tombstone:
		// After an upgrade, the tombstone of the classic group may follow the consumer group's records.
		consumers, shares := g.consumers, g.shares
		g.reset(0)
		g.consumers, g.shares = consumers, shares
	default:
		g.restore(rec.metadata, 0)
	}
	if g.IsRemovable() {
		delete(r.groups, rec.groupID)
	}
	return nil
}
