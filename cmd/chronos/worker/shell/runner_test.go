package shell

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestMain(m *testing.M) {
	if !RunHelper() {
		testenv.Main(m)
	}
}

func newJob(offset int64, headers ...kgo.RecordHeader) *worker.Job {
	j := &worker.Job{
		Record:  &kgo.Record{Topic: "jobs", Offset: offset, Value: []byte("job\n"), Headers: headers},
		LockEnd: make(chan time.Duration, 1),
	}
	j.LockEnd <- clock.Real().Elapsed() + time.Hour
	return j
}

func newRunner(t *testing.T, script string, out, errOut *os.File) *Runner {
	t.Helper()
	r, err := NewRunner([]string{"sh", "-c", script}, out, errOut, clock.Real())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

func newFile(t *testing.T) (f *os.File, content func() string) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "output"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = f.Close() })
	return f, func() string {
		text, _ := os.ReadFile(f.Name())
		return string(text)
	}
}

func newPipe(t *testing.T) (r, w *os.File) {
	t.Helper()
	r, w, err := os.Pipe()
	if err == nil {
		err = r.SetReadDeadline(time.Now().Add(testenv.Patience))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	return r, w
}

func tailOf(text string) (tail worker.Ends) {
	_, _ = tail.Write([]byte(text))
	return tail
}

func TestOutputIsPassedOnAndKept(t *testing.T) {
	const script = `i=0; while [ $i -lt 9000 ]; do echo out $i; echo err $i >&2; i=$((i+1)); done; exit 3`
	var both, outs, errs strings.Builder
	for i := range 9000 {
		fmt.Fprintln(io.MultiWriter(&both, &outs), "out", i)
		fmt.Fprintln(io.MultiWriter(&both, &errs), "err", i)
	}
	out, content := newFile(t)
	got := newRunner(t, script, out, out).Handle(t.Context(), newJob(0))
	want := worker.Result{Status: kgo.AckRelease, Summary: "exit status 3", Output: tailOf(both.String())}
	if !reflect.DeepEqual(got, want) || content() != both.String() {
		t.Errorf("one output has %d of %d bytes, and the result is %+v", len(content()), both.Len(), got)
	}
	out, content = newFile(t)
	errOut, errContent := newFile(t)
	newRunner(t, script, out, errOut).Handle(t.Context(), newJob(0))
	if content() != outs.String() || errContent() != errs.String() {
		t.Errorf("two outputs have %d and %d bytes", len(content()), len(errContent()))
	}
}

// TestChildOutlivesItsJobAndTheRunner uses a FIFO to let the child print only afterwards.
func TestChildOutlivesItsJobAndTheRunner(t *testing.T) {
	t.Chdir(t.TempDir())
	read, write := newPipe(t)
	r := newRunner(t, "mkfifo gate; (cat gate; echo child) & echo parent", write, write)
	if got := r.Handle(t.Context(), newJob(0)); got.Status != kgo.AckAccept {
		t.Fatalf("%+v", got)
	}
	r.Close()
	err := errors.Join(write.Close(), os.WriteFile("gate", nil, 0))
	if got, readErr := io.ReadAll(read); err != nil || readErr != nil || string(got) != "parent\nchild\n" {
		t.Errorf("%q, %v, %v", got, err, readErr)
	}
}

func TestChildThatNeverStopsPrintingDoesNotHoldItsJob(t *testing.T) {
	read, write := newPipe(t)
	go func() { _, _ = io.Copy(io.Discard, read) }() // Closing the pipe ends the child too.
	if got := newRunner(t, "yes &", write, write).Handle(t.Context(), newJob(0)); got.Status != kgo.AckAccept {
		t.Errorf("%s, %v", got.Summary, got.Fatal)
	}
}

func TestAbortKillsTheProcessGroup(t *testing.T) {
	read, write := newPipe(t)
	// Only the child has the FIFO open for writing, so its end shows that the child has died.
	t.Chdir(t.TempDir())
	r := newRunner(t, "mkfifo alive; (exec >alive; exec sleep 600) & echo begun; wait", write, write)
	ctx, cancel := context.WithCancel(t.Context())
	results := make(chan worker.Result, 1)
	go func() { results <- r.Handle(ctx, newJob(0)) }()
	_, err := bufio.NewReader(read).ReadString('\n')
	alive, openErr := os.Open("alive")
	cancel()
	if err != nil || openErr != nil {
		t.Fatal(err, openErr)
	}
	defer alive.Close()
	want := worker.Result{Status: kgo.AckRelease, Summary: "signal: killed", Output: tailOf("begun\n"), WasAborted: true}
	if got := <-results; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
	if _, err := io.ReadAll(alive); err != nil {
		t.Error(err)
	}
}

// TestLostOutputFailsTheJob closes the worker's output while the command runs. The command does not
// notice that, because its own pipe still takes the line.
func TestLostOutputFailsTheJob(t *testing.T) {
	t.Chdir(t.TempDir())
	read, write := newPipe(t)
	r := newRunner(t, "mkfifo gate; echo begun; cat gate; echo result", write, write)
	go func() {
		_, _ = bufio.NewReader(read).ReadString('\n')
		_, _ = read.Close(), os.WriteFile("gate", nil, 0)
	}()
	if got := r.Handle(t.Context(), newJob(0)); got.Status != kgo.AckRelease || got.Fatal != nil {
		t.Errorf("%+v", got)
	}
	if got := r.Handle(t.Context(), newJob(1)); got.Status != kgo.AckRelease || !errors.Is(got.Fatal, ErrNoReader) {
		t.Errorf("the job that finds the pipe closed: %+v", got)
	}
}

// TestUnwritableOutputCostsOneAttempt has an output that refuses every write, like a full disk. A
// command that ignores the error must not run again for each job of the queue.
func TestUnwritableOutputCostsOneAttempt(t *testing.T) {
	out, err := os.Open(os.DevNull) // It is open only for reading.
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	errOut, _ := newFile(t)
	r := newRunner(t, `echo result; exit $(($? * CHRONOS_JOB_OFFSET))`, out, errOut)
	for i, c := range []struct {
		heedsError int64
		want       kgo.AckStatus
	}{{1, kgo.AckRelease}, {0, kgo.AckAccept}, {1, kgo.AckRelease}, {0, kgo.AckAccept}} {
		if got := r.Handle(t.Context(), newJob(c.heedsError)); got.Status != c.want || got.Fatal != nil {
			t.Errorf("job %d: status %v, %s, %v", i, got.Status, got.Summary, got.Fatal)
		}
	}
}

// TestAbortEndsAJobWhoseOutputIsNotRead stands for a timeout and for a second signal.
func TestAbortEndsAJobWhoseOutputIsNotRead(t *testing.T) {
	t.Parallel()
	_, write := newPipe(t)
	errRead, errWrite := newPipe(t)
	// The output exceeds what the worker's pipe holds, and fits into the two pipes together.
	r := newRunner(t, "head -c 70000 /dev/zero; echo printed >&2; sleep 600", write, errWrite)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		_, _ = bufio.NewReader(errRead).ReadString('\n')
		cancel()
	}()
	if got := r.Handle(ctx, newJob(0)); got.Status != kgo.AckRelease || !got.WasAborted {
		t.Errorf("%+v", got)
	}
}

