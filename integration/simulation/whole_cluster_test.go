package simulation

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// roundsMax is the number of rounds after which a wait times out.
const roundsMax = 1500

// roundTime is the time that a round takes: one tick of the brokers.
const roundTime = 100 * time.Millisecond

// fleet is a simulated cluster of complete brokers and their network. Every blocking operation runs
// as a task. Only one task runs at a time, so the seed determines the history.
type fleet struct {
	// Until isFounded, a broker without seeds has its own address as --peers.
	isFounded bool

	seed            uint64
	rng             *rand.Rand
	now             time.Time // the true time
	machines        []*machine
	limits          brokers.Limits
	usesDirectories bool
	directoryHits   atomic.Int64
	network         []frame
	// drops reports whether to drop a frame. isLossy additionally drops, delays and duplicates random
	// frames.
	drops   func(f *frame) bool
	isLossy bool
	// delays, if set, reports whether it has taken a frame that it will put back into the network later.
	delays func(f frame) bool
	// idleTrips is how often the brokers step again in a round when the network has become idle. An RPC that another
	// RPC makes arrives last, and its read index needs one more step.
	idleTrips int
	// extraExchanges lets sole voters confirm reads within a round. They send no frame that would continue an exchange.
	extraExchanges int
	// staleNames has the addresses that lead to another machine than the one that advertises them.
	staleNames map[string]*machine
	// afterRound, if set, checks the invariants.
	afterRound  func()
	scrubEvery  time.Duration // 0: brokers do not scrub
	diskReserve int64         // 0: brokers keep none
	sharer      *sharer       // nil unless the brokers use shared files
	remote      tier.Config   // zero unless the brokers have remote storage
	driver      *cluster      // nil unless the workload of a world drives the fleet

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
	as       int32 // node ID to start with, if different from id
	clock    *clock.Manual
	flags    brokers.Options // Peers or Join
	isSingle bool
	addr     string
	capacity int64 // the part of the disk that other programs leave; 0: unlimited
	faultState

	// These fields belong to the current process, which has no Manager until Open returns.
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

// task is an operation of a machine or a client. It yields to other tasks while it waits.
type task struct {
	on     *machine // nil: a client
	isDone bool
	// isStalled keeps the task from running, like a goroutine that the scheduler neglects.
	isStalled bool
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
		totals: totals{}, seed: seed, usesDirectories: usesDirectories(seed),
	}
	f.limits = brokers.Limits{
		MarkBytes: oneOf(f.rng, 2<<10, 16<<10, 0), MessageBytes: 8 << 10,
		SnapshotEvery: oneOf(f.rng, 2, 7, 0),
	}
	return f
}

func (f *fleet) oneIn(n int) bool { return f.rng.IntN(n) == 0 }

// noise marks the log lines that the trace leaves out, such as the last errors of a process that was ended.
var noise = []string{
	"deleted segments below the log start offset", "replayed the commit journal", errKilled.Error(),
	vfs.ErrCrashed.Error(),
}

func (f *fleet) logf(format string, args ...any) {
	for _, line := range f.logs.TakeAll() {
		text := fmt.Sprint("    ", line.Message, " ", line.ContextMap())
		if !slices.ContainsFunc(noise, func(part string) bool { return strings.Contains(text, part) }) {
			f.trace = append(f.trace, text)
		}
		if line.Message == "snapshot transfer completed" {
			f.totals[transfers]++
		}
	}
	f.trace = append(f.trace, f.now.Format("04:05.0 ")+fmt.Sprintf(format, args...))
}

func (f *fleet) fail(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

// run runs a history. It converts any failure into an error that includes the last events.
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
		f.logf("the end")
		err = fmt.Errorf("%w\n%s\n%s", err, strings.Join(f.trace[max(0, len(f.trace)-*fleetTrace):], "\n"), f.describe())
	}()
	history()
	f.totals[directoryHits] = f.directoryHits.Load()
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
		ScheduleLimits: scheduleLimitsOf(f.seed), DiskReserve: f.diskReserve, Sharing: f.sharer.tuning(), Remote: f.remote,
	})
	f.machines = append(f.machines, m)
	return m
}

func addrOf(id int32) string { return fmt.Sprint("broker-", id) }

// isLive reports whether the machine's process is running.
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

// check fails the history on an error, unless the process has ended or an injected fault explains
// it.
func (m *machine) check(err error) {
	switch {
	case err == nil || !m.isLive():
	case m.mayBeRefused, m.f.totals[jumps] > 0 && strings.Contains(err.Error(), "its clock differs"):
		m.refusal, m.isEnding = err, true
	case m.mayExit(), m.isOfFlippedIndex(err), m.f.driver != nil && m.f.driver.expectsExit(m, err):
		m.f.logf("broker %d exits: %v", m.id, err)
		m.refusal, m.isEnding = err, true
	case partition.IsTransient(err) && m.diskFailed() && m.m == nil:
		m.isEnding = true
	default:
		m.f.fail("broker %d: %w", m.id, err)
	}
}

