package replication

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// watchingCanceller passes the name of each call to a function.
type watchingCanceller func(call string, c partition.Cancellations)

func (watchingCanceller) MayHaveJobs(string) bool { return true }

func (w watchingCanceller) BeforeAppend(c partition.Cancellations) func() {
	w("before", c)
	return func() { w("done", c) }
}

func (w watchingCanceller) AfterAppend(c partition.Cancellations) *progress.Ack {
	w("after", c)
	return c.Append
}

// A job in the same batch can be delivered as soon as the batch is appended.
func TestACancellationIsAnnouncedBeforeItsAppend(t *testing.T) {
	n, calls := startWide(t, 1), ""
	p := n.at(0)
	n.SetJobCanceller(watchingCanceller(func(call string, c partition.Cancellations) {
		calls += fmt.Sprintf("%s %v appended=%v; ", call, slices.Collect(maps.Keys(c.Before)), !p.IsStagingEmpty())
	}))
	n.sendHeaders(0, batch.HeaderScheduleCancel, "a")
	if want := "before [a] appended=false; after [a] appended=true; done [a] appended=true; "; calls != want {
		t.Errorf("got %s\nwant %s", calls, want)
	}
}

// With a later time, the retry would cancel the job that the producer sent after the original.
func TestARetriedCancellationKeepsItsTime(t *testing.T) {
	for name, between := range map[string]func(*node){
		"running": func(*node) {}, "restart": (*node).restart, "power cut": (*node).powerCut,
	} {
		t.Run(name, func(t *testing.T) {
			n := startWide(t, 1)
			want := clock.ToMs(n.clock.Now())
			builder := batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: want - 5, ProducerID: 7})
			header := batch.Header{Key: batch.HeaderScheduleCancel, Value: []byte("a")}
			err := builder.Append(batch.RecordFields{TimestampMs: want - 5, Headers: []batch.Header{header}})
			if err != nil {
				t.Fatal(err)
			}
			cancellation, err := builder.Build(nil)
			if err != nil {
				t.Fatal(err)
			}
			n.appendAcked(cancellation)
			n.advance(time.Second)
			between(n)
			var got clock.UnixMs
			n.SetJobCanceller(watchingCanceller(func(call string, c partition.Cancellations) {
				if call == "after" {
					got = c.Before["a"]
				}
			}))
			n.appendAcked(cancellation)
			if got != want {
				t.Errorf("the retry cancels the jobs before %d, want %d", got, want)
			}
		})
	}
}

// lines builds a batch with a record for each line, which has its value and then its headers.
func (n *node) lines(o batch.BuilderOptions, lines ...string) batch.Batch {
	n.t.Helper()
	o.BaseTimestamp = clock.ToMs(n.clock.Now())
	b := batch.NewBuilder(o)
	for _, line := range lines {
		words := strings.Fields(line)
		f := batch.RecordFields{TimestampMs: o.BaseTimestamp, Value: []byte(words[0])}
		for _, h := range words[1:] {
			name, value, _ := strings.Cut(h, "=")
			f.Headers = append(f.Headers, batch.Header{Key: "chronos-" + name, Value: []byte(value)})
		}
		n.noError(b.Append(f))
	}
	built, err := b.Build(nil)
	n.noError(err)
	return built
}

var noProducer = batch.BuilderOptions{}.NoProducer()

// The batches of a case are one second apart, and the first is at second 0.
func TestASweepHasOnlyWhatIsStored(t *testing.T) {
	const a1, b1 = "- schedule-cancel=a message-id=1", "- schedule-cancel=b message-id=1"
	producer, filler := batch.BuilderOptions{ProducerID: 7}, slices.Repeat([]string{"- schedule-delay=1h"}, 500)
	for name, c := range map[string]struct {
		from    batch.BuilderOptions
		batches [][]string
		want    string // the calls for the last batch, with the second of each ID
	}{
		"duplicate":               {noProducer, [][]string{{a1}, {a1}}, "after map[a:0] "},
		"duplicate, much later":   {noProducer, [][]string{{a1}, filler, {a1}}, "after map[a:0] "},
		"duplicate of another ID": {noProducer, [][]string{{a1}, {b1}}, "after map[b:0] "},
		"duplicate of a job":      {noProducer, [][]string{{"job schedule-id=a message-id=1"}, {a1}}, "after map[a:0] "},
		"duplicate after another": {noProducer, [][]string{{a1}, {"- schedule-cancel=a"}, {a1}}, "after map[a:0] "},
		"retry of a duplicate":    {producer, [][]string{{a1}, {a1}, {a1}}, "after map[a:0] "},
		"duplicate in its batch":  {noProducer, [][]string{{a1, b1}}, "before map[a:0] after map[a:0] "},
		"duplicate and new": {
			noProducer, [][]string{{a1}, {a1, "- schedule-cancel=b"}}, "before map[b:1] after map[a:0 b:1] ",
		},
		"retry with a duplicate": {producer, [][]string{{a1, b1}, {a1, b1}}, "after map[a:0] "},
		"retry with another ID":  {producer, [][]string{{a1}, {"- schedule-cancel=b message-id=2"}}, ""},
	} {
		for _, restarts := range []bool{false, true} {
			n, got := startWide(t, 1), ""
			start, last := clock.ToMs(n.clock.Now()), len(c.batches)-1
			for _, earlier := range c.batches[:last] {
				n.appendAcked(n.lines(c.from, earlier...))
				n.advance(time.Second)
			}
			if restarts {
				n.powerCut()
			}
			n.SetJobCanceller(watchingCanceller(func(call string, c partition.Cancellations) {
				seconds := map[string]clock.UnixMs{}
				for id, at := range c.Before {
					seconds[id] = (at - start) / 1000
				}
				if call != "done" {
					got += fmt.Sprintf("%s %v ", call, seconds)
				}
			}))
			n.appendAcked(n.lines(c.from, c.batches[last]...))
			if got != c.want {
				t.Errorf("%s, restart %v: got %q, want %q", name, restarts, got, c.want)
			}
		}
	}
}

// The original's sweep may have failed, so a duplicate must repeat it wherever the original is.
func TestADuplicateSweepsWithTheTimeOfItsOriginal(t *testing.T) {
	clean := func(n *node) {
		for range 3 {
			n.appendAcked(n.lines(noProducer, slices.Repeat([]string{"- schedule-delay=0s"}, 500)...))
		}
		n.noError(n.at(0).Checkpoint(nil))
		n.CleanStaging()
		n.restart()
	}
	for name, between := range map[string]func(*node){
		"running": func(*node) {}, "restart": (*node).restart, "power cut": (*node).powerCut, "cleaning": clean,
	} {
		for index := range int32(2) {
			n := startWide(t, 2)
			want := clock.ToMs(n.clock.Now())
			n.sendAcked(0, "", cancel, messageID)
			n.advance(time.Second)
			between(n)
			var got map[string]clock.UnixMs
			n.SetJobCanceller(watchingCanceller(func(_ string, c partition.Cancellations) { got = c.Before }))
			n.sendAcked(index, "", cancel, messageID)
			if len(got) != 1 || got["reminder-7"] != want {
				t.Errorf("%s, partition %d: the sweep has %v, want the time %d", name, index, got, want)
			}
		}
	}
}
