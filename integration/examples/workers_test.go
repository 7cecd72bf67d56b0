package examples

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/harness"
)

// workerMax bounds the life of a worker.
const workerMax = time.Minute

func forEachWorker(t *testing.T, test func(*testing.T, quickStart)) {
	t.Parallel()
	for _, q := range quickStarts {
		if q.worker != "" {
			t.Run(q.language, func(t *testing.T) {
				t.Parallel()
				q.need(t)
				test(t, q)
			})
		}
	}
}

// startWorker returns the worker's process, and its standard output and error.
func startWorker(t *testing.T, q quickStart, urls ...string) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), workerMax)
	t.Cleanup(cancel)
	program, file, _ := strings.Cut(q.worker, " ")
	cmd := exec.CommandContext(ctx, program, file)
	cmd.Dir, cmd.Env = filepath.Join(root, q.dir()), append(os.Environ(), "BROKER_URLS="+strings.Join(urls, ","))
	if len(urls) > 1 { // Only the imitated brokers have users.
		cmd.Env = append(cmd.Env, "BROKER_LOGIN=ann:pä:ss")
	}
	output, err := cmd.StdoutPipe()
	if err == nil {
		cmd.Stderr = cmd.Stdout
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	return cmd, bufio.NewReader(output)
}

// awaitExit returns the rest of a worker's output, and its exit code.
func awaitExit(cmd *exec.Cmd, output io.Reader) (string, int) {
	rest, _ := io.ReadAll(output) // The exit code shows a timeout.
	_ = cmd.Wait()
	return string(rest), cmd.ProcessState.ExitCode()
}

// TestWorkerPages follows the page's steps for each HTTP worker.
func TestWorkerPages(t *testing.T) {
	forEachWorker(t, func(t *testing.T, q quickStart) {
		server := harness.Start(t, harness.Options{})
		cmd, output := startWorker(t, q, "http://"+server.HTTPAddr())
		first, _ := output.ReadString('\n') // The comparison shows an early end.
		if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
			t.Error(err)
		}
		if got, code := awaitExit(cmd, output); code != 0 || !strings.Contains(first, "quickstart-mails") {
			t.Errorf("without its queue, the worker exited with %d, and printed\n%s", code, first+got)
		}

		blocks := consoleBlock.FindAllStringSubmatch(section(t, "A worker over HTTP"), -1)
		setup, _ := transcript(blocks[:1])
		shell(t, server, t.TempDir(), strings.ReplaceAll(setup, "127.0.0.1:8080", server.HTTPAddr()))
		command, want := transcript(slices.DeleteFunc(blocks, func(block []string) bool {
			return !strings.Contains(block[1], q.worker)
		}))
		cmd, output = startWorker(t, q, "http://"+server.HTTPAddr())
		var lines []string
		for range strings.Lines(want) {
			line, _ := output.ReadString('\n') // The comparison shows an early end.
			lines = append(lines, line)
		}
		slices.Sort(lines)
		if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
			t.Error(err)
		}
		rest, code := awaitExit(cmd, output)
		if got := strings.Join(lines, "") + rest; command != q.worker+"\n" || got != want || code != 0 {
			t.Fatalf("%s exited with %d, and printed\n%s\nwant\n%s%s", q.worker, code, got, command, want)
		}
		dead := shell(t, server, t.TempDir(), "chronos consume dlq.quickstart-mails -n 1 -o json")
		if !strings.Contains(dead, "nobody is not an address") {
			t.Errorf("the dead letter lacks the reason: %s", dead)
		}
	})
}

// TestWorkersOutlastTrouble gives a worker two failing brokers, and a third that refuses the first completion. The
// worker gets SIGTERM while its job runs, and learns that its lock is lost.
func TestWorkersOutlastTrouble(t *testing.T) {
	forEachWorker(t, func(t *testing.T, q quickStart) {
		var polls, extensions, completions atomic.Int32
		running := make(chan struct{})
		sound := func(w http.ResponseWriter, r *http.Request) {
			if user, password, _ := r.BasicAuth(); user != "ann" || password != "pä:ss" {
				t.Errorf("the worker logs in as %q with %q", user, password)
			}
			var body struct{ Receipt string }
			err := json.NewDecoder(r.Body).Decode(&body)
			switch route := path.Base(r.URL.Path); {
			case route == "receive" && polls.Add(1) == 1:
				fmt.Fprintf(w, `{"lock_ms": 150, "jobs": [{"receipt": "r", "attempt": 1, "value": %q}]}`,
					`{"to": "ann@example.org", "seconds": 1}`)
				close(running)
			case route == "receive":
				http.Error(w, "{}", http.StatusTooManyRequests)
			case err != nil || body.Receipt != "r" || route == "fail":
				t.Errorf("unexpected request to %s: %+v, %v", route, body, err)
			case route == "extend":
				extensions.Add(1)
				http.Error(w, "lock-lost", http.StatusConflict)
			case completions.Add(1) == 1:
				http.Error(w, "{}", http.StatusServiceUnavailable)
			default:
				fmt.Fprint(w, `{"result": "done"}`)
			}
		}
		var urls []string
		for _, handler := range []http.HandlerFunc{
			func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "<html>", http.StatusBadGateway) },
			func(w http.ResponseWriter, _ *http.Request) { // The connection breaks within the body.
				w.Header().Set("Content-Length", "100")
				fmt.Fprint(w, `{"jobs": [`)
			},
			sound,
		} {
			broker := httptest.NewServer(handler)
			t.Cleanup(broker.Close)
			urls = append(urls, broker.URL)
		}
		cmd, output := startWorker(t, q, urls...)
		select {
		case <-running:
		case <-time.After(workerMax):
		}
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		got, code := awaitExit(cmd, output)
		if code != 0 || extensions.Load() == 0 || completions.Load() != 2 || !strings.Contains(got, "lock-lost") {
			t.Errorf("exit code %d after %d extensions and %d completions; the worker printed\n%s",
				code, extensions.Load(), completions.Load(), got)
		}
	})
}
