package apitest

import (
	"context"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Transactions is a coordinator that keeps what it is asked, and answers what it is told.
type Transactions struct {
	mu struct {
		sync.Mutex
		err     error
		inits   []txn.InitRequest
		adds    []txn.PartitionsRequest
		entered []txn.PartitionsRequest
		ends    []txn.EndRequest
		filters []txn.ListFilter
		markers map[txn.TopicPartition]txn.Marker
	}
}

// Fail makes all answers fail; nil ends that.
func (c *Transactions) Fail(err error) {
	c.mu.Lock()
	c.mu.err = err
	c.mu.Unlock()
}

// Inits is what was asked so far.
func (c *Transactions) Inits() []txn.InitRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.inits
}

// Adds is what was asked so far.
func (c *Transactions) Adds() []txn.PartitionsRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.adds
}

// Entered is what was asked so far.
func (c *Transactions) Entered() []txn.PartitionsRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.entered
}

// Ends is what was asked so far.
func (c *Transactions) Ends() []txn.EndRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.ends
}

// Filters is what was asked so far.
func (c *Transactions) Filters() []txn.ListFilter {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.filters
}

func (c *Transactions) respond(p txn.Producer) txn.Response {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.err != nil {
		return txn.Response{Producer: txn.NoProducer, Err: c.mu.err}
	}
	return txn.Response{Producer: p}
}

// Init implements api.Transactions: everybody is producer 5 of epoch 3.
func (c *Transactions) Init(r txn.InitRequest, reply func(txn.Response)) {
	c.mu.Lock()
	c.mu.inits = append(c.mu.inits, r)
	c.mu.Unlock()
	reply(c.respond(txn.Producer{ID: 5, Epoch: 3}))
}

// AddPartitions implements api.Transactions.
func (c *Transactions) AddPartitions(r txn.PartitionsRequest, reply func(error)) {
	c.mu.Lock()
	c.mu.adds = append(c.mu.adds, r)
	c.mu.Unlock()
	// It ends at once: the reply only hands the answer over.
	go reply(c.respond(r.Producer).Err)
}

// Verify implements api.Transactions: partition 0 of every topic and all groups are in every
// transaction, and nothing else is.
func (c *Transactions) Verify(r txn.PartitionsRequest) []error {
	all := make([]error, len(r.Partitions))
	for i, tp := range r.Partitions {
		if all[i] = c.respond(r.Producer).Err; all[i] == nil && tp.Partition > 0 && tp != groupPartition {
			all[i] = txn.ErrNotInTransaction
		}
	}
	return all
}

var groupPartition = txn.TopicPartition{Topic: "__consumer_offsets", Partition: 9}

// GroupPartition implements api.Transactions: all groups are in one partition.
func (c *Transactions) GroupPartition(string) txn.TopicPartition { return groupPartition }

// End implements api.Transactions.
func (c *Transactions) End(r txn.EndRequest, reply func(txn.Response)) {
	c.mu.Lock()
	c.mu.ends = append(c.mu.ends, r)
	c.mu.Unlock()
	p := r.Producer
	p.Epoch++
	reply(c.respond(p))
}

// Enter implements api.Transactions.
func (c *Transactions) Enter(_ context.Context, r txn.PartitionsRequest, mayAdd bool) error {
	c.mu.Lock()
	c.mu.entered = append(c.mu.entered, r)
	c.mu.Unlock()
	if err := c.respond(r.Producer).Err; err != nil || mayAdd {
		return err
	}
	for _, err := range c.Verify(r) {
		if err != nil {
			return err
		}
	}
	return nil
}

// Markers are those that were written so far.
func (c *Transactions) Markers() map[txn.TopicPartition]txn.Marker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.markers
}

// written is a marker that is durable, or has failed on its way to the disk.
type written struct{ err error }

// Done implements coordinator.Pending.
func (written) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

// Err implements coordinator.Pending.
func (w written) Err() error { return w.err }

// WriteMarker implements api.Transactions: partition 0 of every topic fails at once, others on the
// way to the disk.
func (c *Transactions) WriteMarker(
	tp txn.TopicPartition, m txn.Marker,
) (coordinator.Pending, error) {
	err := c.respond(m.Producer).Err
	if err != nil && tp.Partition == 0 {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.markers == nil {
		c.mu.markers = make(map[txn.TopicPartition]txn.Marker)
	}
	c.mu.markers[tp] = m
	return written{err}, nil
}

func ongoing(id string) txn.Listing {
	return txn.Listing{
		TransactionalID: id, Producer: txn.Producer{ID: 5, Epoch: 3}, State: txn.Ongoing,
	}
}

// List implements api.Transactions: there is "x", and no state that is called "what".
func (c *Transactions) List(f txn.ListFilter) ([]txn.Listing, []string, error) {
	c.mu.Lock()
	c.mu.filters = append(c.mu.filters, f)
	c.mu.Unlock()
	var unknown []string
	for _, state := range f.States {
		if state == "what" {
			unknown = append(unknown, state)
		}
	}
	return []txn.Listing{ongoing("x")}, unknown, c.respond(txn.NoProducer).Err
}

// Describe implements api.Transactions: only "x" is known.
func (c *Transactions) Describe(id string) (txn.Description, error) {
	if err := c.respond(txn.NoProducer).Err; err != nil || id != "x" {
		return txn.Description{}, txn.ErrNotFound
	}
	return txn.Description{
		Listing: ongoing(id), Timeout: time.Minute, StartedAt: clock.UnixMs(1000),
		Partitions: []txn.TopicPartition{
			{Topic: "a", Partition: 1}, {Topic: "t"}, {Topic: "t", Partition: 1},
		},
	}, nil
}
