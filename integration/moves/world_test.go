package moves

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/harness"
	"github.com/chronosdb/chronosdb/integration/workload"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

var timeout = flag.Duration("moves.patience", 90*time.Second, "timeout for an operation, and for progress")

var serverFlags = slices.Concat(workload.Flags, workload.ShareFlags)

func TestMain(m *testing.M) { harness.Main(m) }

// world is a cluster, its workload and its operator.
type world struct{ *workload.World }

// newWorld starts three brokers, without load.
func newWorld(t *testing.T, seed uint64) *world {
	w := &world{workload.New(t, seed, *timeout)}
	w.Connect(harness.StartCluster(t, 3, serverFlags...))
	return w
}

// underLoad calls f while the workload runs, and then applies all oracles.
func (w *world) underLoad(f func()) {
	defer w.End()
	w.StartSharers()
	w.StartLoad()
	w.AwaitProgress()
	w.Tracker.ResetLatencies()
	f()
	w.Verify()
}

// join adds a broker, and waits until all brokers see it up.
func (w *world) join() int32 {
	w.Join(serverFlags...)
	w.awaitAllUp()
	return int32(len(w.Brokers))
}

// spawn starts a chronos command that talks to one broker.
func (w *world) spawn(node int32, words string) *harness.Process {
	w.Helper()
	binary, err := harness.Binary()
	w.Must(err)
	args := append(strings.Fields(words), "--http", w.Broker(node).HTTPAddr())
	p, err := harness.Launch{Binary: binary, Args: args}.Spawn()
	w.Must(err)
	w.Cleanup(func() { killIfRunning(p) })
	return p
}

func hasExited(p *harness.Process) bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}

func killIfRunning(p *harness.Process) {
	if !hasExited(p) {
		p.Kill()
	}
}

// outcome waits for a command to exit. It returns the output, and an error for a failure.
func (w *world) outcome(p *harness.Process) (string, error) {
	w.Helper()
	select {
	case <-p.Exited():
	case <-time.After(*timeout):
		w.Fatalf("the command still runs after %s:\n%s\n%s", *timeout, p.Logs(), w.describe())
	}
	if p.ExitCode() != 0 {
		return p.Logs(), fmt.Errorf("exit code %d: %s", p.ExitCode(), p.Logs())
	}
	return p.Logs(), nil
}

// run runs a command that must succeed, and returns its output.
func (w *world) run(format string, args ...any) string {
	w.Helper()
	words := fmt.Sprintf(format, args...)
	w.LogStep("chronos %s", words)
	out, err := w.outcome(w.spawn(w.Nodes()[0], words))
	w.Must(err)
	return out
}

// refuse runs a command that must fail with a message that contains want.
func (w *world) refuse(want, format string, args ...any) {
	w.Helper()
	words := fmt.Sprintf(format, args...)
	if out, err := w.outcome(w.spawn(w.Nodes()[0], words)); err == nil || !strings.Contains(out, want) {
		w.Errorf("chronos %s: want a failure with %q, got (failed: %t):\n%s", words, want, err != nil, out)
	}
}

// throttle sets the bytes per second at which each broker receives copies. 0 pauses them.
func (w *world) throttle(rate int64) {
	w.Helper()
	config := kadm.AlterConfig{Name: metadata.ConfigReceiveRate, Value: new(fmt.Sprint(rate))}
	w.Must(w.RetryAdmin(nil, func(ctx context.Context) error {
		results, err := w.Admin.AlterBrokerConfigs(ctx, []kadm.AlterConfig{config})
		if err != nil {
			return err
		}
		return results[0].Err
	}))
}

// get reads a route of one broker into response.
func (w *world) get(node int32, path string, response any) error {
	client := http.Client{Timeout: *timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + w.Broker(node).HTTPAddr() + path)
	if err != nil {
		return err
	}
	body, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
		return errors.Join(fmt.Errorf("GET %s at broker %d: %s: %s", path, node, resp.Status, body), err)
	}
	return json.Unmarshal(body, response)
}

// status is the response of GET /v1/cluster.
type status struct {
	Level   int `json:"feature_level"`
	Brokers []struct {
		Node              int32
		State             string
		Drained, Removing bool
	}
	Groups []struct {
		Group      int
		Leader     int32
		Partitions int
		Members    []struct {
			Node             int32
			State            string
			Joining, Leaving bool
		}
	}
}

func (w *world) status(node int32) (s status, err error) {
	err = w.get(node, "/v1/cluster", &s)
	return s, err
}

// operation is an element of the response of GET /v1/cluster/operations.
type operation struct {
	ID          int
	Kind, State string
	Moves       int
	MovesDone   int    `json:"moves_done"`
	WaitsFor    string `json:"waits_for"`
}

