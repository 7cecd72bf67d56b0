package ids

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/idoracle"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/task"
)

// The programs testdata/application.* take the arguments ROLE URLS PORT TOPIC GROUP COUNT, and connect to the test at
// PORT. With the role call, COUNT callers each read calls as lines of JSON, and answer with the error's text. With the
// role work, COUNT handlers each send a jobStart and read a verdict. One that must stop returns as if it had succeeded.

const (
	libraryCallers     = 6
	libraryConcurrency = 4
	// libraryTimeout is longer than the work of a job that does not hang.
	libraryTimeout = 5 * time.Second
)

type library struct {
	*run
	name    string
	command *exec.Cmd // without the arguments; it is only copied
	fates   *fates
}

// TestLibraries lets a client library send all operations and run all jobs.
func TestLibraries(t *testing.T) {
	for client, source := range map[*appclients.Client]string{
		appclients.Node: "testdata/application.mjs", appclients.Python: "testdata/application.py",
	} {
		for seed := range seeds.First(cmp.Or(*seedCount, 2)) {
			t.Run(fmt.Sprint(client.Name, "/seed=", seed), func(t *testing.T) {
				t.Parallel()
				command := client.Command(t.Context(), t, source)
				r := newRun(t, seed, libraryFeatures(seed))
				c, turn := startBrokers(r, r.brokers()), 0
				faults := []fault{rollBrokers, killBroker, freezeBroker}
				r.disturb = func(rng *rand.Rand) string {
					turn++
					return faults[turn%len(faults)](r, c, rng)
				}
				l := library{r, client.Name, command, &fates{counts: map[fate]int{}}}
				r.faultsMin, r.startClients, r.timeLimit = len(faults), l.start, libraryTimeout
				r.lacksEffects = func() bool { return len(l.fates.missing()) > 0 }
				r.perform()
				t.Logf("the workers' fates: %v", l.fates.counts)
				if missing := l.fates.missing(); len(missing) > 0 {
					t.Errorf("no worker with a running job was %q", missing)
				}
				isCompleted := func(a idoracle.Attempt) bool { return a.Verdict == idoracle.Succeeds && a.Confirmed != 0 }
				if count(r.history.Attempts, isCompleted) == 0 {
					t.Error("the witnesses have seen no confirmed completion")
				}
			})
		}
	}
}

func libraryFeatures(seed uint64) features {
	all := features{reuse, faults, replicated, recurrence, overlaps, deadlines, retries, deadLetters, redrives, history}
	if seed%2 == 0 {
		return all
	}
	return append(all, uniqueness, ordering)
}

func (l library) start(producers, workers *crew) {
	l.startCallers(producers)
	q := l.queues[0]
	producers.add(l.newRand(), 4*time.Second, func(rng *rand.Rand) { _ = l.redrive(rng, q.name) })
	for i := range 2 {
		w := &libraryWorker{library: l, group: q.pass, lives: i}
		workers.add(l.newRand(), time.Second, w.live)
	}
}

// program is a running application. Its output is complete once it has exited.
type program struct {
	*exec.Cmd
	listener *net.TCPListener
	output   bytes.Buffer
}

func (l library) launch(role string, via *witness, slots int) (*program, error) {
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return nil, err
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	p := &program{listener: listener}
	p.Cmd = exec.CommandContext(l.t.Context(), l.command.Path, l.command.Args[1],
		role, via.urls(), port, topic, l.queues[0].name, strconv.Itoa(slots))
	p.Dir, p.Env, p.SysProcAttr = l.command.Dir, l.command.Env, harness.NewGroup()
	p.Stdout, p.Stderr = &p.output, &p.output
	if err := p.Start(); err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	return p, nil
}

// startCallers has one process, so that concurrent calls share requests.
func (l library) startCallers(producers *crew) {
	via := newWitness(l.run)
	l.t.Cleanup(via.close)
	p, err := l.launch("call", via, libraryCallers)
	if err != nil {
		l.t.Fatal(err)
	}
	defer p.listener.Close()
	l.t.Cleanup(func() {
		_ = p.Wait() // The end of the test kills it.
		if l.t.Failed() {
			l.t.Logf("the callers printed:\n%s", &p.output)
		}
	})
	_ = p.listener.SetDeadline(time.Now().Add(patience)) // Accept reports a closed listener.
	for range libraryCallers {
		conn, err := p.listener.Accept()
		if err != nil {
			l.t.Fatalf("wait for a caller: %v", err)
		}
		l.t.Cleanup(func() { conn.Close() })
		answers := json.NewDecoder(conn)
		producers.add(l.newRand(), 400*time.Millisecond, func(rng *rand.Rand) {
			s := l.next(rng, l.name, l.pickPartition(rng), false)
			var failure string
			l.invoke("", s)
			err := errors.Join(conn.SetDeadline(time.Now().Add(patience)), json.NewEncoder(conn).Encode(callOf(s)),
				answers.Decode(&failure))
			switch {
			case err == nil && failure == "":
				l.acknowledge(s)
			case strings.Contains(failure, "schedule.expire"): // The call has outlasted the job's deadline.
				s.IsAborted = strings.HasPrefix(failure, "InvalidError") // That class promises no effect.
			default: // Each fault is far shorter than a call's retries.
				l.t.Errorf("the call %v has failed: %v %s", callOf(s), err, failure)
			}
		})
	}
}

// callOf returns the options of a step under the libraries' names.
func callOf(s step) object {
	call := object{"value": s.payload, "key": s.key}
	for name, value := range s.schedule {
		switch name {
		case "count":
			call[name] = json.Number(value)
		case "expire-ts":
			call["deadline_ms"] = json.Number(value)
		default:
			call[name] = value
		}
	}
	return call
}

