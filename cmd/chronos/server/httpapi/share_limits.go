package httpapi

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/admin"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// ShareSettings says which jobs a share group starts, and when.
type ShareSettings struct {
	GroupID
	Paused   bool        `json:"paused"`
	Limits   ShareLimits `json:"limits"`
	Warnings []string    `json:"warnings,omitempty"` // about a change
}

// ShareLimits are the limits, the ordering and the priorities of a share group.
type ShareLimits = queue.Limits

// limitsBody changes the fields of ShareLimits that it has.
type limitsBody struct{ queue.Limits }

// An empty list removes the priorities. They may be null, so that generated clients can omit them.
func (b *limitsBody) restrictions() []string {
	return slices.DeleteFunc(b.Fields(), func(field string) bool { return field == "priorities" })
}

func showShareLimits(c *call) (any, error) {
	s, err := c.Shares.GetSettings(c.ctx, c.group())
	return ShareSettings{groupIDOf(c.group()), s.IsPaused, queue.LimitsOf(&s), nil}, err
}

func changeShareLimits(c *call) (any, error) {
	text, err := readText(c.request)
	if err != nil {
		return nil, err
	}
	var fields map[string]json.RawMessage
	if strictjson.Decode(text, &fields) == nil && fields != nil { // limitsBody refuses other values.
		given, err := fieldsOf(text)
		if err != nil {
			return nil, err
		}
		if !areLimits(given) {
			return changeQueue(c, given)
		}
	}
	var body limitsBody
	given, err := decodeFields(text, &body)
	if err != nil {
		return nil, err
	}
	if isNull(given["priorities"]) {
		delete(given, "priorities")
	}
	set, err := body.Configs(given)
	if err != nil {
		return nil, invalidf("%v", err)
	}
	return c.changeSettings("share group limits changed", set)
}

// areLimits reports whether a body has only fields of ShareLimits. Those need no queue.
func areLimits(given map[string]json.RawMessage) bool {
	known := new(ShareLimits).Fields()
	for field := range given {
		if !slices.Contains(known, field) {
			return false
		}
	}
	return true
}

// changedQueue is the response to a change that uses the fields of a new queue.
type changedQueue struct {
	ShareSettings
	Plan *queue.Plan `json:"plan"`
}

func changeQueue(c *call, given map[string]json.RawMessage) (any, error) {
	if err := c.newQueue.readChange(c.group(), given); err != nil {
		return nil, err
	}
	return viaAdmin(func(c *call, a *admin.Client) (any, error) {
		plan, err := runQueue(c, a)
		if err != nil {
			return nil, err
		}
		s, err := c.Shares.GetSettings(c.ctx, c.group())
		return changedQueue{ShareSettings{
			groupIDOf(c.group()), s.IsPaused, queue.LimitsOf(&s), queue.Texts(plan.Warnings),
		}, plan}, err
	})(c)
}

// readChange makes q the change that the given fields ask of a group's queue.
func (q *newQueue) readChange(group string, given map[string]json.RawMessage) error {
	if err := q.registerChange(group); err != nil {
		return invalidf("the group is invalid: %v", err)
	}
	name := group
	if value, ok := given["name"]; ok {
		if isNull(value) || json.Unmarshal(value, &name) != nil || name == "" {
			return invalidf("name must be the name of the queue's topic; or leave it out")
		}
	}
	var limits []string
	for _, field := range slices.Sorted(maps.Keys(given)) {
		switch {
		case field == "name", field == "priorities" && isNull(given[field]):
		case !slices.Contains(q.fields(), field) && slices.Contains(new(ShareLimits).Fields(), field):
			limits = append(limits, field)
		default:
			if err := q.set(field, given[field]); err != nil {
				return err
			}
		}
	}
	if len(limits) > 0 {
		remedy := "send it in a request of its own"
		if flag := new(ShareLimits).FlagOf(limits[0]); flag != "" {
			remedy = "use " + q.reword("--"+flag) + " instead"
		}
		return invalidf("%s cannot be combined with the fields of a new queue; %s", limits[0], remedy)
	}
	if len(q.Named()) == 0 {
		return invalidf("give at least one setting, such as attempts or rate")
	}
	if err := q.Check(name); err != nil {
		return invalidf("%s", q.reword(err.Error()))
	}
	return nil
}

func pauseShare(c *call) (any, error) {
	return c.changeSettings("share group paused",
		map[string]*string{metadata.ConfigSharePaused: new("true")})
}

func resumeShare(c *call) (any, error) {
	return c.changeSettings("share group resumed", map[string]*string{metadata.ConfigSharePaused: nil})
}

func (c *call) changeSettings(message string, set map[string]*string) (any, error) {
	s, err := c.Shares.ChangeSettings(c.ctx, c.group(), set)
	switch {
	case errors.As(err, new(*metadata.ConfigError)):
		return nil, invalidf("%v", err)
	case errors.Is(err, metadata.ErrInvalidConfig): // The cluster's feature level is too low.
		return nil, problemf(kindRefused, "%v", err)
	case err != nil:
		return nil, err
	}
	fields := []zap.Field{zap.String("group", c.group())}
	for _, name := range slices.Sorted(maps.Keys(set)) {
		fields = append(fields, zap.String(name, *cmp.Or(set[name], new("default"))))
	}
	c.audit(message, fields...)
	var warnings []string
	if n := c.Admin; n != nil {
		warnings = n.As(c.caller.Client).QueueWarnings(c.ctx, c.group(), set)
	}
	return ShareSettings{groupIDOf(c.group()), s.IsPaused, queue.LimitsOf(&s), warnings}, nil
}
