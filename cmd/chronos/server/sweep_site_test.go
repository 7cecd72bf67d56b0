package server_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

const (
	// sweptDir is the data directory of server 1, which has the accidents and answers the questions.
	sweptDir = "/data1"
	// storeDir has the objects of the store while no server runs, so that they are swept like files.
	storeDir = "/store"
	// patience is the simulated time that a start, a request or a repair may take.
	patience = 45 * time.Second

	kafkaPorts, httpPorts, peerPorts = 1000, 2000, 3000
)

// site runs complete servers in a synctest bubble. Their disks, their store and their network are in memory.
type site struct {
	t       *testing.T
	servers int
	disk    *vfs.Crash
	isBusy  atomic.Bool // sends appends to shared files
	// acceptsLoss gives server 1 the flag --accept-loss.
	acceptsLoss bool

	// These fields belong to one run.
	store     *tiertest.Store
	listeners sync.Map // of *pipeListener, by address
	brokers   sync.Map // of *cluster.Broker, by peer address
	first     atomic.Pointer[server.Server]
	refusal   atomic.Pointer[error] // why server 1 has not started, or has exited
	logs      *observer.ObservedLogs
	cancel    context.CancelFunc
	running   sync.WaitGroup
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	<-time.NewTimer(d).C
	synctest.Wait()
}

// bubbleClock is the real clock without the machine's uptime, which synctest does not simulate.
type bubbleClock struct{ clock.Clock }

func (bubbleClock) Elapsed() time.Duration { return time.Since(time.Unix(0, 0)) }

func (c bubbleClock) Read() (time.Time, time.Duration) { return time.Now(), c.Elapsed() }

// start returns when each server has started or has given up.
func (s *site) start() {
	s.store = &tiertest.Store{}
	s.eachFile(s.disk, storeDir, func(name string, data []byte) { s.store.Poke(name[len(storeDir)+1:], data) })
	s.first.Store(nil)
	s.refusal.Store(nil)
	ctx, cancel := context.WithCancel(s.t.Context())
	s.cancel = cancel
	var starting sync.WaitGroup
	for id := 1; id <= s.servers; id++ {
		o := s.options(id)
		starting.Add(1)
		s.running.Go(func() { s.serve(ctx, o, starting.Done) })
	}
	starting.Wait()
}

// serve runs a server until it fails or ctx ends.
func (s *site) serve(ctx context.Context, o server.Options, onStarted func()) {
	ctx, exit := context.WithCancel(ctx)
	defer exit()
	o.OnFailure = func(err error) {
		if o.Config.NodeID == 1 {
			s.refusal.CompareAndSwap(nil, &err)
		} else {
			s.t.Errorf("broker %d: %v", o.Config.NodeID, err)
		}
		exit()
	}
	timeout := time.AfterFunc(patience, func() { o.OnFailure(errors.New("the start does not finish")) })
	one, err := server.Start(ctx, o)
	timeout.Stop()
	if err != nil {
		o.OnFailure(err)
		onStarted()
		return
	}
	if o.Config.NodeID == 1 {
		s.first.Store(one)
	}
	onStarted()
	<-ctx.Done()
	_ = one.Close() // The next start shows whether that has done harm.
}

func (s *site) options(id int) server.Options {
	o := server.Options{
		Config: config.Default(), Clock: bubbleClock{clock.Real()}, BootID: "boot", FS: s.disk,
		KafkaListener: s.listen(kafkaPorts + id), HTTPListener: s.listen(httpPorts + id),
	}
	c := &o.Config
	c.NodeID, c.DataDir, c.AutoCreateTopics = int64(id), fmt.Sprint("/data", id), false
	c.RetentionCheck, c.CompactionCheck, c.Groups.OffsetRetentionCheck = time.Second, time.Second, time.Second
	if s.servers > 1 {
		o.PeerListener = s.listen(peerPorts + id)
		c.Cluster.Peers = fmt.Sprintf("1=%s,2=%s,3=%s", addrOf(peerPorts+1), addrOf(peerPorts+2), addrOf(peerPorts+3))
	}
	if id == 1 {
		core, logs := observer.New(zap.WarnLevel)
		o.Logger, s.logs, c.Cluster.AcceptLoss = zap.New(core), logs, s.acceptsLoss
	}
	return o.Simulated(s, func(o *replication.Options) {
		s.brokers.Store(addrOf(peerPorts+id).String(), o.Broker)
		o.JournalBytes, o.DiskReserve, o.WheelSize, o.CompactionMapBytes = 2<<20, 1<<20, 512, 64<<10
		o.Sharing = log.SharingTuning{
			IsBusy: s.isBusy.Load, IsIdle: func() bool { return false }, PartBytesMin: 1000, FileBytes: 256 << 10,
		}
		o.Remote = tier.Config{
			Open: s.store.Open, DeleteDelay: time.Second,
			Sizes: tier.Sizes{ObjectBytes: 12 << 10, BlockBytes: 6 << 10, PageObjects: 2},
		}
	})
}

