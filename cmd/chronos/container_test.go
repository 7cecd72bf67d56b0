package main

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestAContainerKeepsItsDataAndNamesTheConflict(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	image, named, file := t.TempDir(), t.TempDir(), filepath.Join(t.TempDir(), "chronosdb.yaml")
	if err := os.WriteFile(file, []byte("data-dir: "+named), 0o600); err != nil {
		t.Fatal(err)
	}
	run := func(variable string) *serverProcess {
		cmd := command(t, "serve", "--config", file, "--kafka-addr=127.0.0.1:0", "--http-addr=127.0.0.1:0")
		cmd.Env = append(cmd.Env, variable+"="+image)
		return startCommand(t, cmd)
	}
	stop := func(r *serverProcess, variable string) {
		r.stop(t, syscall.SIGTERM)
		if log := r.stderr.String(); !strings.Contains(log, variable+` overrides the key \"data-dir\"`) {
			t.Errorf("the log does not name %s:\n%s", variable, log)
		}
	}
	old := run("CHRONOS_DATA_DIR") // as the image of 0.5.0 has it
	expect(t, nil, "topic create reminders --bootstrap "+old.kafka, 0, "created")
	stop(old, "CHRONOS_DATA_DIR")

	r := run("CHRONOS_DEFAULT_DATA_DIR")
	expect(t, nil, "topic list --bootstrap "+r.kafka, 0, "reminders")
	expect(t, nil, "doctor --http "+r.http, exitFailed, "names "+named+", but the server uses "+image)
	stop(r, "CHRONOS_DEFAULT_DATA_DIR")
}

func TestAFlagOfTheServerSuggestsServe(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"--dev", "--dev serve", "--data-dir /data --dev"} {
		expect(t, nil, line, exitUsage, "did you mean chronos serve "+strings.Fields(line)[0]+"?")
	}
}
