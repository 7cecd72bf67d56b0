package integration

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func work(ctx context.Context, addr string, send func(to []byte) error) error {
	client, err := kgo.NewClient(kgo.SeedBrokers(addr), kgo.ShareGroup("mails"), kgo.ConsumeTopics("mails"),
		kgo.ShareMaxRecords(10), kgo.ShareMaxRecordsStrict(), // leave the other jobs to other workers
		kgo.FetchMaxWait(200*time.Millisecond), // this mode asks the brokers in turn
	)
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		for job := range client.PollFetches(ctx).RecordsAll() {
			if ctx.Err() != nil {
				return nil // Close gives back the jobs that were not started.
			}
			if err := send(job.Value); err != nil {
				job.Ack(kgo.AckRelease) // again after its backoff; kgo.AckReject gives up at once
			} else {
				job.Ack(kgo.AckAccept)
			}
		}
	}
	return nil
}

// retryWaits are the retry backoffs of the manual's job queue. Jitter adds up to a fifth.
var retryWaits = []time.Duration{time.Second, 3 * time.Second, 4 * time.Second}

// retrySlack is how late a retry may be.
const retrySlack = 3 * time.Second

// awaitArchived waits until the group's start offset has passed the failed and the redriven job. The
// group archives the failed job a moment after the dead-letter record becomes readable.
const awaitArchived = `for _ in {1..500}; do chronos share describe mails | grep -E '^mails +0 +3 ' && break; done
`

// workQueueSetup has the commands with which the manual's job queue example begins.
const workQueueSetup = `chronos queue create mails --attempts 4 --backoff-max 4s
printf 'ann@example.org\nnobody\n' | chronos produce mails -p 0
`

// checkWorkQueue runs the manual's job queue example in the shell. The page's first commands and its worker in Go
// must be those of TestWorkQueueRetries.
func checkWorkQueue(t *testing.T, steps []manualStep) {
	source, err := os.ReadFile("work_queue_test.go")
	code := harness.Snippet(t, "queues/kafka-workers.md", "```go")
	if err != nil || !strings.Contains(string(source), "\n\n"+code+"\n") {
		t.Fatalf("the page's worker is not the one that is tested (%v):\n%s", err, code)
	}
	var setup string
	for _, s := range steps {
		if strings.HasPrefix(s.command, "chronos queue work") {
			break
		}
		setup += s.command
	}
	if setup != workQueueSetup {
		t.Errorf("copy the page's first commands to workQueueSetup:\n%s", setup)
	}
	describe := slices.IndexFunc(steps, func(s manualStep) bool {
		return strings.HasPrefix(s.command, "chronos queue describe")
	})
	if describe < 0 {
		t.Fatal("the page does not describe the group")
	}
	steps = slices.Insert(steps, describe, manualStep{line: steps[describe].line, command: awaitArchived})
	began := time.Now()
	runManual(t, steps)
	if time.Since(began) < 8*time.Second {
		t.Errorf("the retries in the shell took only %v", time.Since(began))
	}
}

// TestWorkQueueRetries runs the manual's job queue example with the manual's worker in Go.
func TestWorkQueueRetries(t *testing.T) {
	harness.Parallel(t)
	requireManualPrograms(t)
	s := harness.Start(t, harness.Options{})
	runCommands(t, s, workQueueSetup)
	ctx, stop := context.WithCancel(testContext(t))
	tries, ended := map[string][]time.Time{}, make(chan error, 1)
	go func() {
		ended <- work(ctx, s.Addr(), func(to []byte) error {
			tries[string(to)] = append(tries[string(to)], time.Now())
			if !slices.Contains(to, '@') {
				return errors.New("no address")
			}
			return nil
		})
	}()
	letter, err := exec.CommandContext(ctx, mustBinary(t), "consume", "dlq.mails", "-n", "1",
		"--bootstrap", s.Addr()).Output()
	stop()
	if err = errors.Join(err, <-ended); err != nil || string(letter) != "nobody\n" ||
		len(tries["ann@example.org"]) != 1 || len(tries["nobody"]) != 1+len(retryWaits) {
		t.Fatalf("the worker's attempts are %v, and the dead letter is %q: %v", tries, letter, err)
	}
	for i, want := range retryWaits {
		waited := tries["nobody"][i+1].Sub(tries["nobody"][i])
		t.Logf("retry %d after %v", i+1, waited)
		if waited < want || waited > testenv.Limit(t, want+want/5+retrySlack) {
			t.Errorf("retry %d has come after %v, want %v", i+1, waited, want)
		}
	}
}

// TestMeasuredWorkQueueRetries also requires that no retry is late.
func TestMeasuredWorkQueueRetries(t *testing.T) { TestWorkQueueRetries(t) }

func mustBinary(t *testing.T) string {
	t.Helper()
	bin, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}
