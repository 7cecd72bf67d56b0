package faults

import (
	"bufio"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// suitesMax is the test timeout of the client suites, after which they print their stacks.
const suitesMax = 6 * time.Minute

// runSuites runs all tests of ../clients and kills the brokers that they request. See kill_test.go
// in that package.
func (w *world) runSuites(binary string) {
	w.awaitStable()
	cmd := exec.CommandContext(w.Context(), binary, "-test.timeout", suitesMax.String(), "-clients.kills",
		"-clients.bootstrap", w.Addrs()[1])
	results, err := cmd.StdinPipe()
	w.Must(err)
	out, err := cmd.StdoutPipe()
	w.Must(err)
	cmd.Stderr = cmd.Stdout
	w.Must(cmd.Start())
	roles := map[string]func(topic string) int32{
		"metadata":    func(string) int32 { return w.Controller() },
		"leader":      func(topic string) int32 { return w.Leader(topic, 0) },
		"group":       func(topic string) int32 { return w.Coordinator(harness.GroupCoordinator, topic) },
		"transaction": func(topic string) int32 { return w.Coordinator(harness.TxnCoordinator, topic) },
	}
	kills, lines := map[string]int{}, bufio.NewScanner(out)
	var report []string // the suites' output, without librdkafka's connection logs
	for lines.Scan() {
		request, isRequest := strings.CutPrefix(lines.Text(), "please ")
		if !isRequest {
			w.Log(lines.Text())
			if !strings.HasPrefix(lines.Text(), "%") {
				report = append(report, lines.Text())
			}
			continue
		}
		w.reviveAll()
		var role, topic string
		if request != "revive" {
			_, err := fmt.Sscanf(request, "kill %s %s", &role, &topic)
			w.Must(err)
			node := roles[role](topic)
			w.LogStep("broker %d is killed, with the %s of %s", node, role, topic)
			w.Broker(node).Kill()
			kills[role]++
			w.awaitStable()
		}
		_, err := fmt.Fprintln(results, w.Broker(w.living()[0]).Addr())
		w.Must(err)
	}
	w.Must(lines.Err())
	// The test ends here, so that this failure is the last thing that it reports.
	if err := cmd.Wait(); err != nil {
		w.Fatalf("the suites have failed: %v\n%s", err, strings.Join(report, "\n"))
	}
	w.LogStep("the suites have run, with these kills: %v", kills)
	if len(kills) < len(roles) {
		w.Error("not each kind of leader was killed")
	}
	w.reviveAll()
}

func (w *world) living() []int32 {
	return slices.DeleteFunc(slices.Clone(nodes), func(node int32) bool { return w.Broker(node).Process() == nil })
}

func (w *world) reviveAll() {
	for _, s := range w.Brokers {
		if s.Process() == nil {
			s.Up()
		}
	}
	w.AwaitInSync()
	w.awaitStable()
}

// awaitStable waits until no automatic leader change is outstanding, because the suites fail on any
// error.
func (w *world) awaitStable() {
	w.Helper()
	living := w.living()
	w.Await(func() error {
		for _, node := range living {
			if err := checkStable(w.Broker(node).Addr(), living); err != nil {
				return fmt.Errorf("V: broker %d: %w", node, err)
			}
		}
		return nil
	})
}

// checkStable checks that a broker has loaded its groups, lists only live brokers, and reports each
// live preferred replica as the leader. All live brokers must be in sync, because a new leader is
// listed before it serves, and until then it is the only replica in the ISR.
func checkStable(addr string, living []int32) error {
	groups, err := harness.RoundTrip[*kmsg.ListGroupsResponse](addr, kmsg.NewPtrListGroupsRequest(),
		workload.RequestTimeout)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(groups.ErrorCode); err != nil {
		return err
	}
	m, err := harness.Metadata(addr)
	if err != nil {
		return err
	}
	if len(m.Brokers) != len(living) || !slices.Contains(living, m.ControllerID) {
		return fmt.Errorf("metadata has %d brokers and the controller %d, but the live brokers are %v", len(m.Brokers),
			m.ControllerID, living)
	}
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if !slices.Contains(living, p.Leader) || p.Leader != p.Replicas[0] && slices.Contains(living, p.Replicas[0]) {
				return fmt.Errorf("%d leads partition %d of %s, of %v", p.Leader, p.Partition, *t.Topic, p.Replicas)
			}
			if slices.ContainsFunc(p.Replicas, func(node int32) bool {
				return slices.Contains(living, node) && !slices.Contains(p.ISR, node)
			}) {
				return fmt.Errorf("partition %d of %s has the ISR %v, of %v", p.Partition, *t.Topic, p.ISR, p.Replicas)
			}
		}
	}
	return nil
}
