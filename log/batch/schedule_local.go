package batch

import (
	"time"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// This file handles times without a UTC offset, which are local times in the zone of
// chronos-schedule-tz. This package knows no zones, so the caller resolves them.

// kindInstant is the set of headers whose value is a point in time.
const kindInstant = kindTs | kindStart | kindExpire | kindUntil

const day = 24 * time.Hour

// instant returns the field of a header in kindInstant.
func (c *Control) instant(kind controlKind) *UnixMs {
	switch kind {
	case kindTs:
		return &c.Due
	case kindStart:
		return &c.Start
	case kindExpire:
		return &c.Expire
	default:
		return &c.Until
	}
}

// setLocal stores a local time as if it were in UTC. It returns false if v is not a local time.
func (c *Control) setLocal(kind controlKind, v []byte) bool {
	if kind&kindInstant == 0 {
		return false
	}
	wall, ok := timetext.Local(v)
	if !ok {
		return false
	}
	*c.instant(kind), c.local = wall, c.local|kind
	if kind == kindTs {
		c.LocalDue = wall
	}
	return true
}

// ResolveLocal converts the local times of c to instants. at returns the instant at which the
// clocks of a zone show wall, a time that is given as if it were in UTC. Afterwards c has a Tz only
// if its recurrence needs one, and Normalize writes headers that need no zone for their times.
func (c *Control) ResolveLocal(at func(wall UnixMs, zone string) (UnixMs, error)) error {
	if c.local == 0 {
		return nil
	}
	for _, kind := range [...]controlKind{kindTs, kindStart, kindExpire, kindUntil} {
		if c.local&kind == 0 {
			continue
		}
		resolved, err := at(*c.instant(kind), string(c.Tz))
		if err != nil {
			return err
		}
		*c.instant(kind) = resolved
	}
	c.lenient, c.local = c.lenient|c.local, 0
	if hasDays := c.Every > 0 && c.Every%day == 0; c.Cron == nil && !hasDays {
		c.Tz, c.lenient = nil, c.lenient|kindTz
	}
	return nil
}
