package consumer

import (
	"errors"
	"iter"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/assignor"
	"github.com/chronosdb/chronosdb/log/clock"
)

// catalog implements Topics for tests.
type catalog struct {
	version int64
	topics  map[string]assignor.Topic
	made    int // number of topics ever created, used for their IDs
}

func (c *catalog) Version() int64 { return c.version }

func (c *catalog) Topic(name string) (assignor.Topic, bool) {
	t, ok := c.topics[name]
	return t, ok
}

func (c *catalog) Name(id assignor.TopicID) (string, bool) {
	for name, t := range c.topics {
		if t.ID == id {
			return name, true
		}
	}
	return "", false
}

func (c *catalog) All() iter.Seq2[string, assignor.Topic] { return maps.All(c.topics) }

// set creates or resizes a topic, or deletes it if partitions is 0.
func (c *catalog) set(name string, partitions int32) {
	c.version++
	if partitions == 0 {
		delete(c.topics, name)
		return
	}
	topic, ok := c.topics[name]
	if !ok {
		c.made++
		topic.ID = assignor.TopicID{14: byte(c.made >> 8), 15: byte(c.made)}
	}
	topic.Partitions = partitions
	c.topics[name] = topic
}

const rebalanceTimeout = 20 * time.Second

// harness holds a group, the time, and a log in which every write is durable immediately.
type harness struct {
	t      *testing.T
	o      Options
	g      *Group
	now    time.Time
	clock  *clock.Manual // times the searches
	topics *catalog
	log    []Record
}

func newHarness(t *testing.T) *harness {
	w := &harness{t: t, now: time.Date(2026, 11, 1, 12, 0, 0, 0, time.UTC)}
	w.clock = clock.NewManual(w.now)
	w.topics = &catalog{topics: make(map[string]assignor.Topic)}
	w.topics.set("orders", 4)
	w.o.EnsureDefaults()
	w.g = NewGroup("g", &w.o)
	return w
}

// checkBytes compares the group's running memory sums with a recount.
func (w *harness) checkBytes() {
	w.t.Helper()
	again := Group{owners: w.g.owners, writes: w.g.writes}
	for _, m := range w.g.members {
		again.memberBytes += m.size()
	}
	for _, s := range w.g.subscriptions {
		again.subscriptionBytes += s.size()
	}
	if got, want := w.g.Bytes(), again.Bytes(); got != want {
		w.t.Fatalf("the group reports %d bytes, but a recount gives %d", got, want)
	}
}

func (w *harness) store(records []Record) {
	w.log = append(w.log, records...)
	if len(records) > 0 {
		w.g.CompleteWrite(nil)
	}
}

func (w *harness) beat(r HeartbeatRequest) HeartbeatResponse {
	w.t.Helper()
	if err := r.Validate(&w.o); err != nil {
		return HeartbeatResponse{Err: err}
	}
	response, records := w.heartbeat(&r)
	w.store(records)
	return response
}

func (w *harness) moment() Moment { return Moment{Now: w.now, Topics: w.topics} }

// heartbeat runs any required search and then the heartbeat.
func (w *harness) heartbeat(r *HeartbeatRequest) (HeartbeatResponse, []Record) {
	w.t.Helper()
	at := w.moment()
	at.Found = w.g.Search(at, r)
	if at.Found != nil {
		if late, err := at.Found.Run(w.clock); late || err != nil {
			w.t.Errorf("a search is late: %v, %v", late, err)
		}
	}
	return w.g.Heartbeat(at, r)
}

// advance advances the time and returns the members that timed out.
func (w *harness) advance(d time.Duration) []Removal {
	w.now = w.now.Add(d)
	removed, records := w.g.Tick(w.now)
	w.store(records)
	return removed
}

// restart builds the group from the log.
func (w *harness) restart() {
	w.t.Helper()
	w.g = replay(w.t, w.log, &w.o, w.now)
}

func replay(t *testing.T, log []Record, o *Options, now time.Time) *Group {
	t.Helper()
	g := NewGroup("g", o)
	for _, r := range log {
		if id, ours, err := GroupOf(r.Key); id != "g" || !ours || err != nil {
			t.Fatalf("record of group %q, %v, %v", id, ours, err)
		}
		if err := g.Replay(slices.Clone(r.Key), slices.Clone(r.Value)); err != nil {
			t.Fatal(err)
		}
	}
	g.Loaded(now)
	return g
}

// client is a simulated consumer that the test drives step by step.
type client struct {
	w        *harness
	id       string
	instance *string
	epoch    int32
	topics   []string
	regex    *string
	assignor *string
	owned    assignor.Assignment
	wanted   assignor.Assignment // the last assignment received
}

func (w *harness) client(id string, topics ...string) *client {
	return &client{w: w, id: id, topics: append([]string{}, topics...)}
}

func (w *harness) static(id, instance string) *client {
	c := w.client(id, "orders")
	c.instance = &instance
	return c
}

// request returns a heartbeat with all fields set.
func (c *client) request() HeartbeatRequest {
	return HeartbeatRequest{
		MemberID: c.id, MemberEpoch: c.epoch, InstanceID: c.instance, Assignor: c.assignor,
		RebalanceTimeout: rebalanceTimeout, TopicNames: c.topics, TopicRegex: c.regex,
		Owned:    append([]assignor.TopicPartitions{}, c.owned...),
		ClientID: "client", ClientHost: "/127.0.0.1",
	}
}

// beat sends a full heartbeat and takes the newly assigned partitions, without revoking any.
func (c *client) beat() HeartbeatResponse {
	c.w.t.Helper()
	r := c.w.beat(c.request())
	if r.Err == nil {
		c.epoch = r.MemberEpoch
		if r.HasAssignment {
			c.wanted = r.Assignment
			c.owned = c.owned.Union(r.Assignment)
		}
	}
	return r
}

// idle sends a heartbeat without changes.
func (c *client) idle() HeartbeatResponse {
	return c.w.beat(HeartbeatRequest{
		MemberID: c.id, MemberEpoch: c.epoch, RebalanceTimeout: -1, ClientID: "client",
		ClientHost: "/127.0.0.1",
	})
}

// revoke drops the partitions that are no longer assigned.
func (c *client) revoke() { c.owned = c.owned.Intersect(c.wanted) }

// want checks the client's epoch and number of partitions.
func (c *client) want(epoch int32, partitions int) {
	c.w.t.Helper()
	if c.epoch != epoch || c.owned.Count() != partitions {
		c.w.t.Fatalf("%s is in epoch %d with %d partitions, want epoch %d with %d",
			c.id, c.epoch, c.owned.Count(), epoch, partitions)
	}
}

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) || (want == nil && got != nil) {
		t.Fatalf("error is %v, want %v", got, want)
	}
}

// converge lets all clients send heartbeats and revoke until the assignment is stable.
func converge(clients ...*client) {
	for range 3 * len(clients) {
		for _, c := range clients {
			c.beat()
			c.revoke()
		}
	}
}
