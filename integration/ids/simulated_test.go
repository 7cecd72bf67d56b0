package ids

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/objectstore"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
	"github.com/chronosdb/chronosdb/timer"
)

const (
	dataDir   = "/data"
	offsetMax = 400 * time.Millisecond
	// claimHeldFor lets the floor rise within a run.
	claimHeldFor = time.Second
	// syncWaitMax is how long a crash waits for the sync that it is to interrupt.
	syncWaitMax = 500 * time.Millisecond
)

func TestSimulatedQueues(t *testing.T) {
	var takeovers atomic.Int64
	playSeeds(t, func(t *testing.T, seed uint64) *run {
		r := newRun(t, seed, featuresOf(seed))
		s := simulate(r)
		defer s.stop()
		r.perform()
		if s.cleanings.Load() == 0 || r.has(tiering) && len(s.store.Keys("")) < 2*partitions {
			t.Errorf("seed %d %v has not cleaned or tiered its logs", seed, r.features)
		}
		takeovers.Add(s.paths.Takeovers.Load())
		t.Logf("%d recalls have found %d cutoffs", s.paths.Recalls.Load(), s.paths.RecalledCutoffs.Load())
		if s.isTight() && s.paths.Rests.Load() == 0 {
			t.Errorf("seed %d %v has shared no change of the index", seed, r.features)
		}
		return r
	})
	t.Log(takeovers.Load(), "takeovers in the background") // They depend on real time.
}

// simulation runs complete servers, whose disks, store and network are in memory. Its time is real: servers hold
// mutexes while they wait for a quorum, and a second goroutine that wants one would stop the time of testing/synctest.
type simulation struct {
	*run
	ctx           context.Context
	cancel        context.CancelFunc
	running       sync.WaitGroup
	machines      []*machine
	listeners     sync.Map // of *listener, by address
	store         tiertest.Store
	latencyMax    time.Duration
	cleanings     atomic.Int64 // of staging logs
	paths         timer.Paths
	directoryHits atomic.Int64
}

type machine struct {
	id      int
	boots   int
	disk    *vfs.Crash
	links   map[string]chan frame // by the recipient's address
	process atomic.Pointer[process]
	// An isolated broker reaches no other. A deposed one loses only its Raft messages, so it still reaches the
	// coordinators. Clients reach both.
	isIsolated, isDeposed atomic.Bool
}

// process is one run of a server. After its death, it shuts down unseen, on a disk that is discarded.
type process struct {
	machine  *machine
	life     context.Context
	die      context.CancelFunc
	ended    chan struct{} // closed when it has shut down
	serves   chan struct{} // closed when it has started
	broker   atomic.Pointer[cluster.Broker]
	replicas atomic.Pointer[replication.Manager] // set while it serves
	onSync   atomic.Pointer[func()]
}

func simulate(r *run) *simulation {
	rng := r.newRand()
	s := &simulation{run: r, latencyMax: []time.Duration{1, 3, 10}[rng.IntN(3)] * time.Millisecond}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	r.site = site{dial: s.dial, disturb: s.causeFault, restart: s.stopAndStart, paddingBytes: 900, paths: &s.paths}
	r.directoryHits = &s.directoryHits
	if s.isForgetful() {
		r.hasForgotten = s.leaderHasForgotten
	}
	if r.has(skew) {
		r.skewMax = 2 * offsetMax
	}
	for id := 1; id <= r.brokers(); id++ {
		s.machines = append(s.machines, &machine{id: id, disk: vfs.NewCrash(r.seed), links: map[string]chan frame{}})
		r.kafkaAddrs = append(r.kafkaAddrs, addrOf(kafkaPorts+id).String())
		r.httpAddrs = append(r.httpAddrs, addrOf(httpPorts+id).String())
	}
	for _, from := range s.machines {
		for _, to := range s.machines {
			from.links[addrOf(peerPorts+to.id).String()] = make(chan frame, linkFramesMax)
		}
		for _, to := range s.machines {
			own := r.newRand()
			s.running.Go(func() { s.carry(own, from, to) })
		}
	}
	s.start(rng, s.machines)
	return s
}

func (s *simulation) stop() {
	s.cancel()
	s.running.Wait()
}

