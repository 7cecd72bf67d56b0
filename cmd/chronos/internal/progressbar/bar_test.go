package progressbar

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/clock"
)

func TestFits(t *testing.T) {
	for _, c := range []struct {
		stdout, stderr Kind
		prints         Output
		want           bool
	}{
		{Terminal, Terminal, AtEnd, true},
		{Terminal, Terminal, Meanwhile, false},
		{File, Terminal, AtEnd, true},
		{File, Terminal, Meanwhile, true},
		{Pipe, Terminal, AtEnd, false},
		{Pipe, Terminal, Meanwhile, false},
		{Terminal, File, AtEnd, false},
		{Terminal, Pipe, AtEnd, false},
		{File, File, Meanwhile, false},
	} {
		if got := Fits(c.stdout, c.stderr, c.prints); got != c.want {
			t.Errorf("%+v: a bar is shown: %v", c, got)
		}
	}
}

func TestKindOf(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	f, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		t.Fatal(err)
	}
	null, err := os.Open(os.DevNull)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	for _, c := range []struct {
		file *os.File
		want Kind
	}{{w, Pipe}, {f, File}, {null, File}} {
		if got := KindOf(c.file); got != c.want {
			t.Errorf("%s is of kind %d, want %d", c.file.Name(), got, c.want)
		}
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	if got := KindOf(f); got != Pipe {
		t.Errorf("a closed file is of kind %d, want Pipe", got)
	}
}

// TestBar checks that the bar stays hidden for short work, shows the amount, rate and remaining
// time for long work, and draws nothing after Clear.
func TestBar(t *testing.T) {
	for _, c := range []struct {
		bytes bool
		want  string
	}{
		{true, `sending +25% .*\(1\.0/4\.0 kB, [0-9.]+ [kMGT]?B/s\) \[\S+:\S+\]`},
		{false, `sending +25% .*\(1000/4000, [0-9]+ records/s\) \[\S+:\S+\]`},
	} {
		var screen strings.Builder
		now := clock.NewManual(time.UnixMilli(1_700_000_000_000))
		b := New(Options{Screen: &screen, Clock: now, Label: "sending", Total: 4000, Bytes: c.bytes})
		b.Add(400)
		now.Advance(showAfter - time.Millisecond)
		b.Add(400)
		if screen.Len() > 0 {
			t.Errorf("the bar drew %q before its initial delay", screen.String())
		}
		now.Advance(time.Millisecond)
		b.Add(200)
		if !regexp.MustCompile(c.want).MatchString(screen.String()) {
			t.Errorf("a bar is %q; want %s", screen.String(), c.want)
		}
		b.Clear()
		cleared := screen.String()
		if !strings.HasSuffix(cleared, "\r") {
			t.Errorf("a cleared bar leaves %q", cleared)
		}
		now.Advance(time.Minute)
		b.Add(1)
		b.Clear()
		if screen.String() != cleared {
			t.Errorf("the bar drew %q after Clear", strings.TrimPrefix(screen.String(), cleared))
		}
	}
}

func TestNoBarWithoutATotal(t *testing.T) {
	b := New(Options{Clock: clock.Real()})
	if b != nil {
		t.Error("New returned a bar, want nil")
	}
	b.Add(1)
	b.Clear()
}
