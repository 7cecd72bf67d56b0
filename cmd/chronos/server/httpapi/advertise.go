package httpapi

import (
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
)

// AdvertisedAddr is the body of a request to change the advertised address, and of its response.
type AdvertisedAddr struct {
	Addr string `json:"addr"`
}

// setAdvertisedAddr serves a test server behind a port that is mapped only after its start.
func setAdvertisedAddr(c *call) (any, error) {
	if c.api.o.DevAdvertise == nil {
		return nil, problemf(kindRefused, "the advertised address can be changed only on a server for "+
			"tests; restart this one with --advertised-addr, or start one with: chronos serve --dev")
	}
	var body, parsed AdvertisedAddr
	if err := readBody(c.request, &body); err != nil {
		return nil, err
	}
	if err := flagvalue.Advertised(&parsed.Addr).Set(strings.TrimSpace(body.Addr)); err != nil {
		return nil, invalidf("addr: %v", err)
	}
	if parsed.Addr == "" {
		return nil, invalidf("addr: want the host:port at which Kafka clients reach this server")
	}
	if err := c.api.o.DevAdvertise(parsed.Addr); err != nil {
		return nil, invalidf("addr: %v", err)
	}
	c.audit("advertised address changed", zap.String("advertised_addr", parsed.Addr))
	return parsed, nil
}
