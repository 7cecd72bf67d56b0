package harness

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// logTail is the number of bytes of server output that a failed test prints for each run.
const logTail = 8 << 10

// Options configures a test server. The zero value is valid.
type Options struct {
	// IsDev gives the server a clock that a test can advance. It keeps no data.
	IsDev   bool
	DataDir string   // default: a temporary directory of the test
	Args    []string // more flags of `chronos serve`
	// FilesMax is the server's file descriptor limit. By default it inherits the test's limit.
	FilesMax int
}

// Server is a chronos server that belongs to one test. It keeps its data directory and addresses
// across restarts. Only the test's goroutine may call its methods, except for Addr and HTTPAddr.
type Server struct {
	tb        testing.TB
	launch    Launch
	process   *Process // nil while it is down
	addr      string
	dataDir   string
	previous  []string // logs of the runs before this one
	isPaused  bool
	listeners map[string]string // addresses by name; see ListenerAddr
	prepared  time.Time
}

// Start starts a server and stops it when the test ends. A failing test prints the end of the
// server's logs, and one that has hung also its goroutines.
func Start(tb testing.TB, o Options) *Server {
	tb.Helper()
	s := Prepare(tb, o)
	s.Up()
	return s
}

// Prepare is like Start, but does not start the process.
func Prepare(tb testing.TB, o Options) *Server {
	tb.Helper()
	if o.DataDir == "" {
		o.DataDir = tb.TempDir()
	}
	launch, addr, err := ServeLaunch(o.DataDir, o.Args...)
	if err != nil {
		tb.Fatalf("prepare a server: %v", err)
	}
	if o.IsDev {
		i := slices.Index(launch.Args, "--data-dir")
		launch.Args = slices.Replace(launch.Args, i, i+2, "--dev")
	}
	if o.FilesMax > 0 {
		shell := fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, o.FilesMax)
		launch.Args = append([]string{"-c", shell, launch.Binary}, launch.Args...)
		launch.Binary = "/bin/sh"
	}
	s := &Server{tb: tb, launch: launch, addr: addr, dataDir: o.DataDir, prepared: time.Now()}
	tb.Cleanup(s.cleanup)
	return s
}

// ServeLaunch returns the launch of `chronos serve` on free loopback ports and the Kafka address
// that it will listen on. It also builds the binary where that is needed.
func ServeLaunch(dataDir string, args ...string) (Launch, string, error) {
	binary, err := Binary()
	if err != nil {
		return Launch{}, "", err
	}
	kafka, err := FreeAddr()
	if err != nil {
		return Launch{}, "", err
	}
	web, err := FreeAddr()
	if err != nil {
		return Launch{}, "", err
	}
	all := []string{"serve", "--data-dir", dataDir, "--kafka-addr", kafka, "--http-addr", web}
	return Launch{Binary: binary, Args: append(all, args...), HTTPAddr: web}, kafka, nil
}

// Addr returns the Kafka address.
func (s *Server) Addr() string { return s.addr }

// ListenerAddr returns the address for a further listener, and reserves it on first use.
func (s *Server) ListenerAddr(name string) string {
	s.tb.Helper()
	if s.listeners == nil {
		s.listeners = map[string]string{}
	}
	if s.listeners[name] == "" {
		s.listeners[name] = mustFreeAddr(s.tb)
	}
	return s.listeners[name]
}

var listenerPlaceholder = regexp.MustCompile(`://\{\w+\}`)

// AddArgs adds flags for the following starts. They override earlier flags of the same name. In a
// listener such as apps=ssl://{apps}, the name in braces is replaced by its ListenerAddr.
func (s *Server) AddArgs(args ...string) {
	s.tb.Helper()
	expand := func(found string) string { return "://" + s.ListenerAddr(strings.Trim(found, ":/{}")) }
	for _, arg := range args {
		s.launch.Args = append(s.launch.Args, listenerPlaceholder.ReplaceAllStringFunc(arg, expand))
	}
}

// AddEnv adds NAME=VALUE pairs to the environment of the following starts.
func (s *Server) AddEnv(pairs ...string) { s.launch.Env = append(s.launch.Env, pairs...) }

// UseBinary sets the program for the following starts. Any other than Binary is an earlier release.
func (s *Server) UseBinary(path string) {
	current, _ := Binary() // Prepare has reported any error.
	s.launch.Binary, s.launch.isReleased = path, path != current
}

// HTTPAddr returns the address of /health and /metrics.
func (s *Server) HTTPAddr() string { return s.launch.HTTPAddr }

// DataDir returns the data directory.
func (s *Server) DataDir() string { return s.dataDir }

// Process returns the running process, nil while the server is down.
func (s *Server) Process() *Process { return s.process }

// Up starts the server, which must be down, on its data and addresses.
func (s *Server) Up() {
	s.tb.Helper()
	s.Spawn()
	s.AwaitUp()
}

// AwaitUp waits until a server started by Spawn is ready.
func (s *Server) AwaitUp() {
	s.tb.Helper()
	if err := s.process.AwaitReady(); err != nil {
		s.tb.Fatalf("start the server: %v", err)
	}
}

