package besidekafka

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// The oracle knows only what Kafka has acknowledged, and what a consumer of Kafka has read.

// margin is the default of chronos.schedule.input.margin.ms.
const margin = time.Second

const runInterval = time.Second

// promise is what the guarantees say about one acknowledged value.
type promise struct {
	due   time.Time // of the first run, at the earliest
	times int
	// A cancellation or replacement was sent if isRevised is set. Kafka has acknowledged it at revised.
	isRevised bool
	revised   time.Time
}

func (p promise) isRevisedInTime() bool {
	return p.isRevised && !p.revised.IsZero() && !p.revised.After(p.due.Add(-margin))
}

type arrival struct {
	read, delivered time.Time
	scheduledFor    int64
}

// period runs from a backup to the loss of the server. A restore repeats its deliveries.
type period struct{ from, to time.Time }

// judge returns the broken guarantee, once all runs should have arrived.
func (p promise) judge(all []arrival, restored []period) error {
	repeats := 0
	for _, a := range all {
		for _, lost := range restored {
			if !a.delivered.Before(lost.from.Truncate(time.Millisecond)) && !a.delivered.After(lost.to) {
				repeats++
			}
		}
	}
	switch {
	case p.isRevisedInTime() && len(all) > 0:
		return fmt.Errorf("has arrived, although it was revised %v before its time", p.due.Sub(p.revised))
	case len(all) > p.times+repeats:
		return fmt.Errorf("may arrive %d times, but has arrived %d times", p.times+repeats, len(all))
	case len(all) < p.times && !p.isRevised:
		return fmt.Errorf("is lost: it has arrived %d of %d times", len(all), p.times)
	}
	for run, a := range all {
		if repeats > 0 {
			run = 0
		}
		if due := p.due.Add(time.Duration(run) * runInterval); a.read.Before(due) || a.delivered.Before(due) {
			return fmt.Errorf("has arrived before %v", due)
		}
		if run > 0 && a.scheduledFor <= all[run-1].scheduledFor {
			return errors.New("has a repeated or reordered run")
		}
	}
	return nil
}

func TestOracle(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(1_000_000 + ms) }
	arrive := func(times ...int64) (all []arrival) {
		for _, ms := range times {
			all = append(all, arrival{at(ms + 5), at(ms), ms})
		}
		return all
	}
	once, twice := promise{due: at(0), times: 1}, promise{due: at(0), times: 2}
	revised := func(ms int64) promise { return promise{at(0), 1, true, at(ms)} }
	lost := []period{{at(-10), at(10)}}
	for name, c := range map[string]struct {
		promise
		arrivals []arrival
		restored []period
		isRight  bool
	}{
		"in time":                      {once, arrive(0), nil, true},
		"late":                         {once, arrive(60_000), nil, true},
		"cancelled":                    {revised(-1000), nil, nil, true},
		"late cancellation wins":       {revised(-999), nil, nil, true},
		"late cancellation loses":      {revised(-999), arrive(0), nil, true},
		"repeated by a restore":        {once, arrive(0, 500), lost, true},
		"two runs":                     {twice, arrive(0, 1000), nil, true},
		"lost":                         {once, nil, nil, false},
		"lost by a restore":            {once, nil, lost, false},
		"doubled":                      {once, arrive(0, 1), nil, false},
		"doubled outside of a restore": {once, arrive(20, 500), lost, false},
		"tripled by a restore":         {once, arrive(0, 500, 600), lost, false},
		"early":                        {once, arrive(-1), nil, false},
		"cancellation undone":          {revised(-1000), arrive(9000), nil, false},
		"undone by a restore":          {revised(-1000), arrive(0), lost, false},
		"doubled after a cancellation": {revised(0), arrive(0, 1), nil, false},
		"run missing":                  {twice, arrive(0), nil, false},
		"run early":                    {twice, arrive(0, 999), nil, false},
		"run repeated":                 {twice, arrive(2000, 2000), nil, false},
		"never sent":                   {promise{}, arrive(0), nil, false},
	} {
		if err := c.judge(c.arrivals, c.restored); (err == nil) != c.isRight {
			t.Errorf("%s: %v", name, err)
		}
	}
}
