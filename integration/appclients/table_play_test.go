package appclients

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// settleMax is the time in which the runs of a scenario must come to rest.
const settleMax = 30 * time.Second

// play is one scenario with one cast, on a queue of its own.
type play struct {
	*world
	t       *testing.T
	theater *theater
	cast    cast
	model   *play // an earlier play of the scenario that has passed, or nil

	line       scriptLine // the present one
	workflows  map[string]scriptLine
	isReleased bool // The workers have the libraries of the last release.
	isBusy     bool // They run several jobs at once.
	form       form
	used       []*interpreter
	stored     [][]string // after each line want
}

// actions has the lines of a scenario, with the options that each obeys.
var actions = map[string]struct {
	do      func(*play, scriptLine)
	options string
}{
	"only":      {func(*play, scriptLine) {}, ""},
	"queue":     {(*play).declare, "attempts timeout retention"},
	"workflow":  {func(p *play, l scriptLine) { p.workflows[l.Args[0]] = l }, "version"},
	"remove":    {func(p *play, l scriptLine) { delete(p.workflows, l.Args[0]) }, ""},
	"library":   {func(p *play, l scriptLine) { p.isReleased = l.text == "released" }, ""},
	"busy":      {func(p *play, _ scriptLine) { p.isBusy = true }, ""},
	"on":        {(*play).setRule, "skip times until signal cancel lose slow kill drop raise delay as bytes"},
	"advance":   {func(p *play, l scriptLine) { p.must(p.call("clock/advance", map[string]any{"by": l.text}, nil)) }, ""},
	"start":     {(*play).request, "run data gives"},
	"signal":    {(*play).request, "run key gives"},
	"cancel":    {(*play).request, "run gives"},
	"retry":     {(*play).request, "run gives"},
	"terminate": {(*play).request, "run gives"},
	"want":      {(*play).want, ""},
	"status":    {(*play).checkStatus, "run state result progress round stalled_children"},
	"reason":    {(*play).checkReason, "run"},
	"traceback": {(*play).checkTraceback, ""},
	"turns":     {(*play).checkTurns, ""},
	"has":       {(*play).checkValue, "any"},
	"lacks":     {(*play).checkValue, "any"},
	"stores":    {(*play).checkAllValues, ""},
}

func newPlay(t *testing.T, shared *theater, c cast, model *play) *play {
	shared.queues++
	q := &runQueue{url: shared.url, name: fmt.Sprint("orders-", shared.queues)}
	p := &play{
		world: newWorld(q, t.Errorf), t: t, theater: shared, cast: c, model: model, workflows: map[string]scriptLine{},
	}
	t.Cleanup(p.close)
	return p
}

func (p *play) close() {
	for _, i := range p.used {
		if log := i.takeLog(); p.t.Failed() {
			p.t.Logf("%s printed:\n%.6000s", i.cmd.Args[1], log)
			i.kill() // It may be in any state.
		}
	}
	if p.t.Failed() {
		lines, err := p.describeAll()
		p.t.Logf("the queue has (%v):\n%s", err, strings.Join(lines, "\n"))
	}
	p.web.CloseClientConnections()
	p.web.Close()
	if err := p.remove(); err != nil { // An advance of the clock takes time for each queue.
		p.t.Error(err)
	}
}

func (p *play) fail(format string, args ...any) {
	p.t.Helper()
	p.t.Fatalf("%s: %s", p.line.place, fmt.Sprintf(format, args...))
}

func (p *play) must(err error) {
	p.t.Helper()
	if err != nil {
		p.fail("%v", err)
	}
}

func (p *play) perform(lines []scriptLine) {
	// The jitter applies to the backoffs of steps, but the server takes it only together with a backoff of the queue.
	p.declare(parseLine("", "queue partitions=1 attempts=3 backoff=1s backoff_jitter=0"))
	p.declare(parseLine("", "queue backoff=0s"))
	for _, p.line = range lines {
		action, isKnown := actions[p.line.Op]
		if !isKnown {
			p.fail("%s is no action", p.line.Op)
		}
		for name := range p.line.Options {
			if action.options != "any" && !slices.Contains(strings.Fields(action.options), name) {
				p.fail("%s has no option %s", p.line.Op, name)
			}
		}
		action.do(p, p.line)
	}
	if late := p.takeEffects(); len(late) > 0 {
		p.fail("the effects %q have come after the last expectation", late)
	}
}

