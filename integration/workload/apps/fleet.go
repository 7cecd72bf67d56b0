package apps

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/chronosdb/chronosdb/integration/history"
	"github.com/chronosdb/chronosdb/integration/workload/drivers"
)

// profile is a library with the settings of a producer.
type profile struct {
	library drivers.Library
	mode    drivers.Mode
}

func (p profile) label() string { return p.library.Name() + "-" + string(p.mode) }

func profilesOf(libraries []drivers.Library) (all []profile) {
	for _, library := range libraries {
		all = append(all, profile{library, drivers.Default}, profile{library, drivers.Transactional})
		if !library.IsIdempotent() {
			all = append(all, profile{library, drivers.Idempotent})
		}
	}
	return all
}

// Fleet is a set of clients that start and leave together. It has one producer of each profile.
type Fleet struct {
	load       *Load
	topic      string
	partitions []int32
	joined     time.Time
	staleness  time.Duration // of the first metadata that the clients get, at most
	stays      context.Context
	leave      context.CancelFunc
	producers  []*producer
	consumers  []*consumer
}

type consumer struct {
	name string
	// Load.mu guards the fields below.
	records []drivers.Record
	newest  map[int32]time.Time // when the newest of those records was sent, by partition
}

// Join starts a fleet that writes to the given partitions.
func (l *Load) Join(topic string, partitions ...int32) *Fleet {
	return l.join(topic, partitions, false)
}

// Prepare is like Join, but each producer sends only one record before the next Rush. It then has
// its metadata and its producer ID, but has yet to send its first batch to the other partitions.
// The brokers must agree on the leaders.
func (l *Load) Prepare(topic string, partitions ...int32) *Fleet {
	return l.join(topic, partitions, true)
}

func (l *Load) join(topic string, partitions []int32, isPrepared bool) *Fleet {
	f := &Fleet{load: l, topic: topic, partitions: partitions, joined: time.Now()}
	if !isPrepared {
		f.staleness = staleMax
	}
	f.stays, f.leave = context.WithCancel(l.ctx)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fleets = append(l.fleets, f)
	for _, profile := range profilesOf(l.libraries) {
		p := &producer{
			Fleet: f, profile: profile, number: len(l.producers) + 1,
			rng:     rand.New(rand.NewPCG(l.rng.Uint64(), 0)),
			reports: make(chan error, 2*outstandingMax), informed: map[int32]time.Time{},
		}
		p.settings = l.settings(profile.label(), p.number)
		p.name = fmt.Sprintf("%s (since %s, to %v)", p.settings.ID, timeOfDay(f.joined), partitions)
		p.isIdempotent = profile.mode != drivers.Default || profile.library.IsIdempotent()
		l.producers[p.number], f.producers = p, append(f.producers, p)
		// The goroutine ends after the fleet has left, and Load.End waits for it.
		l.running.Go(func() { p.run(isPrepared) })
	}
	return f
}

// settings chooses a listener for a new client.
func (l *Load) settings(label string, number int) drivers.Settings {
	listener := l.listeners[l.rng.IntN(len(l.listeners))]
	if listener.CAFile != "" {
		label += "-tls"
	}
	return drivers.Settings{Listener: listener, ID: fmt.Sprint(label, "-", number)}
}

// AddConsumers adds a consumer of each library. It reads the fleet's partition if that has only
// one, and otherwise the topic, as the member of a group.
func (f *Fleet) AddConsumers() {
	l, partition := f.load, int32(drivers.AllPartitions)
	if len(f.partitions) == 1 {
		partition = f.partitions[0]
	}
	for _, library := range l.libraries {
		settings := l.settings(library.Name()+"-consumer", f.producers[0].number)
		c := &consumer{
			name:   fmt.Sprintf("%s (since %s, of %v)", settings.ID, timeOfDay(f.joined), f.partitions),
			newest: map[int32]time.Time{},
		}
		stop, err := library.Consumer(settings, f.topic, partition, func(r drivers.Record) {
			l.recordRead(c, r)
		})
		l.w.Must(err)
		f.consumers = append(f.consumers, c)
		// The goroutine ends after the fleet has left, and Load.End waits for it.
		l.running.Go(func() {
			<-f.stays.Done()
			stop()
		})
	}
}

func (l *Load) recordRead(c *consumer, r drivers.Record) {
	var key history.Key
	_, _ = fmt.Sscan(r.Value, &key.Producer, &key.Number) // The oracles report a malformed value.
	l.mu.Lock()
	defer l.mu.Unlock()
	c.records = append(c.records, r)
	p := l.producers[key.Producer]
	if p == nil || key.Number >= len(p.operations) {
		return
	}
	if sent := p.operations[key.Number].sent; sent.After(c.newest[r.Partition]) {
		c.newest[r.Partition] = sent
	}
}

// stuck returns the clients that have not stored or read a record that was sent after since.
func (f *Fleet) stuck(since time.Time) (names []string) {
	for _, p := range f.producers {
		if newest, _ := p.progress(); !newest.After(since) {
			names = append(names, p.name)
		}
	}
	for _, c := range f.consumers {
		for _, partition := range f.partitions {
			if !c.newest[partition].After(since) {
				names = append(names, fmt.Sprint(c.name, " in partition ", partition))
			}
		}
	}
	return names
}
