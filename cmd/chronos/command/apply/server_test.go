package apply

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	records "github.com/chronosdb/chronosdb/replication/pending"
)

func TestAnIncompleteListIsUnsettled(t *testing.T) {
	for want, gaps := range map[string]records.Gaps{
		"orders-1 is offline": {Offline: []string{"orders-1"}}, "has not applied": {IsLagging: true},
	} {
		s := commandtest.New(t)
		c := remote.New(s.Clock)
		s.Schedules.Gaps = gaps
		cmd := c.NewHTTPCommand(&cobra.Command{RunE: func(*cobra.Command, []string) error {
			_, err := (&server{http: c.Client()}).list(t.Context(), nil)
			return err
		}})
		err := s.Run(cmd, "--http", s.Addr)
		if !errors.As(err, new(unsettled)) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v", err)
		}
	}
}

func TestATimeoutDoesNotShowThatARecordHasEnded(t *testing.T) {
	s := commandtest.New(t)
	c := remote.New(s.Clock)
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	one := mustRead(t, "name: a\nschedules: [{id: job, topic: t, value: a, every: 1h, until: 2026-11-24T17:10:00Z, "+
		"at: 2026-11-24T10:30:00Z}]").records[0]
	var p plan
	cmd := c.NewHTTPCommand(&cobra.Command{RunE: func(*cobra.Command, []string) error {
		at := &server{clock: s.Clock, http: c.Client()}
		p.addRecord(one, nil, &destination{
			values: map[string]string{}, mayWrite: true, level: func() int { return 0 }, now: at.now(),
			past: func(string) past { return at.past(expired, one.jobID) }, ended: noMemory,
		}, false)
		return nil
	}})
	err := s.Run(cmd, "--http", s.Addr)
	if err != nil || len(p.errors) != 1 || !strings.Contains(p.errors[0].Message, "cannot tell") {
		t.Errorf("the plan is %+v (%v)", p, err)
	}
}
