package health

import (
	"encoding/json"
	"net/http"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

// What Details has for Status.
const (
	StatusOK       = "ok"
	StatusDegraded = wordDegraded
	StatusUnready  = "unready"
)

// Details is /health for programs, such as chronos doctor.
type Details struct {
	Status     string      `json:"status"`
	State      string      `json:"state"` // what the server does, such as "serving"
	Conditions []Condition `json:"conditions"`
}

// DetailsOf describes a server in a state, of which these conditions hold.
func DetailsOf(state string, holding []condition.Condition) Details {
	d := Details{Status: StatusOK, State: state, Conditions: []Condition{}}
	for _, c := range holding {
		d.Status = StatusDegraded
		d.Conditions = append(d.Conditions, Condition{c, int64(c.Lasts.Seconds())})
	}
	return d
}

// Condition is a condition that holds.
type Condition struct {
	condition.Condition
	Seconds int64 `json:"seconds"` // since it began
}

// serveDetails answers 200 with the status in the text: this is no probe.
func (p *Probes) serveDetails(w http.ResponseWriter, _ *http.Request) {
	details := DetailsOf(*p.state.Load(), nil)
	details.Status = StatusUnready
	if p.ready.Load() {
		details = DetailsOf("serving", p.watcher.Load().Now().holding)
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(details) // who has gone away needs no answer
}
