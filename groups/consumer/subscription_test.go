package consumer

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/groups/assignor"
)

// The next heartbeats assign new partitions and revoke those of deleted topics.
func TestTopicsChange(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders", "later"), w.client("b", "orders", "later")
	converge(a, b)
	a.want(2, 2)
	w.topics.set("other", 3)
	converge(a, b)
	a.want(2, 2)
	w.topics.set("later", 2)
	converge(a, b)
	a.want(3, 3)
	w.topics.set("later", 6)
	converge(a, b)
	a.want(4, 5)
	w.topics.set("later", 0)
	converge(a, b)
	a.want(5, 2)
	w.topics.set("later", 2) // a recreated topic
	converge(a, b)
	a.want(6, 3)
}

// A restart does not raise the epoch if the topics are unchanged.
func TestRestartKeepsEpoch(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders"), w.client("b", "orders")
	a.regex = new("ord.*")
	converge(a, b)
	w.restart()
	w.topics.version = 1
	if r := a.idle(); r.Err != nil || r.HasAssignment || r.MemberEpoch != a.epoch {
		t.Errorf("got %+v", r)
	}
	w.restart()
	w.topics.set("orders", 5)
	converge(a, b)
	a.want(3, a.wanted.Count())
	if n := a.owned.Count() + b.owned.Count(); n != 5 {
		t.Errorf("%d partitions are assigned", n)
	}
}

// A regular expression may match a topic later than other members' names do. The topic is then
// rebalanced.
func TestRegexFindsATopicLate(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a", "orders", "payments"), w.client("b")
	b.regex = new("orders|payments")
	converge(a, b)
	w.topics.set("payments", 4)
	converge(a, b)
	if a.owned.Count() != 4 || b.owned.Count() != 4 {
		t.Fatalf("a has %v, b has %v", a.owned, b.owned)
	}
	before := a.owned.Count() + b.owned.Count()
	w.topics.set("payments", 12)
	converge(a, b)
	w.now = w.now.Add(regexRefreshInterval)
	converge(a, b)
	if n := a.owned.Count() + b.owned.Count(); n != before+8 || a.owned.Count() != b.owned.Count() {
		t.Errorf("a has %v, b has %v", a.owned, b.owned)
	}
}

func TestRegex(t *testing.T) {
	w := newHarness(t)
	a := w.client("a")
	a.regex = new("(?i)pay.*|orders")
	a.beat()
	a.want(1, 4)
	w.topics.set("PAYMENTS", 2)
	w.topics.set("repay", 2)
	a.beat()
	a.want(1, 4) // the search is rate-limited
	w.now = w.now.Add(regexRefreshInterval)
	a.beat()
	a.want(2, 6)
	a.regex = new("orders")
	a.beat()
	a.revoke()
	a.beat()
	a.want(3, 4)
	a.regex = new("")
	a.beat()
	a.revoke()
	a.beat()
	a.want(4, 0)
}

// A regular expression follows the permissions of its subscriber, not those of other members.
func TestRegexMatchesOnlyDescribedTopics(t *testing.T) {
	w := newHarness(t)
	w.topics.set("payments", 2)
	a, b := w.client("a"), w.client("b", "other")
	a.regex = new(".*")
	beat := func(r HeartbeatRequest, visible string, want int) {
		t.Helper()
		r.CanDescribe = func(topic string) bool { return topic == visible }
		wantErr(t, w.beat(r).Err, nil)
		if got := w.g.members["a"].target; got.Count() != want {
			t.Fatalf("the target is %v, want %d partitions", got, want)
		}
	}
	beat(a.request(), "orders", 4)
	w.topics.version++ // as after a change of ACLs
	w.now = w.now.Add(regexRefreshInterval)
	beat(b.request(), "other", 4)
	beat(HeartbeatRequest{MemberID: "a", MemberEpoch: 1, RebalanceTimeout: -1}, "payments", 2)
}

// A rejected client happens to trigger each search. Its results must still be applied.
func TestRejectedHeartbeatAppliesSearch(t *testing.T) {
	w := newHarness(t)
	w.o.MaxSize = 1
	a := w.client("a")
	a.regex = new("orders|pay.*")
	a.beat()
	a.want(1, 4)
	w.topics.set("payments", 2)
	w.now = w.now.Add(regexRefreshInterval)
	wantErr(t, w.client("b", "orders").beat().Err, ErrGroupMaxSizeReached)
	a.beat()
	a.want(2, 6)
}

// slowCatalog advances the clock for each topic that is matched.
type slowCatalog struct {
	*catalog
	pass func()
}

func (c slowCatalog) All() iter.Seq2[string, assignor.Topic] {
	return func(yield func(string, assignor.Topic) bool) {
		for name, topic := range c.catalog.All() {
			c.pass()
			if !yield(name, topic) {
				return
			}
		}
	}
}