// TryUp is like Up, but returns an error with the server's logs if it fails to start. The server is
// then down.
func (s *Server) TryUp() error {
	s.tb.Helper()
	s.Spawn()
	err := s.process.AwaitReady()
	if err != nil {
		s.down()
	}
	return err
}

// Spawn starts the server's process without waiting for it to become ready.
func (s *Server) Spawn() {
	s.tb.Helper()
	if s.process != nil {
		s.tb.Fatal("the server is up already")
	}
	p, err := s.launch.Spawn()
	if err != nil {
		s.tb.Fatalf("start the server: %v", err)
	}
	s.process = p
	processes.Store(s.addr, p)
}

// Kill ends the server with SIGKILL.
func (s *Server) Kill() {
	s.tb.Helper()
	s.mustBeUp()
	s.process.Kill()
	s.down()
}

// Stop ends the server with SIGTERM; it must drain and exit with code 0.
func (s *Server) Stop() {
	s.tb.Helper()
	s.mustBeUp()
	err := s.process.Stop()
	s.down()
	if err != nil {
		s.tb.Fatalf("stop the server: %v", err)
	}
}

// Pause freezes the server with SIGSTOP. Its connections stay open, and the kernel still accepts
// bytes. Pause waits until all threads have stopped, because on a busy machine they keep responding
// for some milliseconds after the signal.
func (s *Server) Pause() {
	s.tb.Helper()
	s.mustBeUp()
	s.isPaused = true
	if err := s.process.Freeze(); err != nil {
		s.tb.Fatalf("freeze the server: %v", err)
	}
}

// Resume continues a paused server.
func (s *Server) Resume() {
	s.tb.Helper()
	s.signal(syscall.SIGCONT)
	s.isPaused = false
}

func (s *Server) signal(signal syscall.Signal) {
	s.tb.Helper()
	s.mustBeUp()
	if err := s.process.cmd.Process.Signal(signal); err != nil {
		s.tb.Fatalf("send %q to the server: %v", signal, err)
	}
}

// Wipe deletes the data directory of a stopped server.
func (s *Server) Wipe() {
	s.tb.Helper()
	if s.process != nil {
		s.tb.Fatal("the server is up")
	}
	if err := os.RemoveAll(s.dataDir); err != nil {
		s.tb.Fatal(err)
	}
}

// AwaitExit waits for the server to exit on its own, and returns the exit code and the time at
// which the exit was observed. It fails the test on a timeout.
func (s *Server) AwaitExit(within time.Duration) (code int, at time.Time) {
	s.tb.Helper()
	if s.process == nil {
		s.tb.Fatal("the server is down")
	}
	select {
	case <-s.process.Exited():
		at = time.Now()
	case <-time.After(within):
		s.tb.Fatalf("the server still runs after %s\n%s", within, s.process.Logs())
	}
	code = s.process.ExitCode()
	s.down()
	return code, at
}

// Restart kills the server and starts it again on the same data and addresses.
func (s *Server) Restart() {
	s.tb.Helper()
	s.Kill()
	s.Up()
}

// Metrics scrapes /metrics.
func (s *Server) Metrics() Metrics {
	s.tb.Helper()
	m, err := s.launch.Scrape()
	if err != nil {
		s.tb.Fatalf("scrape the server: %v", err)
	}
	return m
}

// Health requests /health once and returns the status code and body.
func (s *Server) Health() (int, string) {
	s.tb.Helper()
	client := s.launch.client(testenv.Patience)
	defer client.CloseIdleConnections()
	code, body, err := get(client, "http://"+s.launch.HTTPAddr+"/health")
	if err != nil {
		s.tb.Fatalf("request /health: %v", err)
	}
	return code, body
}

// Logs returns the end of the output of the run in progress, or of the last one.
func (s *Server) Logs() string {
	if s.process != nil {
		return s.process.Logs()
	}
	if len(s.previous) == 0 {
		return ""
	}
	return s.previous[len(s.previous)-1]
}

func (s *Server) mustBeUp() {
	s.tb.Helper()
	if s.process == nil {
		s.tb.Fatal("the server is down")
	}
	select {
	case <-s.process.Exited():
		s.tb.Fatalf("the server exited by itself\n%s", s.process.Logs())
	default:
	}
}

func (s *Server) down() {
	s.previous = append(s.previous, s.process.Logs())
	s.process, s.isPaused = nil, false
}

func (s *Server) cleanup() {
	defer processes.Delete(s.addr)
	var goroutines string
	if s.process != nil {
		if HasHung(s.tb, s.prepared) {
			goroutines = s.process.Quit()
		}
		s.process.Kill()
		s.down()
	}
	if !s.tb.Failed() {
		return
	}
	for i, text := range s.previous {
		if over := len(text) - logTail; over > 0 {
			text = "…" + text[over:]
		}
		if i == len(s.previous)-1 {
			text += goroutines
		}
		s.tb.Logf("server %s, run %d of %d:\n%s", s.addr, i+1, len(s.previous), text)
	}
}
