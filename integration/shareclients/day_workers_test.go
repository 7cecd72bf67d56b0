package shareclients

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	// workerVariable makes the test binary a franz-go worker. Its value is the brokers' addresses.
	workerVariable = "SHARERS_WORKER_BROKERS"
	jobDuration    = 10 * time.Millisecond
	failingPrefix  = "failing-"
	flakyPrefix    = "flaky-" // fails its first attempt

	javaLibrary, franzLibrary = "Java", "franz-go"
)

func isFailing(job string) bool { return strings.HasPrefix(job, failingPrefix) }

// runFranzWorker is the counterpart of JobWorker.java. On SIGTERM it leaves the rest of its records unstarted.
func runFranzWorker(addrs string) error {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(addrs, ",")...), kgo.ShareGroup(queueName),
		kgo.ConsumeTopics(queueName))
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		for job := range client.PollFetches(ctx).RecordsAll() {
			if ctx.Err() != nil {
				break
			}
			name, start := string(job.Value), time.Now()
			<-time.After(jobDuration)
			fmt.Fprintln(os.Stdout, name, start.UnixMicro(), time.Now().UnixMicro())
			if isFailing(name) || strings.HasPrefix(name, flakyPrefix) && job.DeliveryCount() == 1 {
				job.Ack(kgo.AckRelease)
			} else {
				job.Ack(kgo.AckAccept)
			}
		}
	}
	return nil
}

// dayWorker is the process of one worker.
type dayWorker struct {
	library    string
	cmd        *exec.Cmd
	working    chan struct{} // closed after its first job
	exited     chan struct{}
	stopReason string // how the test stopped the worker; guarded by runLog.mu
}

// runLog records which worker has run which job.
type runLog struct {
	mu      sync.Mutex
	event   string // the newest event of the day
	runs    map[string][]*dayWorker
	repeats map[string]int // successful jobs that ran more than once, by cause
	timings []timing
}

// timing is one run of a job. The times are Unix microseconds.
type timing struct {
	job, library string
	start, end   int64
}

// add records a run of a job. It attributes a second run to the stop of the first run's worker or,
// if that worker still runs, to the newest event.
func (l *runLog) add(line string, w *dayWorker) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r := timing{library: w.library}
	_, _ = fmt.Sscan(line, &r.job, &r.start, &r.end) // Checks of the times fail on another line.
	job := r.job
	l.timings = append(l.timings, r)
	if earlier := l.runs[job]; len(earlier) == 1 && !isFailing(job) {
		l.repeats[fmt.Sprintf("%s (%s)", cmp.Or(earlier[0].stopReason, "during "+l.event), earlier[0].library)]++
	}
	l.runs[job] = append(l.runs[job], w)
}

func (l *runLog) locked(f func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	f()
}

func (d *day) startWorker(library string) *dayWorker {
	t, addrs := d.t, strings.Join(d.cluster.Addrs(), ",")
	w := &dayWorker{library: library, working: make(chan struct{}), exited: make(chan struct{})}
	if library == javaLibrary {
		w.cmd = exec.CommandContext(t.Context(), "java",
			d.java(newestJava, "JobWorker", addrs, queueName, fmt.Sprint(jobDuration.Milliseconds()))...)
	} else {
		w.cmd = exec.CommandContext(t.Context(), os.Args[0])
		w.cmd.Env = append(os.Environ(), workerVariable+"="+addrs)
	}
	var stderr strings.Builder
	w.cmd.Stderr = &stderr
	stdout, err := w.cmd.StdoutPipe()
	must(t, err)
	must(t, w.cmd.Start())
	go func() {
		defer close(w.exited)
		announce := sync.OnceFunc(func() { close(w.working) })
		for lines := bufio.NewScanner(stdout); lines.Scan(); announce() {
			d.log.add(lines.Text(), w)
		}
		err := w.cmd.Wait()
		d.log.locked(func() {
			if w.stopReason == "" && t.Context().Err() == nil {
				t.Errorf("a %s worker has exited by itself: %v\n%s", library, err, &stderr)
			}
		})
	}()
	t.Cleanup(func() { <-w.exited })
	return w
}

func (d *day) stopWorkers(workers []*dayWorker, how syscall.Signal) {
	reasons := map[syscall.Signal]string{syscall.SIGTERM: "worker stopped gracefully", syscall.SIGKILL: "worker killed"}
	for _, w := range workers {
		d.log.locked(func() { w.stopReason = reasons[how] })
		must(d.t, w.cmd.Process.Signal(how))
	}
	for _, w := range workers {
		d.await(w.exited, "the exit of a "+w.library+" worker")
	}
}

func (d *day) await(done <-chan struct{}, what string) {
	select {
	case <-done:
	case <-time.After(testenv.Patience):
		d.t.Fatalf("timed out waiting for %s", what)
	}
}