// start begins a machine's process.
func (f *fleet) start(m *machine) {
	f.logf("broker %d starts", m.id)
	m.beginProcess()
	m.armFaults()
	m.mountLimit()
	m.isRunning, m.broker, m.refusal, m.options.OnFailure = true, nil, nil, m.check
	if !m.isSingle {
		o := m.flags
		o.Node, o.PeerAddr, o.ClientAddr, o.Network = cmp.Or(m.as, m.id), m.addr, m.addr, m
		o.Clock, o.Logger, o.Limits, o.Await = m.clock, m.options.Logger, f.limits, func() error { return f.await(m) }
		if !m.hasSeeds() && !f.isFounded {
			o.Peers = map[int32]string{o.Node: o.PeerAddr}
		}
		m.broker = brokers.New(o)
		if f.usesDirectories {
			m.broker.ForceDirectories(&f.directoryHits)
		}
	}
	m.options.Broker = m.broker
	if f.driver != nil {
		f.driver.prepareStart(m)
	}
	f.spawn(m, func() {
		err := m.open()
		m.check(err)
		f.isFounded = f.isFounded || err == nil && m.broker != nil
		if err == nil && m.broker != nil && m.broker.AwaitReady(f.ctx()) == nil {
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
	f.resume(t)
	if !t.isDone {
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
		t.on = m // A client's task is executing on this machine.
		t.yield(struct{}{})
		t.on = on
		if m == nil || m.isResponsive() || m.blocked == t {
			break
		}
	}
	if m != nil && !m.isLive() {
		return errKilled
	}
	return nil
}

// end kills the machine's process, if any, and fails the tasks that wait in it.
func (f *fleet) end(m *machine) {
	if !m.isRunning {
		return
	}
	m.isEnding = true
	f.drain(m)
	if cut := m.endProcess(); cut != nil {
		f.logf("broker %d has lost power", m.id)
		f.totals[powerCuts]++
		if cut.atSync {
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
	f.logf("broker %d stops", m.id)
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
	f.logf("broker %d loses its disk", m.id)
	f.end(m)
	m.disarmCut()
	m.mount(vfs.NewCrash(f.rng.Uint64()))
	m.flags, m.flipped, m.isRestored, m.refusal = brokers.Options{Join: f.otherAddrs(m)}, nil, false, nil
	f.totals[lostDisks]++
}

// otherAddrs returns the addresses of all other machines.
func (f *fleet) otherAddrs(m *machine) (addrs []string) {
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

// exchange steps the brokers and delivers their frames. It reports whether the network became idle
// within the given number of trips.
func (f *fleet) exchange(trips int) bool {
	idle := 0
	for range trips {
		for _, m := range f.machines {
			f.step(m)
		}
		idle++
		if f.deliverFrames() {
			idle = 0
		} else if idle > f.idleTrips {
			return true
		}
	}
	return false
}

func (f *fleet) resumeAll() {
	for _, t := range slices.Clone(f.tasks) {
		if !t.isDone && !t.isStalled {
			f.resume(t)
		}
	}
	f.tasks = slices.DeleteFunc(f.tasks, func(t *task) bool { return t.isDone })
}

// round advances the simulation by one tick.
func (f *fleet) round() {
	f.passTime(roundTime)
	f.tick()
	for range 1 + f.extraExchanges {
		f.exchange(50)
	}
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

func (f *fleet) passTime(d time.Duration) {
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

// deliverFrames delivers the queued frames, and reports whether any arrived.
func (f *fleet) deliverFrames() (any bool) {
	sent := f.network
	f.network = nil
	for _, one := range sent {
		if f.delays != nil && f.delays(one) {
			continue
		}
		if f.isLossy && f.oneIn(20) {
			f.network = append(f.network, one) // duplicated or delayed
			if f.oneIn(2) {
				continue
			}
		}
		to := one.to
		if !to.isLive() || to.broker == nil || to.isPaused || f.drops != nil && f.drops(&one) || f.isLossy && f.oneIn(25) {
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

// until runs rounds until cond is true.
func (f *fleet) until(what string, cond func() bool) {
	for i := 0; !cond(); i++ {
		if i == roundsMax {
			f.fail("timed out waiting until %s", what)
		}
		f.round()
	}
}

func (f *fleet) finish(what string, t *task) { f.until(what, func() bool { return t.isDone }) }

// do runs a function as a task on m, and waits for it.
func (f *fleet) do(m *machine, do func() error) (err error) {
	f.finish("a request has completed", f.spawn(m, func() { err = do() }))
	return err
}

// isolate drops all frames from and to a machine.
func (f *fleet) isolate(m *machine) {
	f.logf("broker %d is cut off", m.id)
	f.drops = func(one *frame) bool { return one.from == m || one.to == m }
}
