package explore

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/partition"
)

// roundsMax is after how many ticks a fleet counts as standing still.
const roundsMax = 1500

// roundTime is the time that a round takes: one tick of the brokers.
const roundTime = 100 * time.Millisecond

// fleet is whole brokers, with their metadata and placement, and the network between them. Whatever has to
// wait is a task; one runs at a time, so a seed says all that happens.
type fleet struct {
	rng      *rand.Rand
	now      time.Time // the true time
	machines []*machine
	limits   brokers.Limits
	network  []frame
	// loses is asked about each frame; isLossy lets some be lost, late and repeated besides.
	loses   func(f *frame) bool
	isLossy bool
	// staleNames has the addresses that lead to another machine than the one that advertises them.
	staleNames map[string]*machine
	// afterRound, if set, checks what must always hold.
	afterRound func()
	scrubEvery time.Duration // 0: brokers do not scrub
	driver     *cluster      // nil unless the workload of a world drives the fleet

	tasks   []*task
	running *task
	idle    []*coroutine

	logger *zap.Logger
	logs   *observer.ObservedLogs
	trace  []string
	totals totals
}

// machine is a node that is, or is to be, a broker.
type machine struct {
	*node
	f        *fleet
	id       int32
	as       int32 // the id that it starts with, if not its own
	clock    *clock.Manual
	flags    brokers.Options // Peers or Join
	isSingle bool
	addr     string
	troubles

	// Of one process, which has no manager until it is open.
	broker                    *brokers.Broker
	isRunning, isEnding       bool
	isPaused, isDelivering    bool
	isTakingIDs, mayBeRefused bool
	refusal                   error
	blocked                   *task // waits in a write that hangs, and may hold any lock
}

type frame struct {
	from, to *machine
	data     []byte
}

// task is something that a machine or a client does, and that lets others go on while it waits.
type task struct {
	on     *machine // nil: a client
	isDone bool
	*coroutine
}

// coroutine runs one task after another. A new one for each task would spend much time on growing its stack.
type coroutine struct {
	job    func()
	resume func() (struct{}, bool)
	yield  func(struct{}) bool
	stop   func()
}

func newFleet(seed uint64) *fleet {
	core, logs := observer.New(zap.InfoLevel)
	f := &fleet{
		rng: rand.New(rand.NewPCG(seed, 7)), now: time.UnixMilli(1_700_000_000_000), logger: zap.New(core), logs: logs,
		totals: totals{},
	}
	f.limits = brokers.Limits{
		MarkBytes: oneOf(f.rng, 2<<10, 16<<10, 0), MessageBytes: 8 << 10, ReserveBytes: 4 << 10,
		SnapshotEvery: oneOf(f.rng, 2, 7, 0),
	}
	return f
}

func (f *fleet) oneIn(n int) bool { return f.rng.IntN(n) == 0 }

// noise marks the log lines that the trace leaves out, such as the last errors of a process that was ended.
var noise = []string{
	"deleted segments below the log's start", "replayed the commit journal", errKilled.Error(), vfs.ErrCrashed.Error(),
}

