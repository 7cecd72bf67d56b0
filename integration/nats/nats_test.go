package main

import (
	"encoding/json"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// TestDeliver runs the scheduling commands with a small load in each sync mode.
func TestDeliver(t *testing.T) {
	for _, sync := range []string{syncDefault, syncAlways} {
		t.Run(sync, func(t *testing.T) {
			addr := run(t, sync)
			d := measured[delivered](t, func() error {
				return commands["deliver"]([]string{addr, "-records", "50", "-rate", "100", "-lead", "2s"})
			})
			if d.Records != 50 || d.Overran != 0 || d.Min < 0 {
				t.Fatalf("delivered %+v, want 50 records, none of them early", d)
			}
			f := measured[accepted](t, func() error { return commands["fill"]([]string{addr, "-records", "20"}) })
			if f.Total != 20 {
				t.Fatalf("filled %+v, want 20 records", f)
			}
			p := measured[delivered](t, func() error {
				return commands["probe"]([]string{addr, "-lead", "100ms"})
			})
			if p.Records != 1 || p.Min < 0 {
				t.Fatalf("probed %+v, want one record that is not early", p)
			}
			a := measured[accepted](t, func() error {
				return commands["accept"]([]string{addr, "-seconds", "0.2"})
			})
			if a.Records == 0 || a.Total < a.Records {
				t.Fatalf("accepted %+v, want some records", a)
			}
		})
	}
}

// TestPlain checks that unscheduled messages are stored, consumed and timed.
func TestPlain(t *testing.T) {
	addr := run(t, syncDefault)
	for _, args := range [][]string{{"fill", "-plain"}, {"consume", "-window=7"}} {
		a := measured[accepted](t, func() error {
			return commands[args[0]]([]string{addr, "-records", "20", args[1]})
		})
		if a.Total != 20 {
			t.Fatalf("%s: %+v, want 20 records", args[0], a)
		}
	}
	d := measured[delivered](t, func() error { return commands["sync"]([]string{addr, "-seconds=0"}) })
	if d.Records != 1 || d.P50 <= 0 {
		t.Fatalf("sync: %+v, want the time of one record", d)
	}
}

// TestOverrun checks that deliver reports when publishing exceeds the lead time.
func TestOverrun(t *testing.T) {
	addr := run(t, syncDefault)
	d := measured[delivered](t, func() error {
		return commands["deliver"]([]string{addr, "-records", "50", "-lead", "1ns"})
	})
	if d.Overran <= 0 {
		t.Fatalf("delivered %+v, want an overrun", d)
	}
}

// TestArguments checks that invalid arguments are rejected.
func TestArguments(t *testing.T) {
	if _, err := start("127.0.0.1:0", t.TempDir(), "sometimes"); err == nil {
		t.Error("an unknown sync mode is accepted")
	}
	for _, args := range [][]string{{}, {"127.0.0.1:1", "extra"}, {"127.0.0.1:1", "-none"}} {
		if _, _, err := parse("accept", args); err == nil {
			t.Errorf("arguments %q are accepted", args)
		}
	}
	if _, err := connect("127.0.0.1:1", 5, 1); err == nil {
		t.Error("a value that cannot hold its due time is accepted")
	}
}

// run starts a server and returns its address.
func run(t *testing.T, sync string) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := l.Addr().String()
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	s, err := start(addr, t.TempDir(), sync)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.Shutdown()
		s.WaitForShutdown()
	})
	return addr
}

// measured runs a command and decodes what it prints.
func measured[T any](t *testing.T, command func() error) (v T) {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout := os.Stdout
	os.Stdout = w
	began := time.Now()
	err = command()
	os.Stdout = stdout
	if err = errors.Join(err, w.Close()); err != nil {
		t.Fatalf("after %s: %v", time.Since(began), err)
	}
	raw, err := io.ReadAll(r)
	if err == nil {
		err = json.Unmarshal(raw, &v)
	}
	if err != nil {
		t.Fatalf("%q: %v", raw, err)
	}
	return v
}
