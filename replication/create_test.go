package replication

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
	"golang.org/x/sys/unix"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// specsOf returns specs for the given number of topics.
func specsOf(topics int, partitions int32) (all []TopicSpec) {
	for i := range topics {
		all = append(all, TopicSpec{
			Name: fmt.Sprintf("topic-%d", i), Partitions: partitions, ReplicationFactor: -1,
		})
	}
	return all
}

// syncsOf returns the number of file and directory syncs during do.
func syncsOf(disk *vfs.Faulty, do func()) int64 {
	count := func() int64 { return disk.Ops(vfs.OpSync) + disk.Ops(vfs.OpSyncDir) }
	before := count()
	do()
	return count() - before
}

// TestManyTopicsCostTheSyncsOfOne checks that the number of syncs does not depend on the number of
// partitions. It covers creating 100 topics, and clean restarts with empty and with idle
// partitions.
func TestManyTopicsCostTheSyncsOfOne(t *testing.T) {
	seeds.Long(t)
	n, disk, failures := startFaulty(t)
	const fewMax = 40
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
	restart("a restart with idle partitions")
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

func TestMassCreationLeavesFewDirectoriesUnsynced(t *testing.T) {
	n, disk, failures := startFaulty(t)
	syncs := countInPartitions(disk, vfs.OpSyncDir)
	specs := specsOf(43, 100)
	for _, spec := range specs[:42] {
		if _, err := n.CreateTopic(spec, false); err != nil {
			t.Fatal(err)
		}
	}
	if left := int64(len(n.partitions())) - syncs.Load(); left != 4096 {
		t.Errorf("%d directories are left to the kernel, want 4096", left)
	}
	disk.Add(vfs.Fault{Op: vfs.OpSyncDir, Nth: 50, Times: 1, Err: unix.ENOSPC})
	if _, err := n.CreateTopic(specs[42], false); !partition.IsTransient(err) {
		t.Errorf("a full disk gave %v", err)
	}
	if dirs, err := n.fs.List("/data/topics"); err != nil || len(dirs) != len(n.partitions()) {
		t.Errorf("%d partitions have %d directories: %v", len(n.partitions()), len(dirs), err)
	}
	if _, err := n.CreateTopic(specs[42], false); err != nil || len(*failures) > 0 {
		t.Errorf("the retry gave %v, %v", err, *failures)
	}
}

// TestCreateTopicsDuringShortage runs out of disk space or file descriptors at each step of a
// creation. Each topic must either exist or be rejected with a transient error, and a restart must
// find no leftovers.
func TestCreateTopicsDuringShortage(t *testing.T) {
	for _, fault := range []vfs.Fault{
		{Op: vfs.OpMkdir, Err: unix.ENOSPC},
		{Op: vfs.OpSyncDir, Err: unix.ENOSPC},
		{Op: vfs.OpCreate, Err: unix.ENOSPC},
		{Op: vfs.OpWrite, Glob: "*.log", Err: unix.ENOSPC}, // The recovery-point file is preallocated.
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

// createWith creates topics under a fault, and reports whether the fault was triggered.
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
	dirs, err := n.fs.List("/data/topics")
	if s := n.Metrics(); len(dirs) != 7 || s.Partitions != 7 || s.OfflinePartitions != 0 || err != nil {
		t.Errorf("%+v: %d directories, %d partitions, %d offline, %v", fault, len(dirs), s.Partitions,
			s.OfflinePartitions, err)
	}
	if err := n.Close(); err != nil || len(*failures) > 0 {
		t.Errorf("%+v: %v, %v", fault, err, *failures)
	}
	return met
}

// TestPartitionsAreReopened starts a node without file descriptors for a partition, which must
// reopen with all its records later. A corrupt partition must stay offline. The start and the end
// of the outage are each logged once.
func TestPartitionsAreReopened(t *testing.T) {
	n, disk, failures := startFaulty(t)
	n.append(n.batch(5, 0, rec{value: "kept"}))
	n.append(n.batch(6, 0, rec{value: "due", delay: new(1000)}))
	corrupt, err := n.CreateTopic(specsOf(1, 1)[0], false)
	if err != nil {
		t.Fatal(err)
	}
	kept := n.topic
	n.topic = corrupt
	n.sendAcked(0, "lost")
	n.topic = kept
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.fs.RemoveAll(n.partitionDir(corrupt.ID, 0)); err != nil {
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
			t.Fatalf("without file descriptors, %d partitions are offline", n.Metrics().OfflinePartitions)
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
	if _, err := n.Partition(corrupt.ID, 0); !errors.Is(err, partition.ErrOffline) {
		t.Errorf("a partition without its directory is served: %v", err)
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

// TestDirectoryWorkDoesNotBlockAdmin creates and deletes a topic while the directories of another
// topic are being created or removed.
func TestDirectoryWorkDoesNotBlockAdmin(t *testing.T) {
	n, disk, _ := startFaulty(t)
	large, others := specsOf(1, 50)[0], 0
	meanwhile := func(string) {
		others++
		if others > 1 {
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

// TestCreateTopicDuringClose closes the node while a topic's directories are being created. That
// must not count as a disk failure, and the topic must not exist afterwards.
func TestCreateTopicDuringClose(t *testing.T) {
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
		t.Error("the topic was created")
	}
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
}

// TestPartitionsHaveALimit checks that a topic beyond PartitionsMax is rejected, unless it is
// internal.
func TestPartitionsHaveALimit(t *testing.T) {
	n := startNode(t)
	if err := n.Manager.Close(); err != nil {
		t.Fatal(err)
	}
	var err error
	o := Options{DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true, PartitionsMax: 10}
	n.Manager, err = Open(o)
	if err != nil {
		t.Fatal(err)
	}
	made := n.CreateTopics(specsOf(4, 3), false) // One partition exists already.
	for i, one := range made {
		if want := i == 3; errors.Is(one.Err, ErrTooManyPartitions) != want || !want && one.Err != nil {
			t.Errorf("topic %d: %v", i, one.Err)
		}
	}
	if _, err := n.CreateTopic(TopicSpec{Name: "own", Partitions: 5, ReplicationFactor: -1, Internal: true},
		false); err != nil {
		t.Errorf("an internal topic: %v", err)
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

// TestTopicsOfOneRequestAreValidatedInOrder checks that a rejected topic does not affect the
// others.
func TestTopicsOfOneRequestAreValidatedInOrder(t *testing.T) {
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

// TestATopicThatExistsCanBeUsed creates one topic from two requests, as coordinator shards do. The
// second must not get ErrTopicExists while the first is still opening the topic.
func TestATopicThatExistsCanBeUsed(t *testing.T) {
	n := startNode(t)
	spec := TopicSpec{Name: "twice", Partitions: 1, ReplicationFactor: -1}
	n.admin.Lock() // Act as the first request, between its command and opening the topic.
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
		t.Fatal("the second request returned before the topic was published")
	case <-time.After(100 * time.Millisecond):
	}
	n.image.Store(n.store.Image())
	n.admin.Unlock()
	if !<-found {
		t.Error("the second request does not find the existing topic")
	}
}