// start returns when the machines serve clients.
func (s *simulation) start(rng *rand.Rand, machines []*machine) {
	for _, m := range machines {
		p := &process{machine: m, ended: make(chan struct{}), serves: make(chan struct{})}
		p.life, p.die = context.WithCancel(s.ctx)
		m.disk.OnSync = func(string, int) {
			if f := p.onSync.Load(); f != nil {
				(*f)()
			}
		}
		o := s.options(rng, p)
		m.process.Store(p)
		s.running.Go(func() {
			defer close(p.ended)
			one, err := server.Start(p.life, o)
			if err != nil {
				o.OnFailure(err)
				return
			}
			p.replicas.Store(*hook[*replication.Manager](one, "replicas"))
			close(p.serves)
			checkpoint(p.life, p.replicas.Load())
			p.replicas.Store(nil)
			_ = one.Close() // The process is dead.
		})
	}
	for _, m := range machines {
		select {
		case <-m.process.Load().serves:
		case <-time.After(patience):
			s.t.Errorf("seed %d %v: broker %d does not start", s.seed, s.features, m.id)
		}
	}
}

func (s *simulation) options(rng *rand.Rand, p *process) server.Options {
	m := p.machine
	own := machineClock{Clock: clock.Real(), isSlow: &m.isDeposed}
	if s.has(skew) {
		own.offset = between(rng, -offsetMax, offsetMax)
	}
	o := server.Options{
		Config: config.Default(), Clock: own, BootID: fmt.Sprint("boot", m.boots), FS: m.disk,
		KafkaListener: s.listen(p, kafkaPorts), HTTPListener: s.listen(p, httpPorts),
		OnFailure: func(err error) {
			if p.life.Err() == nil {
				s.t.Errorf("seed %d %v: broker %d has failed: %v", s.seed, s.features, m.id, err)
			}
		},
	}
	encoder := zapcore.NewJSONEncoder(zapcore.EncoderConfig{})
	discard := zapcore.NewCore(encoder, zapcore.AddSync(io.Discard), zap.InfoLevel)
	core := zapcore.RegisterHooks(discard, func(e zapcore.Entry) error {
		if e.Message == "removed finished records from the staging log" {
			s.cleanings.Add(1)
		}
		return nil
	})
	if *showsLogs {
		core = zapcore.NewTee(core, zaptest.NewLogger(s.t, zaptest.Level(zap.WarnLevel)).Core())
	}
	o.Logger = zap.New(core).With(zap.Int("broker", m.id))
	c := &o.Config
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	c.Register(flags)
	if err := flags.Parse(serverFlags); err != nil {
		s.t.Fatal(err)
	}
	c.NodeID, c.DataDir = int64(m.id), dataDir
	if len(s.machines) > 1 {
		var peers []string
		for _, other := range s.machines {
			peers = append(peers, fmt.Sprint(other.id, "=", addrOf(peerPorts+other.id)))
		}
		o.PeerListener, c.Cluster.Peers = s.listen(p, peerPorts), strings.Join(peers, ",")
	}
	*hook[cluster.Network](&o, "peerNetwork") = p
	*hook[func(*replication.Options)](&o, "tuneStorage") = func(o *replication.Options) {
		p.broker.Store(o.Broker)
		if s.has(directories) {
			o.Broker.ForceDirectories(&s.directoryHits)
		}
		o.SegmentBytes, o.JournalBytes, o.DiskReserve, o.WheelSize = 16<<10, 2<<20, 1<<20, 512
		o.CompactionMapBytes = 64 << 10
		o.ScheduleLimits = timer.DefaultLimits()
		if s.isTight() {
			o.ScheduleLimits = timer.Limits{
				Entries: 1 << 18, AheadBytes: 1 << 20, FlightBytes: 1 << 20, SortBytes: 1 << 20, JobIDBytes: 64 << 20,
				LeadMs: 3000, Unapplied: 100, BusySteps: 1,
			}
		}
		o.ScheduleLimits.ClaimHeldFor, o.ScheduleLimits.Paths = claimHeldFor, &s.paths
		if s.isForgetful() {
			o.ScheduleLimits.RecentJobs = 1
		}
		o.Remote = tier.Config{
			Open:        func(context.Context) (objectstore.Store, error) { return storeClient{&s.store, p.life}, nil },
			DeleteDelay: time.Second, Sizes: tier.Sizes{ObjectBytes: 32 << 10, BlockBytes: 8 << 10, PageObjects: 4},
		}
	}
	return o
}