// A new member with a slow regular expression is rejected. Existing members keep their assignments.
func TestSlowRegex(t *testing.T) {
	w := newHarness(t)
	a := w.client("a")
	a.regex = new("orders|.*s1")
	a.beat()
	a.want(1, 4)
	for i := range 3 * searchStride {
		w.topics.set(fmt.Sprint("s", i), 1)
	}
	w.now = w.now.Add(regexRefreshInterval)
	at := w.moment()
	at.Topics = slowCatalog{w.topics, func() { w.clock.Advance(searchMax / searchStride) }}
	r := w.client("b").request()
	r.TopicRegex = new(".*s2")
	_, err := w.g.Search(at, &r).Run(w.clock)
	wantErr(t, err, ErrInvalidRegex)

	w.now = w.now.Add(regexRefreshInterval)
	at.Now = w.now
	idle := HeartbeatRequest{MemberID: "a", MemberEpoch: 1, RebalanceTimeout: -1}
	at.Found = w.g.Search(at, &idle)
	if other := w.g.Search(at, &idle); other != nil {
		t.Error("two heartbeats wait for the same search")
	}
	if late, err := at.Found.Run(w.clock); !late || err != nil {
		t.Fatalf("late %v, %v", late, err)
	}
	if got, _ := w.g.Heartbeat(at, &idle); got.Err != nil || got.HasAssignment || got.MemberEpoch != 1 {
		t.Errorf("got %+v", got)
	}
}

// After a restart, assignments do not change until the regular expression is resolved.
func TestRestartWithRegex(t *testing.T) {
	w := newHarness(t)
	a := w.client("a")
	a.regex = new("ord.*")
	a.beat()
	a.want(1, 4)
	w.restart()
	r := w.client("b", "orders").request()
	if got, _ := w.g.Heartbeat(w.moment(), &r); got.Err != nil || got.Assignment.Count() != 0 {
		t.Errorf("b got %+v", got)
	}
	if m := w.g.Describe().Members[0]; m.TargetAssignment.Count() != 4 {
		t.Errorf("a has the target %v", m.TargetAssignment)
	}
	if got := a.idle(); got.Err != nil || got.Assignment.Count() != 2 {
		t.Errorf("a got %+v", got)
	}
}

// A nil topic list leaves the subscription unchanged, and an empty list clears it.
func TestChangeSubscription(t *testing.T) {
	w := newHarness(t)
	w.topics.set("payments", 2)
	a := w.client("a", "orders")
	a.beat()
	a.topics = []string{"payments", "orders", "payments"}
	a.beat()
	a.want(2, 6)
	a.topics = []string{"orders", "payments"}
	a.beat()
	a.want(2, 6)
	a.topics = nil
	a.beat()
	a.want(2, 6)
	a.topics = []string{}
	a.beat()
	a.revoke()
	a.beat()
	a.want(3, 0)
}

func TestHeartbeatErrors(t *testing.T) {
	tests := []struct {
		name   string
		change func(r *HeartbeatRequest)
		want   error
		text   string
	}{
		{"no member id", func(r *HeartbeatRequest) { r.MemberID = " " }, ErrInvalidRequest, "MemberId"},
		{"blank instance", func(r *HeartbeatRequest) { r.InstanceID = new("") }, ErrInvalidRequest, "InstanceId"},
		{"blank rack", func(r *HeartbeatRequest) { r.RackID = new(" ") }, ErrInvalidRequest, "RackId"},
		{"no rebalance timeout", func(r *HeartbeatRequest) { r.RebalanceTimeout = -1 }, ErrInvalidRequest, "Rebalance"},
		{"no partitions", func(r *HeartbeatRequest) { r.Owned = nil }, ErrInvalidRequest, "TopicPartitions"},
		{"no subscription", func(r *HeartbeatRequest) { r.TopicNames = nil }, ErrInvalidRequest, "SubscribedTopic"},
		{"static leave of a dynamic member", func(r *HeartbeatRequest) {
			r.MemberID, r.MemberEpoch = "a", -2
		}, ErrInvalidRequest, "null"},
		{"epoch", func(r *HeartbeatRequest) { r.MemberEpoch = -3 }, ErrInvalidRequest, "MemberEpoch"},
		{"assignor", func(r *HeartbeatRequest) { r.Assignor = new("sticky") }, ErrUnsupportedAssignor, "uniform, range"},
		{"no assignor", func(r *HeartbeatRequest) { r.Assignor = new("") }, ErrUnsupportedAssignor, "uniform, range"},
		{"regex", func(r *HeartbeatRequest) { r.TopicRegex = new("a(") }, ErrInvalidRegex, "`a(`"},
		{"half a regex", func(r *HeartbeatRequest) { r.TopicRegex = new("a)|(b") }, ErrInvalidRegex, "`a)|(b`"},
		{"lookahead", func(r *HeartbeatRequest) { r.TopicRegex = new("(?!a)b") }, ErrInvalidRegex, "(?!"},
		{"large regex", func(r *HeartbeatRequest) { r.TopicRegex = new("(abcdefgh){999}") }, ErrInvalidRegex, "instructions"},
		{"long regex", func(r *HeartbeatRequest) {
			r.TopicRegex = new(strings.Repeat("a", 500_000))
		}, ErrInvalidRegex, "the expression has 500000 bytes, but the limit is 16384"},
		{"long regex that ends too early", func(r *HeartbeatRequest) {
			r.TopicRegex = new("[" + strings.Repeat("ä", 8_000))
		}, ErrInvalidRegex, "missing closing ]"},
		{"long assignor", func(r *HeartbeatRequest) {
			r.Assignor = new(strings.Repeat("a", 30_000))
		}, ErrUnsupportedAssignor, "uniform, range"},
		{"long member id", func(r *HeartbeatRequest) { r.MemberID = strings.Repeat("m", 513) }, ErrInvalidRequest, "512"},
		{"long instance id", func(r *HeartbeatRequest) {
			r.InstanceID = new(strings.Repeat("i", 250))
		}, ErrInvalidRequest, "249"},
		{"large subscription", func(r *HeartbeatRequest) {
			r.TopicNames = []string{strings.Repeat("t", 8<<20)}
		}, ErrInvalidRequest, "8388608"},
		{"full", func(r *HeartbeatRequest) {}, ErrGroupMaxSizeReached, "2 members"},
		{"not a member", func(r *HeartbeatRequest) { r.MemberEpoch = 1 }, ErrUnknownMember, "Member new"},
		{"leaves before it joins", func(r *HeartbeatRequest) { r.MemberEpoch = -1 }, ErrUnknownMember, "Member new"},
	}
	w := newHarness(t)
	w.o.MaxSize = 2
	converge(w.client("a", "orders"), w.client("b", "orders"))
	before := w.g.Describe()
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			r := w.client("new", "orders").request()
			tt.change(&r)
			err := w.beat(r).Err
			wantErr(t, err, tt.want)
			if !strings.Contains(err.Error(), tt.text) {
				t.Errorf("%q does not say %q", err, tt.text)
			}
			if len(err.Error()) > 1000 || !utf8.ValidString(err.Error()) {
				t.Errorf("the message of %d bytes is too long or invalid UTF-8", len(err.Error()))
			}
		})
	}
	if after := w.g.Describe(); after.Epoch != before.Epoch || len(after.Members) != 2 {
		t.Errorf("refused requests have left %+v", after)
	}
}

