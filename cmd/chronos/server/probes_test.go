package server

import (
	"net"
	"net/http"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpserver"
)

func TestUnusedConnectionsDelayNoProbe(t *testing.T) {
	const unused = 100
	s, _, _ := startWith(t, "--http-max-connections 4 --metrics-addr localhost:0")
	for _, web := range []*httpserver.Server{s.web, s.monitoring} {
		for range unused {
			conn, err := net.Dial("tcp", web.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
		response, err := http.Get("http://" + web.Addr().String() + "/health/live")
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		if open, _ := web.Connections(); response.StatusCode != http.StatusOK || open < unused {
			t.Errorf("the probe got %s, after all but %d connections had timed out", response.Status, open)
		}
	}
}