func (p *play) declare(l scriptLine) {
	fields := map[string]any{"name": p.name, "workflows": true, "update": true}
	for name, value := range l.Options {
		fields[name] = jsonOrText(value)
	}
	p.must(p.call("queues", fields, nil))
}

// idOf returns the ID of the run that a line means.
func (p *play) idOf(l scriptLine) string {
	if !l.has("run") {
		return mainRun
	}
	runs, err := p.list()
	p.must(err)
	for _, r := range runs {
		who, err := p.identify(r.ID)
		p.must(err)
		if who.label == l.Options["run"] {
			return r.ID
		}
	}
	return l.Options["run"]
}

func (p *play) request(l scriptLine) {
	request := map[string]any{"op": l.Op, "id": p.idOf(l)}
	switch l.Op {
	case "start":
		request["workflow"], request["data"] = cmp.Or(append(l.Args, "order")...), jsonOrText(cmp.Or(l.Options["data"], "0"))
	case "signal":
		request["name"], request["idempotency_key"] = l.Args[0], l.Options["key"]
		request["data"] = jsonOrText(cmp.Or(append(l.Args[1:], "null")...))
	case "cancel":
		request["reason"] = "withdrawn"
	}
	result, err := p.change(request)
	p.must(err)
	if want := cmp.Or(l.Options["gives"], "done"); result != want {
		p.fail("the result is %s, want %s", result, want)
	}
	if l.Op == "start" {
		_, err := p.identify(p.idOf(l))
		p.must(err)
	}
}

// interpreter returns that of the present form.
func (p *play) interpreter() *interpreter {
	client := p.form.client
	if p.isReleased {
		client = released[client]
	}
	i := p.theater.interpreter(p.t, client)
	if !slices.Contains(p.used, i) {
		p.used = append(p.used, i)
	}
	return i
}

func (p *play) ask(op, id string, reply any) error {
	workflows := slices.AppendSeq([]scriptLine{}, maps.Values(p.workflows))
	return p.interpreter().ask(interpreterRequest{op, p.web.URL, p.name, p.form.name, workflows, id}, reply)
}

// want lets the next form work, and compares the state, the effects and the stored values.
func (p *play) want(l scriptLine) {
	state, effects, _ := strings.Cut(l.text, ":")
	p.form = p.cast.forms[len(p.stored)%len(p.cast.forms)]
	p.setWorker(p.interpreter()) // It may install a library, which must not count as time to settle.
	err := p.settle(state)
	if got := p.takeEffects(); !matchEffects(got, effects) {
		p.fail("the effects are\n\t%s, want\n\t%s (%v)", strings.Join(got, ", "), strings.TrimSpace(effects), err)
	}
	if state == "killed" && errors.Is(err, io.ErrUnexpectedEOF) {
		err = p.expireLock()
	} else if err == nil {
		p.checkStatus(scriptLine{Options: map[string]string{"state": state}})
	}
	p.must(err)

	lines, err := p.describeAll()
	p.must(err)
	if text := strings.Join(lines, "\n"); strings.Contains(text, "interpreter.") {
		p.fail("an error has frames outside its traceback")
	}
	if p.model != nil && !slices.Equal(lines, p.model.stored[len(p.stored)]) {
		p.t.Errorf("%s: the values differ from those of %s:\n%s", l.place, p.model.cast.name,
			differences(p.model.stored[len(p.stored)], lines))
	}
	p.stored = append(p.stored, lines)
}

// settle works until no run is active. For the state active, it works until it has had a job.
func (p *play) settle(state string) (fault error) {
	var ignored any
	turns := p.turns()
	if p.isBusy {
		p.must(p.ask("start", "", &ignored))
		defer func() { fault = cmp.Or(fault, p.ask("close", "", &ignored)) }()
	}
	err := harness.Eventually(settleMax, func() error {
		if !p.isBusy {
			fault = p.ask("drain", "", &ignored)
		}
		if fault != nil || state == "active" && p.turns() > turns {
			return nil
		}
		runs, err := p.list()
		for _, r := range runs {
			if r.State == "active" {
				return fmt.Errorf("the run %s stays active: %s", r.ID, r.Reason)
			}
		}
		return err
	})
	return cmp.Or(fault, err)
}

