package integration

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestCommandsFindTheBrokerWithAWrongAdvertisedAddress(t *testing.T) {
	harness.Parallel(t)
	c, other := harness.StartCluster(t, 3), harness.Start(t, harness.Options{})
	program, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	chronos := func(line string) (string, error) {
		cmd := exec.CommandContext(testContext(t), program,
			append(strings.Fields(line), "--bootstrap", c.Broker(1).Addr())...)
		cmd.Stdin = strings.NewReader("hello\n")
		out, err := cmd.CombinedOutput()
		return string(out), err
	}
	for _, line := range []string{"cluster wait", "topic create t --partitions 3", "schedule list"} {
		if out, err := chronos(line); err != nil {
			t.Fatalf("%s: %v\n%s", line, err, out)
		}
	}
	if out, _ := chronos("doctor"); strings.Contains(out, "advertises") {
		t.Errorf("doctor doubts a right address:\n%s", out)
	}
	for _, b := range c.Brokers {
		if logs := b.Logs(); strings.Contains(logs, "chronos-bootstrap") {
			t.Errorf("the commands have caused a warning:\n%s", logs)
		}
	}

	c.Broker(3).Stop()
	c.Broker(3).AddArgs("--advertised-addr", other.Addr())
	c.Broker(3).Spawn()
	want := "broker 3 advertises " + other.Addr() + ", but another cluster responds there"
	for _, line := range []string{"doctor", "txn list"} {
		if err := harness.Eventually(testenv.Patience, func() error {
			if out, err := chronos(line); err == nil || !strings.Contains(out, want) {
				return fmt.Errorf("%s: %w\n%s", line, err, out)
			}
			return nil
		}); err != nil {
			t.Error(err)
		}
	}
}
