package integration

import (
	"bytes"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// service is a server with the environment of the packaged unit. The test stands in for systemd.
type service struct {
	*harness.Process
	t      *testing.T
	addr   string
	socket *net.UnixConn
}

func unitSettings(t *testing.T, name, key string) (values []string) {
	t.Helper()
	unit, err := os.ReadFile("../packaging/" + name + ".service")
	noError(t, err)
	for _, m := range regexp.MustCompile(`(?m)^`+key+`=(.*)$`).FindAllStringSubmatch(string(unit), -1) {
		values = append(values, m[1])
	}
	return values
}

func startService(t *testing.T, args ...string) service {
	t.Helper()
	dir, err := os.MkdirTemp("", "notify") //nolint:usetesting // The path of a socket must be short.
	noError(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	name := filepath.Join(dir, "socket")
	socket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: name, Net: "unixgram"})
	noError(t, err)
	t.Cleanup(func() { _ = socket.Close() })
	launch, addr, err := harness.ServeLaunch(t.TempDir(), args...)
	noError(t, err)
	launch.Env = append(unitSettings(t, "chronosdb", "Environment"), "NOTIFY_SOCKET="+name)
	// Like LimitCORE in the unit, the shell keeps a crash from writing a core file.
	launch.Binary, launch.Args = "sh", append([]string{"-c", `ulimit -c 0; exec "$0" "$@"`, launch.Binary}, launch.Args...)
	p, err := launch.Spawn()
	noError(t, err)
	t.Cleanup(p.Kill)
	return service{p, t, addr, socket}
}

func (s service) wantReady(status string) {
	s.t.Helper()
	message := make([]byte, 4096)
	noError(s.t, s.socket.SetReadDeadline(time.Now().Add(testenv.Patience)))
	n, err := s.socket.Read(message)
	if text := string(message[:n]); err != nil || !strings.HasPrefix(text, "READY=1\nSTATUS="+status) {
		s.t.Fatalf("systemd gets %q: %v\n%s", text, err, s.Logs())
	}
}

func TestSystemdLearnsWhenTheServerAcceptsClients(t *testing.T) {
	harness.Parallel(t)
	s := startService(t)
	s.wantReady("serving")
	_, err := harness.Metadata(s.addr)
	noError(t, err)

	// The Go runtime ends a crash with code 2 by default, after which the unit does not restart.
	noError(t, syscall.Kill(s.Pid(), syscall.SIGQUIT))
	<-s.Exited()
	if s.ExitCode() >= 0 {
		t.Errorf("a crash ends with the code %d, and not with a signal", s.ExitCode())
	}
}

// A script that starts one broker after the other must not wait for a quorum.
func TestSystemdDoesNotWaitForTheOtherBrokers(t *testing.T) {
	harness.Parallel(t)
	c := harness.PrepareCluster(t, []string{t.TempDir(), t.TempDir(), t.TempDir()})
	startService(t, harness.BrokerArgs(1, c.PeerAddrs[0], "--peers", c.Peers())...).wantReady("starting")
}

func TestTheTimersBackupsAreChecked(t *testing.T) {
	harness.Parallel(t)
	s, location := harness.Start(t, harness.Options{}), t.TempDir()
	noError(t, newClient(t, s.Addr(), kgo.AllowAutoTopicCreation()).
		ProduceSync(testContext(t), &kgo.Record{Topic: "orders"}).FirstErr())
	line := strings.Replace(unitSettings(t, "chronosdb-backup", "ExecStart")[0], "/usr/bin/chronos", `"$0"`, 1)
	backUp := func() {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", line, mustBinary(t))
		cmd.Env = append(os.Environ(), "BACKUP_LOCATION="+location, "CHRONOS_BOOTSTRAP="+s.Addr(),
			"BACKUP_CREATE_FLAGS=--check-within 1s", "BACKUP_PRUNE_FLAGS=--keep-for 7d")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	backUp()
	chunks, err := filepath.Glob(filepath.Join(location, "chunks", "*", "*"))
	noError(t, err)
	intact, err := os.ReadFile(chunks[0])
	noError(t, err)
	noError(t, os.WriteFile(chunks[0], make([]byte, len(intact)), 0o600))
	noError(t, harness.Eventually(testenv.Patience, func() error {
		backUp()
		if now, _ := os.ReadFile(chunks[0]); !bytes.Equal(now, intact) {
			return errors.New("the corrupt chunk is still there")
		}
		return nil
	}))
	inspectFiles(t, true, "backup", "verify", location)
}
