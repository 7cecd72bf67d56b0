package clock

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// machine simulates a computer that is suspended and rebooted, and whose clock is sometimes wrong.
// It tracks the true time, which the guard cannot see.
type machine struct {
	trueTime         time.Duration // true time since 1970
	wrong            time.Duration // how far the wall clock is ahead of true time
	slow             time.Duration // an additional lag within the guard's limit
	elapsed, running time.Duration
	boot             int
}

func (m *machine) Now() time.Time { return time.Unix(0, int64(m.trueTime+m.wrong-m.slow)) }

func (m *machine) NowFor(time.Duration) UnixMs { return ToMs(m.Now()) }

func (m *machine) Read() (now time.Time, running time.Duration) { return m.Now(), m.running }

func (m *machine) Elapsed() time.Duration { return m.elapsed }

func (m *machine) NewTimer(time.Duration) Timer { panic("the model has no timers") }

func (m *machine) AfterFunc(time.Duration, func()) Timer { panic("the model has no timers") }

func (m *machine) pass(d time.Duration) {
	m.trueTime, m.elapsed, m.running = m.trueTime+d, m.elapsed+d, m.running+d
}

// deadline is a delay or a retention period computed from server time.
type deadline struct {
	created time.Duration // true time of creation
	boot    int
	stamp   UnixMs
	wait    time.Duration // the delay or the retention
	kept    bool
	due     UnixMs // the due time, for a delay
	epoch   uint8
	// excused allows the deadline to pass early, because the operator accepted a jump or the guard
	// trusts a wrong clock.
	excused bool
}

// guardWorld is a server with a guard over the machine's clock.
type guardWorld struct {
	t      *testing.T
	rng    *rand.Rand
	m      *machine
	g      *Guard
	saved  Record
	delays []*deadline
	kept   []*deadline
	// misled is set once a wrong clock was accepted, or the machine rebooted with a skewed clock.
	// Records may then be late.
	misled bool
	// shift is server time minus true time at the last power-off. A clock with the same error after
	// the reboot measures the downtime correctly.
	shift time.Duration
	trace []string
}

const (
	modelJump     = time.Minute
	modelDowntime = 168 * time.Hour
)

func (w *guardWorld) start(last *Record) {
	w.g = NewGuard(w.m, GuardOptions{
		Jump: modelJump, Downtime: modelDowntime, Boot: fmt.Sprint(w.m.boot), Last: last,
		OnChange: func(Change, time.Duration) {}, // save comes after each step
	})
	w.save()
}

// save persists the record, as a server does after each change.
func (w *guardWorld) save() {
	r, _ := w.g.Record()
	again, err := DecodeRecord(r.Encode())
	if err != nil || fmt.Sprint(again) != fmt.Sprint(r) {
		w.fail("%+v is read as %+v, %v", r, again, err)
	}
	w.saved = again
}

func (w *guardWorld) logf(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf("%v wrong by %v: ", w.m.trueTime, w.m.wrong)+fmt.Sprintf(format, args...))
}

func (w *guardWorld) fail(format string, args ...any) {
	w.t.Helper()
	w.t.Fatalf("%s\n%s", strings.Join(w.trace, "\n"), fmt.Sprintf(format, args...))
}

// clockErrors are the simulated errors of the clock. Distinct values differ by more than modelJump.
var clockErrors = []time.Duration{
	0, 0, 0, 10 * time.Minute, -10 * time.Minute, 3 * time.Hour, -3 * time.Hour, 50 * time.Hour, -50 * time.Hour,
	40 * 24 * time.Hour, -40 * 24 * time.Hour, 400 * 24 * time.Hour, -400 * 24 * time.Hour,
}

func (w *guardWorld) clockError() time.Duration {
	return clockErrors[w.rng.IntN(len(clockErrors))]
}

func (w *guardWorld) span() time.Duration {
	limit := []time.Duration{time.Second, time.Minute, time.Hour, 30 * time.Hour, 20 * 24 * time.Hour}[w.rng.IntN(5)]
	return time.Duration(w.rng.Int64N(int64(limit))).Truncate(time.Millisecond)
}

func (w *guardWorld) step() {
	switch w.rng.IntN(14) {
	case 0, 1, 2:
		d := w.span()
		w.logf("%v pass", d)
		w.m.pass(d)
	case 3:
		d := w.span()
		w.logf("suspended for %v", d)
		w.m.trueTime, w.m.elapsed = w.m.trueTime+d, w.m.elapsed+d
	case 4, 5:
		w.setClock(w.clockError(), "the clock is set")
	case 6:
		w.accept()
	case 7:
		w.logf("the process restarts")
		w.start(&w.saved)
	case 8:
		w.reboot()
	case 9:
		by := min(w.span(), modelJump/2-w.m.slow)
		w.logf("the clock is set back by %v", by)
		w.m.slow += by
	case 10:
		w.setClock(w.clockError(), "the clock is set, and the process dies before it has written that down")
		w.addDeadline()
		w.m.pass(time.Second)
		w.start(&w.saved)
	default:
		w.addDeadline()
	}
}

func (w *guardWorld) setClock(wrong time.Duration, how string) {
	before := w.g.State().Distrust
	w.m.wrong = wrong
	w.logf("%s", how)
	if before == DistrustStart && w.g.State().Distrust == NoDistrust {
		w.excuseDowntime()
	}
}

