package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/inventory"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// derived is the state that a replica derives from its logs.
type derived struct {
	start, highWatermark, lastStable batch.Offset
	pending                          []entry.Entry
	producers                        map[batch.ProducerID]string
}

func derivedOf(m *replication.Manager, w *world, i int32) (d derived, err error) {
	p, err := m.Partition(w.topic, i)
	if err != nil {
		return d, err
	}
	d = derived{start: p.LogStart(), highWatermark: p.HighWatermark(), lastStable: p.LastStable()}
	d.producers = map[batch.ProducerID]string{}
	for _, one := range p.Producers() {
		d.producers[one.ID] = fmt.Sprintf("epoch %d, sequence %d", one.Epoch, one.LastSequence)
	}
	if p.Schedule() == nil {
		return d, nil
	}
	// As for every reader of the index, this applies the batches that wait for a rest.
	if err := p.Schedule().UpdateIndex(context.Background(), ""); err != nil {
		return d, err
	}
	return d, p.Schedule().Dump(func(e entry.Entry) bool {
		e.At = 0 // Byte positions differ, because each replica cleans its staging log independently.
		d.pending = append(d.pending, e)
		return true
	})
}

// differsFrom returns an error if a replica differs from its leader. Each replica expires idle
// producers independently, so only the producers that both have are compared.
func (d derived) differsFrom(leader derived) error {
	if d.highWatermark != leader.highWatermark || d.lastStable != leader.lastStable || d.start > leader.start ||
		!slices.Equal(d.pending, leader.pending) {
		return fmt.Errorf("it has %+v,\nand the leader %+v", d, leader)
	}
	for id, at := range d.producers {
		if want, ok := leader.producers[id]; ok && at != want {
			return fmt.Errorf("it has producer %d at %s, and the leader at %s", id, at, want)
		}
	}
	return nil
}

// compare checks that all replicas have the leader's bytes and derive the same state from them. It
// covers the running replica, a rebuilt index, and a clone of the disk that starts as a single
// node.
func (c *cluster) compare() {
	w := c.w
	if !c.converge() || w.diskFailed() {
		return
	}
	var leader [partitionCount]derived
	for i := range leader {
		var err error
		leader[i], err = derivedOf(w.m, w, int32(i))
		w.mustLive(err)
	}
	same := func(m *replication.Manager) error {
		for i := range leader {
			d, err := derivedOf(m, w, int32(i))
			if err != nil {
				return err
			}
			if err := d.differsFrom(leader[i]); err != nil {
				w.fail(fmt.Errorf("partition %d of member %d: %w", i, m.NodeID(), err))
			}
		}
		return nil
	}
	w.mustLive(c.checkBytes(c.serving))
	for _, n := range c.others() {
		survived := c.on(n, func() error {
			worked, err := n.m.DeliverOnce()
			if worked && err == nil { // An abandoned takeover ends at its own offsets, and the loop steps again.
				_, err = n.m.DeliverOnce()
			}
			if err = errors.Join(err, n.fs.RemoveAll(scratchDir)); err != nil || n.killing || n.diskFailed() {
				return err
			}
			// CheckIndex comes first, because it applies the batches that wait for a rest.
			return errors.Join(n.m.CheckIndex(scratchDir), same(n.m), c.checkBytes(n))
		})
		if survived && w.oneIn(3) {
			c.probe(n, same)
		}
		w.totals[replicasCompared]++
	}
}

// checkBytes checks that the batch at each uncompacted offset is identical on all replicas and
// never changes.
func (c *cluster) checkBytes(n *machine) error {
	for i := range c.checked {
		p, err := n.m.Partition(c.w.topic, int32(i))
		if err != nil {
			return err
		}
		if c.checked[i] == nil {
			c.checked[i] = map[batch.Offset]uint32{}
		}
		l := partition.NewProbe(p).Log(progress.PartitionLog)
		err = l.Batches(max(l.Start(), l.GapsBelow()), p.HighWatermark(), func(b batch.Batch) error {
			sum := crc32.ChecksumIEEE(b)
			if was, ok := c.checked[i][b.BaseOffset()]; ok && was != sum {
				c.w.fail(fmt.Errorf("member %d has another batch at offset %d of partition %d", n.id, b.BaseOffset(), i))
			}
			c.checked[i][b.BaseOffset()] = sum
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// probeAnyTime probes a follower without waiting for it to catch up.
func (c *cluster) probeAnyTime() {
	if n := c.someOther(); n != nil && n.status().Condition < raftgroup.Copying {
		c.probe(n, func(*replication.Manager) error { return nil })
	}
}

// probe starts a single node on a crashed clone of a broker's disk. Its index must match its logs,
// and check must pass.
func (c *cluster) probe(n *machine, check func(m *replication.Manager) error) {
	w := c.w
	if n.indexFlipped || n.node.isDown() {
		return
	}
	w.logf("member %d is probed", n.id)
	o := n.options
	clone := n.fs.CrashClone(w.randomKeep(), w.rng)
	o.FS, o.Broker, o.OnFailure, o.Logger = clone, nil, nil, nil
	w.noError(errors.Join(makeSingle(o, n.m.Image()), clone.RemoveAll(scratchDir)))
	m, err := replication.Open(o)
	if err == nil {
		err = errors.Join(m.CheckIndex(scratchDir), check(m), m.Close())
	}
	if err != nil {
		w.fail(fmt.Errorf("a clone of member %d: %w", n.id, err))
	}
	w.totals[probes]++
}

// makeSingle turns the data directory of a broker into that of a single node with the same topics.
func makeSingle(o replication.Options, image *metadata.Image) error {
	dir := dataDir + "/" + datadir.Metadata
	v, err := inventory.Read(o.FS, dataDir, zap.NewNop())
	if err != nil {
		return err
	}
	v.Set(datadir.Metadata, 1) // The new metadata has fewer commands.
	if err := errors.Join(v.Sync(), o.FS.RemoveAll(dir), o.FS.Remove(dataDir+"/"+datadir.Broker)); err != nil {
		return err
	}
	store, err := metadata.OpenStore(metadata.StoreOptions{FS: o.FS, Dir: dir, Clock: o.Clock})
	if err != nil {
		return err
	}
	commands := []metadata.Command{{FormatCluster: &metadata.FormatCluster{ClusterID: image.ClusterID(), Node: o.NodeID}}}
	byAge := func(a, b *metadata.Topic) int { return cmp.Compare(a.Partitions[0].Number, b.Partitions[0].Number) }
	for _, t := range slices.SortedFunc(image.EachTopic(), byAge) { // This order keeps the partition numbers.
		commands = append(commands, metadata.Command{CreateTopic: &metadata.CreateTopic{
			ID: t.ID, Name: t.Name, Configs: t.Configs, Assignment: slices.Repeat([][]int32{{o.NodeID}}, len(t.Partitions)),
		}})
	}
	_, err = store.ProposeAll(commands)
	return errors.Join(err, store.Close())
}
