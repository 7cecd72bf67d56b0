package server

import (
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestASingleNodeReportsAHungDisk(t *testing.T) {
	c := config.Default()
	c.DataDir, c.KafkaAddr, c.HTTPAddr, c.JournalBytes = t.TempDir(), "127.0.0.1:0", "127.0.0.1:0", 16<<20
	manual := clock.NewManual(time.Now())
	s := newServer(Options{Config: c, Clock: manual})
	s.clock = manual
	t.Cleanup(func() {
		if err := s.close(); err != nil {
			t.Error(err)
		}
	})
	if err := errors.Join(s.openAccess(), s.openWeb(), s.openStorage(t.Context())); err != nil {
		t.Fatal(err)
	}
	s.openShares()
	if err := s.openFrontend(); err != nil {
		t.Fatal(err)
	}
	get := func(path string) (int, string) {
		response, err := http.Get("http://" + s.web.Addr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		body, err := io.ReadAll(response.Body)
		if err != nil {
			t.Fatal(err)
		}
		return response.StatusCode, string(body)
	}
	// The server's own goroutine ticks the timer, so each step may have to be repeated.
	advanceUntilReadyIs := func(want int) {
		for range 10_000 {
			if code, _ := get("/health/ready"); code == want {
				manual.Advance(stallTick) // The watcher's last result is then too old to be reused.
				return
			}
			manual.Advance(stallTick)
		}
		t.Fatalf("/health/ready never responds with %d", want)
	}
	operation := s.replicas.StallTimer().Begin()
	advanceUntilReadyIs(http.StatusServiceUnavailable)
	if stall := s.replicas.StallTimer().Stall(); stall < vfs.StallAfter {
		t.Errorf("it is not ready after a stall of %v", stall)
	}
	for path, want := range map[string]string{
		"/health": "disk_stall: the disk hangs", "/metrics": `chronos_condition{condition="disk_stall"} 2`,
	} {
		if code, body := get(path); code != http.StatusOK || !strings.Contains(body, want) {
			t.Errorf("%s: %d, without %q", path, code, want)
		}
	}
	operation.End()
	advanceUntilReadyIs(http.StatusOK)
	if _, body := get("/health"); strings.Contains(body, "disk_stall") {
		t.Errorf("/health after the stall: %s", body)
	}
}
