package queues

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/queues/keyorder"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file samples the keys that clients produce to ordered queues. Each round of the monitor
// sends a topic's sample to the leader of its first partition, which judges the samples of all
// brokers. Package keyorder has the rules.

const (
	// In each round, a broker samples up to sampledBatchesMax batches of each client of a topic, and
	// stops after sampledBytesMax of them. It reads the first sampledRecordsMax records of each.
	sampledBatchesMax, sampledBytesMax, sampledRecordsMax = 16, 128 << 10, 64
	// sampledInflatedMax is the size of the largest batch that is sampled, after decompression.
	sampledInflatedMax = 4 << 20
	// sampledPairsMax limits the pairs of a topic and a client in one round.
	sampledPairsMax = 256
	// judgedTopicsMax limits the topics that a broker judges, and clientTextMax the bytes of a client
	// ID or a user.
	judgedTopicsMax, clientTextMax = 1024, 100
	// sampleLifetime is how long a judge collects a sample, and breachReportedFor how long it
	// reports a breach that has not recurred.
	sampleLifetime, breachReportedFor = time.Hour, 15 * time.Minute
)

var keysCall = Call[[]keySample, none]{Name: "judge keys for shares"}

// keySample is what one client has produced to a topic in one round.
type keySample struct {
	Topic      string               `json:"Topic"`
	Partitions int32                `json:"Partitions"`
	Client     keyorder.Client      `json:"Client"`
	Keys       []keyorder.Placement `json:"Keys"`
}

type keyWatch struct {
	// announced has the ordered topics that the coordinators have reported. A queue whose group has
	// the name of its topic needs no report.
	announced atomic.Pointer[map[string]bool]
	mu        struct {
		lockorder.Mutex[lockorder.Leaf]
		taken  map[sampledPair]*takenSample // each round replaces the map
		judged map[string]*judgedTopic
	}
}

type sampledPair struct {
	topic  string
	client keyorder.Client
}

type takenSample struct {
	keyorder.Sample
	partitions     int32
	batches, bytes int
}

type judgedTopic struct {
	keyorder.Sample
	partitions        int32
	since, breachedAt time.Duration
	breach            string // empty if there is none
}

func (n *Node) isOrdered(topic string) bool {
	if g := n.o.Replicas.Image().Group(topic); g != nil && g.Share.Queue.OrdersByKey {
		return true
	}
	announced := n.keys.announced.Load()
	return announced != nil && (*announced)[topic]
}

// SampleKeys looks at a batch that a client is about to append, which may be invalid. For a topic
// that no group orders, it costs two map lookups at most.
func (n *Node) SampleKeys(t *metadata.Topic, index int32, b batch.Batch, clientID, user string) {
	if len(t.Partitions) < 2 || !n.isOrdered(t.Name) {
		return
	}
	client := keyorder.Client{
		ID: clientID[:min(len(clientID), clientTextMax)], User: user[:min(len(user), clientTextMax)],
	}
	partitions := int32(len(t.Partitions))
	taken := n.keys.admit(sampledPair{t.Name, client}, partitions, len(b))
	if taken == nil {
		return
	}
	keys := placements(b, index, partitions)
	n.keys.mu.Lock()
	taken.Add(client, keys)
	n.keys.mu.Unlock()
	n.monitor.wakeUp.Notify()
}

// admit returns the sample to which a batch belongs, or nil if the round has enough of them.
func (w *keyWatch) admit(pair sampledPair, partitions int32, bytes int) *takenSample {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.mu.taken[pair]
	if s == nil && len(w.mu.taken) < sampledPairsMax {
		if s = (&takenSample{Sample: keyorder.Sample{}, partitions: partitions}); w.mu.taken == nil {
			w.mu.taken = map[sampledPair]*takenSample{}
		}
		w.mu.taken[pair] = s
	}
	if s == nil || s.partitions != partitions || s.batches >= sampledBatchesMax ||
		s.bytes >= sampledBytesMax {
		return nil
	}
	s.batches, s.bytes = s.batches+1, s.bytes+bytes
	return s
}

