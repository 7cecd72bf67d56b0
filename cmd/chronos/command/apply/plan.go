package apply

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const (
	actionPrune = "prune"
	kindRecord  = "recurring record"
)

// change is a difference between the file and the server. It is also the JSON output.
type change struct {
	Action string `json:"action"` // create, change or prune
	Kind   string `json:"kind"`
	Name   string `json:"name"`            // of the topic or the group, or the schedule ID
	Topic  string `json:"topic,omitempty"` // of a recurring record, or of a group's new offsets
	Line   int    `json:"line,omitempty"`
	Edits  []edit `json:"settings,omitempty"`
	// Restarts is set if a record gets another timetable or first run, or starts again after its end.
	Restarts bool `json:"restarts,omitempty"`
	outlook
}

// edit is a change of one setting. A nil value is absent.
type edit struct {
	Name string  `json:"name"`
	Key  string  `json:"key,omitempty"` // in the file, unless it is Name
	From *string `json:"from"`
	To   *string `json:"to"`
}

// pending is a record that the server has.
type pending struct {
	jobID
	partition int32
	position  string
	fields    batch.RecordFields
	state     staging.Running
}

// owner returns the name of the file that has declared the record, or "". A record with the
// server's headers is a consumer's copy of a delivery, which has the owner's header too.
func (p *pending) owner() string {
	if valueOf(p.fields, batch.HeaderPosition) != nil {
		return ""
	}
	return string(valueOf(p.fields, headerOwner))
}

// step is one request that changes the server. One of resource, record and pruned is set.
type step struct {
	resource  *resource
	record    *declared
	partition int32 // for record
	pruned    *pending
	changes   []change
}

// plan holds the steps in their order, and what the comparison has found.
type plan struct {
	steps            []step
	renewals         []*declared // ended records that are sent, so that the server keeps their memory
	unchanged        int         // entries of the file
	known            int         // records of the file that are pending under its name
	errors, warnings problems
}

// addResource adds the dry run of a topic or a queue.
func (p *plan) addResource(s *resource, dry *queue.Plan, f *file) {
	for _, c := range dry.Conflicts() {
		remedy := "a queue needs that value, so change it with chronos topic alter"
		switch {
		case c.Setting == queue.SettingPartitions:
			remedy = "a topic cannot lose partitions, so write " + c.Value
		case c.Setting == queue.SettingReplicas:
			remedy = "write " + c.Value + ", or change them with chronos topic replicas"
		case dry.Follows != "" && c.Resource != dry.Noun(&dry.Topic):
			remedy = dry.SharedSettingsAdvice()
		case c.Resource == dry.Noun(&dry.Group):
			remedy = "a queue needs that value, so change it with chronos queue config --config"
		}
		p.errors.add(s.lineOf(s.creation.KeyIn(c.Setting)), "%s %s has %s=%s, not %s; %s", c.Resource,
			c.Name, c.Setting, c.Value, c.Wanted, remedy)
	}
	for _, other := range f.resources {
		if s.isQueue && other.name == dry.DeadLetters.Name {
			p.errors.add(other.line, "%s is the dead-letter topic of the queue on line %d, which "+
				"declares it; remove this entry", other.name, s.line)
		}
	}
	for _, part := range dry.Parts() {
		remedy := "add it, or undo it with --reset"
		if part.IsShared {
			remedy = "--reset leaves it, because a queue outside this file may need it"
		}
		for _, name := range part.Kept {
			key, remedy := dry.Key(part, name), remedy
			if queue.GuardsRecords(name) {
				remedy = "add the value that you want, because a reset could delete records"
			}
			p.warnings.add(s.line, "%s %s keeps %s=%s, which the file does not set; %s", dry.Noun(part),
				part.Name, cmp.Or(key, name), queue.Spell(key, name, part.Settings[name]), remedy)
		}
	}
	for _, w := range dry.Warnings {
		isInFile := slices.ContainsFunc(f.resources, func(r *resource) bool { return r.name == w.Topic })
		if w.Config != metadata.ConfigSharePriority || !isInFile { // The file creates such a topic.
			p.warnings.add(s.lineOf(s.creation.KeyIn(w.Config)), "%s", w.Text)
		}
	}
	if changes := changesOf(s, dry); len(changes) > 0 {
		p.steps = append(p.steps, step{resource: s, changes: changes})
	} else {
		p.unchanged++
	}
}

