package run

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/chronosdb/chronosdb/log/batch"
)

// The limits of requests and runs.
const (
	NameBytesMax     = 255 // of an ID, a name or a key
	ProgressBytesMax = 1 << 10
	ReasonBytesMax   = 4 << 10
	ValueBytesMax    = 1 << 20
	// EntriesMax limits the requests of one call, and the values, children and timers of a commit.
	EntriesMax      = 1000
	ValuesMax       = 20_000
	BytesMax        = 16 << 20
	OpenChildrenMax = 10_000
	// depthMax leaves the parsers of workers room for the response around a value.
	depthMax = 512
)

// Check refuses a request that is invalid whatever the state of its run.
func (r *Request) Check() error {
	if err := checkName("the run's ID", r.ID); err != nil {
		return err
	}
	if err := r.checkFields(); err != nil {
		return fmt.Errorf("run %q: %w", r.ID, err)
	}
	return nil
}

func (r *Request) checkFields() error {
	if len(r.Reason) > ReasonBytesMax || !utf8.ValidString(r.Reason) {
		return fmt.Errorf("the reason must be UTF-8 of at most %d bytes", ReasonBytesMax)
	}
	switch r.Op {
	case OpStart:
		return cmp.Or(checkNewID(r.ID), checkName("the workflow's name", r.Name),
			checkValue("its data", r.Data, ValueBytesMax))
	case OpSignal:
		return cmp.Or(checkName("the signal's name", r.Name), checkName("the idempotency key", r.Key),
			checkValue(fmt.Sprintf("the data of signal %q", r.Name), r.Data, ValueBytesMax))
	case OpCommit:
		if r.Commit == nil {
			return errors.New("the commit is missing")
		}
		return r.Commit.check()
	case OpCancel, OpRetry, OpTerminate, OpDelete, OpStall, OpSweep:
		return nil
	}
	return fmt.Errorf("the operation %.40q is unknown", r.Op)
}

func checkNewID(id string) error {
	switch {
	case strings.HasPrefix(id, childMark):
		return fmt.Errorf("only the ID of a child begins with %s; choose another one", childMark)
	case len(batch.WithoutQuotes([]byte(id))) != len(id): // A record's key loses them.
		return errors.New("its ID is in quotes; remove them")
	}
	return nil
}

func checkName(what, name string) error {
	if name == "" || len(name) > NameBytesMax || !utf8.ValidString(name) {
		return fmt.Errorf("%s is %.40q, with %d bytes; want 1 to %d bytes of UTF-8", what, name,
			len(name), NameBytesMax)
	}
	return nil
}

// checkValue takes no data for null.
func checkValue(what string, data []byte, limit int) error {
	switch {
	case len(data) > limit:
		return fmt.Errorf("%s has %d bytes, and the limit is %d; store it elsewhere, and pass its name",
			what, len(data), limit)
	case len(data) > 0 && !jsontext.Value(data).IsValid():
		return fmt.Errorf("%s is not JSON; put a text in double quotes", what)
	case isTooDeep(data):
		return fmt.Errorf("%s has more than %d levels", what, depthMax)
	}
	return nil
}

func isTooDeep(valid []byte) bool {
	if bytes.Count(valid, []byte("["))+bytes.Count(valid, []byte("{")) <= depthMax {
		return false
	}
	for d := jsontext.NewDecoder(bytes.NewBuffer(valid)); d.StackDepth() <= depthMax; {
		if _, err := d.ReadToken(); err != nil {
			return false
		}
	}
	return true
}

func (c *Commit) timers() []Timer {
	if c.Suspend == nil {
		return nil
	}
	return c.Suspend.Timers
}

// labels returns those of the values that must be new.
func (c *Commit) labels() (all []Label) {
	for i := range c.Values {
		all = append(all, c.Values[i].label())
	}
	for i := range c.Children {
		all = append(all, c.Children[i].label())
	}
	return all
}

func (c *Commit) childCount() (n int) {
	for i := range c.Children {
		n += len(c.Children[i].Data)
	}
	return n
}

