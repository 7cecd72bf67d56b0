package apply

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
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
			values: map[string]string{}, mayWrite: true, now: at.now(),
			past: func(string) past { return at.past(expired, one.jobID) }, ended: noMemory,
		}, false)
		return nil
	}})
	err := s.Run(cmd, "--http", s.Addr)
	if err != nil || len(p.errors) != 1 || !strings.Contains(p.errors[0].Message, "cannot tell") {
		t.Errorf("the plan is %+v (%v)", p, err)
	}
}

func TestOnlyAnAnswerShowsThatNothingIsRemembered(t *testing.T) {
	const elapsed, counted = "every: 1h, at: 2026-11-01T00:00:00Z, count: 5", "every: 1h, count: 5"
	for _, c := range []struct {
		status     int
		keys, want string
	}{
		{http.StatusNotFound, elapsed, "0 steps, 1 warnings, 0 errors"}, // The topic is unknown.
		{http.StatusNotFound, counted, "1 steps, 1 warnings, 0 errors"},
		{http.StatusInternalServerError, elapsed, "0 steps, 0 warnings, 1 errors"}, // Its count may have risen.
		{http.StatusInternalServerError, counted, "1 steps, 0 warnings, 0 errors"}, // The leader decides.
	} {
		s := commandtest.New(t)
		web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(c.status)
			fmt.Fprintf(w, `{"type":"urn:chronos:problem:test","title":"no","detail":"no","status":%d}`, c.status)
		}))
		t.Cleanup(web.Close)
		client, one := remote.New(s.Clock), recordOf(t, "a", c.keys)
		var p plan
		cmd := client.NewHTTPCommand(&cobra.Command{RunE: func(*cobra.Command, []string) error {
			at := &server{clock: s.Clock, http: client.Client()}
			p.addRecord(one, nil, &destination{
				mayWrite: true, now: at.now(),
				past:  func(string) past { return past{hasFinished: true} },
				ended: func(string) (*httpapi.EndedRecord, error) { return at.ended(t.Context(), one.jobID) },
			}, false)
			return nil
		}})
		err := s.Run(cmd, "--http", strings.TrimPrefix(web.URL, "http://"))
		got := fmt.Sprintf("%d steps, %d warnings, %d errors", len(p.steps), len(p.warnings), len(p.errors))
		if err != nil || got != c.want {
			t.Errorf("{%s} with status %d: %s, want %s; %+v (%v)", c.keys, c.status, got, c.want, p, err)
		}
	}
}
