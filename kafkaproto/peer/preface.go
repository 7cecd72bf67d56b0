package peer

import (
	"io"
	"strings"
)

const (
	// The preface makes a dial to the wrong port fail immediately. A Kafka server reads the magic as
	// an oversized request length, and the line ending makes an HTTP server respond.
	magic   = "CHRPEER"
	preface = magic + "\x01\r\n"

	tlsHandshake = 0x16 // TLS record types (the first byte of a record)
	tlsAlert     = 0x15
	// tlsRefusal is the TLS alert "handshake failure". It shows a plaintext dialer that TLS is
	// required.
	tlsRefusal = "\x15\x03\x03\x00\x02\x02\x28"

	tlsFlags = "--peer-cert, --peer-key and --peer-ca"
	sameTLS  = "give " + tlsFlags + " to all brokers or to none"
)

// readPreface reads at most the length of a preface, and stops early if the bytes do not match the
// magic. It returns an error only if the read fails while they still match.
func readPreface(r io.Reader) (string, error) {
	b := make([]byte, len(preface))
	for have := 0; ; {
		count, err := r.Read(b[have:])
		have += count
		got := string(b[:have])
		if have == len(b) || !strings.HasPrefix(magic, got[:min(have, len(magic))]) {
			return got, nil
		}
		if err != nil {
			return got, err
		}
	}
}

// checkPreface returns nil for a valid preface, and otherwise a fault that explains the mismatch.
func checkPreface(got string) error {
	switch {
	case got == preface:
		return nil
	case strings.HasPrefix(got, magic):
		return faultf("version", "the peer uses version %d of the inter-broker framing, but this "+
			"broker uses version %d; upgrade the older of the two", got[len(magic)], preface[len(magic)])
	case got[0] == tlsHandshake || got[0] == tlsAlert:
		return faultf("wants TLS", "the peer uses TLS, but this broker expects plaintext; %s, and keep "+
			"clients off the peer port", sameTLS)
	case isHTTP(got):
		return faultf("HTTP", "the remote end speaks HTTP, not the inter-broker protocol; %s", onlyPeers)
	case got[0] == 0: // the high byte of a Kafka length prefix
		return faultf("Kafka", "the remote end seems to speak Kafka's protocol, which belongs on the "+
			"client port; %s", onlyPeers)
	default:
		return faultf("stranger", "invalid preface %q; %s", got, onlyPeers)
	}
}

const onlyPeers = "use peer ports only for traffic between brokers"

func isHTTP(got string) bool {
	word, _, _ := strings.Cut(got, " ")
	switch word {
	case "GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "CONNECT", "PRI":
		return true
	}
	return strings.HasPrefix(word, "HTTP/")
}
