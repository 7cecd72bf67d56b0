package audit

import (
	"net/netip"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

func openObserved(t *testing.T, o Options) (*Log, *observer.ObservedLogs) {
	t.Helper()
	core, lines := observer.New(zap.InfoLevel)
	o.Logger = zap.New(core)
	l, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l, lines
}

// eventsIn returns the number of events for which the lines stand.
func eventsIn(lines *observer.ObservedLogs) (n int64) {
	for _, line := range lines.All() {
		times, _ := line.ContextMap()["times"].(int64)
		n += max(times, 1)
	}
	return n
}

func TestLoginsAndReadsAreOffByDefault(t *testing.T) {
	l, lines := openObserved(t, Options{})
	l.Login(alice, "PLAIN")
	l.Read(alice, acl.OfTopic("t"))
	l.Close()
	if lines.Len() != 0 {
		t.Errorf("got %v", lines.All())
	}
}

func TestRepeatedLoginsTakeTwoLinesInEachPeriod(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := clock.NewManual(time.Unix(1, 0))
		l, lines := openObserved(t, Options{Access: true, Clock: now})
		for period := 1; period <= 2; period++ {
			for i := range 1000 {
				c := alice
				c.ClientID, c.API = strconv.Itoa(i), strconv.Itoa(i)
				l.Login(c, "PLAIN")
			}
			now.Advance(accessPeriod)
			synctest.Wait()
			if lines.Len() != 2*period || eventsIn(lines) != int64(1000*period) {
				t.Fatalf("after period %d: %v", period, lines.All())
			}
		}
	})
}

func TestAFloodHidesNoOtherUser(t *testing.T) {
	l, lines := openObserved(t, Options{Access: true})
	const flood = 10 * userAccessesMax
	for i := range flood {
		c := alice
		c.Addr = netip.AddrFrom4([4]byte{127, 0, byte(i >> 8), byte(i)})
		l.Login(c, "PLAIN")
	}
	l.Login(Client{Principal: "User:bob"}, "SSL")
	l.Read(alice, acl.OfTopic("salaries"))
	for _, f := range []zapcore.Field{zap.String("principal", "User:bob"), zap.String("resource", "Topic:salaries")} {
		if lines.FilterField(f).Len() != 1 {
			t.Errorf("no line has %s", f.String)
		}
	}
	l.Close()
	rest := lines.FilterField(zap.String("verdict", "omitted")).FilterField(zap.String("principal", alice.Principal))
	if lines.Len() != userAccessesMax+3 || eventsIn(lines) != flood+2 || rest.Len() != 1 {
		t.Errorf("%d lines stand for %d events, and %d for omitted ones", lines.Len(), eventsIn(lines), rest.Len())
	}
}

func TestManyUsersTakeBoundedMemory(t *testing.T) {
	l, lines := openObserved(t, Options{Access: true})
	const users = accessesMax + 10
	for i := range users {
		l.Login(Client{Principal: "User:" + strconv.Itoa(i)}, "SSL")
	}
	if kept := len(l.accesses.take(0).repeats); kept != 10 || lines.Len() != users {
		t.Errorf("%d accesses are kept, and %d of %d users have a line", kept, lines.Len(), users)
	}
}

func TestNoReadHidesBehindOthers(t *testing.T) {
	l, lines := openObserved(t, Options{Access: true})
	for i := range userAccessesMax {
		l.Read(alice, acl.OfTopic(strconv.Itoa(i)))
	}
	l.Read(alice, acl.OfTopic("salaries"))
	if lines.FilterField(zap.String("resource", "Topic:salaries")).Len() != 1 {
		t.Error("the read has no line")
	}
}
