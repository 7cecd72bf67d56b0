package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// Rows about groups.

// loseCoordinators kills that of the readers during commits and during a rebalance, and then the copier's.
func loseCoordinators(w *world) {
	coordinator := func() int32 { return w.Coordinator(harness.OfGroup, readers) }
	member, generation := w.reader.GroupMetadata()
	w.outlive(coordinator())
	if now, _ := w.reader.GroupMetadata(); now != member {
		w.Errorf("G: the member %s has not survived its coordinator, and is %s now", member, now)
	}
	node := coordinator()
	joiner := w.addReader()
	time.Sleep(upTo(w, 2*commitEvery))
	w.say("broker %d is killed while a member joins", node)
	w.Broker(node).Kill()
	w.await(func() error {
		if _, now := joiner.GroupMetadata(); now <= generation {
			return fmt.Errorf("V: the new member has the generation %d, after %d", now, generation)
		}
		return nil
	})
	stale := &kmsg.OffsetCommitRequest{
		Version: 8, Group: readers, MemberID: member, Generation: generation, Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: events, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
		},
	}
	if _, err := w.insist(coordinator, stale); !errors.Is(err, kerr.IllegalGeneration) &&
		!errors.Is(err, kerr.UnknownMemberID) {
		w.Errorf("G: a commit of an old generation is answered with %v", err)
	}
	w.Broker(node).Up()
	w.calm()
	w.outlive(w.Coordinator(harness.OfTransaction, copier))
}

const (
	// consumerEnv makes the test binary a member of the group stormed, with the brokers that it names.
	consumerEnv = "FAULTS_CONSUMER_OF"
	stormed     = "stormed"
)

// consume appends the place of each record to a file before it commits it, until it is killed.
func consume(addrs []string, path string) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	var cl *kgo.Client
	if err == nil {
		cl, err = kgo.NewClient(clientOptions(addrs, memberOptions(stormed, kgo.BlockRebalanceOnPoll())...)...)
	}
	for ctx := context.Background(); err == nil; time.Sleep(commitEvery) {
		var lines []byte
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { lines = fmt.Appendln(lines, r.Partition, r.Offset) })
		if _, err = file.Write(lines); err == nil {
			_ = cl.CommitUncommittedOffsets(ctx) // refused after it was frozen
		}
		cl.AllowRebalance()
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// loseConsumers kills members that are processes, and lets one wake up when its partitions are another's.
func loseConsumers(w *world) {
	path := filepath.Join(w.TempDir(), "read")
	w.must(os.WriteFile(path, nil, 0o600))
	self, err := os.Executable()
	w.must(err)
	launch := harness.Launch{
		Binary: self, Args: []string{path}, Env: []string{consumerEnv + "=" + strings.Join(w.Addrs(), ",")},
	}
	start := func() *harness.Process {
		p, err := launch.Begin()
		w.must(err)
		return p
	}
	frozen, killed := start(), start()
	defer func() { frozen.Kill(); killed.Kill() }()
	floors := map[int32]int64{}
	catchUp := func() {
		w.book.Lock()
		goals := maps.Clone(w.book.committed)
		w.book.Unlock()
		w.await(func() error { return w.judgeStormed(path, floors, goals) })
	}
	w.goesOn()
	catchUp()
	begun := time.Now()
	w.must(syscall.Kill(frozen.Pid(), syscall.SIGSTOP))
	for range *rounds {
		killed.Kill()
		killed = start()
		time.Sleep(upTo(w, ahead))
	}
	w.goesOn()
	catchUp()
	w.say("the group has caught up after %s", time.Since(begun).Round(time.Millisecond))
	w.must(syscall.Kill(frozen.Pid(), syscall.SIGCONT))
	for range 2 {
		w.goesOn()
		catchUp()
	}
}

// judgeStormed fails the test for an offset that skips or goes back, and returns an error while one is below its goal.
func (w *world) judgeStormed(path string, floors, goals map[int32]int64) error {
	told, err := w.offsetsOf(stormed)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	w.must(err)
	read := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		read[line] = true
	}
	for partition := range int32(partitions) {
		if told[partition] < floors[partition] {
			w.Fatalf("G: the offsets are %v, after %v", told, floors)
		}
		for ; floors[partition] < told[partition]; floors[partition]++ {
			if !read[fmt.Sprintln(partition, floors[partition])] {
				w.Fatalf("G: nobody has read offset %d of partition %d; committed: %v", floors[partition], partition, told)
			}
		}
		if told[partition] < goals[partition] {
			err = fmt.Errorf("V: the offsets are %v, and not yet %v", told, goals)
		}
	}
	return err
}
