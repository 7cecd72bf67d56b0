package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

func contextOf(w *workload.World) (context.Context, context.CancelFunc) {
	return context.WithTimeout(w.Ctx, *timeout)
}

// manualStep returns the arguments of a command that docs/operate/restore.md shows.
func (o *orders) manualStep(w *workload.World, line string, flags ...string) []string {
	w.Helper()
	root, err := harness.ModuleRoot()
	w.Must(err)
	page, err := os.ReadFile(filepath.Join(root, "docs", "operate", "restore.md"))
	w.Must(err)
	w.Must(expect(strings.Contains(string(page), " "+line+"\n"), "the manual lacks the step %q", line))
	return append(strings.Fields(strings.Replace(line, "/backup/chronos", o.location, 1))[1:], flags...)
}

// isIncoming reports whether a restore has reserved the name of a topic that clients cannot see.
func isIncoming(w *workload.World, node int32, topic string) bool {
	w.Helper()
	response, err := http.Get("http://" + w.Broker(node).HTTPAddr() + "/v1/restore/topics")
	w.Must(err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	w.Must(err)
	return strings.Contains(string(text), `"`+topic+`"`) && strings.Contains(string(text), `"incoming"`)
}

// wantInvisible checks that clients can neither see nor create an incoming topic.
func wantInvisible(w *workload.World, topic string) {
	w.Helper()
	for _, node := range w.Nodes() {
		m, err := harness.Metadata(w.Broker(node).Addr(), topic)
		w.Must(err)
		if m.Topics[0].ErrorCode == 0 || len(m.Topics[0].Partitions) > 0 {
			w.Fatalf("broker %d shows the incoming topic: %+v", node, m.Topics[0])
		}
	}
	w.Await(func() error {
		_, err := w.Admin.CreateTopic(w.Ctx, 1, -1, nil, topic)
		return expect(errors.Is(err, kerr.TopicAlreadyExists), "a client creates the incoming topic: %v", err)
	})
}

// TestTopicIsRestoredUnderLoad deletes a topic, and restores it by the manual's steps. The broker that the command
// talks to is killed meanwhile. The other topics have the load of package workload.
func TestTopicIsRestoredUnderLoad(t *testing.T) {
	harness.Parallel(t)
	w, c := workload.New(t, *seed, *timeout), prepare(t, 3)
	c.UpAll()
	w.Connect(c)
	defer w.End()
	w.StartSharers()
	w.StartLoad()
	o := backUpOrders(w)
	run(w, "topic delete orders --yes")
	o.create(w).output() // The newest backup lacks the topic.

	restore := spawn(t, nil, o.manualStep(w, "chronos topic restore orders /backup/chronos", slowRate,
		"--http", c.Broker(1).HTTPAddr())...)
	w.Await(func() error {
		return expect(isIncoming(w, 2, "orders"), "the restore has not begun: %s", restore.Logs())
	})
	c.Broker(1).Kill()
	w.AwaitProgress()
	w.LogStep("%s", restore.output())
	o.checkHeld(w, "orders", w.AwaitProgress)

	c.Broker(1).Up()
	w.AwaitInSync()
	c.Broker(2).Kill() // The broker that has missed the restore must now count.
	o.checkHeld(w, "orders", w.AwaitProgress)
	finish := o.manualStep(w, "chronos restore finish --topic orders --overdue deliver", bootstrap(c))
	w.LogStep("%s", spawn(t, nil, finish...).output())
	o.checkFinished(w, "orders")
	c.Broker(2).Up()
	w.AwaitInSync()
	run(w, "topic delete orders --yes") // Verify wants no pending records.
	w.Verify()
}

// tripwire is a proxy for the HTTP API. It withholds the response to one request.
type tripwire struct {
	addr    string
	trips   atomic.Pointer[func(*http.Request) bool]
	tripped chan struct{}
}

func newTripwire(t *testing.T, server *harness.Server) *tripwire {
	wire := &tripwire{tripped: make(chan struct{}, 1)}
	// It adds no X-Forwarded-For, which would make the command a client on another machine.
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: server.HTTPAddr()})
	}}
	proxy.ErrorHandler = func(w http.ResponseWriter, _ *http.Request, _ error) { w.WriteHeader(http.StatusBadGateway) }
	proxy.ModifyResponse = func(r *http.Response) error {
		if trips := wire.trips.Load(); trips != nil && r.StatusCode == http.StatusOK && (*trips)(r.Request) &&
			wire.trips.CompareAndSwap(trips, nil) {
			wire.tripped <- struct{}{}
			<-r.Request.Context().Done()
		}
		return nil
	}
	front := httptest.NewServer(proxy)
	t.Cleanup(front.Close)
	wire.addr = front.Listener.Addr().String()
	return wire
}