// placements leaves out cancellations, which are no jobs and may be in any partition.
func placements(raw batch.Batch, index, partitions int32) (keys []keyorder.Placement) {
	var reader batch.Reader
	defer reader.Close()
	if batch.CheckFromClient(raw, 0) != nil || reader.Reset(raw, sampledInflatedMax) != nil {
		return nil
	}
	for range sampledRecordsMax {
		r, isJob, _ := reader.Next() // The append reports an invalid record.
		if !isJob {
			break
		}
		_ = r.EachHeader(func(name, _ []byte) bool { // Next has checked the headers.
			isJob = string(name) != batch.HeaderScheduleCancel
			return isJob
		})
		if isJob && len(r.Key) > 0 {
			keys = append(keys, keyorder.Place(r.Key, index, partitions))
		}
	}
	return keys
}

// takeKeySamples ends a round, and returns its samples by the broker that judges them.
func (n *Node) takeKeySamples() map[int32][]keySample {
	var all []keySample
	n.keys.mu.Lock()
	for pair, s := range n.keys.mu.taken {
		all = append(all, keySample{pair.topic, s.partitions, pair.client, s.Sample[pair.client]})
	}
	n.keys.mu.taken = nil
	n.keys.mu.Unlock()
	byJudge := map[int32][]keySample{}
	for _, s := range all {
		if topic := n.o.Replicas.Image().Topic(s.Topic); topic != nil && len(s.Keys) > 0 {
			judge := n.LeaderOf(KeyOf(topic, 0))
			byJudge[judge] = append(byJudge[judge], s)
		}
	}
	return byJudge
}

func (n *Node) handleKeys(_ context.Context, _ string, q *[]keySample) (none, error) {
	now := n.o.Replicas.Clock().Elapsed()
	for topic, b := range n.keys.judge(*q, now) {
		n.o.Logger.Warn("producers put the keys of an ordered queue in different partitions, so its "+
			"jobs can run out of order", zap.String("topic", topic), zap.String("client_id", b.Odd.ID),
			zap.String("principal", b.Odd.User), zap.Stringer("cause", b),
			zap.String("remedy", keyorder.Remedy))
		n.monitor.wakeUp.Notify()
	}
	return none{}, nil
}

// judge adds samples, and returns the breaches of the topics that had none.
func (w *keyWatch) judge(samples []keySample, now time.Duration) map[string]*keyorder.Breach {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.judged == nil {
		w.mu.judged = map[string]*judgedTopic{}
	}
	changed, fresh := map[string]*judgedTopic{}, map[string]*keyorder.Breach{}
	for _, s := range samples {
		t := w.mu.judged[s.Topic]
		if t == nil && len(w.mu.judged) >= judgedTopicsMax {
			continue
		} else if t == nil {
			t = &judgedTopic{}
		}
		if t.Sample == nil || t.partitions != s.Partitions || now-t.since >= sampleLifetime {
			t.Sample, t.partitions, t.since = keyorder.Sample{}, s.Partitions, now
		}
		t.Add(s.Client, s.Keys)
		w.mu.judged[s.Topic], changed[s.Topic] = t, t
	}
	for name, t := range changed {
		b := t.Judge(t.partitions)
		if b == nil {
			continue
		}
		if t.breach == "" {
			fresh[name] = b
		}
		// The evidence is used up, so that the report ends after the client has been corrected.
		t.Sample, t.breach, t.breachedAt = nil, b.String(), now
	}
	return fresh
}

// finding reports the current breaches, and forgets what is outdated.
func (w *keyWatch) finding(image *metadata.Image, now time.Duration) (f finding) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(w.mu.judged)) {
		t := w.mu.judged[name]
		if now-t.breachedAt >= breachReportedFor {
			t.breach = ""
		}
		if image.Topic(name) == nil || t.breach == "" && now-t.since >= sampleLifetime {
			delete(w.mu.judged, name)
		} else if t.breach != "" {
			f.add(fmt.Sprintf("in topic %s, %s", name, t.breach))
		}
	}
	return f
}

// orderedTopics returns the topics of an ordered group that isOrdered would not find by itself.
func orderedTopics(image *metadata.Image, group string, partitions []measurement) (all []string) {
	if !image.ShareConfig(group).Queue.OrdersByKey {
		return nil
	}
	for i := range partitions {
		if p := &partitions[i]; p.Index == 1 && p.Topic != group {
			all = append(all, p.Topic)
		}
	}
	return all
}
