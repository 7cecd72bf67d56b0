package queues

import (
	"cmp"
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

// This file samples the keys that clients produce to queues that order or limit keys, and the
// schedule IDs that they produce to unique queues. Each round of the monitor sends a topic's sample
// to the leader of its first partition, which judges the samples of all brokers. Package keyorder
// has the rules.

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
	IDs        []keyorder.Placement `json:"IDs,omitempty"`
}

// subject stands for the keys or the schedule IDs of a topic.
type subject struct {
	topic string
	isIDs bool
}

// mattersTo reports whether a control of the queue needs each key or ID to be in one partition.
func (s subject) mattersTo(q *metadata.QueueConfig) bool {
	if s.isIDs {
		return q.IsUnique
	}
	return q.OrdersByKey || q.KeyConcurrency > 0 || q.KeyRate > 0
}

type keyWatch struct {
	// announced has the subjects that the coordinators have reported. A queue whose group has the name
	// of its topic needs no report.
	announced atomic.Pointer[map[subject]bool]
	mu        struct {
		lockorder.Mutex[lockorder.Leaf]
		taken  map[sampledPair]*takenSample // each round replaces the map
		judged map[subject]*judgedTopic
	}
}

type sampledPair struct {
	topic  string
	client keyorder.Client
}

type takenSample struct {
	keys, ids      keyorder.Sample
	partitions     int32
	batches, bytes int
}

type judgedTopic struct {
	keyorder.Sample
	partitions        int32
	since, breachedAt time.Duration
	breach            string // empty if there is none
}

// samples reports whether the keys and the schedule IDs of a topic are sampled.
func (n *Node) samples(topic string) (keys, ids bool) {
	g, announced := n.o.Replicas.Image().Group(topic), n.keys.announced.Load()
	matters := func(s subject) bool {
		return g != nil && s.mattersTo(&g.Share.Queue) || announced != nil && (*announced)[s]
	}
	return matters(subject{topic, false}), matters(subject{topic, true})
}

// SampleKeys looks at a batch that a client is about to append, which may be invalid. For a topic
// that is not sampled, it costs three map lookups at most.
func (n *Node) SampleKeys(t *metadata.Topic, index int32, b batch.Batch, clientID, user string) {
	if len(t.Partitions) < 2 {
		return
	}
	if wantsKeys, wantsIDs := n.samples(t.Name); wantsKeys || wantsIDs {
		n.sample(t, clientID, user, len(b), func(partitions int32) (keys, ids []keyorder.Placement) {
			eachJob(b, func(key, id []byte) {
				if wantsKeys && len(key) > 0 {
					keys = append(keys, keyorder.Place(key, index, partitions))
				}
				if wantsIDs && len(id) > 0 {
					ids = append(ids, keyorder.PlaceID(id, index, partitions))
				}
			})
			return keys, ids
		})
	}
}

// sample adds the results of place to a client's sample, unless the round has enough of them.
func (n *Node) sample(
	t *metadata.Topic, clientID, user string, bytes int,
	place func(partitions int32) (keys, ids []keyorder.Placement),
) {
	client := keyorder.Client{
		ID: clientID[:min(len(clientID), clientTextMax)], User: user[:min(len(user), clientTextMax)],
	}
	partitions := int32(len(t.Partitions))
	taken := n.keys.admit(sampledPair{t.Name, client}, partitions, bytes)
	if taken == nil {
		return
	}
	keys, ids := place(partitions)
	n.keys.mu.Lock()
	taken.keys.Add(client, keys)
	taken.ids.Add(client, ids)
	n.keys.mu.Unlock()
	n.monitor.wakeUp.Notify()
}

