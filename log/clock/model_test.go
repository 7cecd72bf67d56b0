package clock

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/seeds"
)

// machine is a computer whose clock is wrong now and then, and which is suspended and started anew.
// It knows the right time; nobody else does.
type machine struct {
	right            time.Duration // since 1970
	wrong            time.Duration // by how much the time of day is ahead of it
	slow             time.Duration // and behind it, which nobody would call wrong
	elapsed, running time.Duration
	boot             int
}

func (m *machine) Now() time.Time { return time.Unix(0, int64(m.right+m.wrong-m.slow)) }

func (m *machine) NowFor(time.Duration) UnixMs { return ToMs(m.Now()) }

func (m *machine) Read() (now time.Time, running time.Duration) { return m.Now(), m.running }

func (m *machine) Elapsed() time.Duration { return m.elapsed }

func (m *machine) NewTimer(time.Duration) Timer { panic("nobody waits here") }

func (m *machine) AfterFunc(time.Duration, func()) Timer { panic("nobody waits here") }

func (m *machine) pass(d time.Duration) {
	m.right, m.elapsed, m.running = m.right+d, m.elapsed+d, m.running+d
}

// promise is something that was counted from the server's time.
type promise struct {
	born  time.Duration // when it was given, rightly
	boot  int
	stamp UnixMs
	wait  time.Duration // for a delay, or for how long it is kept
	kept  bool
	due   UnixMs // of a delay
	line  uint8
	// excused: the operator has said since that more time has passed than the machine knows, or had
	// accepted a clock that was wrong.
	excused bool
}

// guardWorld is a server with a guard over the machine's clock.
type guardWorld struct {
	t      *testing.T
	rng    *rand.Rand
	m      *machine
	g      *Guard
	saved  Record
	delays []*promise
	kept   []*promise
	// lied: a wrong clock was accepted, or the machine was started anew while it was wrong. What is
	// due may come later than it should then.
	lied bool
	// shift is by how much the server's time was ahead of the right one when the machine was last
	// switched off. A clock that is off by as much afterwards tells the rest rightly.
	shift time.Duration
	story []string
}

const (
	modelJump     = time.Minute
	modelDowntime = 168 * time.Hour
)

func (w *guardWorld) start(last *Record) {
	w.g = NewGuard(w.m, GuardOptions{
		Limits: Limits{Jump: modelJump, Downtime: modelDowntime}, Boot: fmt.Sprint(w.m.boot), Last: last,
		OnChange: func(Change, time.Duration) {}, // save comes after each step
	})
	w.save()
}

// save writes the record down, as a server does after each change.
func (w *guardWorld) save() {
	r, _ := w.g.Record()
	again, err := DecodeRecord(r.Encode())
	if err != nil || fmt.Sprint(again) != fmt.Sprint(r) {
		w.fail("%+v is read as %+v, %v", r, again, err)
	}
	w.saved = again
}

func (w *guardWorld) note(format string, args ...any) {
	w.story = append(w.story, fmt.Sprintf("%v wrong by %v: ", w.m.right, w.m.wrong)+fmt.Sprintf(format, args...))
}

func (w *guardWorld) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%s", strings.Join(w.story, "\n"), fmt.Sprintf(format, args...))
}

// errors are by how much a clock may be wrong: any two are further apart than the bound.
var clockErrors = []time.Duration{
	0, 0, 0, 10 * time.Minute, -10 * time.Minute, 3 * time.Hour, -3 * time.Hour, 50 * time.Hour, -50 * time.Hour,
	40 * 24 * time.Hour, -40 * 24 * time.Hour, 400 * 24 * time.Hour, -400 * 24 * time.Hour,
}

func (w *guardWorld) clockError() time.Duration {
	return clockErrors[w.rng.IntN(len(clockErrors))]
}

func (w *guardWorld) span() time.Duration {
	most := []time.Duration{time.Second, time.Minute, time.Hour, 30 * time.Hour, 20 * 24 * time.Hour}[w.rng.IntN(5)]
	return time.Duration(w.rng.Int64N(int64(most))).Truncate(time.Millisecond)
}

func (w *guardWorld) step() {
	switch w.rng.IntN(14) {
	case 0, 1, 2:
		d := w.span()
		w.note("%v pass", d)
		w.m.pass(d)
	case 3:
		d := w.span()
		w.note("suspended for %v", d)
		w.m.right, w.m.elapsed = w.m.right+d, w.m.elapsed+d
	case 4, 5:
		w.setClock(w.clockError(), "the clock is set")
	case 6:
		w.accept()
	case 7:
		w.note("the process is started anew")
		w.start(&w.saved)
	case 8:
		w.reboot()
	case 9:
		by := min(w.span(), modelJump/2-w.m.slow)
		w.note("the clock is set back by %v", by)
		w.m.slow += by
	case 10:
		w.setClock(w.clockError(), "the clock is set, and the process dies before it has written that down")
		w.promise()
		w.m.pass(time.Second)
		w.start(&w.saved)
	default:
		w.promise()
	}
}

func (w *guardWorld) setClock(wrong time.Duration, how string) {
	before := w.g.State().Doubt
	w.m.wrong = wrong
	w.note("%s", how)
	if before == DoubtStart && w.g.State().Doubt == NoDoubt {
		w.believeRest()
	}
}

// believeRest excuses the server where a clock that it believes after a start of the machine is
// wrong, or was before: then nobody can tell how long the machine was off.
func (w *guardWorld) believeRest() {
	if wrong := w.m.wrong - w.shift; w.m.wrong != 0 || wrong > modelJump || wrong < -modelJump {
		w.note("the rest seemed longer by %v than it was", wrong)
		w.excuse(func(*promise) bool { return true })
	}
}

