package relays

import (
	"context"
	"regexp"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const resumeCode = `.*--resume (\w+-\d+)`

var positions = route.ID(relay.DefaultName)

func (s *side) deleteBefore(topic string, offset int64) {
	s.must(s.admin.DeleteRecords(s.t.Context(), kadm.Offsets{topic: {0: {Topic: topic, At: offset}}}))
}

func TestRetentionIsNeverSkippedInSilence(t *testing.T) {
	from, to := pair(t, 2, 1)
	from.produce(record(0, "before the first start"), record(0, "a"))
	from.deleteBefore("in", 1)
	r := start(from, to, relay.Options{})
	to.expect("out", "a")
	r.stop()
	from.produce(record(0, "lost"), record(0, "c"), record(1, "b"))
	from.deleteBefore("in", 3)
	r = start(from, to, relay.Options{})
	code := r.await("partition 0 of in waits: .*removed the offsets 2 to 2" + resumeCode)
	to.expect("out", "a b")
	r.stop()
	r = start(from, to, relay.Options{Resume: code})
	to.expect("out", "a b c")
	r.await(isWell)
	r.stop()
	from.produce(record(0, "lost too"), record(0, "d"))
	from.deleteBefore("in", 5)
	start(from, to, relay.Options{Resume: code}).await("removed the offsets 4 to 4")
	to.expect("out", "a b c")
}

func TestSourceThatIsCreatedAgain(t *testing.T) {
	from, to := pair(t, 1, 1)
	from.produce(record(0, "a"))
	r := start(from, to, relay.Options{})
	to.expect("out", "a")
	from.must(from.admin.DeleteTopic(t.Context(), "in"))
	from.create("in", 1)
	from.produce(record(0, "b"), record(0, "c"))
	code := r.await("created again" + resumeCode)
	r.stop()
	to.expect("out", "a")
	start(from, to, relay.Options{Resume: code})
	to.expect("out", "a b c")
}

// Each case edits the position into one that another history of the source would have left.
func TestSourceWithAnotherHistory(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for _, c := range []struct{ name, old, edited, problem, want string }{
		{"other record", `"sum":\d+`, `"sum":1`, "offset 0 is not the one that was copied", "a a b"},
		{"shorter log", `"next":1`, `"next":3`, "offset 2 is not the one that was copied", "a a b"},
		{"other cluster", `"cluster":"`, `"cluster":"x`, "the source was restored", "a b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			from, to := pair(t, 1, 1)
			from.produce(record(0, "a"))
			r := start(from, to, relay.Options{})
			to.expect("out", "a")
			r.stop()
			stored := to.read(positions)
			last := stored[len(stored)-1]
			value := regexp.MustCompile(c.old).ReplaceAll(last.Value, []byte(c.edited))
			to.produce(&kgo.Record{Topic: positions, Key: last.Key, Value: value})
			for range 40 { // The search must widen.
				to.produce(&kgo.Record{Topic: positions, Key: []byte("barrier")})
			}
			from.produce(record(0, "b"))
			r = start(from, to, relay.Options{})
			code := r.await(c.problem + resumeCode)
			r.stop()
			to.expect("out", "a")
			start(from, to, relay.Options{Resume: code})
			to.expect("out", c.want)
		})
	}
}

func TestUnusablePositionCopiesNothing(t *testing.T) {
	from, to := pair(t, 1, 1)
	from.produce(record(0, "a"))
	to.create(positions, 1)
	to.produce(&kgo.Record{Topic: positions, Key: []byte("position")})
	to.deleteBefore(positions, 1)
	r := start(from, to, relay.Options{})
	r.await("set its cleanup.policy to compact")
	compact := []kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}
	to.must(to.admin.AlterTopicConfigs(t.Context(), compact, positions))
	r.await("the position was deleted")
	to.produce(&kgo.Record{Topic: positions, Key: []byte("position"), Value: []byte(`{"format":2}`)})
	r.await("from a newer relay")
	to.expect("out", "")
	to.must(to.admin.DeleteTopic(t.Context(), positions))
	to.expect("out", "a")
}

func TestCirclesAreRefused(t *testing.T) {
	from, to := pair(t, 1, 1)
	reverse := relay.Route{Source: "out", Target: "in"}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	for _, o := range []relay.Options{
		{Routes: []relay.Route{{Source: "in", Target: "in"}}}, {Routes: []relay.Route{route, reverse}}, {RejectedTopic: "in"},
	} {
		if err := newRelay(from, from, o).Run(ctx); err == nil || !strings.Contains(err.Error(), "onto itself") {
			t.Errorf("%+v: %v", o, err)
		}
	}
	from.produce(record(0, "a"))
	start(from, from, relay.Options{Routes: []relay.Route{{Source: "in", Target: "copy"}}})
	from.expect("copy", "a")
	start(from, to, relay.Options{})
	to.expect("out", "a")
	start(to, from, relay.Options{Routes: []relay.Route{reverse}}).await("circle forever")
	from.expect("in", "a")
}
