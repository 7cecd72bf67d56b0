package examples

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func forEachWorker(t *testing.T, test func(*testing.T, quickStart)) {
	harness.Parallel(t)
	for _, q := range quickStarts {
		if q.worker != "" {
			t.Run(q.language, func(t *testing.T) {
				harness.Parallel(t)
				q.client.Need(t)
				test(t, q)
			})
		}
	}
}

// startWorker returns the worker's process, and its standard output. That includes its standard error,
// unless warnings is set.
func startWorker(t *testing.T, q quickStart, url string, warnings io.Writer) (*exec.Cmd, *bufio.Reader) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	_, file, _ := strings.Cut(q.worker, " ")
	cmd := q.client.Command(ctx, t, filepath.Join(root, q.dir(), file))
	cmd.Env = append(cmd.Env, "BROKER_URLS="+url)
	output, err := cmd.StdoutPipe()
	if err == nil {
		cmd.Stderr = cmp.Or(warnings, cmd.Stdout)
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
		cmd, output := startWorker(t, q, "http://"+server.HTTPAddr(), nil)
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
		cmd, output = startWorker(t, q, "http://"+server.HTTPAddr(), t.Output())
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
