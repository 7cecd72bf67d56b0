package replication

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// specsOf are so many topics with so many partitions each.
func specsOf(topics int, partitions int32) (all []TopicSpec) {
	for i := range topics {
		all = append(all, TopicSpec{
			Name: fmt.Sprintf("topic-%d", i), Partitions: partitions, ReplicationFactor: -1,
		})
	}
	return all
}

// syncsOf returns how many files and folders are synced meanwhile.
func syncsOf(disk *vfs.Faulty, do func()) int64 {
	count := func() int64 { return disk.Ops(vfs.OpSync) + disk.Ops(vfs.OpSyncDir) }
	before := count()
	do()
	return count() - before
}

// TestManyTopicsCostTheSyncsOfOne makes a hundred topics of ten partitions in one go, and stops and
// starts the node cleanly while they are empty, and when all have records: what is synced does not
// depend on how many there are.
func TestManyTopicsCostTheSyncsOfOne(t *testing.T) {
	n, disk, failures := startFaulty(t)
	const fewMax = 30
	if syncs := syncsOf(disk, func() {
		for _, made := range n.CreateTopics(specsOf(100, 10), false) {
			if made.Err != nil {
				t.Fatal(made.Err)
			}
		}
	}); syncs > 4 {
		t.Errorf("a thousand partitions were made with %d syncs", syncs)
	}
	restart := func(what string) {
		t.Helper()
		if syncs := syncsOf(disk, func() { n.restartOver(disk, failures) }); syncs > fewMax {
			t.Errorf("%s cost %d syncs", what, syncs)
		}
	}
	restart("a stop and a start with empty partitions")
	for _, p := range n.partitions() {
		if _, err := p.Append(t.Context(), n.batch(5, 0, rec{value: p.Name()}), partition.AppendOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	n.idle()
	n.restartOver(disk, failures)
	restart("a stop and a start with partitions that nobody uses")
	n.powerCut()
	for _, p := range n.partitions() {
		if p.LogEnd() != 1 {
			t.Fatalf("%s ends at %d", p.Name(), p.LogEnd())
		}
	}
	if err := n.Close(); err != nil || len(*failures) > 0 {
		t.Errorf("%v, %v", err, *failures)
	}
}

// TestAMomentWithoutRoomPassesForNewTopics has the disk run full, or the handles run out, at each step
// of a creation: the topic is refused whole, and can be made again as soon as there is room, or it is
// there. A restart finds the same, and nothing of what was refused.
func TestAMomentWithoutRoomPassesForNewTopics(t *testing.T) {
	for _, fault := range []vfs.Fault{
		{Op: vfs.OpMkdir, Err: unix.ENOSPC},
		{Op: vfs.OpSyncDir, Err: unix.ENOSPC},
		{Op: vfs.OpCreate, Err: unix.ENOSPC},
		{Op: vfs.OpWrite, Glob: "*.log", Err: unix.ENOSPC}, // A note has its space.
		{Op: vfs.OpCreate, Err: unix.EMFILE},
		{Op: vfs.OpOpen, Err: unix.EMFILE},
		{Op: vfs.OpList, Err: unix.EMFILE},
	} {
		fault.Times = 1
		for fault.Nth = 1; createWith(t, fault); fault.Nth++ {
			if fault.Nth > 20 {
				t.Fatalf("%+v has no end", fault)
			}
		}
	}
}

// createWith makes a topic in spite of a fault, and says whether that was met.
func createWith(t *testing.T, fault vfs.Fault) (met bool) {
	t.Helper()
	n, disk, failures := startFaulty(t)
	fault.Before = func(string) { met = true }
	disk.Add(fault)
	made := n.CreateTopics(specsOf(2, 3), false)
	disk.Clear()
	for i := range made {
		err, name := made[i].Err, fmt.Sprintf("topic-%d", i)
		if err == nil {
			continue
		}
		if !partition.IsTransient(err) || n.Image().Topic(name) != nil {
			t.Fatalf("%+v: %v; the topic is there: %v", fault, err, n.Image().Topic(name) != nil)
		}
		if _, err := n.CreateTopic(specsOf(2, 3)[i], false); err != nil {
			t.Fatalf("%+v: made again: %v", fault, err)
		}
	}
	if _, err := n.try(n.batch(5, 0, rec{value: "a"}), nil); err != nil {
		t.Errorf("%+v: an append gave %v", fault, err)
	}
	n.restartOver(disk, failures)
	folders, err := n.fs.List("/data/topics")
	if s := n.Metrics(); len(folders) != 7 || s.Partitions != 7 || s.OfflinePartitions != 0 || err != nil {
		t.Errorf("%+v: %d folders, %d partitions, %d offline, %v", fault, len(folders), s.Partitions,
			s.OfflinePartitions, err)
	}
	if err := n.Close(); err != nil || len(*failures) > 0 {
		t.Errorf("%+v: %v, %v", fault, err, *failures)
	}
	return met
}

// TestPartitionsComeBack starts without file handles for the partitions: they are offline, and open
// as soon as there are handles, with their records and what is due. A damaged one stays offline. The
// log has a line for the beginning and one for the end.
func TestPartitionsComeBack(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.append(n.batch(5, 0, rec{value: "kept"}))
	n.append(n.batch(6, 0, rec{value: "due", delay: at(1000)}))
	damaged, err := n.CreateTopic(specsOf(1, 1)[0], false)
	if err != nil {
		t.Fatal(err)
	}
	n.idle()
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.fs.RemoveAll(n.partitionDir(damaged.ID, 0)); err != nil {
		t.Fatal(err)
	}
	core, lines := observer.New(zap.InfoLevel)
	dir := n.partitionDir(n.topic.ID, 0)
	disk.Add(vfs.Fault{Op: vfs.OpOpen, Glob: dir + "/staging/recovery-point", Err: unix.EMFILE})
	n.Manager, err = Open(Options{
		DataDir: "/data", FS: disk, Clock: n.clock, Manual: true, Logger: zap.New(core),
		OnFailure: func(err error) { *failures = append(*failures, err) },
	})
	if err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if done := n.reopener.reopen(); done || n.Metrics().OfflinePartitions != 2 {
			t.Fatalf("without handles %d partitions are offline", n.Metrics().OfflinePartitions)
		}
	}
	disk.Clear()
	for range 2 {
		if done := n.reopener.reopen(); !done {
			t.Fatal("there is more to open")
		}
	}
	n.clock.Advance(2_000_000_000)
	n.idle()
	n.wantValues("kept", "due")
	if _, err := n.Partition(damaged.ID, 0); !errors.Is(err, partition.ErrOffline) {
		t.Errorf("a partition without its folder is served: %v", err)
	}
	for _, line := range []string{"partitions are offline because", "are open again"} {
		if got := lines.FilterMessageSnippet(line).Len(); got != 1 {
			t.Errorf("%d lines say that %s", got, line)
		}
	}
	if err := n.Close(); err != nil || len(*failures) > 0 {
		t.Errorf("%v, %v", err, *failures)
	}
}

// TestOthersMakeTopicsMeanwhile makes a topic while the folders of another one are made, and deletes
// one while the files of another one are removed: nobody waits.
func TestOthersMakeTopicsMeanwhile(t *testing.T) {
	n, disk, _ := startFaulty(t)
	large, others := specsOf(1, 50)[0], 0
	meanwhile := func(string) {
		if others++; others > 1 {
			return
		}
		small, err := n.CreateTopic(TopicSpec{Name: "small", Partitions: 1, ReplicationFactor: -1}, false)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.DeleteTopic(small.ID); err != nil {
			t.Fatal(err)
		}
	}
	disk.Add(vfs.Fault{Op: vfs.OpMkdir, Nth: 25, Times: 1, Before: meanwhile})
	topic, err := n.CreateTopic(large, false)
	if err != nil || others != 1 {
		t.Fatalf("%d others, %v", others, err)
	}
	disk.Clear()
	others = 0
	disk.Add(vfs.Fault{Op: vfs.OpRemove, Glob: topic.ID.String() + "-*", Nth: 25, Times: 1, Before: meanwhile})
	if err := n.DeleteTopic(topic.ID); err != nil || others != 1 {
		t.Fatalf("%d others, %v", others, err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestNoTopicIsMadeOfANodeThatStops closes the node while the folders of a topic are made. That is no
// failure of the disk, and the next start finds nothing of it.
func TestNoTopicIsMadeOfANodeThatStops(t *testing.T) {
	n, disk, failures := startFaulty(t)
	disk.Add(vfs.Fault{Op: vfs.OpMkdir, Times: 1, Before: func(string) {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	}})
	if _, err := n.CreateTopic(specsOf(1, 3)[0], false); !errors.Is(err, metadata.ErrClosed) {
		t.Errorf("CreateTopic = %v", err)
	}
	disk.Clear()
	if len(*failures) > 0 {
		t.Errorf("the disk has failed: %v", *failures)
	}
	n.restartOver(disk, failures)
	if n.Image().Topic("topic-0") != nil {
		t.Error("it was made all the same")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestPartitionsHaveALimit refuses the topic that would go beyond it, and says what to do; the
// server's own topics and what is there already are not refused.
func TestPartitionsHaveALimit(t *testing.T) {
	n := startNode(t)
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	var err error
	o := Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, PartitionsMax: 10}
	if n.Manager, err = Open(o); err != nil {
		t.Fatal(err)
	}
	made := n.CreateTopics(specsOf(4, 3), false) // There is one already.
	for i, one := range made {
		if want := i == 3; errors.Is(one.Err, ErrTooManyPartitions) != want || !want && one.Err != nil {
			t.Errorf("topic %d: %v", i, one.Err)
		}
	}
	if _, err := n.CreateTopic(TopicSpec{Name: "own", Partitions: 5, ReplicationFactor: -1, Internal: true},
		false); err != nil {
		t.Errorf("a topic of the server's own: %v", err)
	}
	for _, validate := range []bool{true, false} {
		one := TopicSpec{Name: "one", Partitions: 1, ReplicationFactor: -1}
		if _, err := n.CreateTopic(one, validate); !errors.Is(err, ErrTooManyPartitions) {
			t.Errorf("beyond the limit: %v", err)
		}
	}
	if s := n.Metrics(); s.Partitions != 15 || s.PartitionsMax != 10 {
		t.Errorf("%d partitions of %d", s.Partitions, s.PartitionsMax)
	}
	if err := n.DeleteTopic(made[0].Topic.ID); err != nil {
		t.Fatal(err)
	}
	if err := n.DeleteTopic(n.Image().Topic("own").ID); err != nil {
		t.Fatal(err)
	}
	if _, err := n.CreateTopic(specsOf(1, 3)[0], false); err != nil {
		t.Errorf("below the limit again: %v", err)
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestTopicsOfOneRequestAreJudgedInOrder: one that is refused does not touch the others.
func TestTopicsOfOneRequestAreJudgedInOrder(t *testing.T) {
	n := startNode(t)
	specs := append(specsOf(2, 1), specsOf(1, 1)[0], TopicSpec{Name: "none", ReplicationFactor: -1})
	wants := []error{nil, nil, metadata.ErrTopicExists, metadata.ErrInvalidPartitions}
	for _, validate := range []bool{true, false} {
		for i, one := range n.CreateTopics(specs, validate) {
			if !errors.Is(one.Err, wants[i]) || (one.Topic == nil) != (wants[i] != nil) {
				t.Errorf("topic %d: %v, %v; want %v", i, one.Topic, one.Err, wants[i])
			}
		}
	}
	if got := len(n.Image().Topics()); got != 3 {
		t.Errorf("there are %d topics", got)
	}
}

// TestATopicThatExistsCanBeUsed: of two who make one topic, as the shards of a coordinator do, the second
// is not told that it exists while the first is still opening it.
func TestATopicThatExistsCanBeUsed(t *testing.T) {
	n := startNode(t)
	spec := TopicSpec{Name: "twice", Partitions: 1, ReplicationFactor: -1}
	n.admin.Lock() // as the first one has it, between its command and the opening
	_, err := n.propose(metadata.Command{CreateTopic: &metadata.CreateTopic{
		Name: spec.Name, ID: metadata.TopicID{7, 7}, Assignment: [][]int32{{0}},
	}})
	if err != nil {
		t.Fatal(err)
	}
	found := make(chan bool)
	go func() {
		_, err := n.CreateTopic(spec, false)
		found <- errors.Is(err, metadata.ErrTopicExists) && n.Image().Topic(spec.Name) != nil
	}()
	select {
	case <-found:
		t.Fatal("the second one has its answer before the topic is shown")
	case <-time.After(100 * time.Millisecond):
	}
	n.image.Store(n.store.Image())
	n.admin.Unlock()
	if !<-found {
		t.Error("the second one does not find the topic that exists")
	}
}