// TestChildHoldsOnlyTheOutputThatItHasOpen starts a daemon as a script does inside $(...).
func TestChildHoldsOnlyTheOutputThatItHasOpen(t *testing.T) {
	t.Chdir(t.TempDir())
	read, write := newPipe(t)
	errOut, _ := newFile(t)
	r := newRunner(t, "mkfifo gate; cat gate >/dev/null & echo parent", write, errOut)
	r.Handle(t.Context(), newJob(0))
	r.Close()
	_ = write.Close()
	got, err := io.ReadAll(read)
	if err = errors.Join(err, os.WriteFile("gate", nil, 0)); err != nil || string(got) != "parent\n" {
		t.Errorf("%q, %v", got, err)
	}
}

// TestConcurrentJobsKeepTheirLinesWhole reads slowly, so that the commands fill their pipes.
func TestConcurrentJobsKeepTheirLinesWhole(t *testing.T) {
	seeds.Long(t)
	const jobs, lines = 4, 3000
	read, write := newPipe(t)
	r := newRunner(t, fmt.Sprintf(`l=$(printf %%099d $CHRONOS_JOB_OFFSET); i=0
		while [ $i -lt %d ]; do echo $l; i=$((i+1)); done`, lines), write, write)
	var running sync.WaitGroup
	defer running.Wait()
	for offset := range int64(jobs) {
		running.Go(func() { r.Handle(t.Context(), newJob(offset)) })
	}
	counts, in := map[string]int{}, bufio.NewScanner(iotest.OneByteReader(read))
	for i := 0; i < jobs*lines && in.Scan(); i++ {
		counts[in.Text()]++
	}
	if len(counts) != jobs || in.Err() != nil {
		t.Errorf("the output has %d different lines: %v", len(counts), in.Err())
	}
}

func TestRelayIsReplaced(t *testing.T) {
	out, content := newFile(t)
	r := newRunner(t, "cat", out, out)
	_ = r.outputs.control.CloseWrite() // The relay exits, and the next write to it fails.
	if got := r.Handle(t.Context(), newJob(0)); got.Status != kgo.AckAccept || content() != "job\n" {
		t.Errorf("%+v after the output %q", got, content())
	}
}

// TestWatchdogKillsEachGroupAtItsOwnDeadline also replaces a watchdog that has died.
func TestWatchdogKillsEachGroupAtItsOwnDeadline(t *testing.T) {
	read, write := newPipe(t)
	r, lines := newRunner(t, "cat; exec sleep 600", write, write), bufio.NewReader(read)
	jobs, ended := []*worker.Job{newJob(0), newJob(1), newJob(2)}, make(chan int64, 3)
	for _, j := range jobs {
		go func() {
			r.Handle(t.Context(), j)
			ended <- j.Offset
		}()
		if _, err := lines.ReadString('\n'); err != nil {
			t.Fatal(err)
		}
	}
	r.watchdog.stop()
	jobs[1].LockEnd <- 0
	if <-ended != 1 {
		t.Error("another job has ended")
	}
	r.watchdog.mu.Lock()
	_ = r.watchdog.pipe.Close() // The watchdog sees the same when the worker dies.
	r.watchdog.mu.Unlock()
	if a, b := <-ended, <-ended; a+b != 2 {
		t.Errorf("jobs %d and %d have ended", a, b)
	}
}