func (w *guardWorld) accept() {
	jump := w.g.Accept()
	w.note("accepted: %v", jump)
	if jump == 0 {
		return
	}
	if w.m.wrong != 0 {
		w.excuse(func(*promise) bool { return true })
	}
	w.excuse(func(p *promise) bool { return p.kept && p.boot != w.m.boot || !p.kept && p.line == 0 })
}

// excuse takes note that the server believes something wrong that nobody can tell.
func (w *guardWorld) excuse(which func(p *promise) bool) {
	w.lied = w.lied || w.m.wrong != 0
	for _, p := range slices.Concat(w.delays, w.kept) {
		p.excused = p.excused || which(p)
	}
}

func (w *guardWorld) reboot() {
	w.lied = w.lied || w.g.IsOff()
	w.shift = time.Duration(w.g.State().Server.UnixNano()) - w.m.right
	d := w.span()
	w.note("the machine is off for %v", d)
	w.m.right += d
	w.m.boot++
	w.m.elapsed, w.m.running = time.Minute, time.Minute
	w.m.right += time.Minute
	w.start(&w.saved)
	if !w.g.IsOff() {
		w.believeRest()
	}
}

func (w *guardWorld) promise() {
	now, line := w.g.Stamp()
	p := promise{born: w.m.right, boot: w.m.boot, stamp: now, wait: w.span(), line: line}
	p.due = now.Add(p.wait)
	p.excused = p.line == 0 && w.m.wrong != 0
	delay, kept := p, p
	kept.kept = true
	w.delays, w.kept = append(w.delays, &delay), append(w.kept, &kept)
	w.note("a delay and a stamp for %v at %d, line %d", p.wait, now, p.line)
}

// settle puts off what a step has brought forward, as the partitions do.
func (w *guardWorld) settle() {
	w.g.Now()
	mark := w.g.Unsettled()
	if mark == 0 {
		return
	}
	if w.g.Trusts() {
		w.fail("deliveries go on before the delays are put off")
	}
	for _, p := range w.delays {
		if all, before := w.g.Late(p.line, p.stamp); len(before) > 0 {
			p.due = p.stamp.Add(p.wait + all)
		}
	}
	w.g.Settle(mark, true)
}

// remembers says whether the guard still knows the line on which a delay was counted: of more than
// stepsMax steps while the clock is off, the oldest are forgotten.
func (w *guardWorld) remembers(p *promise) bool {
	v := w.g.view.Load()
	return p.line == 0 || p.line == v.line.Number ||
		slices.ContainsFunc(v.steps, func(s Step) bool { return s.ends(p.line, p.stamp) })
}

func (w *guardWorld) check() {
	w.settle()
	w.save()
	for _, p := range w.delays {
		p.excused = p.excused || !w.remembers(p)
	}
	if !w.g.IsOff() {
		for _, p := range w.delays {
			p.line = 0 // from now on it means a time of day
			p.excused = p.excused || w.m.wrong != 0
		}
	}
	trusts, now := w.g.Trusts(), w.g.Now()
	if trusts && !now.Equal(w.m.Now()) {
		w.fail("the server's time is %v, and that of day is trusted", now)
	}
	left := w.delays[:0]
	for _, p := range w.delays {
		passed := w.m.right - p.born
		switch {
		case !trusts || ToMs(now) < p.due:
			left = append(left, p)
		case passed < p.wait-modelJump && !p.excused:
			w.fail("a delay of %v was over after %v: %+v", p.wait, passed, p)
		}
		if trusts && !w.lied && w.m.wrong == 0 && ToMs(now) < p.due && passed > p.wait+modelJump {
			w.fail("a delay of %v is not over after %v: %+v", p.wait, passed, p)
		}
	}
	w.delays = left
	still := w.kept[:0]
	for _, p := range w.kept {
		passed := w.m.right - p.born
		if p.stamp >= w.g.NowFor(p.wait).Add(-p.wait) {
			still = append(still, p)
		} else if passed < p.wait-modelJump && !p.excused {
			w.fail("what is kept for %v was forgotten after %v: %+v", p.wait, passed, p)
		}
	}
	w.kept = still
}

// end sets the clock right, or has it accepted: then nothing is in the way any more.
func (w *guardWorld) end() {
	w.setClock(0, "the clock is set right")
	w.check()
	if !w.g.Trusts() {
		w.accept()
		w.check()
	}
	if !w.g.Trusts() {
		w.fail("it is not trusted after it was accepted: %+v", w.g.State())
	}
	w.promise()
	last := w.delays[len(w.delays)-1]
	w.m.pass(last.wait)
	if now := ToMs(w.g.Now()); now < last.due || now > last.due+1 {
		w.fail("a delay of %v is over at %d, and it is %d", last.wait, last.due, now)
	}
	w.m.pass(1000 * 24 * time.Hour)
	w.check()
	if len(w.delays) > 0 || len(w.kept) > 0 {
		w.fail("left after three years: %d delays, %d stamps", len(w.delays), len(w.kept))
	}
}

// TestGuardModel lets clocks go wrong in every way, and holds the guard to what is promised: no
// delay is over before it has passed, nothing is forgotten before its time has, and nothing is held
// back once the clock is right or accepted.
func TestGuardModel(t *testing.T) {
	count := 600
	if testing.Short() {
		count = 100
	}
	for seed := range seeds.Fresh(count) {
		w := &guardWorld{t: t, rng: rand.New(rand.NewPCG(seed, 1)), m: &machine{right: 1_766_000_000 * time.Second}}
		w.note("seed %d", seed)
		w.start(nil)
		for range 40 {
			w.step()
			w.check()
		}
		w.end()
	}
}
