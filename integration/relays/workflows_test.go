package relays

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/relay"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// runText returns the workflow and the values of a run in out, or the status if there is none.
func (s *side) runText(id string) string {
	response, err := http.Get("http://" + s.HTTPAddr() + "/v1/queues/out/run?values=true&id=" + id)
	s.must(nil, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Sprint(response.StatusCode)
	}
	var r httpapi.Run
	s.must(nil, json.NewDecoder(response.Body).Decode(&r))
	text := r.Workflow
	for _, v := range r.Values {
		text += " " + string(v.Data)
	}
	return text
}

func TestRequestsForRunsComeIn(t *testing.T) {
	for name, begin := range map[string]func(kafka, chronos *side, o relay.Options) instance{
		"a pair": startBeside,
		"two routes": func(kafka, chronos *side, o relay.Options) instance {
			start(chronos, kafka, relay.Options{Routes: []relay.Route{{Source: "out", Target: "back"}}})
			return start(kafka, chronos, o)
		},
	} {
		t.Run(name, func(t *testing.T) {
			kafka, chronos := newPair(t, 2, appendTimes...)
			response, err := http.Post("http://"+chronos.HTTPAddr()+"/v1/queues", "application/json",
				strings.NewReader(`{"name": "out", "workflows": true, "partitions": 3}`))
			chronos.must(nil, err)
			chronos.must(nil, response.Body.Close())
			request := func(id, op, name, data string) *kgo.Record {
				r := record(0, id, "chronos-run-"+op, name)
				r.Value = []byte(data)
				return r
			}
			kafka.produce(request("a", "start", "dunning", `"secret"`), record(0, "plain"),
				request("a", "start", "other", `"again"`), request("a", "signal", "paid", "900"),
				request("b", "signal", "paid", "100"), request("b", "start", "notify", `"secret"`))
			if got := chronos.runText("a"); got != "404" { // A look must not make the queue seem used.
				t.Fatalf("without a relay, the run is %s", got)
			}
			begin(kafka, chronos, relay.Options{RejectedTopic: "rejected"})
			chronos.must(nil, harness.Eventually(testenv.Patience, func() error {
				got := chronos.runText("a") + ", " + chronos.runText("b") + ", " + chronos.runText("plain")
				if got != `dunning "secret" 900, notify 100 "secret", 404` {
					return fmt.Errorf("the runs are %s", got)
				}
				return nil
			}))
			chronos.expect("rejected", "plain")
			kafka.expect("back", "a b")
			for _, r := range kafka.read("back") {
				if all := fmt.Sprintf("%s %s", r.Value, r.Headers); strings.Contains(all, "secret") ||
					strings.Contains(all, "chronos-run-") {
					t.Errorf("a wake-up of %s has %s", r.Key, all)
				}
			}
		})
	}
}
