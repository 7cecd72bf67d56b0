package operator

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
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Timeout limits each wait.
var Timeout = flag.Duration("operator.patience", testenv.Patience,
	"timeout for an operation, and for progress")

// ServerFlags are the flags that the workload needs.
var ServerFlags = slices.Concat(workload.Flags, workload.ShareFlags)

// Operator is a cluster, its workload and its operator.
type Operator struct{ *workload.World }

// Start starts three brokers, without load.
func Start(t *testing.T, seed uint64) *Operator {
	w := &Operator{World: workload.New(t, seed, *Timeout)}
	w.Connect(harness.StartCluster(t, 3, ServerFlags...))
	return w
}

// UnderLoad calls f while the workload runs, and then applies all oracles.
func (w *Operator) UnderLoad(f func()) {
	defer w.End()
	w.StartSharers()
	w.StartLoad()
	w.AwaitProgress()
	w.Tracker.ResetLatencies()
	f()
	w.Verify()
}

// AddBroker adds a broker, and waits until all brokers see it up.
func (w *Operator) AddBroker() int32 {
	w.Join(ServerFlags...)
	w.AwaitAllUp()
	return int32(len(w.Brokers))
}

// Spawn starts a chronos command that talks to one broker.
func (w *Operator) Spawn(node int32, words string) *harness.Process {
	w.Helper()
	binary, err := harness.Binary()
	w.Must(err)
	args := append(strings.Fields(words), "--http", w.Broker(node).HTTPAddr())
	p, err := harness.Launch{Binary: binary, Args: args}.Spawn()
	w.Must(err)
	w.Cleanup(func() { KillIfRunning(p) })
	return p
}

// HasExited reports whether a process has ended.
func HasExited(p *harness.Process) bool {
	select {
	case <-p.Exited():
		return true
	default:
		return false
	}
}

// KillIfRunning kills a process, unless it has ended.
func KillIfRunning(p *harness.Process) {
	if !HasExited(p) {
		p.Kill()
	}
}

// Outcome waits for a command to exit. It returns the output, and an error for a failure.
func (w *Operator) Outcome(p *harness.Process) (string, error) {
	w.Helper()
	select {
	case <-p.Exited():
	case <-time.After(*Timeout):
		w.Fatalf("the command still runs after %s:\n%s\n%s", *Timeout, p.Logs(), w.describe())
	}
	if p.ExitCode() != 0 {
		return p.Logs(), fmt.Errorf("exit code %d: %s", p.ExitCode(), p.Logs())
	}
	return p.Logs(), nil
}

// Do runs a command that must succeed, and returns its output.
func (w *Operator) Do(format string, args ...any) string {
	w.Helper()
	words := fmt.Sprintf(format, args...)
	w.LogStep("chronos %s", words)
	out, err := w.Outcome(w.Spawn(w.Nodes()[0], words))
	w.Must(err)
	return out
}

// Refuse runs a command that must fail with a message that contains want.
func (w *Operator) Refuse(want, format string, args ...any) {
	w.Helper()
	words := fmt.Sprintf(format, args...)
	out, err := w.Outcome(w.Spawn(w.Nodes()[0], words))
	if err == nil || !strings.Contains(out, want) {
		w.Errorf("chronos %s: want a failure with %q, got (failed: %t):\n%s", words, want, err != nil, out)
	}
}

// Throttle sets the bytes per second at which each broker receives copies. 0 pauses them.
func (w *Operator) Throttle(rate int64) {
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

// Get reads a route of one broker into response.
func (w *Operator) Get(node int32, path string, response any) error {
	client := http.Client{Timeout: *Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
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

// Status is the response of GET /v1/cluster.
type Status struct {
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

// Status returns one broker's view of the cluster.
func (w *Operator) Status(node int32) (s Status, err error) {
	err = w.Get(node, "/v1/cluster", &s)
	return s, err
}

// Operation is an element of the response of GET /v1/cluster/operations.
type Operation struct {
	ID          int
	Kind, State string
	Moves       int
	MovesDone   int    `json:"moves_done"`
	WaitsFor    string `json:"waits_for"`
}

// Operations returns the operations that one broker knows.
func (w *Operator) Operations(node int32) ([]Operation, error) {
	var response struct{ Operations []Operation }
	err := w.Get(node, "/v1/cluster/operations", &response)
	return response.Operations, err
}

// describe returns the state of the cluster for a failure message.
func (w *Operator) describe() string {
	s, err := w.Status(w.Nodes()[0])
	all, failed := w.Operations(w.Nodes()[0])
	return fmt.Sprintf("status: %+v\noperations: %+v\nerrors: %v", s, all, errors.Join(err, failed))
}

// AwaitStatus waits until check accepts the status of every broker.
func (w *Operator) AwaitStatus(check func(Status) error) {
	w.Helper()
	w.Await(func() error {
		for _, node := range w.Nodes() {
			s, err := w.Status(node)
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

// AwaitAllUp waits until the cluster consists of exactly the harness's brokers, and all are up.
func (w *Operator) AwaitAllUp() {
	w.Helper()
	w.AwaitStatus(func(s Status) error {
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

// AwaitSettled waits until no replica group changes its members, and each broker has the files of
// its own replicas and of no others.
func (w *Operator) AwaitSettled() {
	w.Helper()
	w.AwaitAllUp()
	w.AwaitStatus(func(s Status) error {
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

func (w *Operator) checkFiles(node int32) error {
	s, err := w.Status(node)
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

// Replicas returns the replicas of every partition, by topic and index.
func (w *Operator) Replicas() map[string][][]int32 {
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

// WantRefusedStart checks that a removed broker, which must be down, cannot use its data directory
// again.
func (w *Operator) WantRefusedStart(node int32) {
	w.Helper()
	s := w.Broker(node)
	s.Spawn()
	if code, _ := s.AwaitExit(*Timeout); code == 0 || !strings.Contains(s.Logs(), "removed") {
		w.Errorf("the removed broker %d exits with code %d:\n%s", node, code, s.Logs())
	}
}

// WantReplicas checks the result of Replicas.
func (w *Operator) WantReplicas(want map[string][][]int32) {
	w.Helper()
	if got := w.Replicas(); !reflect.DeepEqual(got, want) {
		w.Errorf("the replicas are %v, want %v", got, want)
	}
}

// InRacks returns a cluster that has not started, with a broker for each letter of layout.
func InRacks(t *testing.T, layout string) *harness.Cluster {
	c := harness.PrepareCluster(t, make([]string, len(layout)), ServerFlags...)
	for i, s := range c.Brokers {
		s.AddArgs("--rack", layout[i:i+1])
	}
	return c
}

// AwaitOutput repeats a command at one broker until its output matches a regular expression.
func (w *Operator) AwaitOutput(node int32, words, want string) {
	w.Helper()
	w.Await(func() error {
		if out, _ := w.Outcome(w.Spawn(node, words)); !regexp.MustCompile(want).MatchString(out) {
			return fmt.Errorf("chronos %s at broker %d does not say %q:\n%s", words, node, want, out)
		}
		return nil
	})
}
