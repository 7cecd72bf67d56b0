package server

import (
	"net"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/config"
)

func tcp(t *testing.T, text string) net.Addr {
	t.Helper()
	addr, err := net.ResolveTCPAddr("tcp", text)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func TestBannerWarns(t *testing.T) {
	for name, test := range map[string]struct {
		listen, configured, bound, web string
		advertised                     string
		warnings                       []string
		remoteWrites                   bool
	}{
		"loopback": {
			listen: "127.0.0.1:9092", bound: "127.0.0.1:9092", web: "127.0.0.1:8080",
			advertised: "127.0.0.1:9092",
		},
		"loopback by name, free port": {
			listen: "localhost:0", bound: "127.0.0.1:4711", web: "[::1]:8080",
			advertised: "localhost:4711",
		},
		"every interface": {
			listen: "0.0.0.0:9092", bound: "0.0.0.0:9092", web: "127.0.0.1:8080",
			advertised: "127.0.0.1:9092", warnings: []string{"no authentication", "--advertised-addr"},
		},
		"every interface, no host": {
			listen: ":9092", bound: "[::]:9092", web: "127.0.0.1:8080",
			advertised: "127.0.0.1:9092", warnings: []string{"no authentication", "--advertised-addr"},
		},
		"every interface, advertised": {
			listen: "0.0.0.0:9092", configured: "broker.example.com:9092", bound: "0.0.0.0:9092",
			web: "0.0.0.0:8080", advertised: "broker.example.com:9092",
			warnings: []string{"no authentication", "0.0.0.0:8080 is open to other machines and there is no authentication: anyone who can connect can read metrics and the records of every topic; HTTP producers and workers outside"},
		},
		"remote HTTP writes": {
			listen: "127.0.0.1:9092", bound: "127.0.0.1:9092", web: "192.0.2.7:8080", remoteWrites: true,
			advertised: "127.0.0.1:9092", warnings: []string{"can produce to every topic"},
		},
		"remote HTTP writes and reads": {
			listen: "192.0.2.7:9092", bound: "192.0.2.7:9092", web: "192.0.2.7:8080", remoteWrites: true,
			advertised: "192.0.2.7:9092", warnings: []string{"no authentication", "the records of every topic, produce, cancel"},
		},
		"only HTTP": {
			listen: "127.0.0.1:9092", bound: "127.0.0.1:9092", web: "0.0.0.0:8080", advertised: "127.0.0.1:9092",
		},
		"every interface, advertised as localhost": {
			listen: "0.0.0.0:9092", configured: "localhost:9092", bound: "0.0.0.0:9092",
			web: "127.0.0.1:8080", advertised: "localhost:9092",
			warnings: []string{"no authentication", "--advertised-addr"},
		},
		"one interface": {
			listen: "192.0.2.7:9092", bound: "192.0.2.7:9092", web: "127.0.0.1:8080",
			advertised: "192.0.2.7:9092", warnings: []string{"no authentication"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := config.Default()
			c.KafkaAddr, c.AdvertisedAddr, c.HTTPRemoteWrites = test.listen, test.configured, test.remoteWrites
			c.HTTPAddr = test.web
			b := banner{config: &c, kafka: []endpoint{{c.Listeners()[0], tcp(t, test.bound)}}, web: tcp(t, test.web)}
			if got := b.kafka[0].advertised(); got != test.advertised {
				t.Errorf("advertised %s, want %s", got, test.advertised)
			}
			got := b.warnings()
			if len(got) != len(test.warnings) {
				t.Fatalf("warnings %q, want %d", got, len(test.warnings))
			}
			for i, part := range test.warnings {
				if !strings.Contains(got[i], part) {
					t.Errorf("warning %q does not say %q", got[i], part)
				}
			}
			var out strings.Builder
			b.print(&out)
			if strings.Contains(out.String(), "http://[::]") || strings.Contains(out.String(), "http://0.0.0.0") {
				t.Errorf("a link has a wildcard address:\n%s", out.String())
			}
			for _, part := range []string{test.bound, "./data", "/health", "console: http://", "kcat -b " + test.advertised} {
				if !strings.Contains(out.String(), part) {
					t.Errorf("the banner does not say %q:\n%s", part, out.String())
				}
			}
		})
	}
}
