package topology

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Each case has phases of some seconds. want is the verdict of broker 3 at the end of a phase, and
// during a phase the verdict may only change from the previous one to that.
func TestOnlyALastingFaultOfOneBrokerIsBlamed(t *testing.T) {
	type phase struct {
		seconds int
		flushMs [3]int64
		slow    map[int32][]int32
		deaf    map[int32][]int32 // the brokers that each one does not hear
		restart int32
		want    string
	}
	type links = map[int32][]int32
	slowDisk, idle := [3]int64{700, 2, 3}, phase{seconds: 30}
	for name, phases := range map[string][]phase{
		"a slow disk and its repair": {
			{seconds: 9, flushMs: slowDisk},
			{seconds: 1, flushMs: slowDisk, want: "[{1 700ms 2ms}]"},
			{seconds: 30, want: "[{1 700ms 2ms}]"},
			{seconds: 4, flushMs: [3]int64{2, 2, 2}},
		},
		"a restart forgets it": {
			{seconds: 10, flushMs: slowDisk, want: "[{1 700ms 2ms}]"},
			{seconds: 1, restart: 1},
		},
		"one long flush":        {{seconds: 1, flushMs: [3]int64{4000, 2, 2}}, idle},
		"an overloaded machine": {{seconds: 60, flushMs: [3]int64{900, 200, 400}}},
		"a quick disk":          {{seconds: 60, flushMs: [3]int64{100, 1, 1}}},
		"no comparison":         {{seconds: 1, flushMs: [3]int64{1, 1, 1}}, {seconds: 60, flushMs: [3]int64{700}}},
		"hiccups": slices.Repeat([]phase{
			{seconds: 2, flushMs: slowDisk, slow: links{1: {2, 3}}, deaf: links{2: {1}}},
			{seconds: 2, flushMs: [3]int64{2, 2, 2}},
		}, 20),
		"a dead link": {
			{seconds: 9, deaf: links{2: {1}}},
			{seconds: 1, deaf: links{2: {1}}, want: "[{1 2 true}] 1 true"},
			{seconds: 1},
		},
		"a dead link to the observer": {{seconds: 10, deaf: links{3: {1}}, want: "[{1 3 true}] 1 true"}},
		"a broker that hears nobody": {
			{seconds: 2, deaf: links{2: {1}}},
			{seconds: 10, deaf: links{2: {1, 3}}, want: "[{1 2 true} {3 2 true}] 2 false"},
		},
		"a broker that is down": {{seconds: 60, deaf: links{2: {1}, 3: {1}}}},
		"a slow sender": {
			{seconds: 12, slow: links{1: {2, 3}}, want: "[{1 2 false} {1 3 false}] 1 false"},
			{seconds: 70, slow: links{1: {2}}, want: "[{1 2 false} {1 3 false}] 1 false"},
			{seconds: 59, want: "[{1 2 false} {1 3 false}] 1 false"},
			{seconds: 1},
		},
		"a slow recipient": {{seconds: 10, slow: links{1: {2}}, want: "[{1 2 false}] 2 true"}},
		"a slow network": {
			{seconds: 10, slow: links{1: {2}, 2: {3}, 3: {1}}, want: "[{1 2 false} {2 3 false} {3 1 false}] -1 false"},
		},
	} {
		s, previous := newFixture(clusterAt(t, metadata.FeatureLevel, 3)), ""
		for i, p := range phases {
			got := ""
			for range p.seconds {
				s.now += SampleTicks
				for node := int32(1); node <= 3; node++ {
					n := &Heartbeat{FlushMs: p.flushMs[node-1], SlowTo: p.slow[node], Token: fmt.Sprint(node == p.restart)}
					n.Reachable = except([]int32{1, 2, 3}, p.deaf[node])
					if !slices.Contains(p.deaf[3], node) {
						n.aliveUntil = s.now + 1
					}
					s.all[node] = n
				}
				s.view = NewView(s.view, s.image, 3, false, s.all, s.now)
				if got = verdictOf(s.view); got != previous && got != p.want {
					t.Errorf("%s: during phase %d: %s", name, i, got)
				}
			}
			if previous = got; got != p.want {
				t.Errorf("%s: after phase %d: %q, want %q", name, i, got, p.want)
			}
		}
	}
}

func verdictOf(v *View) (text string) {
	if disks := v.SlowDisks(); disks != nil {
		text = fmt.Sprint(disks)
	}
	if links := v.BadLinks(); links != nil {
		node, isGuess := Suspect(links)
		text += fmt.Sprint(links, node, isGuess)
	}
	return text
}
