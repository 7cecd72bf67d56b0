package httpapi

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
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
	var body limitsBody
	given, err := readFields(c.request, &body)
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
