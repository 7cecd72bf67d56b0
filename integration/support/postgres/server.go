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
// restarts. Only the test's goroutine may call Up and Kill.
type Server struct {
	Bin        string // the directory of the programs
	Host, Port string

	tb      testing.TB
	command []string
	process *harness.Process // nil while it is down
}

// Start starts a server with further flags, and stops it when the test ends.
func Start(tb testing.TB, flags ...string) *Server {
	tb.Helper()
	servers, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(servers) == 0 {
		harness.Missing(tb, "PostgreSQL is not installed (Debian: apt-get install postgresql)")
	}
	s := &Server{tb: tb, Bin: filepath.Dir(slices.Max(servers))}
	addr, err := harness.FreeAddr()
	s.must(err)
	s.Host, s.Port, err = net.SplitHostPort(addr)
	s.must(err)

	dir, err := os.MkdirTemp("", "postgres") //nolint:usetesting // another user cannot enter TempDir
	s.must(err)
	tb.Cleanup(func() { s.must(os.RemoveAll(dir)) })
	var asUser []string
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root.
		s.must(run("chown", "nobody", dir))
		asUser = []string{"setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--pdeathsig=keep"}
	}
	s.must(run(append(asUser, s.Bin+"/initdb", "-D", dir, "--username=postgres", "--auth=trust",
		"--no-sync", "--encoding=UTF8")...))
	rules := "host all " + PasswordUser + " samehost scram-sha-256\nhost all,replication all samehost trust\n"
	s.must(os.WriteFile(filepath.Join(dir, "pg_hba.conf"), []byte(rules), 0o600))
	// The time zone is not UTC, so that a time that loses its offset is wrong by hours.
	s.command = slices.Concat(asUser, []string{
		s.Bin + "/postgres", "-D", dir, "-h", s.Host, "-p", s.Port, "-k", "", "--timezone=Asia/Kolkata",
	}, flags)
	tb.Cleanup(s.stop)
	s.Up()
	s.must(run(s.Bin+"/createdb", "-h", s.Host, "-p", s.Port, "-U", "postgres", "shop"))
	return s
}

// URL returns the URL of the database shop for USER or USER:PASSWORD.
func (s *Server) URL(user string) string {
	return "postgres://" + user + "@" + net.JoinHostPort(s.Host, s.Port) + "/shop"
}

// Up starts the server, which must be down, and waits until it accepts connections.
func (s *Server) Up() {
	s.tb.Helper()
	var err error
	s.process, err = harness.Launch{Binary: s.command[0], Args: s.command[1:]}.Spawn()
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
