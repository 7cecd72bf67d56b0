package cluster

import (
	"strings"
	"testing"
)

func TestParseRate(t *testing.T) {
	for text, want := range map[string]string{
		"50MiB": "52428800", "50MB/s": "50000000", "50 mb/sec": "50000000", "1.5GiB/S": "1610612736", "50MBps": "50000000",
		"50M": "50000000", "50Mi": "52428800", "1000": "1000", " OFF\r\n": "9223372036854775807", "Auto": "",
	} {
		got, err := parseRate(text)
		if err != nil || (got == nil) != (want == "") || got != nil && *got != want {
			t.Errorf("%q gives %v and %v, want %q", text, got, err, want)
		}
	}
	for text, want := range map[string]string{
		"50Mbps": "in bits", "1Gbit/s": "in bits", "0": "use off", "50": "add a unit", "": "invalid rate",
		"-5MB": "invalid rate", "50MB/h": "invalid rate", "1e9": "invalid rate", "99999999999GB": "invalid rate",
	} {
		if _, err := parseRate(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", text, err, want)
		}
	}
}
