package main

import (
	"encoding/json"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/command/schedule"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func eachCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		eachCommand(sub, visit)
	}
}

// TestShorthandsAreConsistent checks that a flag has the same shorthand in all commands, and that a
// shorthand stands for the same flag in all commands.
func TestShorthandsAreConsistent(t *testing.T) {
	t.Parallel()
	type use struct{ value, path string }
	shorthands, names := map[string]use{}, map[string]use{}
	eachCommand(newRoot(), func(cmd *cobra.Command) {
		path := cmd.CommandPath()
		cmd.LocalFlags().VisitAll(func(f *pflag.Flag) {
			if first, ok := shorthands[f.Name]; !ok {
				shorthands[f.Name] = use{f.Shorthand, path}
			} else if first.value != f.Shorthand {
				t.Errorf("--%s has the shorthand %q in %s, but %q in %s", f.Name, first.value, first.path, f.Shorthand, path)
			}
			if path == "chronos apply" && f.Shorthand == "f" {
				return // It follows kubectl apply -f, and consume follows kcat -f.
			}
			if first, ok := names[f.Shorthand]; !ok {
				names[f.Shorthand] = use{f.Name, path}
			} else if f.Shorthand != "" && first.value != f.Name {
				t.Errorf("-%s is --%s in %s, but --%s in %s", f.Shorthand, first.value, first.path, f.Name, path)
			}
		})
	})
	for shorthand, name := range map[string]string{
		"t": "topic", "k": "key", "H": "header", "p": "partition", "n": "count", "y": "yes", "o": "output",
	} {
		if got := shorthands[name]; got.value != shorthand {
			t.Errorf("--%s has the shorthand %q in %s, want %q", name, got.value, got.path, shorthand)
		}
	}
}

// TestCommandsHaveTheCommonFlags checks for --topic on commands with a TOPIC argument, for
// --dry-run and --yes on destructive commands, and for the flags of bench and profile.
func TestCommandsHaveTheCommonFlags(t *testing.T) {
	t.Parallel()
	destructive := []string{
		"cancel", "move", "now", "reset", "redrive", "delete", "abort", "recover", "upgrade",
		"drain", "balance", "replicas", "prune",
	}
	eachCommand(newRoot(), func(cmd *cobra.Command) {
		var want []string
		if strings.Contains(cmd.Use, "TOPIC") {
			want = append(want, "topic")
		}
		if slices.Contains(destructive, cmd.Name()) {
			want = append(want, "dry-run", "yes")
		}
		if cmd.HasParent() && cmd.Parent().Name() == "bench" {
			want = append(want, "topic", "count", "output", "bootstrap", "profile")
		}
		if cmd.HasParent() && cmd.Parent().Name() == "profile" {
			want = append(want, "output")
		}
		for _, name := range want {
			if cmd.Flags().Lookup(name) == nil {
				t.Errorf("%s has no --%s", cmd.CommandPath(), name)
			}
		}
	})
}

// TestPausedTopicIsShown checks that each command reports a pause, and only while it lasts.
func TestPausedTopicIsShown(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	r := start(t, t.TempDir())
	defer r.stop(t, syscall.SIGTERM)
	kafka, http := " --bootstrap "+r.kafka, " --http "+r.http
	chronos := func(line string) string {
		t.Helper()
		code, stdout, stderr := run(t, command(t, strings.Fields(line)...))
		if code != 0 {
			t.Fatalf("%s: exit %d\n%s%s", line, code, stdout, stderr)
		}
		return stdout + stderr
	}
	chronos("topic create -t orders" + kafka)
	chronos("schedule put -t orders --value x --in 1h --bootstrap " + r.kafka)
	for _, verb := range []string{"pause", "resume"} {
		chronos("schedule " + verb + " -t orders" + http)
		for line, want := range map[string]string{
			"topic describe orders" + kafka:         "deliveries of orders are paused",
			"topic describe orders -o json" + kafka: `"paused":true`,
			"schedule list" + http:                  "deliveries of orders are paused",
			"doctor" + http:                         "all is well\nnote: deliveries of orders are paused",
			"doctor -o json" + http:                 `"paused_topics":["orders"]`,
		} {
			if out := chronos(line); strings.Contains(out, want) != (verb == "pause") {
				t.Errorf("%s after %s:\n%s", line, verb, out)
			}
		}
	}
	if out := chronos("topic delete orders --dry-run" + kafka); !strings.Contains(out, "0 records, 1 pending record") {
		t.Error(out)
	}
}

// TestReceiptUsesTheServersClock runs schedule put with a clock that is wrong by an hour.
func TestReceiptUsesTheServersClock(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	defer r.stop(t, syscall.SIGTERM)
	s := &commandtest.Transcript{T: t, Clock: clock.NewManual(time.Now().Add(-time.Hour)), Addr: r.http}
	dueOf := func(line string) int64 {
		t.Helper()
		s.Text.Reset()
		err := s.Run(schedule.New(s.Clock), strings.Fields(line)...)
		var out struct {
			DueMs int64 `json:"due_ms"`
		}
		_, text, _ := strings.Cut(s.Text.String(), "\n")
		if err != nil || json.Unmarshal([]byte(text), &out) != nil {
			t.Fatal(s.Text.String())
		}
		return out.DueMs
	}
	began := time.Now()
	receipt := dueOf("put -t orders --value x --in 2h -o json --bootstrap " + r.kafka)
	if stored := dueOf("list -o json"); stored < receipt || stored > receipt+time.Since(began).Milliseconds() {
		t.Errorf("the receipt says %d, but the record is due at %d", receipt, stored)
	}
}

func TestClusterWaitOnASingleNode(t *testing.T) {
	t.Parallel()
	r := start(t, t.TempDir())
	if code, out, errs := run(t, command(t, "cluster", "wait", "--http", r.http)); code != 0 ||
		!strings.Contains(out, "the server is ready") {
		t.Errorf("exit %d\n%s%s", code, out, errs)
	}
	if err := r.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	defer r.stop(t, syscall.SIGKILL)
	var status syscall.WaitStatus // The server may respond until it has stopped.
	if _, err := syscall.Wait4(r.cmd.Process.Pid, &status, syscall.WUNTRACED, nil); err != nil {
		t.Fatal(err)
	}
	code, out, errs := run(t, command(t, "cluster", "wait", "--timeout", "300ms", "--http", r.http))
	if code != exitFailed || errs != "chronos: timed out after 300ms: the server has not responded\n" {
		t.Errorf("frozen server: exit %d\n%s%s", code, out, errs)
	}
}
