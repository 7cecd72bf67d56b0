package audit

import (
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

var alice = Client{
	Principal: "User:alice", Addr: netip.MustParseAddr("::ffff:127.0.0.1"), Listener: "apps", ClientID: "a\nb",
	API: "DeleteTopics",
}

func change(l *Log) { l.Change(alice, acl.Delete, acl.OfTopic("t"), "super user", "delete topic") }

func TestFileIsReopenedAfterRotation(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	core, logged := observer.New(zap.InfoLevel)
	l, err := Open(Options{Path: path, Broker: 2, Logger: zap.New(core), Clock: clock.NewManual(time.Unix(1, 0))})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	const want = `{"time":"1970-01-01T00:00:01Z","broker":2,"listener":"apps","principal":"User:alice",` +
		`"address":"127.0.0.1","client":"a\\nb","api":"DeleteTopics","operation":"Delete","resource":"Topic:t",` +
		`"verdict":"allowed","rule":"super user","detail":"delete topic"}` + "\n"
	for range 2 {
		change(l)
		if got, _ := os.ReadFile(path); string(got) != want {
			t.Fatalf("the file has %s, want %s", got, want)
		}
		if err := os.Rename(path, path+".1"); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	change(l)
	if logged.FilterFieldKey("error").FilterFieldKey("detail").Len() != 1 {
		t.Errorf("a line that cannot be written to the file must reach the server's log: %v", logged.All())
	}
	if _, err := Open(Options{Path: path}); err == nil || !strings.Contains(err.Error(), "--audit-log") {
		t.Errorf("opening a directory: %v", err)
	}
}

func TestLinesForAHungPipeGoToTheLogger(t *testing.T) {
	testenv.Slow(t)
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	core, logged := observer.New(zap.InfoLevel)
	l, err := Open(Options{Path: path, Logger: zap.New(core)})
	if err != nil {
		t.Fatal(err)
	}
	changes := 0
	for ; logged.Len() < 3; changes++ {
		change(l)
	}
	l.Close()
	text, err := io.ReadAll(reader)
	if piped := strings.Count(string(text), "\n"); err != nil || piped+logged.Len() != changes {
		t.Errorf("of %d changes, the pipe has %d (%v), and the logger %d", changes, piped, err, logged.Len())
	}
}

func TestFloodHidesNoChangeOrDenial(t *testing.T) {
	core, logged := observer.New(zap.ErrorLevel) // The log level must not apply.
	l, _ := Open(Options{Logger: zap.New(core), Clock: clock.NewManual(time.Unix(1, 0))})
	for i := range 2000 {
		l.LoginFailed(Client{ClientID: fmt.Sprint(i)}, "wrong password")
		change(l)
	}
	for range 10 {
		l.Denial(alice, Denied, acl.Read, acl.OfTopic("t"), "no ACL matches")
	}
	l.Close()
	with := func(verdict string) *observer.ObservedLogs { return logged.FilterField(zap.String("verdict", verdict)) }
	if n := with("allowed").Len(); n != 2000 {
		t.Errorf("%d of 2000 changes were logged", n)
	}
	if n := with("login_failed").Len(); n == 0 || n > 100 || with("omitted").Len() != 1 {
		t.Errorf("%d lines for failed logins, and %d that count the rest", n, with("omitted").Len())
	}
	if lines := with("denied").All(); len(lines) != 2 || lines[1].ContextMap()["times"] != int64(9) {
		t.Errorf("want one denial and one summary, got %v", lines)
	}
}