func changesOf(s *resource, q *queue.Plan) (all []change) {
	for _, part := range q.Parts() {
		if part.Action == queue.ActionNone {
			continue
		}
		c := change{Action: part.Action, Kind: q.Noun(part), Name: part.Name, Line: s.line}
		if part == &q.Group && q.SetsOffsets {
			c.Topic = q.Topic.Name
		}
		for _, name := range part.Set {
			e := edit{Name: name, Key: q.Key(part, name), To: part.After(name)}
			if before := part.Before(name); before != "" {
				e.From = &before
			}
			c.Edits = append(c.Edits, e)
		}
		all = append(all, c)
	}
	return all
}

// destination is what the plan needs to know of a recurring record's topic.
type destination struct {
	values   map[string]string // the configs after the file's topics and queues were applied
	mayWrite bool
	now      clock.UnixMs // the server's time
	// ended returns the server's memory of an ID that has no pending record, or nil.
	ended func(id string) (*httpapi.EndedRecord, error)
	// past looks up an ID in the history.
	past func(id string) past
}

// limit returns the value of a numeric config, or the largest number if the server has none.
func (d *destination) limit(name string) int64 {
	if n, err := strconv.ParseInt(d.values[name], 10, 64); err == nil {
		return n
	}
	return math.MaxInt64
}

// addRecord compares a recurring record with the pending record that has its ID, which may be nil.
func (p *plan) addRecord(one *declared, old *pending, to *destination, adopts bool) {
	want, err := jobOf(one.fields)
	if err != nil {
		p.errors = append(p.errors, one.problemOf(err))
		return
	}
	c := change{
		Action: queue.ActionCreate, Kind: kindRecord, Name: one.id, Topic: one.topic, Line: one.line,
	}
	s := step{record: one, partition: remote.PartitionAny}
	c.outlook = want.firstRun(to.now)
	if old == nil {
		p.addNew(s, c, &want, to)
		return
	}
	if owner := old.owner(); owner != string(valueOf(one.fields, headerOwner)) && !adopts {
		p.errors.add(one.lineOf("id"), "%s has a pending record with the ID %q, which %s; choose "+
			"another ID, or take the record over with --adopt", one.topic, one.id, ownerText(owner))
		return
	}
	p.known++
	has, _ := jobOf(old.fields) // The server also replaces a record that it cannot parse.
	if want.Continues(has.Declaration) && want.HasContentOf(has.Declaration) {
		p.unchanged++
		return
	}
	if one.fields.Key == nil || bytes.Equal(one.fields.Key, old.fields.Key) {
		s.partition = old.partition
	}
	continues := c.resume(&want, &has, old.state, to.now)
	c.Action, c.Restarts = queue.ActionChange, !continues
	p.addDeclaration(s, c, &want, old.fields, to)
}

// renewAfter is the age at which an apply renews the server's memory of an ended record.
const renewAfter = 24 * time.Hour

// addNew adds a recurring record whose ID has no pending record.
func (p *plan) addNew(s step, c change, want *job, to *destination) {
	one, next := s.record, staging.Running{Restarts: true}
	ended, unanswered := to.ended(one.id)
	if ended != nil {
		next = want.After(ended.Memory(), to.now)
	}
	switch {
	case next.Ends || !next.Restarts && want.isPastItsEnd(to.now):
		p.addEnded(one)
		isFresh := next.IsSame && ended.KeptUntilMs > to.now.Add(staging.EndedKeptFor-renewAfter)
		if next.Ends && !isFresh && to.mayWrite { // The server would reject the others.
			p.renewals = append(p.renewals, one)
		}
		return
	case !next.Restarts:
		c.revive(next)
	case want.control.HasCount || want.control.HasUntil || want.isPastItsEnd(to.now):
		earlier := to.past(one.id)
		if p.addForgotten(one, want, earlier, unanswered, to.now) {
			return
		}
		c.Restarts = want.control.HasCount && earlier.hasFinished && unanswered == nil
		if c.Restarts {
			p.warnings.add(one.lineOf("count"), "%q has had its last run, and starts again; remove its "+
				"entry if it should not", one.id)
		}
	}
	p.addDeclaration(s, c, want, batch.RecordFields{}, to)
}

func (p *plan) addEnded(one *declared) {
	p.warnings.add(one.line, "%q has ended, so its entry can be removed", one.id)
	p.unchanged++
}

