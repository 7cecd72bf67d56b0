package httpapi

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// newQueue is a request to create a queue. Its fields are the flags of chronos queue create, with
// underscores, so the two cannot drift apart. With "update", it is an entry of chronos apply.
type newQueue struct {
	*queue.Creation
	flags   *pflag.FlagSet
	updates bool
}

func (q *newQueue) register() {
	q.flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	q.Creation = queue.New(q.flags)
	q.flags.BoolVar(&q.updates, "update", false, "")
}

// registerChange makes q a request to change a queue of a group, as chronos queue config does.
func (q *newQueue) registerChange(group string) error {
	all := pflag.NewFlagSet("", pflag.ContinueOnError)
	q.Creation = queue.NewChange(all)
	q.flags = pflag.NewFlagSet("", pflag.ContinueOnError)
	all.VisitAll(func(f *pflag.Flag) {
		if f.Name != "group" { // It is in the path.
			q.flags.AddFlag(f)
		}
	})
	return all.Set("group", group)
}

// onNewQueue reads the body into c.newQueue. It checks the first step of the creation. Kafka's
// handlers check the others, which depend on what exists.
func onNewQueue(c *call) error {
	var fields map[string]json.RawMessage
	if err := readBody(c.request, &fields); err != nil {
		return err
	}
	q := &c.newQueue
	q.register()
	var name string
	if json.Unmarshal(fields["name"], &name) != nil || name == "" {
		return invalidf("name is required, and must be a string")
	}
	delete(fields, "name")
	for _, field := range slices.Sorted(maps.Keys(fields)) {
		if err := q.set(field, fields[field]); err != nil {
			return err
		}
	}
	if q.updates {
		q.DeclareQueue(nil, nil)
	}
	if err := q.Check(name); err != nil {
		return invalidf("%s", q.reword(err.Error()))
	}
	return c.require(acl.OfGroup(q.Group()), acl.Describe)
}

func (q *newQueue) set(field string, value json.RawMessage) error {
	flag := q.flags.Lookup(strings.ReplaceAll(field, "_", "-"))
	if flag == nil || strings.Contains(field, "-") {
		return invalidf("unknown field %.40q; remove it; the fields are %s", field,
			strings.Join(q.fields(), ", "))
	}
	if field == "backoff" && value[0] == '[' {
		return invalidf("backoff is a list; give the first wait, which the backoff factor multiplies " +
			"for each further retry; for other waits, let the handler use RetryError or retry_in")
	}
	text := string(value)
	if isNull(value) || value[0] == '{' || value[0] == '[' ||
		value[0] == '"' && json.Unmarshal(value, &text) != nil {
		return invalidf("%s must be a string, a number or a boolean; or leave it out", field)
	}
	flag.Changed = true
	if flag.Value.Type() == "bool" && text != "true" && text != "false" {
		return invalidf("%s is %.40q; want true or false", field, text)
	}
	if err := flag.Value.Set(text); err != nil {
		return invalidf("%s is %.40q: %v", field, text, err)
	}
	return nil
}

func (q *newQueue) fields() []string {
	all := []string{"name"}
	q.flags.VisitAll(func(f *pflag.Flag) { all = append(all, strings.ReplaceAll(f.Name, "-", "_")) })
	return all
}

var flagPattern = regexp.MustCompile(`--[a-z-]+|^NAME`)

// reword replaces the command's flags in a message with the request's fields.
func (q *newQueue) reword(message string) string {
	return flagPattern.ReplaceAllStringFunc(message, func(flag string) string {
		if flag != "NAME" && q.flags.Lookup(flag[2:]) == nil { // It is a flag of the server.
			return flag
		}
		return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(flag, "--"), "-", "_"))
	})
}

// runQueue applies c.newQueue, unless its plan has conflicts.
func runQueue(c *call, a *admin.Client) (*queue.Plan, error) {
	var throttled error
	c.newQueue.Admit = func() error {
		throttled = c.checkMutationQuota()
		return throttled
	}
	plan, err := a.CreateQueue(c.ctx, c.newQueue.Creation)
	if throttled != nil {
		return nil, throttled
	}
	if err != nil {
		if p := problemOf(err); p.Status != kindForbidden.status { // viaAdmin handles a denial.
			p.Detail = c.newQueue.reword(p.Detail)
			return nil, p
		}
		return nil, err
	}
	return plan, nil
}

func createQueue(c *call, a *admin.Client) (any, error) {
	plan, err := runQueue(c, a)
	if err != nil {
		return nil, err
	}
	conflicts := plan.Conflicts()
	if len(conflicts) == 0 {
		return plan, nil
	}
	first := conflicts[0]
	p := problemf(kindRefused,
		"existing settings conflict with the queue: %s %.249q has %s=%s, not %s",
		first.Resource, first.Name, first.Setting, first.Value, first.Wanted)
	if plan.Follows != "" && first.Resource != plan.Noun(&plan.Topic) {
		p.Detail += "; " + plan.SharedSettingsAdvice()
	}
	p.Conflicts = conflicts
	return nil, p
}