// isTight selects the seeds in which schedules rest after each step, and take over in the background after any lag.
func (s *simulation) isTight() bool { return s.seed%3 != 0 }

// isForgetful selects the seeds in which the leaders forget every job that no queue needs.
func (s *simulation) isForgetful() bool { return s.seed%5 != 4 }

// hook returns a field that the server's own tests use. It is unexported, because it is no part of the server's API.
func hook[T any](owner any, name string) *T {
	field := reflect.ValueOf(owner).Elem().FieldByName(name)
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Interface().(*T)
}

// checkpoint runs until the process dies. Cleaning ends at the last checkpoint, and a server with so little data
// makes only one a minute.
func checkpoint(life context.Context, replicas *replication.Manager) {
	for turn := int32(0); ; turn++ {
		select {
		case <-life.Done():
			return
		case <-time.After(700 * time.Millisecond):
		}
		if t := replicas.Image().Topic(topic); t != nil {
			if p, err := replicas.Partition(t.ID, turn%partitions); err == nil {
				_ = p.Checkpoint(life.Done()) // The next turn tries again.
			}
		}
	}
}

func (s *simulation) causeFault(rng *rand.Rand) string {
	m := s.machines[rng.IntN(len(s.machines))]
	if node, err := s.leader(rng, rng.Int32N(partitions)); err == nil && chance(rng, 70) {
		m = s.machines[node-1]
	}
	during := func(state *atomic.Bool) {
		state.Store(true)
		time.Sleep(between(rng, time.Second, 5*time.Second))
		state.Store(false)
	}
	switch roll := rng.IntN(100); {
	case s.has(tiering) && chance(rng, 25):
		s.store.SetHook(tiertest.Down)
		during(new(atomic.Bool))
		s.store.SetHook(nil)
		return "the store is down"
	case roll < 15 || len(s.machines) == 1:
		return s.crash(rng, s.machines)
	case roll < 50:
		return s.crash(rng, []*machine{m})
	case roll < 70:
		during(&m.isIsolated)
		return fmt.Sprintf("broker %d is isolated", m.id)
	}
	during(&m.isDeposed)
	return fmt.Sprintf("broker %d is deposed", m.id)
}

// stopAndStart keeps the disk on which the process shuts down.
func (s *simulation) stopAndStart(rng *rand.Rand, node int32, change func(vfs.FS, string) error) {
	m := s.machines[node-1]
	m.process.Load().die()
	<-m.process.Load().ended
	if err := change(m.disk, dataDir); err != nil {
		s.t.Fatal(err)
	}
	s.start(rng, []*machine{m})
}

// crash ends the processes and starts them again. They are mostly idle, so it waits for a sync, which is in the
// middle of some operation.
func (s *simulation) crash(rng *rand.Rand, machines []*machine) (what string) {
	keep := []float64{0, 0.5, 1}[rng.IntN(3)]
	cut := sync.OnceFunc(func() {
		for _, m := range machines {
			m.process.Load().die()
		}
		for _, m := range machines {
			m.disk = m.disk.CrashClone(keep, nil)
		}
	})
	var syncsLeft atomic.Int32
	syncsLeft.Store(1 + rng.Int32N(8))
	machines[0].process.Load().onSync.Store(new(func() {
		if syncsLeft.Add(-1) == 0 {
			cut()
		}
	}))
	select {
	case <-machines[0].process.Load().life.Done():
	case <-time.After(syncWaitMax):
	}
	cut() // It returns when the disks are cloned.
	time.Sleep(between(rng, 0, 2*time.Second))
	for _, m := range machines {
		what += fmt.Sprintf("broker %d crashes and keeps %v of its unsynced data", m.id, keep)
		if keep < 1 {
			m.boots++
		}
		if chance(rng, 35) {
			what += ", but not its index"
			if err := m.disk.RemoveAll(dataDir + "/index"); err != nil {
				s.t.Error(err)
			}
		}
		what += "; "
	}
	s.start(rng, machines)
	return what
}