// excuseDowntime excuses all deadlines if the clock trusted after a reboot is wrong, or was wrong
// before it. The guard cannot know the real downtime in that case.
func (w *guardWorld) excuseDowntime() {
	if wrong := w.m.wrong - w.shift; w.m.wrong != 0 || wrong > modelJump || wrong < -modelJump {
		w.logf("the downtime appeared %v longer than it was", wrong)
		w.excuse(func(*deadline) bool { return true })
	}
}

func (w *guardWorld) accept() {
	jump := w.g.Accept()
	w.logf("accepted: %v", jump)
	if jump == 0 {
		return
	}
	if w.m.wrong != 0 {
		w.excuse(func(*deadline) bool { return true })
	}
	w.excuse(func(p *deadline) bool { return p.kept && p.boot != w.m.boot || !p.kept && p.epoch == 0 })
}

// excuse exempts the selected deadlines, because of a clock error that the guard cannot detect.
func (w *guardWorld) excuse(which func(p *deadline) bool) {
	w.misled = w.misled || w.m.wrong != 0
	for _, p := range slices.Concat(w.delays, w.kept) {
		p.excused = p.excused || which(p)
	}
}

func (w *guardWorld) reboot() {
	w.misled = w.misled || w.g.IsSkewed()
	w.shift = time.Duration(w.g.State().Server.UnixNano()) - w.m.trueTime
	d := w.span()
	w.logf("the machine is off for %v", d)
	w.m.trueTime += d
	w.m.boot++
	w.m.elapsed, w.m.running = time.Minute, time.Minute
	w.m.trueTime += time.Minute
	w.start(&w.saved)
	if !w.g.IsSkewed() {
		w.excuseDowntime()
	}
}

func (w *guardWorld) addDeadline() {
	now, epoch := w.g.Stamp()
	p := deadline{created: w.m.trueTime, boot: w.m.boot, stamp: now, wait: w.span(), epoch: epoch}
	p.due = now.Add(p.wait)
	p.excused = p.epoch == 0 && w.m.wrong != 0
	delay, kept := p, p
	kept.kept = true
	w.delays, w.kept = append(w.delays, &delay), append(w.kept, &kept)
	w.logf("a delay and a retention of %v at %d, epoch %d", p.wait, now, p.epoch)
}

// settle postpones the due times that a step affects, as the partitions do.
func (w *guardWorld) settle() {
	w.g.Now()
	stepCount := w.g.Unsettled()
	if stepCount == 0 {
		return
	}
	if w.g.Trusts() {
		w.fail("deliveries resumed before the delays were postponed")
	}
	for _, p := range w.delays {
		if all, before := w.g.Correction(p.epoch, p.stamp); len(before) > 0 {
			p.due = p.stamp.Add(p.wait + all)
		}
	}
	w.g.Settle(stepCount, true)
}

// remembers reports whether the guard still has the epoch of p. It retains only stepsMax steps.
func (w *guardWorld) remembers(p *deadline) bool {
	v := w.g.view.Load()
	return p.epoch == 0 || p.epoch == v.epoch.Number ||
		slices.ContainsFunc(v.steps, func(s Step) bool { return s.ends(p.epoch, p.stamp) })
}

func (w *guardWorld) check() {
	w.settle()
	w.save()
	for _, p := range w.delays {
		p.excused = p.excused || !w.remembers(p)
	}
	if !w.g.IsSkewed() {
		for _, p := range w.delays {
			p.epoch = 0 // From here on, the due time is a fixed wall time.
			p.excused = p.excused || w.m.wrong != 0
		}
	}
	trusts, now := w.g.Trusts(), w.g.Now()
	if trusts && !now.Equal(w.m.Now()) {
		w.fail("server time %v differs from the trusted wall time", now)
	}
	left := w.delays[:0]
	for _, p := range w.delays {
		passed := w.m.trueTime - p.created
		switch {
		case !trusts || ToMs(now) < p.due:
			left = append(left, p)
		case passed < p.wait-modelJump && !p.excused:
			w.fail("a delay of %v was over after %v: %+v", p.wait, passed, p)
		}
		if trusts && !w.misled && w.m.wrong == 0 && ToMs(now) < p.due && passed > p.wait+modelJump {
			w.fail("a delay of %v is not over after %v: %+v", p.wait, passed, p)
		}
	}
	w.delays = left
	still := w.kept[:0]
	for _, p := range w.kept {
		passed := w.m.trueTime - p.created
		if p.stamp >= w.g.NowFor(p.wait).Add(-p.wait) {
			still = append(still, p)
		} else if passed < p.wait-modelJump && !p.excused {
			w.fail("data with retention %v expired after %v: %+v", p.wait, passed, p)
		}
	}
	w.kept = still
}

// end corrects the clock, accepts it if necessary, and checks that all deadlines pass.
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
	w.addDeadline()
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

// TestGuardModel injects random clock faults and checks the guard's guarantees: no delay ends
// early, no data expires early, and nothing stays blocked once the clock is corrected or accepted.
func TestGuardModel(t *testing.T) {
	const hasFailed = 3838602269
	for _, seed := range append(slices.Collect(seeds.Many(600)), hasFailed) {
		w := &guardWorld{t: t, rng: rand.New(rand.NewPCG(seed, 1)), m: &machine{trueTime: 1_766_000_000 * time.Second}}
		w.logf("seed %d", seed)
		w.start(nil)
		for range 40 {
			w.step()
			w.check()
		}
		w.end()
	}
}