func TestHeadersAreOnlyData(t *testing.T) {
	t.Setenv("CHRONOS_JOB_HEADER_INHERITED", "from the job that has started the worker")
	t.Chdir(t.TempDir())
	const hostile = "$(touch a) `touch b`; touch c\n'\"\xff"
	out, content := newFile(t)
	script := `printf '%s|' "$PATH" "${LD_PRELOAD-none}" "${CHRONOS_JOB_HEADER_INHERITED-none}" "$CHRONOS_JOB_TOPIC" \
		"$CHRONOS_JOB_HEADER_PATH" "$CHRONOS_JOB_HEADER_X_PATH_" "$CHRONOS_JOB_HEADER_TRACE_ID" \
		"$CHRONOS_JOB_BASE64_HEADER_COUNT" "${CHRONOS_JOB_HEADER_NULL-none}" "${CHRONOS_JOB_HEADER_BIG-none}" \
		"$CHRONOS_JOB_OMITTED_HEADERS"; ls`
	var headers []kgo.RecordHeader
	for _, h := range [][2]string{
		{"PATH", "/evil"},
		{"LD_PRELOAD", "/evil.so"},
		{"x\x00PATH=", hostile},
		{"CHRONOS_JOB_TOPIC", "other"},
		{"trace-id", "old"},
		{"Trace.ID", "new"},
		{"count", "\x00\x00\x00\x07"},
		{"big", strings.Repeat("x", 1<<20)},
	} {
		headers = append(headers, kgo.RecordHeader{Key: h[0], Value: []byte(h[1])})
	}
	newRunner(t, script, out, out).Handle(t.Context(), newJob(0, append(headers, kgo.RecordHeader{Key: "null"})...))
	if want := os.Getenv("PATH") + "|none|none|jobs|/evil|" + hostile + "|new|AAAABw==||none|1|"; content() != want {
		t.Errorf("the command has printed %q, want %q", content(), want)
	}
}

func TestNoRecordKeepsTheCommandFromStarting(t *testing.T) {
	out, _ := newFile(t)
	r := newRunner(t, "true", out, out)
	for _, size := range []int{0, 100, 20_000, 200_000} {
		j := newJob(0)
		j.Key = bytes.Repeat([]byte("k"), keyBytesMax)
		for i := range 4 << 20 / (size + 50) {
			j.Headers = append(j.Headers, kgo.RecordHeader{Key: fmt.Sprint(i), Value: make([]byte, size)})
		}
		if bytes := len(strings.Join(r.environmentOf(j)[len(r.inherited):], " ")); bytes > 100<<10 {
			t.Errorf("headers of %d bytes take %d bytes of the environment", size, bytes)
		}
		if got := r.Handle(t.Context(), j); got.Status != kgo.AckAccept {
			t.Errorf("headers of %d bytes: %+v", size, got)
		}
	}
}

// TestMissingProgramIsFatal lets a later job fail before the first one has ended, as concurrent
// jobs do.
func TestMissingProgramIsFatal(t *testing.T) {
	out, _ := newFile(t)
	r, first := newRunner(t, "", out, out), newJob(0)
	first.IsFirst = true
	for i, c := range []struct {
		job      *worker.Job
		exitCode int
		isFatal  bool
	}{
		{newJob(1), 127, false},
		{newJob(1), 127, false},
		{newJob(2), 1, false},
		{newJob(3), 126, false},
		{newJob(4), 127, true},
		{newJob(5), 0, false},
		{first, 127, true},
	} {
		if err := r.checkFatal(c.job, c.exitCode, c.exitCode != 0); errors.Is(err, ErrCannotStart) != c.isFatal {
			t.Errorf("step %d: %v", i, err)
		}
	}
}

// TestKillAtTheEndOfTheLockIsAnAbort never cancels the job, like a worker that gets the CPU later
// than its watchdog. A command that ends in another way has a result of its own.
func TestKillAtTheEndOfTheLockIsAnAbort(t *testing.T) {
	read, write := newPipe(t)
	r, j := newRunner(t, "cat; exec sleep 600", write, write), newJob(0)
	go func() {
		_, _ = bufio.NewReader(read).ReadString('\n')
		j.LockEnd <- clock.Real().Elapsed()
	}()
	if got := r.Handle(t.Context(), j); got.Summary != "signal: killed" || !got.WasAborted {
		t.Errorf("killed by the watchdog: %+v", got)
	}
	got := newRunner(t, "kill -9 $$", write, write).Handle(t.Context(), newJob(1))
	if got.Summary != "signal: killed" || got.WasAborted {
		t.Errorf("killed by something else: %+v", got)
	}
}