// matchEffects compares with a list like "a, b & 2 * c, d", in which b and both c may come in any order.
func matchEffects(got []string, want string) bool {
	if strings.TrimSpace(want) == "" {
		return len(got) == 0
	}
	for group := range strings.SplitSeq(strings.TrimSpace(want), ", ") {
		var wanted []string
		for effect := range strings.SplitSeq(group, " & ") {
			count := 1
			if times, repeated, ok := strings.Cut(effect, " * "); ok {
				count, _ = strconv.Atoi(times) // An error makes the comparison fail.
				effect = repeated
			}
			wanted = append(wanted, slices.Repeat([]string{effect}, count)...)
		}
		slices.Sort(wanted)
		if len(got) < len(wanted) || !slices.Equal(slices.Sorted(slices.Values(got[:len(wanted)])), wanted) {
			return false
		}
		got = got[len(wanted):]
	}
	return len(got) == 0
}

// differences lists the lines that are missing with a minus, and the surplus with a plus.
func differences(want, got []string) string {
	var lines []string
	surplus := slices.Clone(got)
	for _, one := range want {
		if i := slices.Index(surplus, one); i >= 0 {
			surplus = slices.Delete(surplus, i, i+1)
		} else {
			lines = append(lines, "- "+one)
		}
	}
	for _, one := range surplus {
		lines = append(lines, "+ "+one)
	}
	return strings.Join(lines, "\n")
}

// status returns what the library's get shows.
func (p *play) status(l scriptLine) (fields map[string]any) {
	p.must(p.ask("get", p.idOf(l), &fields))
	return fields
}

func (p *play) checkStatus(l scriptLine) {
	status := p.status(l)
	for name, want := range l.Options {
		if got := fmt.Sprint(status[name]); name != "run" && got != want {
			p.fail("the %s is %s, want %s; the status is %v", name, got, want, status)
		}
	}
}

// checkReason looks at the library's status, and at the list of runs.
func (p *play) checkReason(l scriptLine) {
	runs, err := p.list()
	p.must(err)
	id := p.idOf(l)
	listed := runs[slices.IndexFunc(runs, func(r storedRun) bool { return r.ID == id })]
	reasons := []string{fmt.Sprint(p.status(l)["failure"])}
	if listed.State != "failed" || !p.theater.isReleased { // That server forgets the reason at a run's end.
		reasons = append(reasons, listed.Reason)
	}
	for _, reason := range reasons {
		reason, _, _ = strings.Cut(reason, "\n") // A traceback may quote any code.
		for _, part := range l.Args {
			if !strings.Contains(reason, part) {
				p.fail("the reason lacks %q: %s", part, reason)
			}
		}
	}
}

// checkTraceback demands a frame of the interpreter in the reason of a stalled run, or in the result of a failed one.
func (p *play) checkTraceback(scriptLine) {
	r, err := p.read(mainRun)
	p.must(err)
	text := r.Reason
	for _, v := range r.Values {
		if v.Kind == "result" {
			data, _ := json.Marshal(v.Data) // It has come from JSON.
			text = string(data)
		}
	}
	if !strings.Contains(text, "interpreter.") {
		p.fail("no traceback in %s", text)
	}
}

func (p *play) checkTurns(l scriptLine) {
	if got := strconv.Itoa(p.turns()); got != l.text {
		p.fail("the workers have had %s jobs, want %s", got, l.text)
	}
}

func (p *play) checkValue(l scriptLine) {
	lines := p.stored[len(p.stored)-1]
	isFound := slices.ContainsFunc(lines, func(one string) bool { return strings.HasPrefix(one+" ", l.text+" ") })
	if isFound != (l.Op == "has") {
		p.fail("it is not true that the queue %s %s", l.Op, l.text)
	}
}

func (p *play) checkAllValues(l scriptLine) {
	var want []string
	for _, one := range l.Body {
		want = append(want, one.Op+" "+one.text)
	}
	if text := differences(want, p.stored[len(p.stored)-1]); text != "" {
		p.fail("other values are stored:\n%s", text)
	}
}
