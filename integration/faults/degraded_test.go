package faults

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/workload"
)

// namedWithin is how soon chronos doctor must name a degraded broker.
const namedWithin = 30 * time.Second

var drainAdvice = regexp.MustCompile(`chronos cluster drain (\d+);`)

// TestDoctorNamesADegradedBroker asks every broker, and then follows the advice.
func TestDoctorNamesADegradedBroker(t *testing.T) {
	if !*all {
		t.Skip("it runs with -faults.all")
	}
	for name, degrade := range map[string]func(w *world, node int32){
		"slow disk": func(w *world, node int32) {
			harness.NeedStrace(w)
			harness.Inject(w, w.Broker(node).Process().Pid(), "", "fsync,fdatasync:delay_enter=700000")
		},
		"link dead one way": func(w *world, node int32) { w.network.Mute(node, othersThan(node)[0]) },
		"slow link":         sendBurstOverSlowLink,
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, namespaces, "--http-allow-remote-writes")
			defer w.End()
			w.StartLoad()
			w.AwaitProgress()
			w.AwaitPreferred()
			node := w.Leader(workload.Events, 0)
			began := time.Now()
			degrade(w, node)
			for _, a := range w.awaitBlame(node) {
				took := a.at.Sub(began)
				w.Logf("broker %d names broker %d after %v:\n%s", a.broker, node, took.Round(100*time.Millisecond), a.out)
				if took > namedWithin {
					w.Errorf("that is later than %v", namedWithin)
				}
			}
			w.Await(func() error {
				out, err := w.chronos(othersThan(node)[1], "cluster", "drain", fmt.Sprint(node))
				w.Logf("after %v: %s", time.Since(began).Round(100*time.Millisecond), out)
				return err
			})
			w.AwaitProgress()
		})
	}
}

// sendBurstOverSlowLink sends 1 MB to each of six partitions that a broker leads at 2 Mbit/s.
func sendBurstOverSlowLink(w *world, node int32) {
	const topic, partitions = "bulk", 18
	w.Must(w.TryCreate(topic, partitions))
	w.AwaitPreferred()
	var led []int32
	for p := int32(0); p < partitions && len(led) < 6; p++ {
		if w.Leader(topic, p) == node {
			led = append(led, p)
		}
	}
	w.network.Throttle(node, "2mbit")
	cl := w.Client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for i := range 10 * len(led) {
		value := make([]byte, 100_000)
		_, _ = rand.Read(value) // It cannot fail.
		cl.Produce(w.Ctx, &kgo.Record{Topic: topic, Partition: led[i%len(led)], Value: value}, nil)
	}
}

// diagnosis is the latest output of chronos doctor at one broker.
type diagnosis struct {
	broker int32
	out    string
	at     time.Time
}

// awaitBlame returns each broker's first advice to drain. It asks all brokers at once, because doctor waits
// several seconds for a degraded broker, and one broker's wait must not count against the next.
func (w *world) awaitBlame(node int32) (all []*diagnosis) {
	w.Helper()
	for _, broker := range append(othersThan(node), node) {
		all = append(all, &diagnosis{broker: broker})
	}
	w.Await(func() (err error) {
		var asking sync.WaitGroup
		for _, d := range all {
			if !drainAdvice.MatchString(d.out) {
				asking.Go(func() {
					d.out, _ = w.chronos(d.broker, "doctor") // It fails when it finds a problem.
					d.at = time.Now()
				})
			}
		}
		asking.Wait()
		for _, d := range all {
			if !drainAdvice.MatchString(d.out) {
				err = errors.Join(err, fmt.Errorf("broker %d recommends no drain:\n%s", d.broker, d.out))
			}
		}
		return err
	})
	for _, d := range all {
		for _, advice := range drainAdvice.FindAllStringSubmatch(d.out, -1) {
			if advice[1] != fmt.Sprint(node) {
				w.Errorf("broker %d blames a healthy one:\n%s", d.broker, d.out)
			}
		}
	}
	return all
}

// chronos runs a command at a broker's own machine, and returns its output.
func (w *world) chronos(node int32, args ...string) (string, error) {
	binary, err := harness.Binary()
	if err != nil {
		return "", err
	}
	args = append([]string{"netns", "exec", w.network.Namespace(node), binary}, args...)
	out, err := exec.CommandContext(w.Ctx, "ip", append(args, "--http", w.Broker(node).HTTPAddr())...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}