// stop shuts all servers down cleanly.
func (s *site) stop() {
	s.cancel()
	s.running.Wait()
	s.disk = s.image()
}

// image returns the files and objects that would remain if all servers were killed now.
func (s *site) image() *vfs.Crash {
	synctest.Wait()
	disk := s.disk.CrashClone(1, nil)
	s.check(disk.RemoveAll(storeDir))
	for _, key := range s.store.Keys("") {
		s.writeFile(disk, path.Join(storeDir, key), s.store.Peek(key))
	}
	return disk
}

// said returns the refusal, the errors and the warnings of server 1 in its latest run.
func (s *site) said() string {
	var text strings.Builder
	if err := s.refusal.Load(); err != nil {
		fmt.Fprintln(&text, "exit:", *err)
	}
	for _, line := range s.logs.All() {
		fmt.Fprintln(&text, line.Message, line.ContextMap())
	}
	return text.String()
}

// call sends "METHOD PATH BODY" to server 1, and decodes the response unless into is nil.
func (s *site) call(line string, into any) error { return s.callServer(1, line, into) }

func (s *site) callServer(id int, line string, into any) error {
	words := append(strings.SplitN(line, " ", 3), "")
	url := fmt.Sprint("http://", addrOf(httpPorts+id), words[1])
	r, err := http.NewRequest(words[0], url, strings.NewReader(words[2]))
	if err != nil {
		return err
	}
	r.Header.Set("Content-Type", "application/json")
	client := http.Client{Transport: &http.Transport{DialContext: s.dial, DisableKeepAlives: true}, Timeout: patience}
	response, err := client.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	switch {
	case response.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%w: %s", errNotFound, body)
	case response.StatusCode != http.StatusOK:
		return fmt.Errorf("%s: %s", response.Status, bytes.Join(bytes.Fields(body), []byte(" ")))
	case err != nil || into == nil:
		return err
	}
	return json.Unmarshal(body, into)
}

var errNotFound = errors.New("not found")

// Send implements cluster.Network.
func (s *site) Send(addr string, _ bool, parts [][]byte, written func()) {
	frame := bytes.Join(parts, nil)
	if written != nil {
		written()
	}
	if to, ok := s.brokers.Load(addr); ok {
		_ = to.(*cluster.Broker).Receive(frame) // A refused frame is lost.
	}
}

func addrOf(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

func (s *site) listen(port int) net.Listener {
	l := &pipeListener{addr: addrOf(port), conns: make(chan net.Conn)}
	l.open, l.close = context.WithCancel(context.Background())
	s.listeners.Store(l.addr.String(), l)
	return l
}

func (s *site) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	found, _ := s.listeners.Load(addr)
	l := found.(*pipeListener)
	near, far := net.Pipe()
	select {
	case l.conns <- localConn{far, l.addr}:
		return near, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type pipeListener struct {
	addr  net.Addr
	conns chan net.Conn
	open  context.Context
	close context.CancelFunc
}

func (l *pipeListener) Addr() net.Addr { return l.addr }

func (l *pipeListener) Close() error {
	l.close()
	return nil
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// localConn is a pipe from the server's own machine.
type localConn struct {
	net.Conn
	addr net.Addr
}

func (c localConn) LocalAddr() net.Addr  { return c.addr }
func (c localConn) RemoteAddr() net.Addr { return c.addr }
