package queue

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/commonflag"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const settingPartitions, settingReplicas = queue.SettingPartitions, queue.SettingReplicas

// report prints a plan.
type report struct {
	*output.Printer
	plan    *queue.Plan
	address string // flags for the suggested commands
}

// print describes a plan that was applied, or that a dry run has validated.
func (r report) print() error {
	defer r.Warn(queue.Texts(r.plan.Warnings)...)
	if r.JSON && r.holdsRuns() {
		return r.Object(struct {
			*queue.Plan
			DeadLetters *queue.Part `json:"dead_letter_topic,omitempty"` // hides the plan's empty one
		}{Plan: r.plan})
	}
	if r.JSON {
		return r.Object(r.plan)
	}
	var text strings.Builder
	for _, p := range r.plan.Parts() {
		if p != &r.plan.DeadLetters || !r.holdsRuns() {
			r.writePart(&text, p)
		}
	}
	if r.holdsRuns() {
		fmt.Fprintf(&text, "\nBy default, a failing step gets %s\n%s\n\n", r.retries(), stallText)
	} else {
		fmt.Fprintf(&text, "\nA failing job gets %s\n%s\n\n", r.retries(), r.deadLetters())
	}
	switch topic, name := r.plan.Topic.Name, r.queueArguments(); {
	case r.plan.DryRun:
		fmt.Fprintln(&text, commonflag.NothingChanged)
	case r.holdsRuns():
		fmt.Fprintln(&text, "Start a worker with a client library, and try it:")
		fmt.Fprintf(&text, "  chronos run start %s your-workflow --id first%s\n", topic, r.address)
		fmt.Fprintf(&text, "  chronos run show %s first%s\n", topic, r.address)
	default:
		fmt.Fprintf(&text, "Try it:\n  echo hello | chronos produce %s%s\n", topic, r.address)
		fmt.Fprintf(&text, "  chronos queue jobs %s%s\n", name, r.address)
		fmt.Fprintf(&text, "  chronos queue work %s%s -- ./your-program\n", name, r.address)
	}
	_, err := io.WriteString(r.Out, text.String())
	return err
}

const stallText = "A run that fails as often outside its steps stalls until chronos run retry."

func (r report) holdsRuns() bool {
	return strings.EqualFold(r.plan.Topic.Settings[metadata.ConfigWorkflowEnable], "true")
}

// queueArguments returns the words with which a command names the queue.
func (r report) queueArguments() string {
	if r.plan.Group.Name == r.plan.Topic.Name {
		return r.plan.Topic.Name
	}
	return r.plan.Topic.Name + " --group " + output.ShellWord(r.plan.Group.Name)
}

func (r report) writePart(w io.Writer, p *queue.Part) {
	verb := map[string]string{
		queue.ActionNone: "exists", queue.ActionCreate: "created",
		queue.ActionChange: "changed",
	}
	if r.plan.DryRun {
		verb[queue.ActionCreate], verb[queue.ActionChange] = "would create", "would change"
	}
	fmt.Fprintf(w, "%s: %s %s", verb[p.Action], r.plan.Noun(p), output.Visible(&p.Name, nil))
	if p != &r.plan.Group {
		fmt.Fprintf(w, ", %s%s, %s", output.CountOf(p.Settings[settingPartitions], "partition"),
			remark(p, settingPartitions), output.CountOf(p.Settings[settingReplicas], "replica"))
	} else if r.plan.SetsOffsets {
		fmt.Fprintf(w, ", starting at the earliest job of %s", r.plan.Topic.Name)
	}
	fmt.Fprintln(w)
	for _, name := range slices.Sorted(maps.Keys(p.Settings)) {
		isUnused := name == metadata.ConfigDeadLetterTopic && r.holdsRuns()
		if name != settingPartitions && name != settingReplicas && !isUnused {
			note := remark(p, name)
			isLimit := name == metadata.ConfigRetentionMs && !strings.HasPrefix(p.Settings[name], "-")
			if isLimit && p == &r.plan.DeadLetters && r.keepsDeadJobs() {
				note += " (deletes no dead job)"
			}
			fmt.Fprintf(w, "  %s=%s%s\n", name, output.Graphic(p.Settings[name]), note)
		}
	}
}

// remark points out a setting that was added to an existing resource, or that is not the default.
func remark(p *queue.Part, name string) string {
	if p.Action == queue.ActionChange && slices.Contains(p.Set, name) {
		return " (added)"
	}
	for _, d := range p.Differences {
		if d.Name == name {
			return " (kept; a new queue has " + d.Wanted + ")"
		}
	}
	return ""
}

