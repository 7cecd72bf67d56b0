package apps

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/history"
	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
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
	// The clients send while they stay, and then await their reports while they wait.
	stays, waits  context.Context
	leave, desert context.CancelFunc
	producers     []*producer
	consumers     []*consumer
}

type consumer struct {
	name     string
	isMember bool // of a group
	// Load.mu guards the fields below.
	records []arrival
	newest  map[int32]time.Time // when the newest of those records was sent, by partition
}

// arrival is a record that a consumer has received.
type arrival struct {
	drivers.Record
	atMs int64
}

// habits say how the producers of a fleet differ from those of Join.
type habits struct {
	isPrepared, lacksTransactions bool
	deliveryTimeout               time.Duration
}

// Join starts a fleet that writes to the given partitions.
func (l *Load) Join(topic string, partitions ...int32) *Fleet {
	return l.join(topic, partitions, habits{})
}

// Prepare is like Join, but each producer sends only one record before the next Rush. It then has
// its metadata and its producer ID, but has yet to send its first batch to the other partitions.
// The brokers must agree on the leaders.
func (l *Load) Prepare(topic string, partitions ...int32) *Fleet {
	return l.join(topic, partitions, habits{isPrepared: true})
}

// JoinImpatient is like Join, but the producers give up on a record after a timeout, and go on.
func (l *Load) JoinImpatient(timeout time.Duration, topic string, partitions ...int32) *Fleet {
	return l.join(topic, partitions, habits{deliveryTimeout: timeout})
}

// JoinDeserters is like Join, but desert closes the producers without waiting for their reports.
// None has transactions, because an open one would rightly hold up the consumers until its timeout.
func (l *Load) JoinDeserters(topic string, partitions ...int32) (desert func()) {
	return l.join(topic, partitions, habits{lacksTransactions: true}).desert
}

func (l *Load) join(topic string, partitions []int32, h habits) *Fleet {
	f := &Fleet{load: l, topic: topic, partitions: partitions, joined: time.Now()}
	if !h.isPrepared {
		f.staleness = staleMax
	}
	f.waits, f.desert = context.WithCancel(l.ctx)
	f.stays, f.leave = context.WithCancel(f.waits)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fleets = append(l.fleets, f)
	for _, profile := range profilesOf(l.libraries) {
		if h.lacksTransactions && profile.mode == drivers.Transactional {
			continue
		}
		p := &producer{
			Fleet: f, profile: profile, number: len(l.producers) + 1,
			rng:     rand.New(rand.NewPCG(l.rng.Uint64(), 0)),
			reports: make(chan error, 2*outstandingMax), informed: map[int32]time.Time{},
		}
		p.settings = l.settings(profile.label(), p.number)
		p.settings.DeliveryTimeout = h.deliveryTimeout
		p.name = fmt.Sprintf("%s (since %s, to %v)", p.settings.ID, timeOfDay(f.joined), partitions)
		p.isIdempotent = profile.mode != drivers.Default || profile.library.IsIdempotent()
		p.renumbers = h.deliveryTimeout > 0 && p.isIdempotent && profile.mode != drivers.Transactional
		l.producers[p.number], f.producers = p, append(f.producers, p)
		// The goroutine ends after the fleet has left, and Load.End waits for it.
		l.running.Go(func() { p.run(h.isPrepared) })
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
			name:     fmt.Sprintf("%s (since %s, of %v)", settings.ID, timeOfDay(f.joined), f.partitions),
			isMember: partition == drivers.AllPartitions,
			newest:   map[int32]time.Time{},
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
	c.records = append(c.records, arrival{r, time.Now().UnixMilli()})
	p := l.producers[key.Producer]
	if p == nil || key.Number >= len(p.operations) {
		return
	}
	if sent := p.operations[key.Number].sent; sent.After(c.newest[r.Partition]) {
		c.newest[r.Partition] = sent
	}
}

// CheckGaveUp returns an error until each producer has failed a record that was sent after since.
func (f *Fleet) CheckGaveUp(since time.Time) error {
	return f.checkEach("given up", func(o *operation) bool {
		return o.hasFailed && o.sent.After(since)
	})
}

// CheckWentOn returns an error until each producer has stored a reminder that was sent after since.
// Plain records would not show that a broker still refuses a connection's schedule IDs.
func (f *Fleet) CheckWentOn(since time.Time) error {
	return f.checkEach("gone on", func(o *operation) bool {
		return o.kind == reminder && o.outcome == stored && o.sent.After(since)
	})
}

func (f *Fleet) checkEach(what string, isProof func(*operation) bool) error {
	f.load.mu.Lock()
	defer f.load.mu.Unlock()
	for _, p := range f.producers {
		if !slices.ContainsFunc(p.operations, isProof) {
			return violationf("V", "%s has not %s", p.name, what)
		}
	}
	return nil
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