func (f *fleet) note(format string, args ...any) {
	for _, line := range f.logs.TakeAll() {
		text := fmt.Sprint("    ", line.Message, " ", line.ContextMap())
		if !slices.ContainsFunc(noise, func(part string) bool { return strings.Contains(text, part) }) {
			f.trace = append(f.trace, text)
		}
		if line.Message == "this member's copy is whole" {
			f.totals[copies]++
		}
	}
	f.trace = append(f.trace, f.now.Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

func (f *fleet) fail(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// run runs a history. Whatever goes wrong becomes one error with the last things that happened.
func (f *fleet) run(history func()) (err error) {
	defer func() {
		switch r := recover().(type) {
		case nil:
			return
		case failure:
			err = r.err
		default:
			err = fmt.Errorf("%v\n%s", r, debug.Stack())
		}
		f.note("the end")
		err = fmt.Errorf("%w\n%s\n%s", err, strings.Join(f.trace[max(0, len(f.trace)-*fleetTrace):], "\n"), f.describe())
	}()
	history()
	for _, m := range f.machines {
		f.end(m)
	}
	for _, c := range f.idle {
		c.stop()
	}
	return nil
}

func (f *fleet) describe() (text string) {
	for _, m := range f.up() {
		v := m.broker.View()
		if self := v.Broker(m.id); self != nil {
			text += fmt.Sprintf("broker %d, version %d: %+v\n", m.id, v.Image.Version(), self.Members)
		}
	}
	return text
}

// add makes a machine with an empty disk and no process.
func (f *fleet) add() *machine {
	m := &machine{f: f, id: int32(len(f.machines) + 1), clock: clock.NewManual(f.now)}
	m.addr = addrOf(m.id)
	m.node = newNode(f.rng.Uint64(), replication.Options{
		NodeID: m.id, Clock: m.clock, JournalBytes: 8 * 64 << 10, WheelSize: 512, MaxClockJump: time.Minute,
		Logger: f.logger.With(zap.Int32("broker", m.id)), ScrubInterval: f.scrubEvery,
	})
	f.machines = append(f.machines, m)
	return m
}

func addrOf(id int32) string { return fmt.Sprint("broker-", id) }

// isLive says that the machine's process runs.
func (m *machine) isLive() bool { return m.isRunning && !m.isEnding && !m.isDown() }

func (m *machine) isUp() bool { return m.isLive() && m.m != nil && m.broker != nil }

func (f *fleet) up() []*machine {
	return slices.DeleteFunc(slices.Clone(f.machines), func(m *machine) bool { return !m.isUp() })
}

// Send implements cluster.Network.
func (m *machine) Send(addr string, _ bool, parts [][]byte, written func()) {
	if written != nil {
		defer written()
	}
	if to := m.f.resolve(addr); to != nil && m.isLive() {
		m.f.network = append(m.f.network, frame{m, to, bytes.Join(parts, nil)})
	}
}

// resolve returns the machine that an address leads to, or nil.
func (f *fleet) resolve(addr string) *machine {
	if i := slices.IndexFunc(f.machines, func(m *machine) bool { return m.addr == addr }); i >= 0 {
		return cmp.Or(f.staleNames[addr], f.machines[i])
	}
	return nil
}

// isResponsive reports whether a machine's process may run anything beside its heartbeat.
func (m *machine) isResponsive() bool { return !m.isPaused && m.blocked == nil }

// check takes an error of a process. Only its end or a fault of its disk excuses one.
func (m *machine) check(err error) {
	switch {
	case err == nil || !m.isLive():
	case m.mayBeRefused, m.f.totals[jumps] > 0 && strings.Contains(err.Error(), "its clock is"):
		m.refusal, m.isEnding = err, true
	case m.mayExit(), m.isOfFlippedIndex(err), m.f.driver != nil && m.f.driver.expectsExit(m, err):
		m.f.note("broker %d exits: %v", m.id, err)
		m.refusal, m.isEnding = err, true
	case partition.IsTransient(err) && m.diskFailed() && m.m == nil:
		m.isEnding = true
	default:
		m.f.fail("broker %d: %w", m.id, err)
	}
}

// start begins a machine's process.
func (f *fleet) start(m *machine) {
	f.note("broker %d starts", m.id)
	m.beginProcess()
	m.armTroubles()
	m.isRunning, m.broker, m.refusal, m.options.OnFailure = true, nil, nil, m.check
	if !m.isSingle {
		o := m.flags
		o.Node, o.PeerAddr, o.ClientAddr, o.Network = cmp.Or(m.as, m.id), m.addr, m.addr, m
		o.Clock, o.Logger, o.Limits, o.Await = m.clock, m.options.Logger, f.limits, func() error { return f.await(m) }
		m.broker = brokers.New(o)
	}
	m.options.Broker = m.broker
	if f.driver != nil {
		f.driver.prepareStart(m)
	}
	f.spawn(m, func() {
		err := m.open()
		if m.check(err); err == nil && m.broker != nil && m.broker.AwaitReady(f.ctx()) == nil {
			m.broker.Serve()
		}
	})
}

// spawn begins a task, and lets it run until it waits.
func (f *fleet) spawn(on *machine, do func()) *task {
	if len(f.idle) == 0 {
		f.idle = append(f.idle, newCoroutine())
	}
	t := &task{on: on, coroutine: f.idle[len(f.idle)-1]}
	f.idle = f.idle[:len(f.idle)-1]
	t.job = func() {
		do()
		t.isDone, f.idle = true, append(f.idle, t.coroutine)
	}
	if f.resume(t); !t.isDone {
		f.tasks = append(f.tasks, t)
	}
	return t
}

func newCoroutine() *coroutine {
	c := &coroutine{}
	c.resume, c.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			r := recover()
			if _, isOurs := r.(failure); r != nil && !isOurs {
				r = fmt.Sprintf("%v\n%s", r, debug.Stack())
			}
			if r != nil {
				panic(r)
			}
		}()
		c.yield = yield
		for c.job(); yield(struct{}{}); {
			c.job()
		}
	})
	return c
}

