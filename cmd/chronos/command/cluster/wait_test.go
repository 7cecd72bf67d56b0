package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
)

// clusterWith returns the state of three brokers that are in sync, after change has edited it.
func clusterWith(change func(*httpapi.Cluster)) httpapi.ClusterResponse {
	c := &httpapi.Cluster{Groups: []httpapi.ReplicaGroup{{State: httpapi.StateOK}}}
	for node := range int32(3) {
		c.Brokers = append(c.Brokers, httpapi.Broker{Node: node, State: "up", ClockAheadMs: new(int64)})
		c.Groups[0].Members = append(c.Groups[0].Members, httpapi.Member{Node: node, InSync: true, State: httpapi.StateOK})
	}
	if change != nil {
		change(c)
	}
	return httpapi.ClusterResponse{IsCluster: true, Cluster: c}
}

func TestClusterWait(t *testing.T) {
	const never = time.Hour
	const unsynced = "replica groups not in sync: 1 of 1"
	for name, test := range map[string]struct {
		change      func(*httpapi.Cluster) // nil for a refused connection
		from, until time.Duration          // when the problem is visible
		took        time.Duration
		reason      string
	}{
		"in sync":     {took: stableFor},
		"refused":     {until: 10 * time.Second, took: 10*time.Second + stableFor, reason: "refused"},
		"unreachable": {until: never, took: time.Minute, reason: "refused"},
		"stale view": {
			change: func(c *httpapi.Cluster) { c.Brokers[2].State = httpapi.StateDown },
			from:   2 * time.Second, until: 5 * time.Second, took: 5*time.Second + stableFor, reason: "broker 2 is down",
		},
		"stale ISR": {
			change: func(c *httpapi.Cluster) { c.Brokers[1].CatchingUp = true },
			until:  never, took: time.Minute, reason: "broker 1 is catching up",
		},
		"behind": {
			change: func(c *httpapi.Cluster) { c.Groups[0].Members[1].InSync = false },
			until:  never, took: time.Minute, reason: unsynced,
		},
		"offline": {
			change: func(c *httpapi.Cluster) { c.Groups[0].State = "offline" },
			until:  never, took: time.Minute, reason: unsynced,
		},
		"too small for a failure": {
			change: func(c *httpapi.Cluster) { c.Groups[0].State = "at_risk" }, until: never, took: stableFor,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began, progress := time.Now(), &strings.Builder{}
				_, err := awaitInSync(t.Context(), bubbleClock{clock.Real(), began}, time.Minute, "db:1", progress,
					func(context.Context) (httpapi.ClusterResponse, error) {
						switch at := time.Since(began); {
						case at < test.from || at >= test.until:
							return clusterWith(nil), nil
						case test.change == nil:
							return httpapi.ClusterResponse{}, errors.New("refused")
						}
						return clusterWith(test.change), nil
					})
				if took := time.Since(began); took != test.took || (err != nil) != (took == time.Minute) {
					t.Errorf("returned %v after %v, want %v", err, took, test.took)
				}
				if err != nil && err.Error() != "timed out after 1m: "+test.reason {
					t.Error(err)
				}
				if got := progress.String(); test.reason != "" && got != "waiting: "+test.reason+"\n" {
					t.Errorf("progress: %q", got)
				}
			})
		})
	}
}

func TestClusterWaitKeepsAdviceForTheTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var progress strings.Builder
		_, err := awaitInSync(t.Context(), bubbleClock{clock.Real(), time.Now()}, time.Minute, "db:1", &progress,
			func(context.Context) (httpapi.ClusterResponse, error) {
				return httpapi.ClusterResponse{}, fmt.Errorf("refused; %w", remote.ErrUnreachable)
			})
		const want = "waiting: the server is not reachable yet at db:1; " +
			"the command waits up to 1m (--timeout)\n"
		if got := progress.String(); got != want {
			t.Errorf("progress: %q", got)
		}
		if err == nil || err.Error() != "timed out after 1m: refused; is the server running?" {
			t.Errorf("returned %v", err)
		}
	})
}

// bubbleClock measures elapsed time with the fake clock of package synctest.
type bubbleClock struct {
	clock.Clock
	origin time.Time
}

func (c bubbleClock) Elapsed() time.Duration { return time.Since(c.origin) }

func TestWatchPrintsChangesOrRedraws(t *testing.T) {
	jitter := clusterWith(func(c *httpapi.Cluster) { *c.Brokers[0].ClockAheadMs = 3 })
	changed := clusterWith(func(c *httpapi.Cluster) { c.Groups[0].Leader = 2 })
	refused := errors.New("refused")
	for _, test := range []struct {
		redraws, json            bool
		states, clears, failures int
	}{
		{states: 3, failures: 1},
		{redraws: true, json: true, states: 3, failures: 1},
		{redraws: true, states: 4, clears: 6},
	} {
		var out, errOut strings.Builder
		w, p := clusterWatch{errOut: &errOut, redraws: test.redraws}, &output.Printer{Out: &out, JSON: test.json}
		show := func(a httpapi.ClusterResponse, err error) error { return w.show(p, status{ClusterResponse: a}, err) }
		err := errors.Join(show(clusterWith(nil), nil), show(jitter, nil), show(changed, nil),
			show(httpapi.ClusterResponse{}, refused), show(httpapi.ClusterResponse{}, refused),
			show(changed, nil))
		if err != nil || strings.Count(out.String(), "brokers") != test.states ||
			strings.Count(out.String(), clearScreen) != test.clears ||
			strings.Count(errOut.String(), "refused") != test.failures {
			t.Errorf("%+v: %v\n%q\n%s", test, err, out.String(), errOut.String())
		}
	}
}