// fate is what happens to a worker's process while one of its handlers runs a job.
type fate string

const (
	isKilled  fate = "killed"
	isStopped fate = "stopped"
	isFrozen  fate = "frozen" // for longer than a lock
	hangs     fate = "hung until the time limit"
)

var allFates = []fate{isKilled, hangs, isFrozen, isStopped}

// fates counts the fates that were seen to strike a running job.
type fates struct {
	mu     sync.Mutex
	counts map[fate]int
}

func (f *fates) add(one fate) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts[one]++
}

func (f *fates) missing() []fate {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(allFates), func(one fate) bool { return f.counts[one] > 0 })
}

type libraryWorker struct {
	library
	group *idoracle.Group
	lives int
}

// live runs one process, which meets the next fate.
func (w *libraryWorker) live(rng *rand.Rand) {
	via := newWitness(w.run)
	defer via.close()
	p, err := w.launch("work", via, libraryConcurrency)
	if err != nil {
		w.t.Error(err)
		return
	}
	var handlers sync.WaitGroup
	defer handlers.Wait()
	defer p.listener.Close()
	seed, holds := rng.Uint64(), make(chan chan struct{})
	handlers.Go(func() {
		for n := uint64(0); ; n++ {
			conn, err := p.listener.Accept()
			if err != nil {
				return
			}
			handlers.Go(func() { w.handle(rand.New(rand.NewPCG(seed, n)), via, conn, holds) })
		}
	})
	select {
	case <-via.isUsed: // The process now handles SIGTERM.
	case <-time.After(patience):
	}
	time.Sleep(between(rng, time.Second, 3*time.Second))
	defer time.AfterFunc(patience, func() { _ = p.Process.Kill() }).Stop() // Wait then reports a worker that hangs.
	if ended := w.holdJob(holds); ended != nil {
		w.lives++
		choice := w.fates.missing()
		if len(choice) == 0 {
			choice = allFates
		}
		err = w.strike(rng, choice[w.lives%len(choice)], p, via, ended)
	}
	if p.ProcessState == nil {
		err = errors.Join(err, p.stop())
	}
	if err != nil {
		w.t.Errorf("a worker has ended badly: %v\n%s", err, &p.output)
	}
}

func (p *program) stop() error { return errors.Join(p.Process.Signal(syscall.SIGTERM), p.Wait()) }

// holdJob keeps the next handler from getting a verdict, and returns a channel that is closed when that handler ends.
// It returns nil if no job comes.
func (w *libraryWorker) holdJob(holds chan<- chan struct{}) <-chan struct{} {
	if w.isFinal.Load() {
		return nil
	}
	ended := make(chan struct{})
	select {
	case holds <- ended:
		return ended
	case <-time.After(3 * lockTime):
		return nil
	}
}

// strike counts a fate only if it has had its effect. A broker's fault may end the held job first.
func (w *libraryWorker) strike(rng *rand.Rand, f fate, p *program, via *witness, ended <-chan struct{}) (err error) {
	hasStruck := !task.IsClosed(ended)
	switch f {
	case isKilled:
		err = p.Process.Kill()
		_ = p.Wait()
		if p.ProcessState.Exited() {
			err = errors.New("it had exited by itself")
		}
	case isStopped:
		err = p.stop()
	case isFrozen:
		err = p.Process.Signal(syscall.SIGSTOP)
		time.Sleep(between(rng, lockTime, 2*lockTime))
		hasStruck = !task.IsClosed(ended)
		err = errors.Join(err, p.Process.Signal(syscall.SIGCONT), awaitHandler(ended))
		time.Sleep(between(rng, 0, time.Second))
	case hangs:
		before := via.timeouts.Load()
		err = errors.Join(awaitHandler(ended), p.stop()) // A worker sends its results before it exits.
		hasStruck = via.timeouts.Load() > before
	}
	if hasStruck {
		w.fates.add(f)
	}
	return err
}

// awaitHandler allows for a busy machine, but not for a handler that the library never stops.
func awaitHandler(ended <-chan struct{}) error {
	select {
	case <-ended:
		return nil
	case <-time.After(libraryTimeout + ledger.TimeLimitGrace):
		return errors.New("a handler was not told to stop")
	}
}

// handle is the body of a handler. Only its verdict makes a job succeed, whatever the library reports.
func (w *libraryWorker) handle(rng *rand.Rand, via *witness, conn net.Conn, holds <-chan chan struct{}) {
	defer conn.Close()
	var start jobStart
	if json.NewDecoder(conn).Decode(&start) != nil {
		return // The process has ended.
	}
	a, receipt, ok := via.take(start)
	if !ok {
		w.t.Errorf("a handler has started %+v, which no broker has given to its worker", start)
		return
	}
	a.Group, a.Door, a.Verdict, a.Reported = w.group.Name, w.name, idoracle.Fails, a.Ended
	select {
	case ended := <-holds:
		defer close(ended)
		via.add(receipt, a)
		_, _ = conn.Read(make([]byte, 1)) // It returns when the handler or its process has ended.
		return
	default:
	}
	work := between(rng, 0, workTimeMax)
	if !w.isFinal.Load() && chance(rng, 8) {
		work = between(rng, 0, lockTime*3/2)
	}
	_ = conn.SetReadDeadline(time.Now().Add(work)) // Read reports a closed connection.
	if _, err := conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		a.Verdict, a.Reported = w.verdict(rng, a.Value), w.now()
		defer fmt.Fprint(conn, a.Verdict) // The confirmation must find the attempt in the history.
	}
	via.add(receipt, a)
}
