package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestCertificateFlags(t *testing.T) {
	const tls, peer = "--kafka-protocol ssl --tls-cert c.p12 ", "--peer-addr 127.0.0.1:9093 --peer-cert c.p12 --peer-ca a "
	for args, want := range map[string]string{
		tls + "--tls-password-file p --tls-min-version TLSv1.3":                "<nil>",
		peer + "--peer-crl a,b --peer-names *.example,::1,spiffe://example/id": "<nil>",
		tls + "--tls-min-version 1.1":                                          "want 1.2 or 1.3",
		tls + "--tls-cipher-suites AES":                                        "no supported suite",
		tls + "--tls-crl list":                                                 "--tls-crl has no effect without --tls-client-ca",
		"--tls-min-version 1.3":                                                "has no effect without --tls-cert",
		"--peer-names a":                                                       "require --peer-addr",
		"--peer-addr 127.0.0.1:9093 --peer-crl list":                           "no effect without --peer-cert",
		"--peer-addr 127.0.0.1:9093 --peer-key k":                              "go together",
		peer + "--peer-names a.example:9093":                                   "without a port",
		peer + "--peer-names kafka*.example":                                   "*.DOMAIN",
	} {
		c, err := configure(t, strings.Fields(args), nil)
		if err == nil {
			err = c.Check()
		}
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %s", args, err, want)
		}
	}
}
