package signals

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// TestMain is also the command under test. It writes to an output without a reader.
func TestMain(m *testing.M) {
	kind := os.Getenv("SIGNALS_TEST_COMMAND")
	if kind == "" {
		os.Exit(m.Run())
	}
	ctx, stop := Context(context.Background())
	if kind == "unattended" {
		Unattended()
		_ = syscall.Kill(os.Getpid(), syscall.SIGHUP)
	}
	if _, err := fmt.Println("a line"); !errors.Is(err, syscall.EPIPE) {
		os.Exit(1)
	}
	_ = syscall.Kill(os.Getpid(), syscall.SIGTERM)
	<-ctx.Done()
	stop()
}

func TestOnlyUnattendedCommandsOutliveTheirReader(t *testing.T) {
	for kind, want := range map[string]string{"unattended": "<nil>", "piped": "signal: broken pipe"} {
		r, w, err := os.Pipe()
		if err := errors.Join(err, r.Close()); err != nil {
			t.Fatal(err)
		}
		cmd := exec.CommandContext(t.Context(), os.Args[0])
		cmd.Env, cmd.Stdout = append(os.Environ(), "SIGNALS_TEST_COMMAND="+kind), w
		if got := fmt.Sprint(errors.Join(cmd.Run(), w.Close())); got != want {
			t.Errorf("the %s command has ended with %s, want %s", kind, got, want)
		}
	}
}
