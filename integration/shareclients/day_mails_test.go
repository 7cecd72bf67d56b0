package shareclients

import (
	"bufio"
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	mailQueueName = "quickstart-mails"
	// mailsRunning is more than one worker runs at once, and less than two do. Both workers therefore have running
	// jobs and, at times, waiting polls.
	mailsRunning = 6
	// A short job still extends its lock once, and a long one outlasts six locks.
	mailLock, shortMail, longMail = 15 * time.Second, 6 * time.Second, 90 * time.Second
)

// mailWorkers are the quick starts' HTTP workers, which run unchanged.
var mailWorkers = []struct {
	client *appclients.Client
	source string
}{
	{appclients.Node, "../../docs/examples/node/worker.js"},
	{appclients.Python, "../../docs/examples/python/worker.py"},
}

// mailQueue is the day's queue of long jobs.
type mailQueue struct {
	day         *day
	length      time.Duration // of a job
	stopTraffic func()
	sent        int // owned by the traffic's goroutine while that runs
	workers     []*mailWorker
	exits       sync.WaitGroup

	mu     sync.Mutex
	starts map[string][]string // for each job, the worker and the attempt of each run
}

type mailWorker struct {
	cmd     *exec.Cmd
	working chan struct{} // closed when its first job starts
}

func startMailQueue(d *day) *mailQueue {
	q := &mailQueue{day: d, length: shortMail, starts: map[string][]string{}}
	if isLongDay() {
		q.length = longMail
	}
	for _, w := range mailWorkers {
		w.client.Need(d.t) // The jobs must not pile up during the installation.
	}
	d.chronos("queue", "create", mailQueueName, "--partitions", "3")
	d.chronos("share", "config", mailQueueName,
		"--config", fmt.Sprint("share.record.lock.duration.ms=", mailLock.Milliseconds()))
	d.t.Cleanup(q.exits.Wait)
	q.startTraffic()
	q.deploy()
	return q
}

func (q *mailQueue) startTraffic() {
	t := q.day.t
	producer := newProducer(t, q.day.cluster.Addrs(), kgo.DefaultProduceTopic(mailQueueName))
	produce := func() {
		q.sent++
		job := kgo.StringRecord(fmt.Sprintf(`{"to": "%d@example.org", "seconds": %v}`, q.sent, q.length.Seconds()))
		if err := producer.ProduceSync(t.Context(), job).FirstErr(); err != nil && t.Context().Err() == nil {
			t.Errorf("producing %s: %v", job.Value, err)
		}
	}
	for range mailsRunning {
		produce()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		for ticks := time.Tick(q.length / mailsRunning); ; produce() {
			select {
			case <-ticks:
			case <-ctx.Done():
				return
			}
		}
	})
	q.stopTraffic = func() { cancel(); running.Wait() }
	t.Cleanup(q.stopTraffic)
}

// deploy replaces the workers. The old ones finish their jobs during the next events.
func (q *mailQueue) deploy() {
	q.stopWorkers()
	for i, w := range mailWorkers {
		q.startWorker(w.client, w.source, i)
	}
}

// stopWorkers does not wait. It first makes sure that each worker has installed its signal handler.
func (q *mailQueue) stopWorkers() {
	q.awaitWorking()
	for _, w := range q.workers {
		must(q.day.t, w.cmd.Process.Signal(syscall.SIGTERM))
	}
	q.workers = nil
}

func (q *mailQueue) awaitWorking() {
	for _, w := range q.workers {
		select {
		case <-w.working:
		case <-time.After(2*q.length + testenv.Patience):
			q.day.t.Fatalf("%s has started no job", w.cmd)
		}
	}
}

// startWorker gives a worker the URLs of all brokers, beginning with the one at the index first.
func (q *mailQueue) startWorker(client *appclients.Client, source string, first int) {
	t, brokers := q.day.t, q.day.cluster.Brokers
	var urls []string
	for i := range brokers {
		urls = append(urls, "http://"+brokers[(first+i)%len(brokers)].HTTPAddr())
	}
	w := &mailWorker{cmd: client.Command(t.Context(), t, source), working: make(chan struct{})}
	w.cmd.Env = append(w.cmd.Env, "BROKER_URLS="+strings.Join(urls, ","))
	output, err := w.cmd.StdoutPipe()
	must(t, err)
	w.cmd.Stderr = w.cmd.Stdout
	must(t, w.cmd.Start())
	q.workers = append(q.workers, w)
	q.exits.Go(func() {
		announce := sync.OnceFunc(func() { close(w.working) })
		for lines := bufio.NewScanner(output); lines.Scan(); {
			attempt, job, isStart := strings.Cut(lines.Text(), ": mail to ")
			if !isStart {
				t.Logf("%s: %s", client.Name, lines.Text())
				continue
			}
			q.mu.Lock()
			q.starts[job] = append(q.starts[job], client.Name+", "+attempt)
			q.mu.Unlock()
			announce()
		}
		if err := w.cmd.Wait(); err != nil && t.Context().Err() == nil {
			t.Errorf("%s: %v", w.cmd, err)
		}
	})
}

// windDown stops the traffic, and tells the workers to stop when every job has started.
func (q *mailQueue) windDown() {
	q.awaitWorking()
	q.stopTraffic()
	must(q.day.t, harness.Eventually(q.length+testenv.Patience, func() error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if len(q.starts) < q.sent {
			return fmt.Errorf("%d of %d long jobs have started", len(q.starts), q.sent)
		}
		return nil
	}))
	q.stopWorkers()
}

// check waits for the workers' exits, and checks that every job was completed in its only run.
func (q *mailQueue) check() {
	t, exited := q.day.t, make(chan struct{})
	go func() { q.exits.Wait(); close(exited) }() // The end of the test kills the workers.
	select {
	case <-exited:
	case <-time.After(q.length + testenv.Patience):
		t.Fatal("an HTTP worker has not exited after SIGTERM")
	}
	byWorker := map[string]int{}
	for job, runs := range q.starts {
		byWorker[runs[0]]++
		if len(runs) > 1 {
			t.Errorf("the long job %s ran %d times: %q", job, len(runs), runs)
		}
	}
	t.Logf("%d jobs of %v over HTTP: %v", q.sent, q.length, byWorker)
	q.day.awaitLag(mailQueueName, 0)
}
