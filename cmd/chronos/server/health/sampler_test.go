package health

import (
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestStatsAreServedWhileTheDiskHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		results, stalled := make(chan int, 1), make(chan struct{})
		s := NewSampler(func() int { return <-results }, clock.Real(), func() <-chan struct{} { return stalled })
		results <- 1
		if s.Get() != 1 {
			t.Fatal("the first read is not returned")
		}
		got := make(chan int)
		go func() { got <- s.Get() }() // This read blocks before the stall is noticed.
		synctest.Wait()
		close(stalled)
		if <-got != 1 || s.Get() != 1 {
			t.Fatal("the previous result is not returned during the stall")
		}
		results <- 2
		synctest.Wait()
		results <- 3
		if s.Get() != 3 {
			t.Fatal("a read that does not block is not returned")
		}
	})
}

func TestAServerThatServesCanBeUnready(t *testing.T) {
	h, reason := newTestProbes(t), "the disk hangs"
	h.UnreadyWhile(func() string { return reason })
	if code, body := get(t, h.Probes, "/health/ready"); code != 503 || body != reason {
		t.Errorf("/health/ready: %d %q", code, body)
	}
	for _, path := range []string{"/health", "/health/live"} { // A restart would not help.
		if code, _ := get(t, h.Probes, path); code != 200 {
			t.Errorf("%s: %d", path, code)
		}
	}
	reason = ""
	if code, body := get(t, h.Probes, "/health/ready"); code != 200 {
		t.Errorf("/health/ready afterwards: %d %q", code, body)
	}
}

func TestOnlySyncedFailsOnABrokerThatFallsBehind(t *testing.T) {
	h, unready, behind := newTestProbes(t), "", ""
	h.UnreadyWhile(func() string { return unready })
	h.OutOfSyncWhile(func() string { return behind })
	if code, body := get(t, h.Probes, "/health/synced"); code != 200 {
		t.Errorf("in sync: %d %q", code, body)
	}
	behind = "it lags"
	for path, want := range map[string]int{"/health/synced": 503, "/health/ready": 200, "/health": 200} {
		if code, body := get(t, h.Probes, path); code != want {
			t.Errorf("%s: %d %q", path, code, body)
		}
	}
	unready, behind = "the disk hangs", ""
	if code, body := get(t, h.Probes, "/health/synced"); code != 503 || body != unready {
		t.Errorf("in sync, but not ready: %d %q", code, body)
	}
}

func TestAnIsolatedBrokerIsReadyButNotServing(t *testing.T) {
	h, unready, isolated := newTestProbes(t), "", ""
	h.UnreadyWhile(func() string { return unready })
	h.IsolatedWhile(func() string { return isolated })
	want := func(status int, paths ...string) {
		t.Helper()
		for _, path := range paths {
			code, body := get(t, h.Probes, path)
			if code != status {
				t.Errorf("%s with the reasons %q and %q: %d %q", path, unready, isolated, code, body)
			}
		}
	}
	want(200, "/health/serving")
	isolated = "it is cut off"
	want(503, "/health/serving", "/health/synced")
	want(200, "/health/ready", "/health/live", "/health")
	unready, isolated = "the disk hangs", ""
	want(503, "/health/serving")
}
