package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// TestTimer checks that the timer server sends every tick, and none early.
func TestTimer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.Create(filepath.Join(t.TempDir(), "timer"))
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan error, 1)
	// The goroutine ends after one request, and the test waits for it.
	go func() {
		c, err := l.Accept()
		if err == nil {
			err = (&timerServer{file: file}).serve(c)
		}
		served <- err
	}()
	late, err := timerLateness(&target{addr: l.Addr().String()}, dueLoad{rate: 10_000, length: 50 * time.Millisecond})
	if err = errors.Join(err, <-served, l.Close(), file.Close()); err != nil {
		t.Fatal(err)
	}
	if late.records != 50 || late.min < 0 || late.max < late.p50 {
		t.Fatalf("got %+v, want 50 ticks, none early", late)
	}
}

// TestRetryOverrun checks that only overruns are retried, with a growing lead time and a limit.
func TestRetryOverrun(t *testing.T) {
	var leads []time.Duration
	n, err := retryOverrun(dueLoad{lead: time.Second}, func(l dueLoad) (int, error) {
		leads = append(leads, l.lead)
		if len(leads) < 3 {
			return 0, overrun{time.Second}
		}
		return 7, nil
	})
	want := []time.Duration{time.Second, 3 * time.Second, 7 * time.Second}
	if err != nil || n != 7 || !slices.Equal(leads, want) {
		t.Errorf("got %d, %v with leads %v, want 7 with %v", n, err, leads, want)
	}
	runs := 0
	_, err = retryOverrun(dueLoad{}, func(dueLoad) (int, error) {
		runs++
		return 0, os.ErrInvalid
	})
	if !errors.Is(err, os.ErrInvalid) || runs != 1 {
		t.Errorf("got %v after %d runs, want the error of the first", err, runs)
	}
	runs = 0
	_, err = retryOverrun(dueLoad{}, func(dueLoad) (int, error) {
		runs++
		return 0, overrun{time.Second}
	})
	if err == nil || runs > 10 {
		t.Errorf("got %v after %d runs, want it to give up", err, runs)
	}
}

func TestBetween(t *testing.T) {
	at := time.UnixMilli(1_000_000)
	m := []timing{
		{At: at.Add(-1).UnixNano(), Took: time.Hour},
		{At: at.UnixNano(), Took: 3},
		{At: at.Add(9).UnixNano(), Took: 1},
		{At: at.Add(10).UnixNano(), Took: time.Hour},
	}
	l, ok := between(m, at, at.Add(10))
	if !ok || l.records != 2 || l.min != 1 || l.max != 3 {
		t.Errorf("got %+v, %t, want two timings", l, ok)
	}
	if _, ok := between(m, at.Add(time.Hour), at.Add(2*time.Hour)); ok {
		t.Error("got timings for an interval without records")
	}
}

func TestIntList(t *testing.T) {
	var l intList
	if err := l.Set("1,20"); err != nil || !slices.Equal(l, intList{1, 20}) || l.String() != "1,20" {
		t.Errorf("got %v, %v", l, err)
	}
	for _, bad := range []string{"", "0", "1,,2", "x", "-3"} {
		if err := l.Set(bad); err == nil {
			t.Errorf("%q is accepted as %v", bad, l)
		}
	}
}
