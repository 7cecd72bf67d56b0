package integration

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestEmptyFlagsNeverWidenACommand(t *testing.T) {
	harness.Parallel(t)
	s := harness.Start(t, harness.Options{})
	d := newShareOperator(t, []*harness.Server{s})
	for _, flag := range []string{"--partition=0", "--in=1h"} {
		produce := d.command("produce", d.topic, flag)
		produce.Stdin = strings.NewReader("job\n")
		if out, err := produce.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v", out, err)
		}
	}
	d.want(d.topic+" 0 - 1", "group", "reset", "plain", "--topic", d.topic, "--to-earliest=false", "--to-latest")
	d.wantFailure("topic is empty", "group", "reset", "plain", "--topic=", "--to-earliest")
	d.wantFailure("topic is empty", "share", "reset", d.group, "--topic=", "--to-earliest")
	cancel := func(flags ...string) string {
		cmd := d.command("schedule", "cancel")
		cmd.Args = append(append(cmd.Args[:3], "--http", s.HTTPAddr(), "-o=json", "--yes", "--topic", d.topic), flags...)
		out, _ := cmd.CombinedOutput() // Every empty flag except --key is rejected.
		return string(out)
	}
	for _, flag := range []string{"topic", "partition", "key", "id", "id-prefix", "due-from", "due-to"} {
		t.Log(flag, cancel("--"+flag+"="))
	}
	if out := cancel(); !strings.Contains(out, `"done":1`) {
		t.Errorf("an empty flag has cancelled the record: %s", out)
	}
}
