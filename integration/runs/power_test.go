package runs

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/log/vfs"
)

const (
	cutsMin = 4
	// The power fails at one of the next syncsMax syncs, which is in the middle of some operation.
	syncsMax = 20
)

var underPowerCuts = scenario{cutsPower: true}

// All brokers lose their power at once, so no replica has what another has failed to sync.
func TestRunsUnderPowerCuts(t *testing.T) { underPowerCuts.test(t) }

func playPowerCuts(t *testing.T, seed uint64, brokers int) map[string]int {
	s, rng := &site{t: t}, rand.New(rand.NewPCG(seed, 1))
	o := runload.Options{Seed: seed, HasFaults: true}
	for range brokers {
		m := &machine{disk: vfs.NewCrash(seed), kafka: freeAddr(t), http: freeAddr(t), peer: freeAddr(t)}
		s.machines, o.KafkaAddrs, o.HTTPAddrs = append(s.machines, m), append(o.KafkaAddrs, m.kafka),
			append(o.HTTPAddrs, m.http)
	}
	t.Cleanup(s.close)
	s.boot()
	q := runload.New(t, o)
	q.Start()
	defer q.Stop()
	for i, end := 0, time.Now().Add(*faultSpan); i < cutsMin || time.Now().Before(end); i++ {
		q.AwaitProgress()
		s.cut(1+rng.Int32N(syncsMax), []float64{0, 0.5}[i%2])
		s.boot()
		q.Note("power cut")
	}
	q.AwaitCases()
	q.Settle()
	return q.Effects()
}

func freeAddr(t *testing.T) string {
	addr, err := harness.FreeAddr()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// site runs its servers in this process, on disks that lose what is not synced.
type site struct {
	t        *testing.T
	machines []*machine
	boots    int
	supply   *supply
}

type machine struct {
	disk              *vfs.Crash
	kafka, http, peer string
	server            *server.Server
}

// supply is the power of one boot. Without it, the servers run on unheard until they are closed.
type supply struct {
	isOff  atomic.Bool
	onSync atomic.Pointer[func()]
}

func (s *site) boot() {
	s.boots++
	power := &supply{}
	s.supply = power
	var peers []string
	for i, m := range s.machines {
		peers = append(peers, fmt.Sprint(i+1, "@", m.peer))
	}
	var starts sync.WaitGroup
	for i, m := range s.machines {
		m.disk.OnSync = func(string, int) {
			if f := power.onSync.Load(); f != nil {
				(*f)()
			}
		}
		o := server.Options{
			Config: config.Default(), BootID: fmt.Sprint("boot", s.boots), FS: m.disk,
			KafkaListener: s.listen(m.kafka), HTTPListener: s.listen(m.http),
			OnFailure: func(err error) {
				if !power.isOff.Load() {
					s.t.Errorf("broker %d has failed: %v", i+1, err)
				}
			},
		}
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		o.Config.Register(flags)
		if err := flags.Parse(append([]string{"--data-dir=/data", "--journal-size=64MiB"}, serverFlags...)); err != nil {
			s.t.Fatal(err)
		}
		if len(s.machines) > 1 {
			o.Config.NodeID, o.Config.Cluster.Peers = int64(i+1), strings.Join(peers, ",")
			o.PeerListener = s.listen(m.peer)
		}
		starts.Go(func() {
			var err error
			m.server, err = server.Start(s.t.Context(), o)
			if err != nil {
				s.t.Errorf("start broker %d: %v", i+1, err)
			}
		})
	}
	starts.Wait()
	if s.t.Failed() {
		s.t.FailNow()
	}
}

// cut keeps a share of the unsynced data.
func (s *site) cut(syncs int32, keep float64) {
	power, done := s.supply, make(chan struct{})
	var left atomic.Int32
	left.Store(syncs)
	power.onSync.Store(new(func() {
		if left.Add(-1) != 0 {
			return
		}
		power.isOff.Store(true) // Nothing that the clones lack may be acknowledged.
		for _, m := range s.machines {
			m.disk = m.disk.CrashClone(keep, nil)
		}
		close(done)
	}))
	select {
	case <-done:
	case <-time.After(patience):
		s.t.Fatal("the servers do not sync")
	}
	s.close()
}

func (s *site) close() {
	s.supply.isOff.Store(true)
	var all sync.WaitGroup
	for _, m := range s.machines {
		if old := m.server; old != nil {
			m.server = nil
			all.Go(func() { _ = old.Close() }) // Its disk is discarded.
		}
	}
	all.Wait()
}

func (s *site) listen(addr string) net.Listener {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		s.t.Fatal(err)
	}
	return poweredListener{l, s.supply}
}

type poweredListener struct {
	net.Listener
	power *supply
}

func (l poweredListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return poweredConn{conn, l.power}, nil
}

type poweredConn struct {
	net.Conn
	power *supply
}

// breaks resets the connection, because kgo does not retry after an orderly close of a new one.
func (c poweredConn) breaks() bool {
	if !c.power.isOff.Load() {
		return false
	}
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // It may be closed already.
	}
	c.Conn.Close()
	return true
}

func (c poweredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.breaks() {
		return 0, net.ErrClosed
	}
	return n, err
}

func (c poweredConn) Write(p []byte) (int, error) {
	if c.breaks() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}
