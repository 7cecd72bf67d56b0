package faults

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file has the scenarios for the cluster metadata.

const creations = "creations" // a kind of operation whose progress is tracked

// topicsAt returns the topic IDs in a broker's metadata, by topic name.
func (w *world) topicsAt(node int32) (map[string][16]byte, error) {
	m, err := harness.Metadata(w.Broker(node).Addr())
	if err != nil {
		return nil, err
	}
	ids := map[string][16]byte{}
	for _, t := range m.Topics {
		ids[*t.Topic] = t.TopicID
	}
	return ids, nil
}

// loseController kills and then freezes the metadata leader while topics are being created, each
// twice. A topic that a broker has listed must never disappear or change its ID.
func loseController(w *world) {
	makers, made, shown := workload.NewLoopGroup(), 0, map[int32]map[string][16]byte{}
	defer makers.Stop()
	makers.Repeat(workload.CommitEvery, func(n int) {
		started, topic := time.Now(), fmt.Sprint("made-", n)
		if err := errors.Join(w.TryCreate(topic, 1), w.TryCreate(topic, 1)); err != nil {
			w.Tracker.Violation("V: cannot create %s: %v", topic, err)
		}
		made++
		w.Tracker.Succeed(creations, started)
	})
	for _, node := range nodes {
		before := map[string][16]byte{}
		shown[node] = before
		makers.Repeat(workload.WatchEvery, func(int) {
			now, err := w.topicsAt(node)
			for topic, id := range before {
				if err == nil && now[topic] != id {
					w.Tracker.Violation("H: broker %d had %s as %x, and has it as %x", node, topic, id, now[topic])
				}
			}
			maps.Copy(before, now)
		})
	}
	w.AwaitSuccess(creations)
	s := w.Broker(w.Controller())
	w.LogStep("broker %d is killed", w.Controller())
	s.Kill()
	w.AwaitSuccess(creations)
	s.Up()
	w.AwaitHealthy()
	s = w.Broker(w.Controller())
	w.LogStep("broker %d is frozen", w.Controller())
	s.Pause()
	w.AwaitSuccess(creations)
	s.Resume()
	w.AwaitSuccess(creations)
	makers.Stop()
	all := w.awaitSameTopics()
	for n := range made {
		topic := fmt.Sprint("made-", n)
		for _, node := range nodes {
			if id, ok := shown[node][topic]; all[topic] == [16]byte{} || ok && id != all[topic] {
				w.Errorf("H: %s is %x; broker %d has shown it as %x", topic, all[topic], node, id)
			}
		}
	}
	w.Logf("%d topics; longest wait: %s", made, w.Tracker.Longest(creations))
}

func (w *world) awaitSameTopics() (first map[string][16]byte) {
	w.Helper()
	w.Await(func() (err error) {
		first, err = w.topicsAt(nodes[0])
		for _, node := range nodes[1:] {
			if other, failed := w.topicsAt(node); err != nil || !maps.Equal(first, other) {
				return errors.Join(fmt.Errorf("H: brokers %d and %d have different topics", nodes[0], node), err, failed)
			}
		}
		return nil
	})
	return first
}

// counters are two topic configs that every change sets to the same number. If they differ, a
// change was applied partially.
var counters = []string{"retention.bytes", "chronos.schedule.max.pending"}

// killInSnapshot makes a broker miss more metadata commands than the others retain, so that it
// needs a snapshot. It then kills the broker at various points during startup.
func killInSnapshot(w *world) {
	const kept, deleted, created, killWithin = "counted", "gone", "born", 400 * time.Millisecond
	w.Create(kept)
	w.Create(deleted)
	w.count(kept, 1)
	node := othersThan(w.Controller())[0]
	s := w.Broker(node)
	w.awaitCount(node, kept, 1)
	s.Kill()
	w.delete(deleted)
	w.Create(created)
	last := metadata.SnapshotEvery + 10
	for n := 2; n <= last; n++ {
		w.count(kept, n)
	}
	for _, other := range othersThan(node) {
		w.Await(func() error {
			first := filepath.Join(w.Broker(other).DataDir(), "metadata/log", fmt.Sprintf("%020d.log", 0))
			if _, err := os.Stat(first); err == nil {
				return fmt.Errorf("broker %d has kept its first commands, so no snapshot is needed", other)
			}
			return nil
		})
	}
	w.LogStep("broker %d has missed %d commands", node, last)
	w.killAtSnapshot(s)
	for range *rounds {
		s.Spawn()
		time.Sleep(upTo(w, killWithin))
		s.Kill()
	}
	s.Up()
	w.awaitCount(node, kept, last)
	if all := w.awaitSameTopics(); all[deleted] != [16]byte{} || all[created] == [16]byte{} {
		w.Errorf("H: the topics are %x", all)
	}
}

// killAtSnapshot starts a broker, and kills it as soon as it is seen to write a snapshot.
func (w *world) killAtSnapshot(s *harness.Server) {
	path := filepath.Join(s.DataDir(), "metadata/snapshot")
	old, _ := os.ReadFile(path) // The broker may have no snapshot yet.
	s.Spawn()
	for deadline := time.Now().Add(*timeout); time.Now().Before(deadline); time.Sleep(100 * time.Microsecond) {
		_, noDraft := os.Stat(path + ".tmp")
		if now, _ := os.ReadFile(path); noDraft == nil || string(now) != string(old) {
			s.Kill()
			w.LogStep("killed; the snapshot was already renamed: %t", noDraft != nil)
			return
		}
	}
	w.Fatal("V: the broker received no snapshot")
}

func (w *world) count(topic string, n int) {
	w.Helper()
	value := strconv.Itoa(n)
	w.Must(w.RetryAdmin(nil, func(ctx context.Context) error {
		results, err := w.Admin.AlterTopicConfigs(ctx,
			[]kadm.AlterConfig{{Name: counters[0], Value: &value}, {Name: counters[1], Value: &value}}, topic)
		if err != nil {
			return err
		}
		return results[0].Err
	}))
}

func (w *world) awaitCount(node int32, topic string, n int) {
	w.Helper()
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Version, req.Resources = 4, []kmsg.DescribeConfigsRequestResource{
		{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic, ConfigNames: counters},
	}
	w.Await(func() error {
		resp, err := harness.RoundTrip[*kmsg.DescribeConfigsResponse](w.Broker(node).Addr(), req, workload.RequestTimeout)
		if err != nil {
			return err
		}
		if err := kerr.ErrorForCode(resp.Resources[0].ErrorCode); err != nil {
			return err
		}
		one, other := *resp.Resources[0].Configs[0].Value, *resp.Resources[0].Configs[1].Value
		if n > 1 && one != other {
			w.Fatalf("H: broker %d has a mix of the changes %s and %s", node, one, other)
		}
		if one != strconv.Itoa(n) {
			return fmt.Errorf("broker %d has change %s of %d", node, one, n)
		}
		return nil
	})
}