// A full group accepts rejoining members and restarted static members.
func TestFullGroupTakesMembersBack(t *testing.T) {
	w := newHarness(t)
	w.o.MaxSize = 1
	a := w.static("a", "i")
	a.beat()
	a.epoch = StaticLeaveEpoch
	a.beat()
	back := w.static("a2", "i")
	wantErr(t, back.beat().Err, nil)
	back.epoch, back.owned = JoinEpoch, nil
	wantErr(t, back.beat().Err, nil)
	w.advance(time.Second)
	back.want(1, 4)
}

// Two members join with the same regular expression. The search that started before a topic was
// created finishes last, and must not replace the newer result.
func TestStaleSearchIsIgnored(t *testing.T) {
	w := newHarness(t)
	a, b := w.client("a"), w.client("b")
	a.regex, b.regex = new(".*"), new(".*")
	slow, at := b.request(), w.moment()
	at.Topics = &catalog{version: w.topics.version, topics: maps.Clone(w.topics.topics)}
	search := w.g.Search(at, &slow)
	if late, err := search.Run(w.clock); late || err != nil {
		t.Fatal(late, err)
	}
	w.topics.set("payments", 2)
	a.beat()
	a.want(1, 6)
	at = w.moment()
	at.Found = search
	_, records := w.g.Heartbeat(at, &slow)
	w.store(records)
	total := 0
	for _, m := range w.g.Describe().Members {
		total += m.TargetAssignment.Count()
	}
	if total != 6 {
		t.Errorf("%d partitions are to be assigned, want those of both topics", total)
	}
}

// A classic member's data cannot make the decoder allocate millions of topics.
func TestClassicTopicListsAreBounded(t *testing.T) {
	for _, count := range []int{50_000, ClassicTopicsMax + 1} {
		subscribed := kmsg.ConsumerMemberMetadata{Version: 1, Topics: make([]string, count)}
		owned := kmsg.ConsumerMemberMetadata{
			Version: 1, Topics: []string{"t"}, OwnedPartitions: make([]kmsg.ConsumerMemberMetadataOwnedPartition, count),
		}
		assigned := kmsg.ConsumerMemberAssignment{Topics: make([]kmsg.ConsumerMemberAssignmentTopic, count)}
		_, first := readSubscription([]Protocol{{Metadata: subscribed.AppendTo(nil)}})
		_, second := readSubscription([]Protocol{{Metadata: owned.AppendTo(nil)}})
		errs := []error{first, second}
		if count > ClassicTopicsMax {
			_, third := readClassicAssignment(nil, "range", assigned.AppendTo(nil))
			errs = append(errs, third)
		}
		for i, err := range errs {
			if errors.Is(err, ErrInconsistentProtocol) != (count > ClassicTopicsMax) {
				t.Errorf("list %d with %d topics: %v", i, count, err)
			}
		}
	}
}
