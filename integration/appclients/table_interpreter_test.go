package appclients

import (
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// theater has what the scenarios of one script share.
type theater struct {
	t            *testing.T
	url          string // of the server
	isReleased   bool   // It is that of the last release.
	queues       int    // Each play has its own.
	interpreters map[*Client]*interpreter
}

// interpreter is a process that answers each line of JSON on its standard input with one.
type interpreter struct {
	cmd      *exec.Cmd
	requests *json.Encoder
	replies  *json.Decoder
	log      string // the file with its standard error
	isKilled atomic.Bool
}

// interpreterRequest has one of the operations drain, start (a worker), close (that worker) and get.
type interpreterRequest struct {
	Op        string       `json:"op"`
	URL       string       `json:"url"`
	Queue     string       `json:"queue"`
	Form      string       `json:"form"`
	Workflows []scriptLine `json:"workflows"`
	ID        string       `json:"id"`
}

// interpreter returns the process of a library, and starts it if necessary.
func (th *theater) interpreter(t *testing.T, client *Client) *interpreter {
	t.Helper()
	if known := th.interpreters[client]; known != nil && !known.isKilled.Load() {
		return known
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cmd := client.Command(th.t.Context(), t, interpreterFiles[client.Name])
	log, err := os.OpenFile(filepath.Join(cmd.Dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	must(err)
	defer log.Close()
	cmd.Stderr = log
	in, err := cmd.StdinPipe()
	must(err)
	out, err := cmd.StdoutPipe()
	must(err)
	must(cmd.Start())
	th.t.Cleanup(func() { _ = cmd.Wait() }) // The end of the test has killed it.
	i := &interpreter{cmd: cmd, requests: json.NewEncoder(in), replies: json.NewDecoder(out), log: log.Name()}
	th.interpreters[client] = i
	return i
}

func (i *interpreter) kill() {
	i.isKilled.Store(true)
	_ = i.cmd.Process.Kill() // It may have ended.
}

// ask kills a process that does not answer in time.
func (i *interpreter) ask(request interpreterRequest, reply any) error {
	watchdog := time.AfterFunc(waitMax, i.kill)
	if err := i.requests.Encode(request); err != nil {
		watchdog.Stop()
		i.kill()
		return err
	}
	err := i.replies.Decode(reply)
	if !watchdog.Stop() {
		return os.ErrDeadlineExceeded
	}
	if err != nil {
		i.kill()
		return io.ErrUnexpectedEOF
	}
	return nil
}

// takeLog returns what the process has printed since the last call.
func (i *interpreter) takeLog() string {
	text, _ := os.ReadFile(i.log) // It only explains a failure.
	_ = os.Truncate(i.log, 0)
	return string(text)
}
