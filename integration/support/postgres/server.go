package postgres

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// PasswordUser is the only user that needs a password. A test has to create it.
const PasswordUser = "forwarder"

// Server has the superuser postgres and the database shop. It keeps its data and its address across
// restarts. Only the test's goroutine may call its methods.
type Server struct {
	Bin        string // the directory of the programs
	Host, Port string

	tb      testing.TB
	dir     string
	flags   []string
	process *harness.Process // nil while it is down
}

// Start starts Debian's server with further flags, and stops it when the test ends.
func Start(tb testing.TB, flags ...string) *Server {
	tb.Helper()
	servers, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(servers) == 0 {
		harness.Missing(tb, "PostgreSQL is not installed (Debian: apt-get install postgresql)")
	}
	return prepare(tb, filepath.Dir(slices.Max(servers)), flags).create()
}

// StartNewest is like Start, for the newest PostgreSQL. Debian's server is not on the PATH.
func StartNewest(tb testing.TB, flags ...string) *Server {
	tb.Helper()
	server, err := exec.LookPath("postgres")
	if err != nil {
		harness.Missing(tb, "the newest PostgreSQL is missing; run PATH=$(.ci/postgres):$PATH")
	}
	return prepare(tb, filepath.Dir(server), flags).create()
}

// prepare gives a server its address and an empty directory.
func prepare(tb testing.TB, bin string, flags []string) *Server {
	tb.Helper()
	s := &Server{tb: tb, Bin: bin, flags: flags}
	s.Host, s.Port = s.freeAddr()
	var err error
	s.dir, err = os.MkdirTemp("", "postgres") //nolint:usetesting // another user cannot enter TempDir
	s.must(err)
	tb.Cleanup(func() { s.must(os.RemoveAll(s.dir)) })
	s.giveAway(s.dir)
	return s
}

func (s *Server) create() *Server {
	s.tb.Helper()
	s.must(run(asUser(s.Bin+"/initdb", "-D", s.dir, "--username=postgres", "--auth=trust",
		"--no-sync", "--encoding=UTF8")...))
	s.write("pg_hba.conf", "host all "+PasswordUser+" samehost scram-sha-256\n"+trustRule)
	s.tb.Cleanup(s.stop)
	s.Up()
	s.must(run(s.Bin+"/createdb", "-h", s.Host, "-p", s.Port, "-U", "postgres", "shop"))
	return s
}

const trustRule = "host all,replication all samehost trust\n"

func (s *Server) freeAddr() (host, port string) {
	s.tb.Helper()
	addr, err := harness.FreeAddr()
	s.must(err)
	host, port, err = net.SplitHostPort(addr)
	s.must(err)
	return host, port
}

// asUser runs a command as the owner of the data. PostgreSQL refuses to run as root.
func asUser(command ...string) []string {
	if os.Geteuid() != 0 {
		return command
	}
	return append([]string{
		"setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=keep",
	}, command...)
}

func (s *Server) giveAway(path string) {
	s.tb.Helper()
	if os.Geteuid() == 0 {
		s.must(run("chown", "nobody", path))
	}
}

// write puts a file into the data directory, and returns its path.
func (s *Server) write(name, text string) string {
	s.tb.Helper()
	path := filepath.Join(s.dir, name)
	s.must(os.WriteFile(path, []byte(text), 0o600))
	s.giveAway(path)
	return path
}

// Addr returns the server's host and port.
func (s *Server) Addr() string { return net.JoinHostPort(s.Host, s.Port) }

// URL returns the URL of the database shop for USER or USER:PASSWORD.
func (s *Server) URL(user string) string {
	return "postgres://" + user + "@" + s.Addr() + "/shop"
}

// Up starts the server, which must be down, and waits until it accepts connections.
func (s *Server) Up() {
	s.tb.Helper()
	// The time zone is not UTC, so that a time that loses its offset is wrong by hours.
	command := append(asUser(s.Bin+"/postgres", "-D", s.dir, "-h", s.Host, "-p", s.Port, "-k", "",
		"--timezone=Asia/Kolkata"), s.flags...)
	var err error
	s.process, err = harness.Launch{Binary: command[0], Args: command[1:]}.Spawn()
	s.must(err)
	s.must(harness.Eventually(testenv.Patience, func() error {
		select {
		case <-s.process.Exited():
			s.tb.Fatalf("PostgreSQL has exited:\n%s", s.process.Logs())
		default:
		}
		return run(s.Bin+"/pg_isready", "-h", s.Host, "-p", s.Port, "-U", "postgres")
	}))
}

// Kill ends the server and all its sessions with SIGKILL.
func (s *Server) Kill() {
	s.tb.Helper()
	// Each child has a process group of its own. A stopped server starts and reaps none.
	pid := s.process.Pid()
	s.must(s.process.Freeze())
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", pid))
	s.must(err)
	for text := range strings.FieldsSeq(string(children)) {
		child, err := strconv.Atoi(text)
		s.must(err)
		s.must(syscall.Kill(child, syscall.SIGKILL))
		s.awaitZombie(child) // The next server would refuse shared memory that is in use.
	}
	s.process.Kill()
	s.process = nil
}

func (s *Server) awaitZombie(pid int) {
	s.tb.Helper()
	s.must(harness.Eventually(testenv.Patience, func() error {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err == nil && !strings.Contains(string(stat), ") Z ") {
			return fmt.Errorf("process %d still runs", pid)
		}
		return err
	}))
}

// stop lets the server end by itself, because after SIGKILL it leaves its shared memory behind.
func (s *Server) stop() {
	if s.process == nil {
		s.Up()
	}
	_ = syscall.Kill(s.process.Pid(), syscall.SIGQUIT) // It may have exited.
	select {
	case <-s.process.Exited():
	case <-time.After(testenv.Patience):
		s.process.Kill()
	}
	if s.tb.Failed() {
		s.tb.Logf("PostgreSQL:\n%s", s.process.Logs())
	}
}

func (s *Server) must(err error) {
	s.tb.Helper()
	if err != nil {
		s.tb.Fatal(err)
	}
}

func run(command ...string) error {
	cmd := exec.Command(command[0], command[1:]...)
	// PostgreSQL's user may not enter the working directory.
	cmd.Dir = "/"
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")} // This hides the user's PG variables.
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", command, err, out)
	}
	return nil
}