func (c *Commit) check() error {
	entries := len(c.Values) + c.childCount() + len(c.timers())
	goesOnWithRound := entries+len(c.Children) > 0 || c.Suspend != nil || c.End != nil ||
		c.CancelsChildren
	switch {
	case entries > EntriesMax:
		return fmt.Errorf("the commit has %d values, children and timers; send at most %d", entries,
			EntriesMax)
	case c.Suspend != nil && c.End != nil:
		return errors.New("the commit both suspends and ends it")
	case c.Failure != "" && (goesOnWithRound || c.Progress != nil || c.Restart != nil):
		return errors.New("the commit has more than a failure; send that alone")
	case c.Restart != nil && goesOnWithRound:
		return errors.New("the commit has more than a restart; only progress may go with that")
	case c.Version < 0:
		return errors.New("the version is negative")
	case c.End != nil && (!c.End.State.HasEnded() || c.End.State == Terminated):
		return fmt.Errorf("it cannot end as %.40q; want completed, failed or cancelled", c.End.State)
	}
	err := checkValue("its progress", c.Progress, ProgressBytesMax)
	if c.End != nil {
		err = cmp.Or(err, checkValue("its result", c.End.Data, ValueBytesMax))
	}
	if c.Restart != nil {
		err = cmp.Or(err, c.Restart.check())
	}
	for i := 0; i < len(c.Values) && err == nil; i++ {
		err = c.Values[i].check()
	}
	for i := 0; i < len(c.Children) && err == nil; i++ {
		err = c.Children[i].check()
	}
	for _, t := range c.timers() {
		if err = cmp.Or(err, t.label().check()); err == nil && t.AfterMs < 0 {
			err = fmt.Errorf("%s has a negative duration", t.label().describe())
		}
	}
	return err
}

func (r *Restart) check() error {
	if len(r.Consumed) > ValuesMax {
		return fmt.Errorf("its restart consumes %d signals, and a run has at most %d values",
			len(r.Consumed), ValuesMax)
	}
	err := checkValue("the data of its restart", r.Data, ValueBytesMax)
	for i := 0; i < len(r.Consumed) && err == nil; i++ {
		err = cmp.Or(checkName("the name of a consumed signal", r.Consumed[i].Name),
			checkName("the key of a consumed signal", r.Consumed[i].Key))
	}
	return err
}

func (v *NewValue) check() error {
	l := v.label()
	if v.Kind != KindOutcome && v.Kind != KindFailure && v.Kind != KindWaiting {
		return fmt.Errorf("%s has the kind %.40q; want outcome, failure or waiting", l.describe(),
			v.Kind)
	}
	return cmp.Or(l.check(), checkValue("the value of "+l.describe(), v.Data, ValueBytesMax))
}

func (c *Children) check() error {
	l := c.label()
	err := cmp.Or(l.check(), checkName("the workflow of "+l.describe(), c.Workflow))
	if err == nil && len(c.Data) == 0 {
		return fmt.Errorf("%s starts no child", l.describe())
	}
	for i := 0; i < len(c.Data) && err == nil; i++ {
		err = checkValue("the data of a child of "+l.describe(), c.Data[i], ValueBytesMax)
	}
	return err
}

// check is for the label of a call.
func (l Label) check() error {
	switch {
	case l.Call == "" || !slices.Contains(calls, l.Call):
		return fmt.Errorf("the call is %.40q; want step, sleep, wait or map", l.Call)
	case l.Index < 0 || l.Index > ValuesMax:
		return fmt.Errorf("%s has the index %d; want 0 to %d", l.describe(), l.Index, ValuesMax)
	}
	return checkName("the name of a "+string(l.Call), l.Name)
}

func (l Label) describe() string {
	what := cmp.Or(string(l.Call), string(l.Kind))
	if l.Name == "" {
		return "its " + what
	}
	return fmt.Sprintf("%.20s %.255q", what, l.Name)
}
