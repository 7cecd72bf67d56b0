package faults

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// This file has the scenarios for consumer groups and coordinators.

// loseCoordinators kills the coordinator of the readers group during commits and during a
// rebalance. It then kills the copier's transaction coordinator.
func loseCoordinators(w *world) {
	coordinator := func() int32 { return w.Coordinator(harness.GroupCoordinator, workload.Readers) }
	member, generation := w.Reader.GroupMetadata()
	w.killAndRestart(coordinator())
	if now, _ := w.Reader.GroupMetadata(); now != member {
		w.Errorf("G: the member %s has not survived its coordinator, and is %s now", member, now)
	}
	node := coordinator()
	joiner := w.AddReader()
	time.Sleep(upTo(w, 2*workload.CommitEvery))
	w.LogStep("broker %d is killed while a member joins", node)
	w.Broker(node).Kill()
	w.Await(func() error {
		if _, now := joiner.GroupMetadata(); now <= generation {
			return fmt.Errorf("V: the new member has the generation %d, after %d", now, generation)
		}
		// As in Kafka, a generation is stored only with its assignment. The joiner may have got its own
		// from the dead coordinator, while the new one still has the previous generation.
		resp, err := harness.RoundTrip[*kmsg.DescribeGroupsResponse](w.Broker(coordinator()).Addr(),
			&kmsg.DescribeGroupsRequest{Groups: []string{workload.Readers}}, *timeout)
		if err == nil && (resp.Groups[0].State != "Stable" || len(resp.Groups[0].Members) < 2) {
			err = fmt.Errorf("V: the group is %q with %d members", resp.Groups[0].State, len(resp.Groups[0].Members))
		}
		return err
	})
	stale := &kmsg.OffsetCommitRequest{
		Version: 8, Group: workload.Readers, MemberID: member, Generation: generation,
		Topics: []kmsg.OffsetCommitRequestTopic{
			{Topic: workload.Events, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{LeaderEpoch: -1}}},
		},
	}
	if _, err := w.sendWithRetries(coordinator, stale); !errors.Is(err, kerr.IllegalGeneration) &&
		!errors.Is(err, kerr.UnknownMemberID) {
		w.Errorf("G: a commit with a stale generation returned %v", err)
	}
	w.Broker(node).Up()
	w.AwaitHealthy()
	w.killAndRestart(w.Coordinator(harness.TxnCoordinator, workload.Copier))
}

const (
	// consumerEnv makes the test binary run as a member of churnGroup. Its value is the brokers'
	// addresses.
	consumerEnv = "FAULTS_CONSUMER_OF"
	churnGroup  = "stormed"
)

// consume runs until the process is killed. It appends each record's partition and offset to a file
// before it commits the offset.
func consume(addrs []string, path string) {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND, 0)
	var cl *kgo.Client
	if err == nil {
		member := workload.MemberOptions(churnGroup, kgo.BlockRebalanceOnPoll())
		cl, err = kgo.NewClient(workload.ClientOptions(addrs, member...)...)
	}
	for ctx := context.Background(); err == nil; time.Sleep(workload.CommitEvery) {
		var lines []byte
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { lines = fmt.Appendln(lines, r.Partition, r.Offset) })
		if _, err = file.Write(lines); err == nil {
			_ = cl.CommitUncommittedOffsets(ctx) // The commit is rejected after a freeze.
		}
		cl.AllowRebalance()
	}
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}

// loseConsumers kills consumer processes. It also freezes one, and resumes it after its partitions
// were reassigned.
func loseConsumers(w *world) {
	path := filepath.Join(w.TempDir(), "read")
	w.Must(os.WriteFile(path, nil, 0o600))
	self, err := os.Executable()
	w.Must(err)
	launch := harness.Launch{
		Binary: self, Args: []string{path}, Env: []string{consumerEnv + "=" + strings.Join(w.Addrs(), ",")},
	}
	start := func() *harness.Process {
		p, err := launch.Spawn()
		w.Must(err)
		return p
	}
	frozen, killed := start(), start()
	defer func() { frozen.Kill(); killed.Kill() }()
	floors := map[int32]int64{}
	catchUp := func() {
		goals := w.Tracker.Committed()
		w.Await(func() error { return w.checkChurnGroup(path, floors, goals) })
	}
	w.AwaitProgress()
	catchUp()
	started := time.Now()
	w.Must(syscall.Kill(frozen.Pid(), syscall.SIGSTOP))
	for range *rounds {
		killed.Kill()
		killed = start()
		time.Sleep(upTo(w, workload.Ahead))
	}
	w.AwaitProgress()
	catchUp()
	w.LogStep("the group has caught up after %s", time.Since(started).Round(time.Millisecond))
	w.Must(syscall.Kill(frozen.Pid(), syscall.SIGCONT))
	for range 2 {
		w.AwaitProgress()
		catchUp()
	}
}

// checkChurnGroup fails the test if a committed offset decreased or skipped a record. It returns an
// error while any offset is below its goal.
func (w *world) checkChurnGroup(path string, floors, goals map[int32]int64) error {
	reported, err := w.OffsetsOf(churnGroup)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(path)
	w.Must(err)
	read := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		read[line] = true
	}
	for partition := range int32(workload.Partitions) {
		if reported[partition] < floors[partition] {
			w.Fatalf("G: the offsets are %v, after %v", reported, floors)
		}
		for ; floors[partition] < reported[partition]; floors[partition]++ {
			if !read[fmt.Sprintln(partition, floors[partition])] {
				w.Fatalf("G: no consumer has read offset %d of partition %d; committed: %v", floors[partition], partition, reported)
			}
		}
		if reported[partition] < goals[partition] {
			err = fmt.Errorf("V: the offsets are %v, and not yet %v", reported, goals)
		}
	}
	return err
}
