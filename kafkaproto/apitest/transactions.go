package apitest

import (
	"context"
	"sync"
	"time"

	"github.com/chronosdb/chronosdb/groups/coordinator"
	"github.com/chronosdb/chronosdb/groups/txn"
	"github.com/chronosdb/chronosdb/log/clock"
)

// Transactions is a fake transaction coordinator that records requests and returns canned
// responses.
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

// Fail makes subsequent requests fail with err. nil clears the failure.
func (c *Transactions) Fail(err error) {
	c.mu.Lock()
	c.mu.err = err
	c.mu.Unlock()
}

// Inits returns the requests passed to Init.
func (c *Transactions) Inits() []txn.InitRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.inits
}

// Adds returns the requests passed to AddPartitions.
func (c *Transactions) Adds() []txn.PartitionsRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.adds
}

// Entered returns the requests passed to Enter.
func (c *Transactions) Entered() []txn.PartitionsRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.entered
}

// Ends returns the requests passed to End.
func (c *Transactions) Ends() []txn.EndRequest {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.ends
}

// Filters returns the filters passed to List.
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

// Init implements api.Transactions. It always assigns producer ID 5 and epoch 3.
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
	// The goroutine exits immediately, because reply does not block.
	go reply(c.respond(r.Producer).Err)
}

// Verify implements api.Transactions. Every transaction contains exactly partition 0 of each topic
// and the groups' offsets partition.
func (c *Transactions) Verify(r txn.PartitionsRequest) []error {
	all := make([]error, len(r.Partitions))
	for i, tp := range r.Partitions {
		all[i] = c.respond(r.Producer).Err
		if all[i] == nil && tp.Partition > 0 && tp != groupPartition {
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

// VerifyOrAdd implements api.Transactions.
func (c *Transactions) VerifyOrAdd(_ context.Context, r txn.PartitionsRequest, mayAdd bool) error {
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

// Markers returns the last marker written to each partition.
func (c *Transactions) Markers() map[txn.TopicPartition]txn.Marker {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.markers
}

// completedWrite is a marker write that has already succeeded or failed.
type completedWrite struct{ err error }

// Done implements coordinator.Pending.
func (completedWrite) Done() <-chan struct{} {
	done := make(chan struct{})
	close(done)
	return done
}

// Err implements coordinator.Pending.
func (w completedWrite) Err() error { return w.err }

// WriteMarker implements api.Transactions. After Fail, partition 0 of each topic fails
// synchronously and other partitions fail asynchronously.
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
	return completedWrite{err}, nil
}

func ongoing(id string) txn.Listing {
	return txn.Listing{
		TransactionalID: id, Producer: txn.Producer{ID: 5, Epoch: 3}, State: txn.Ongoing,
	}
}

// List implements api.Transactions. It lists the ID "x" and reports the state filter "what" as
// unknown.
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