// addDeclaration adds the step that sends a record, which has had the fields before.
func (p *plan) addDeclaration(
	s step, c change, want *job, before batch.RecordFields, to *destination,
) {
	one, continues := s.record, c.Action == queue.ActionChange && !c.Restarts && !c.Ends
	if c.Ends && want.hasElapsed(to.now) {
		p.errors.add(one.line, "the timetable of %q has no run ahead; to end the pending record, "+
			"remove its entry and use --prune", one.id)
		return
	}
	if c.Ends {
		c.outlook, c.Restarts = outlook{Ends: true}, false
		p.warnings.add(one.line, "%q ends, because its count or end time leaves no run; remove its "+
			"entry afterwards", one.id)
	}
	has, _ := jobOf(before) // A record that cannot be parsed is not continued.
	p.checkRecord(one, want, to, continues, want.Times == has.Times)
	c.Edits = editsOf(before, one.fields, *want)
	s.changes = []change{c}
	p.steps = append(p.steps, s)
}

func ownerText(owner string) string {
	if owner == "" {
		return "no file has declared"
	}
	return fmt.Sprintf("belongs to the file with the name %q", owner)
}

// checkRecord reports why a topic would reject a record, or would not schedule it.
func (p *plan) checkRecord(one *declared, want *job, to *destination, continues, keepsTimes bool) {
	if !to.mayWrite {
		p.errors.add(one.lineOf("topic"), "you may not write to %s; an administrator can grant the "+
			"permission with chronos acl create", one.topic)
	}
	topic := record.TopicOf(to.values)
	if topic.Names.NoSchedules {
		p.errors.add(one.lineOf("topic"), "%s has %s=false, so it would deliver the record only once",
			one.topic, metadata.ConfigScheduleEnable)
	}
	if one.fields.Key == nil && topic.NeedsKeys {
		p.errors.add(one.line, `%s is compacted, so the record needs a "key"`, one.topic)
	}
	if limit := to.limit(metadata.ConfigMaxMessageBytes); int64(want.bytes) > limit {
		p.errors.add(one.lineOf("value"), "the record has %s, and %s has %s=%d",
			output.CountOf(int64(want.bytes), "byte"), one.topic, metadata.ConfigMaxMessageBytes, limit)
	}
	// Check stops at the first error, so it gets only the rules that remain.
	now, rest := to.now, record.Topic{MaxDelay: topic.MaxDelay}
	if continues { // The record keeps its next run, so its times are not checked again.
		now, rest.MaxDelay = longAgo, 0
	}
	sent := record.Record{Headers: one.fields.Headers, MayContinue: keepsTimes}
	if _, err := record.Check(sent, rest, now); err != nil {
		p.errors = append(p.errors, one.problemOf(err))
	}
}

// editsOf lists the differences between two records, except for other spellings of the same option.
func editsOf(before, after batch.RecordFields, want job) (all []edit) {
	add := func(name string, from, to []byte) {
		if (from == nil) != (to == nil) || !bytes.Equal(from, to) {
			all = append(all, edit{Name: name, From: textOf(from), To: textOf(to)})
		}
	}
	names := map[string]bool{}
	for _, h := range slices.Concat(before.Headers, after.Headers) {
		names[h.Key] = h.Key != batch.HeaderScheduleID
	}
	isNew := before.Headers == nil
	for _, name := range slices.Sorted(maps.Keys(names)) {
		from, to := valueOf(before, name), valueOf(after, name)
		switch key := keyOf(name); {
		case !names[name], isNew && name == headerOwner:
		case key == "":
			add("header "+name, from, to)
		default:
			reverted, err := jobOf(withHeader(after, name, from))
			reverted.LocalFirst = want.LocalFirst
			if err != nil || reverted.Declaration != want.Declaration {
				add(key, from, to)
			}
		}
	}
	add("key", before.Key, after.Key)
	if !isNew || len(after.Value) > 0 {
		add("value", before.Value, after.Value)
	}
	return all
}

func textOf(value []byte) *string {
	if value == nil {
		return nil
	}
	return new(string(value))
}

// addPruned adds the removal of the file's own records among those that it does not declare.
func (p *plan) addPruned(name string, undeclared []*pending) {
	for _, old := range undeclared {
		if name != "" && old.owner() == name {
			p.steps = append(p.steps, step{pruned: old, changes: []change{
				{Action: actionPrune, Kind: kindRecord, Name: old.id, Topic: old.topic},
			}})
		}
	}
}
