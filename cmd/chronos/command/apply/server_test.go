package apply

import (
	"errors"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/command/commandtest"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/remote"
)

func TestAListWithoutAnOfflinePartitionIsUnsettled(t *testing.T) {
	s := commandtest.New(t)
	c := remote.New(s.Clock)
	s.Schedules.Offline = []string{"orders-1"}
	cmd := c.NewHTTPCommand(&cobra.Command{RunE: func(*cobra.Command, []string) error {
		_, err := (&server{http: c.Client()}).list(t.Context(), nil)
		return err
	}})
	err := s.Run(cmd, "--http", s.Addr)
	if !errors.As(err, new(unsettled)) || !strings.Contains(err.Error(), "orders-1 is offline") {
		t.Errorf("got %v", err)
	}
}
