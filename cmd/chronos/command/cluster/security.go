package cluster

import (
	"cmp"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// The settings of a broker without security flags.
const (
	openListeners     = "default=plaintext"
	openAuthorization = "off"
)

// printSecurity prints each broker's listeners and authorization mode, and warns if they differ. It
// prints nothing for a cluster without security settings.
func printSecurity(p *output.Printer, brokers []httpapi.Broker) error {
	rows := [][]string{{"BROKER", "AUTHORIZATION", "LISTENERS"}}
	modes, listeners, isOpen := map[string]bool{}, map[string]bool{}, true
	for _, b := range brokers {
		var words []string
		for _, l := range b.Listeners {
			words = append(words, output.Graphic(l.Name+"="+strings.ToLower(l.Protocol)))
		}
		slices.Sort(words)
		list := cmp.Or(strings.Join(words, ", "), openListeners)
		mode := output.Graphic(b.Authorization)
		modes[mode], listeners[list] = true, true
		isOpen = isOpen && mode == openAuthorization && list == openListeners
		rows = append(rows, []string{output.NodeCell(b.Node), mode, list})
	}
	if isOpen {
		return nil
	}
	err := p.Section(rows)
	if err == nil && len(listeners) > 1 {
		err = p.Result(nil, "warning: the listeners differ, so some clients cannot reach every broker; "+
			"give all brokers the same listener names and protocols")
	}
	if err == nil && len(modes) > 1 {
		err = p.Result(nil, "warning: the authorization modes differ, so one broker may allow what "+
			"another denies; give all brokers the same --authorization")
	}
	return err
}