// admit returns the sample to which a batch belongs, or nil if the round has enough of them.
func (w *keyWatch) admit(pair sampledPair, partitions int32, bytes int) *takenSample {
	w.mu.Lock()
	defer w.mu.Unlock()
	s := w.mu.taken[pair]
	if s == nil && len(w.mu.taken) < sampledPairsMax {
		s = &takenSample{keys: keyorder.Sample{}, ids: keyorder.Sample{}, partitions: partitions}
		if w.mu.taken == nil {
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

// eachJob visits the first records of a batch. It leaves out cancellations, which are no jobs and
// may be in any partition. It omits the ID of a recurring record, because a series keeps
// its partition wherever it is declared.
func eachJob(raw batch.Batch, visit func(key, id []byte)) {
	var reader batch.Reader
	defer reader.Close()
	if batch.CheckFromClient(raw, 0) != nil || reader.Reset(raw, sampledInflatedMax) != nil {
		return
	}
	for range sampledRecordsMax {
		r, ok, _ := reader.Next() // The append reports an invalid record.
		if !ok {
			return
		}
		c, _, err := batch.ParseControl(r, batch.ControlNames{})
		if err != nil || c.Recurs() {
			c.ID = nil
		}
		if c.Cancel == nil {
			visit(r.Key, c.ID)
		}
	}
}

// takeKeySamples ends a round, and returns its samples by the broker that judges them.
func (n *Node) takeKeySamples() map[int32][]keySample {
	var all []keySample
	n.keys.mu.Lock()
	for pair, s := range n.keys.mu.taken {
		c := pair.client
		all = append(all, keySample{pair.topic, s.partitions, c, s.keys[c], s.ids[c]})
	}
	n.keys.mu.taken = nil
	n.keys.mu.Unlock()
	byJudge := map[int32][]keySample{}
	for _, s := range all {
		if topic := n.o.Replicas.Image().Topic(s.Topic); topic != nil && len(s.Keys)+len(s.IDs) > 0 {
			judge := n.LeaderOf(KeyOf(topic, 0))
			byJudge[judge] = append(byJudge[judge], s)
		}
	}
	return byJudge
}

func (n *Node) handleKeys(_ context.Context, _ string, q *[]keySample) (none, error) {
	now := n.o.Replicas.Clock().Elapsed()
	for s, b := range n.keys.judge(*q, now) {
		n.o.Logger.Warn("producers put a key or a schedule ID in different partitions, so "+
			keyorder.Effect, zap.String("topic", s.topic), zap.String("client_id", b.Odd.ID),
			zap.String("principal", b.Odd.User), zap.Stringer("cause", b),
			zap.String("remedy", keyorder.Remedy))
		n.monitor.wakeUp.Notify()
	}
	return none{}, nil
}

// judge adds samples, and returns the breaches of the subjects that had none.
func (w *keyWatch) judge(samples []keySample, now time.Duration) map[subject]*keyorder.Breach {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.judged == nil {
		w.mu.judged = map[subject]*judgedTopic{}
	}
	changed, fresh := map[subject]*judgedTopic{}, map[subject]*keyorder.Breach{}
	add := func(s *keySample, name subject, placements []keyorder.Placement) {
		t := w.mu.judged[name]
		if len(placements) == 0 || t == nil && len(w.mu.judged) >= judgedTopicsMax {
			return
		} else if t == nil {
			t = &judgedTopic{}
		}
		if t.Sample == nil || t.partitions != s.Partitions || now-t.since >= sampleLifetime {
			t.Sample, t.partitions, t.since = keyorder.Sample{}, s.Partitions, now
		}
		t.Add(s.Client, placements)
		w.mu.judged[name], changed[name] = t, t
	}
	for _, s := range samples {
		add(&s, subject{s.Topic, false}, s.Keys)
		add(&s, subject{s.Topic, true}, s.IDs)
	}
	for name, t := range changed {
		b := t.Judge(t.partitions)
		if b == nil {
			continue
		}
		b.OfID = name.isIDs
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
	for _, name := range slices.SortedFunc(maps.Keys(w.mu.judged), func(a, b subject) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic),
			cmp.Compare(w.mu.judged[a].breach, w.mu.judged[b].breach))
	}) {
		t := w.mu.judged[name]
		if now-t.breachedAt >= breachReportedFor {
			t.breach = ""
		}
		if image.Topic(name.topic) == nil || t.breach == "" && now-t.since >= sampleLifetime {
			delete(w.mu.judged, name)
		} else if t.breach != "" {
			f.add(fmt.Sprintf("in topic %s, %s", name.topic, t.breach))
		}
	}
	return f
}

// addSampledTopics adds the topics of a group that Node.samples would not find by itself.
func (r *report) addSampledTopics(image *metadata.Image, group string, partitions []measurement) {
	q := image.ShareConfig(group).Queue
	for i := range partitions {
		p := &partitions[i]
		if p.Index != 1 || p.Topic == group {
			continue
		}
		if (subject{p.Topic, false}).mattersTo(&q) {
			r.Ordered = append(r.Ordered, p.Topic)
		}
		if (subject{p.Topic, true}).mattersTo(&q) {
			r.Unique = append(r.Unique, p.Topic)
		}
	}
}
