package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
	"github.com/chronosdb/chronosdb/replication/pending"
)

// This file explains why a request by schedule ID has found nothing. Each request covers only some
// states, so its note says in which state the record is, and what applies there.

// addAgain is the remedy for a move that comes too late.
const addAgain = "To postpone a job that is in a queue, add it again with the same ID."

// advice has the operations for each fate that has any.
var advice = map[string]string{
	fateScheduled: "chronos schedule now, move and cancel apply to a pending record.",
	fateRecurring: "chronos schedule trigger, pause, move and cancel apply to a recurring record.",
	fatePaused:    "chronos schedule resume, trigger and cancel apply to a paused record.",
	"ready":       addAgain,
	"blocked":     addAgain,
	"running":     "Wait for the attempt to end, or cancel the ID to prevent a retry.",
	"retrying":    "chronos queue retry --id runs it now, and chronos queue drop --id gives it up.",
	"dead": "chronos queue retry --id runs it again, and chronos queue drop --id with --state dead " +
		"gives it up.",
}

// noteOn returns the state of the records that q selects, and advice. It returns "" if there are
// none, or if their history cannot be read, which is no reason to fail the request.
func (c *call) noteOn(q pending.HistoryQuery, allowsGroup func(string) bool) (note string) {
	h, err := c.history(q, allowsGroup)
	if err != nil {
		return ""
	}
	for _, t := range h.Topics[:min(len(h.Topics), namesInSentenceMax)] {
		text := t.Summary
		if q.Topic == "" {
			text = fmt.Sprintf("Topic %s: %s", t.Topic, text)
		}
		note = sentences(note, text, advice[t.Fate])
	}
	return note
}

// noteOnRecord is the note for a request about pending records, or "" if f has no ID.
func (c *call) noteOnRecord(f *pending.Filter) string {
	if f.ID == "" {
		return ""
	}
	return c.noteOn(pending.HistoryQuery{ID: f.ID, Topic: f.Topic, Allows: c.allows}, c.seesGroup)
}

// explainUnmoved returns the note for a move by schedule ID that has found no pending record, or
// its error. Only a move to now can succeed, because the record may just have been delivered.
func (c *call) explainUnmoved(f *pending.Filter, isNow bool) (note string, _ error) {
	note = c.noteOnRecord(f)
	waits := strings.Contains(note, advice["retrying"]) || strings.Contains(note, advice[fateDead])
	switch {
	case isNow && !waits:
		return note, nil
	case !isNow && !strings.Contains(note, addAgain):
		note = sentences(note, addAgain)
	}
	return "", problemf(kindRefused, "nothing was moved, because no pending record with the ID %q "+
		"matches. %s", f.ID, note)
}

// noteOnJob is the note for a request about the jobs of the group in the path, or "" without an ID.
func (c *call) noteOnJob(id []byte, topic string) string {
	if len(id) == 0 {
		return ""
	}
	d, err := c.Shares.Describe(c.ctx, c.group())
	if err != nil {
		return ""
	}
	var topics []string
	for i := range d.Partitions {
		if p := &d.Partitions[i]; (topic == "" || p.Topic == topic) && c.seesTopic(acl.Read, p.Topic) {
			topics = append(topics, p.Topic)
		}
	}
	q := pending.HistoryQuery{ID: string(id)}
	switch topics = slices.Compact(topics); len(topics) {
	case 0:
		return ""
	case 1:
		q.Topic = topics[0]
	default:
		q.Allows = func(name string) bool { return slices.Contains(topics, name) }
	}
	return c.noteOn(q, func(group string) bool { return group == c.group() })
}

func (c *call) seesGroup(group string) bool { return c.sees(acl.Describe, acl.OfGroup(group)) }

// sentences joins the texts that are not empty.
func sentences(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(s string) bool { return s == "" }), " ")
}