func (f *fleet) resume(t *task) {
	was := f.running
	f.running = t
	defer func() { f.running = was }()
	t.resume()
}

// await lets the running task wait for a round, or for as long as its machine is paused.
func (f *fleet) await(m *machine) error {
	if f.running == nil && f.driver != nil {
		f.driver.awaitCommit(m)
	}
	for f.running != nil && (m == nil || m.isLive()) {
		t := f.running
		on := t.on
		t.on = m // A client is inside the machine.
		t.yield(struct{}{})
		if t.on = on; m == nil || m.isResponsive() || m.blocked == t {
			break
		}
	}
	if m != nil && !m.isLive() {
		return errKilled
	}
	return nil
}

// end ends a process, if there is one: what waits in it fails.
func (f *fleet) end(m *machine) {
	if !m.isRunning {
		return
	}
	m.isEnding = true
	f.drain(m)
	if cut := m.endProcess(); cut != nil {
		f.note("broker %d has lost power", m.id)
		if f.totals[powerCuts]++; cut.atSync {
			f.totals[cutsAtSyncs]++
		}
	}
	m.isRunning, m.isEnding, m.isPaused, m.broker = false, false, false, nil
	for _, other := range f.up() {
		if f.oneIn(2) {
			other.broker.Gone(m.addr)
		}
	}
}

func (f *fleet) drain(m *machine) {
	for m.blocked != nil {
		f.resume(m.blocked)
	}
	for _, t := range slices.Clone(f.tasks) {
		for !t.isDone && t.on == m {
			f.resume(t)
		}
	}
}

// stop ends a process as SIGTERM does.
func (f *fleet) stop(m *machine) {
	f.note("broker %d stops", m.id)
	if m.broker != nil {
		f.finish("the broker has left", f.spawn(m, func() { m.broker.Leave(f.ctx()) }))
	}
	if m.isLive() && m.m != nil {
		m.isEnding = true
		f.drain(m)
		if err := m.m.Close(); err != nil && !m.isDown() && !m.diskFailed() && !m.mayExit() && !m.isOfFlippedIndex(err) {
			f.fail("broker %d stops with %w", m.id, err)
		}
		m.m = nil
		f.totals[restarts]++
	}
	f.end(m)
}

// wipe gives a machine an empty disk.
func (f *fleet) wipe(m *machine) {
	f.note("broker %d loses its disk", m.id)
	f.end(m)
	m.disarmCut()
	m.mount(vfs.NewCrash(f.rng.Uint64()))
	m.flags, m.flipped, m.isRestored, m.refusal = brokers.Options{Join: f.addrsBeside(m)}, nil, false, nil
	f.totals[lostDisks]++
}