func (w *world) operations(node int32) ([]operation, error) {
	var response struct{ Operations []operation }
	err := w.get(node, "/v1/cluster/operations", &response)
	return response.Operations, err
}

func isRunning(o operation) bool { return o.State == "running" }

// describe returns the state of the cluster for a failure message.
func (w *world) describe() string {
	s, err := w.status(w.Nodes()[0])
	all, failed := w.operations(w.Nodes()[0])
	return fmt.Sprintf("status: %+v\noperations: %+v\nerrors: %v", s, all, errors.Join(err, failed))
}

// awaitStatus waits until check accepts the status of every broker.
func (w *world) awaitStatus(check func(status) error) {
	w.Helper()
	w.Await(func() error {
		for _, node := range w.Nodes() {
			s, err := w.status(node)
			if err == nil {
				err = check(s)
			}
			if err != nil {
				return fmt.Errorf("at broker %d: %w; status: %+v", node, err, s)
			}
		}
		return nil
	})
}

// awaitAllUp waits until the cluster consists of exactly the harness's brokers, and all are up.
func (w *world) awaitAllUp() {
	w.Helper()
	w.awaitStatus(func(s status) error {
		var up []int32
		for _, b := range s.Brokers {
			if b.State == "up" {
				up = append(up, b.Node)
			}
		}
		if len(up) != len(s.Brokers) || !slices.Equal(up, w.Nodes()) {
			return fmt.Errorf("want exactly the brokers %v, and all up", w.Nodes())
		}
		return nil
	})
}

// awaitSettled waits until no replica group changes its members, and each broker has the files of
// its own replicas and of no others.
func (w *world) awaitSettled() {
	w.Helper()
	w.awaitAllUp()
	w.awaitStatus(func(s status) error {
		for _, g := range s.Groups {
			for _, m := range g.Members {
				if m.Joining || m.Leaving || !slices.Contains(w.Nodes(), m.Node) {
					return fmt.Errorf("group %d has the member %+v", g.Group, m)
				}
			}
		}
		return nil
	})
	w.AwaitInSync()
	for _, node := range w.Nodes() {
		w.Await(func() error { return w.checkFiles(node) })
	}
}

func (w *world) checkFiles(node int32) error {
	s, err := w.status(node)
	m, failed := harness.Metadata(w.Broker(node).Addr())
	if err = errors.Join(err, failed); err != nil {
		return err
	}
	want := map[string][]string{"groups": {"0"}, "topics": nil}
	for _, g := range s.Groups {
		for _, member := range g.Members {
			if member.Node == node && g.Group > 0 {
				want["groups"] = append(want["groups"], strconv.Itoa(g.Group))
			}
		}
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if slices.Contains(p.Replicas, node) {
				want["topics"] = append(want["topics"], fmt.Sprint(metadata.TopicID(t.TopicID), "-", p.Partition))
			}
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(want)) {
		entries, err := os.ReadDir(filepath.Join(w.Broker(node).DataDir(), dir))
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return err
		}
		for _, entry := range entries {
			name, _, _ := strings.Cut(entry.Name(), ".") // The rest is the replica's incarnation.
			i := slices.Index(want[dir], name)
			if i < 0 {
				return fmt.Errorf("broker %d still has %s/%s", node, dir, entry.Name())
			}
			want[dir] = slices.Delete(want[dir], i, i+1)
		}
		if len(want[dir]) > 0 {
			return fmt.Errorf("broker %d lacks %v in %s", node, want[dir], dir)
		}
	}
	return nil
}

// replicas returns the replicas of every partition, by topic and index.
func (w *world) replicas() map[string][][]int32 {
	w.Helper()
	var m *kmsg.MetadataResponse
	w.Await(func() (err error) {
		m, err = harness.Metadata(w.Broker(w.Nodes()[0]).Addr())
		return err
	})
	all := map[string][][]int32{}
	for _, t := range m.Topics {
		all[*t.Topic] = make([][]int32, len(t.Partitions))
		for _, p := range t.Partitions {
			all[*t.Topic][p.Partition] = p.Replicas
		}
	}
	return all
}

// wantRefusedStart checks that a removed broker, which must be down, cannot use its data directory
// again.
func (w *world) wantRefusedStart(node int32) {
	w.Helper()
	s := w.Broker(node)
	s.Spawn()
	if code, _ := s.AwaitExit(*timeout); code == 0 || !strings.Contains(s.Logs(), "removed") {
		w.Errorf("the removed broker %d exits with code %d:\n%s", node, code, s.Logs())
	}
}

// list formats node IDs for a command.
func list(nodes []int32) string {
	return strings.ReplaceAll(strings.Trim(fmt.Sprint(nodes), "[]"), " ", ",")
}