// interrupt runs a restore, and kills it when the server has done the nth request whose path ends with step.
func (wire *tripwire) interrupt(w *workload.World, args []string, step string, n int32) {
	w.Helper()
	var seen atomic.Int32
	wire.trips.Store(new(func(r *http.Request) bool {
		return r.Method == http.MethodPost && strings.HasSuffix(r.URL.Path, step) && seen.Add(1) >= n
	}))
	restore := spawn(w.T, nil, append(args, "--http", wire.addr)...)
	select {
	case <-wire.tripped:
		restore.Kill()
	case <-restore.Exited():
		w.Fatalf("the restore has ended before request %d to %s: %s", n, step, restore.Logs())
	}
}

// TestTopicRestoreSurvivesKills kills the command and all brokers after each step of one restore.
func TestTopicRestoreSurvivesKills(t *testing.T) {
	harness.Parallel(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size, " brokers"), func(t *testing.T) {
			harness.Parallel(t)
			w := attach(t, prepare(t, size))
			o, wire := backUpOrders(w), newTripwire(t, w.Broker(1))
			args := []string{"topic", "restore", "orders", o.location, "--as", "copy", "--move-queues", "--rate=4MiB"}

			wire.interrupt(w, args, "/partitions", 1)
			wantOutput(w, "aborted the restore", "topic", "restore", "copy", "--abort", bootstrap(w.Cluster))
			for _, step := range []struct {
				path string
				n    int32
			}{{"/topics", 2}, {"/batches", 10}, {"/partitions", 5}, {"/groups", 1}, {"/publish", 1}} {
				wire.interrupt(w, args, step.path, step.n)
				for _, b := range w.Brokers {
					b.Kill()
				}
				w.UpAll()
				if step.path != "/publish" {
					wantInvisible(w, "copy")
				}
			}
			wantOutput(w, "an earlier run has restored", append(args, bootstrap(w.Cluster))...)
			wantOutput(w, "nothing was done", "topic", "restore", "copy", "--abort", bootstrap(w.Cluster))
			o.checkHeld(w, "copy", func() {
				ticks := endOfTicks(w, "orders")
				w.Await(func() error { return expect(endOfTicks(w, "orders") > ticks+1, "the original is held too") })
			})
			run(w, "restore finish --topic copy --overdue skip")
			o.checkFinished(w, "copy")
			o.checkRecords(w, "orders")
		})
	}
}

// TestManyRestoredTopicsShareRaftGroups restores more topics than the brokers keep Raft groups for. One of the restores
// begins without a broker, which comes back in the middle of it.
func TestManyRestoredTopicsShareRaftGroups(t *testing.T) {
	harness.Parallel(t)
	const copies, groupsMax = 13, 32
	w := attach(t, prepare(t, 3))
	o := backUpOrders(w)
	restore := func(n int, flags ...string) command {
		args := []string{"topic", "restore", "orders", o.location, "--as", fmt.Sprint("copy", n), "--move-queues"}
		return spawn(t, nil, slices.Concat(args, flags, []string{"--http", w.Broker(1).HTTPAddr()})...)
	}
	var all []command
	for n := range copies {
		all = append(all, restore(n))
	}
	for _, concurrent := range all {
		concurrent.output()
	}
	w.Broker(3).Kill()
	last, name := restore(copies, "--rate=512KiB"), fmt.Sprint("copy", copies)
	w.Await(func() error { return expect(isIncoming(w, 1, name), "the restore has not begun: %s", last.Logs()) })
	w.Broker(3).Up()
	last.output()
	w.Await(func() error {
		groups := 0.0
		for _, b := range w.Brokers {
			led, err := b.Metrics().Sum("chronos_replica_groups_led")
			groups += led
			if err != nil {
				return err
			}
		}
		return expect(groups <= groupsMax+1, "the cluster has %v Raft groups", groups)
	})
	w.AwaitInSync()
	w.Broker(2).Kill()
	o.checkHeld(w, name, func() {})
	run(w, "restore finish --overdue deliver --topic "+name)
	o.checkFinished(w, name)
}
