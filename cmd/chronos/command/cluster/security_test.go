package cluster

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func TestStatusReportsDifferentSecurity(t *testing.T) {
	open, apps := httpapi.Listener{Name: "default", Protocol: "plaintext"}, httpapi.Listener{Name: "apps", Protocol: "ssl"}
	broker := func(mode string, listeners ...httpapi.Listener) httpapi.Broker {
		return httpapi.Broker{Authorization: mode, Listeners: listeners}
	}
	for _, c := range []struct {
		a, b                    httpapi.Broker
		table, listeners, modes bool
	}{
		{broker("off"), broker("off", open), false, false, false},
		{broker("audit", open, apps), broker("audit", apps, open), true, false, false},
		{broker("audit", apps), broker("enforce", apps), true, false, true},
		{broker("audit", apps), broker("audit", open, apps), true, true, false},
		{broker("off"), broker("audit", open, apps), true, true, true},
	} {
		var out strings.Builder
		err := printSecurity(&output.Printer{Out: &out}, []httpapi.Broker{c.a, c.b})
		has := func(text string) bool { return strings.Contains(out.String(), text) }
		if err != nil || has("BROKER") != c.table || has("listeners differ") != c.listeners ||
			has("modes differ") != c.modes {
			t.Errorf("%+v printed (%v)\n%s", c, err, &out)
		}
	}
}
