//go:build !cgo

package secure

import "github.com/chronosdb/chronosdb/integration/support/harness"

func librdkafkaRoundTrip(l *login) []string {
	harness.Missing(l, "librdkafka needs a C compiler")
	return nil
}