// retries says how long a failing job is retried. Jitter only makes that longer.
func (r report) retries() string {
	config := func(name, fallback string) float64 {
		// A group without a retry config of its own uses the topic's. The server has parsed both.
		n, _ := strconv.ParseFloat(
			cmp.Or(r.plan.Group.Settings[name], r.plan.Topic.Settings[name], fallback), 64)
		return n
	}
	first, factor := config(metadata.ConfigRetryBackoff, "0"), config(metadata.ConfigRetryFactor, "2")
	longest, totalMs := config(metadata.ConfigRetryMax, "3600000"), 0.0
	for retry := 0.0; first > 0 && retry < config(queue.ConfigAttempts, "")-1; retry++ {
		totalMs += max(first, min(first*math.Pow(factor, retry), longest))
	}
	text := output.CountOf(r.plan.Group.Settings[queue.ConfigAttempts], "attempt")
	if totalMs == 0 {
		return text + ", without a wait between them."
	}
	return text + " over at least " + output.Distance(int64(totalMs)) + "."
}

func (r report) keepsDeadJobs() bool {
	waits, isSet := r.plan.DeadLetters.Settings[metadata.ConfigRetentionWaits]
	return !isSet || waits == "true"
}

func (r report) deadLetters() string {
	p := &r.plan.DeadLetters
	if r.keepsDeadJobs() {
		return fmt.Sprintf("It then goes to %s, and stays there until you redrive or drop it.", p.Name)
	}
	kept := "forever"
	ms, _ := strconv.ParseInt(p.Settings[metadata.ConfigRetentionMs], 10, 64) // The server parsed it.
	if ms >= 0 && ms <= math.MaxInt64/int64(time.Millisecond) {
		kept = "for " + flagvalue.SpanText(time.Duration(ms)*time.Millisecond) + ", as you have asked"
	}
	if !strings.HasPrefix(p.Settings[metadata.ConfigRetentionBytes], "-") {
		kept += ", unless retention.bytes deletes it earlier"
	}
	return fmt.Sprintf("It then goes to %s, which keeps it %s.", p.Name, kept)
}

// printConflicts lists the settings that keep the plan from being applied, each with its remedy.
func (r report) printConflicts() error {
	if r.JSON {
		return r.Object(struct {
			Conflicts []conflict `json:"conflicts"`
		}{r.conflicts()})
	}
	var text strings.Builder
	for _, c := range r.conflicts() {
		fmt.Fprintf(&text, "differs: %s %s has %s=%s, not %s\n", c.Resource,
			output.Visible(&c.Name, nil), c.Setting, output.Visible(&c.Value, nil), c.Wanted)
		if c.Command == "" {
			fmt.Fprintf(&text, "  that cannot be changed; leave out --%s\n", c.Setting)
		} else {
			fmt.Fprintf(&text, "  to change it: %s\n", c.Command)
		}
	}
	_, err := io.WriteString(r.Out, text.String())
	return err
}

// conflict is the JSON output for an existing setting that contradicts a required one.
type conflict struct {
	queue.Conflict
	Command string `json:"command,omitempty"` // empty if no command can change the setting
}

func (r report) conflicts() (all []conflict) {
	for _, c := range r.plan.Conflicts() {
		all = append(all, conflict{c, r.remedy(&c)})
	}
	return all
}

func (r report) remedy(c *queue.Conflict) string {
	config := " --config " + output.ShellWord(c.Setting+"="+c.Wanted) + r.address
	has, _ := strconv.Atoi(c.Value) // The numbers matter only for partitions.
	isPartitions := c.Setting == settingPartitions
	switch wanted, _ := strconv.Atoi(c.Wanted); {
	case c.Setting == settingReplicas, isPartitions && wanted < has:
		return ""
	case c.Flag != "":
		flag := "--" + c.Flag + "=" + queue.Spell(c.Flag, c.Setting, c.Wanted)
		return "chronos queue config " + r.queueArguments() + " " + output.ShellWord(flag) + r.address
	case c.Resource == r.plan.Noun(&r.plan.Group):
		return "chronos queue config " + r.queueArguments() + config
	case isPartitions:
		return "chronos topic alter " + c.Name + " --partitions " + c.Wanted + r.address
	default:
		return "chronos topic alter " + c.Name + config
	}
}
