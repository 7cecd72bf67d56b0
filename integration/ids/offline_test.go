package ids

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/idoracle"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// This file takes a partition's directory away for a while, as a missing mount does. The load goes on. A few records
// there are still pending when other partitions get operations on their IDs.

const (
	offlineDoor = "beside an offline partition"
	offlineTime = 3 * time.Second
)

func (r *run) takeOffline(rng *rand.Rand) string {
	victim := rng.Int32N(partitions)
	var node int32
	var dir string
	r.must("find a partition's broker", func() error {
		t, err := r.describeTopic(r.anyNode(rng), topic)
		if err == nil {
			dir = fmt.Sprintf("topics/%x-%d", t.TopicID, victim)
			node, err = r.leader(rng, victim)
		}
		return err
	})
	changes := r.leavePending(rng, victim)
	const away = "../away"
	r.restart(rng, node, renaming(dir, away))
	other := (victim + 1) % partitions
	r.must("read a healthy partition", func() error {
		_, err := r.readPartition(rng, topic, other, 0)
		return err
	})
	var clients sync.WaitGroup
	for _, s := range changes {
		own := rand.New(rand.NewPCG(rng.Uint64(), 0))
		s.key = keyIn(rng, other)
		clients.Go(func() { r.postRecord(own, s, other) })
	}
	r.awaitOps(2*opsPerSecond, offlineTime)
	clients.Wait()
	if _, err := r.readPartition(rng, topic, victim, 0); err == nil {
		r.t.Errorf("seed %d %v: partition %d is online without its directory", r.seed, r.features, victim)
	}
	r.restart(rng, node, renaming(away, dir))
	return fmt.Sprintf("partition %d is offline at broker %d", victim, node)
}

// leavePending schedules records in a partition, and returns a cancellation or a replacement for each.
func (r *run) leavePending(rng *rand.Rand, partition int32) (changes []step) {
	for i := range 4 {
		s := r.newPut("", "before an outage")
		s.key = keyIn(rng, partition)
		s.delay(offlineTime)
		r.postRecord(rng, s, partition)
		change := r.newPut(s.ID, offlineDoor)
		if i%2 == 0 {
			change.Op = &idoracle.Op{Kind: idoracle.Cancel, ID: s.ID, Door: offlineDoor}
			change.schedule = map[string]string{"cancel": s.ID}
		}
		changes = append(changes, change)
	}
	return changes
}

// renaming moves a directory durably, and replaces whatever has its new name.
func renaming(from, to string) func(vfs.FS, string) error {
	return func(fs vfs.FS, dataDir string) error {
		from, to := path.Join(dataDir, from), path.Join(dataDir, to)
		return errors.Join(fs.RemoveAll(to), fs.Rename(from, to), fs.SyncDir(path.Dir(from)), fs.SyncDir(path.Dir(to)))
	}
}