// addrsBeside returns the addresses of all other machines.
func (f *fleet) addrsBeside(m *machine) (addrs []string) {
	for _, other := range f.machines {
		if other != m {
			addrs = append(addrs, other.addr)
		}
	}
	return addrs
}

func (f *fleet) tick() {
	for _, m := range f.up() {
		if !m.isPaused {
			m.broker.Tick()
		}
	}
}

// step lets a broker do all that it can without another frame or tick.
func (f *fleet) step(m *machine) {
	if m.isUp() && m.isResponsive() {
		f.spawn(m, func() { m.check(m.broker.Step()) })
	} else if m.isUp() && !m.isPaused {
		m.broker.StepHeartbeat()
	}
}

// exchange steps the brokers and delivers their frames. It reports whether the network fell silent in so many trips.
func (f *fleet) exchange(trips int) bool {
	for range trips {
		for _, m := range f.machines {
			f.step(m)
		}
		if !f.carry() {
			return true
		}
	}
	return false
}

func (f *fleet) resumeAll() {
	for _, t := range slices.Clone(f.tasks) {
		if !t.isDone {
			f.resume(t)
		}
	}
	f.tasks = slices.DeleteFunc(f.tasks, func(t *task) bool { return t.isDone })
}

// round lets a tick go by.
func (f *fleet) round() {
	f.pass(roundTime)
	f.tick()
	f.exchange(50)
	f.resumeAll()
	for _, m := range f.machines {
		if m.isRunning && !m.isLive() {
			f.end(m)
		} else if m.isUp() && m.isResponsive() && !m.isDelivering {
			f.spawn(m, m.deliver)
		}
	}
	if f.afterRound != nil {
		f.afterRound()
	}
}

func (f *fleet) pass(d time.Duration) {
	f.now = f.now.Add(d)
	for _, m := range f.machines {
		m.clock.Advance(d)
	}
}

func (m *machine) deliver() {
	m.isDelivering = true
	defer func() { m.isDelivering = false }()
	if _, err := m.m.DeliverOnce(); !partition.IsTransient(err) {
		m.check(err)
	}
}

// carry lets the frames arrive, and reports whether any has.
func (f *fleet) carry() (any bool) {
	sent := f.network
	f.network = nil
	for _, one := range sent {
		if f.isLossy && f.oneIn(20) {
			f.network = append(f.network, one) // again, or late
			if f.oneIn(2) {
				continue
			}
		}
		to := one.to
		if !to.isLive() || to.broker == nil || to.isPaused || f.loses != nil && f.loses(&one) || f.isLossy && f.oneIn(25) {
			continue
		}
		any = true
		if err := to.broker.Receive(bytes.Clone(one.data)); err != nil && !one.from.mayBeRefused {
			f.fail("broker %d refuses a frame of %d: %w", to.id, one.from.id, err)
		}
	}
	return any
}

func (f *fleet) rounds(n int) {
	for range n {
		f.round()
	}
}

// until lets time go by until something is so.
func (f *fleet) until(what string, isSo func() bool) {
	for i := 0; !isSo(); i++ {
		if i == roundsMax {
			f.fail("it does not come to be that %s", what)
		}
		f.round()
	}
}

func (f *fleet) finish(what string, t *task) { f.until(what, func() bool { return t.isDone }) }

// do has a machine do something, and waits for it.
func (f *fleet) do(m *machine, do func() error) (err error) {
	f.finish("a request is answered", f.spawn(m, func() { err = do() }))
	return err
}

// isolate loses all frames from and to a machine.
func (f *fleet) isolate(m *machine) {
	f.note("broker %d is cut off", m.id)
	f.loses = func(one *frame) bool { return one.from == m || one.to == m }
}
