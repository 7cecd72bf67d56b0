package metrics

import (
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/chronosdb/chronosdb/kafkaproto/certs"
)

var certificateFamilies = []family{
	{
		"chronos_ca_expiry_timestamp_seconds", "Expiry time of each CA certificate in --tls-client-ca " +
			"and --peer-ca.", prometheus.GaugeValue, "flag,serial,subject",
		eachExpiry(func(s *certs.State) []certs.Expiry { return s.Authorities }),
	},
	{
		"chronos_crl_next_update_timestamp_seconds", "Time at which the next revocation list of each " +
			"CA in --tls-crl and --peer-crl is due.", prometheus.GaugeValue, "flag,issuer",
		eachExpiry(func(s *certs.State) []certs.Expiry { return s.Lists }),
	},
}

// eachExpiry builds the read function of a family with samples for both clients and peers. Of
// several times with the same labels, it keeps the earliest.
func eachExpiry(list func(*certs.State) []certs.Expiry) func(Snapshot) map[string]float64 {
	return func(s Snapshot) map[string]float64 {
		out := map[string]float64{}
		for _, state := range []*certs.State{s.Security.TLS, s.Certificates} {
			if state == nil {
				continue
			}
			for _, e := range list(state) {
				labels := e.Flag + labelSeparator
				if e.Serial != "" {
					labels += e.Serial + labelSeparator
				}
				labels += strings.ToValidUTF8(e.Name, "?")
				if old, ok := out[labels]; !ok || float64(e.Time.Unix()) < old {
					out[labels] = float64(e.Time.Unix())
				}
			}
		}
		return out
	}
}
