package health

import (
	"encoding/json"
	"net/http"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

// Values of Details.Status.
const (
	StatusOK       = "ok"
	StatusDegraded = wordDegraded
	StatusUnready  = "unready"
)

// Details is the JSON response of /health/details, for programs such as chronos doctor.
type Details struct {
	Status     string      `json:"status"`
	State      string      `json:"state"` // the server's current phase, such as "serving"
	Conditions []Condition `json:"conditions"`
	Notes      []Note      `json:"notes,omitempty"`
}

// Note is something that an operator should know, but that changes no status, metric or exit code.
type Note struct {
	Name    string `json:"name"`
	Summary string `json:"what"`
	Remedy  string `json:"do"`
}

// DetailsOf returns the Details for a server with the given state and active conditions.
func DetailsOf(state string, active []condition.Condition) Details {
	d := Details{Status: StatusOK, State: state, Conditions: []Condition{}}
	for _, c := range active {
		d.Status = StatusDegraded
		d.Conditions = append(d.Conditions, Condition{Condition: c, Seconds: int64(c.Duration.Seconds())})
	}
	return d
}

// Condition is an active health condition in Details.
type Condition struct {
	condition.Condition
	Seconds int64 `json:"seconds"` // how long the condition has been active
	// Broker is set by chronos doctor on a condition of one broker of a cluster.
	Broker *int32 `json:"broker,omitempty"`
}

// serveDetails always responds with 200 and puts the status in the body, because the route is not a
// probe.
func (p *Probes) serveDetails(w http.ResponseWriter, _ *http.Request) {
	details := DetailsOf((*p.state.Load())(), nil)
	details.Status = StatusUnready
	if p.ready.Load() {
		result := p.watcher.Load().Now()
		details = DetailsOf("serving", result.active)
		details.Notes = result.Notes
	}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	encoder := json.NewEncoder(w)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(details) // A write error means that the client has disconnected.
}
