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

// retrySlack is how late a retry may be on a busy machine.
const retrySlack = 3 * time.Second

// awaitArchived waits until the group's start offset has passed the failed and the redriven job. The
// group archives the failed job a moment after the dead-letter record becomes readable.
const awaitArchived = `for _ in {1..500}; do chronos share describe mails | grep -E '^mails +0 +3 ' && break; done
`

// checkWorkQueue runs the manual's job queue example in the shell. At the same time it runs the
// example on a second server with the function work, which must be identical to the manual's worker
// in Go.
func checkWorkQueue(t *testing.T, steps []manualStep) {
	source, err := os.ReadFile("work_queue_test.go")
	code := harness.Snippet(t, "queues/kafka-workers.md", "```go")
	if err != nil || !strings.Contains(string(source), "\n\n"+code+"\n") {
		t.Fatalf("the page's worker is not the one that is tested (%v):\n%s", err, code)
	}
	other := harness.Start(t, harness.Options{})
	for _, s := range steps {
		if strings.HasPrefix(s.command, "chronos queue work") {
			break
		}
		runCommands(t, other, s.command)
	}
	ctx, stop := context.WithCancel(t.Context())
	tries, ended := map[string][]time.Time{}, make(chan error, 1)
	go func() {
		ended <- work(ctx, other.Addr(), func(to []byte) error {
			tries[string(to)] = append(tries[string(to)], time.Now())
			if !slices.Contains(to, '@') {
				return errors.New("no address")
			}
			return nil
		})
	}()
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
	letterCtx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	letter, err := exec.CommandContext(letterCtx, mustBinary(t), "consume", "dlq.mails", "-n", "1",
		"--bootstrap", other.Addr()).Output()
	stop()
	if err = errors.Join(err, <-ended); err != nil || string(letter) != "nobody\n" ||
		len(tries["ann@example.org"]) != 1 || len(tries["nobody"]) != 1+len(retryWaits) {
		t.Fatalf("the worker's attempts are %v, and the dead letter is %q: %v", tries, letter, err)
	}
	for i, want := range retryWaits {
		waited := tries["nobody"][i+1].Sub(tries["nobody"][i])
		t.Logf("retry %d after %v", i+1, waited)
		if waited < want || waited > want+want/5+retrySlack {
			t.Errorf("retry %d has come after %v, want %v", i+1, waited, want)
		}
	}
}

func mustBinary(t *testing.T) string {
	t.Helper()
	bin, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}
