package peer

import (
	"io"
	"strings"
)

const (
	// Read as the size of a Kafka request, the magic is too large; and the line end makes an HTTP
	// server answer. So a dial to the wrong port fails at once.
	magic   = "CHRPEER"
	preface = magic + "\x01\r\n"

	tlsHandshake = 0x16 // the first bytes of TLS records
	tlsAlert     = 0x15
	// tlsRefusal is the alert "handshake failure". It tells a dialler in plain text what is wrong.
	tlsRefusal = "\x15\x03\x03\x00\x02\x02\x28"

	tlsFlags = "--peer-cert, --peer-key and --peer-ca"
	sameTLS  = "give " + tlsFlags + " to all brokers or to none"
)

// readPreface reads no further than a preface reaches, and stops early at what cannot be one. It
// returns an error only if the bytes ended while they still could.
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

// judgePreface says what is wrong with what readPreface has returned, on either side, or nil.
func judgePreface(got string) error {
	switch {
	case got == preface:
		return nil
	case strings.HasPrefix(got, magic):
		return faultf("version", "it speaks version %d of the framing between brokers, and this "+
			"broker version %d; upgrade the older of the two", got[len(magic)], preface[len(magic)])
	case got[0] == tlsHandshake || got[0] == tlsAlert:
		return faultf("wants TLS", "it speaks TLS where this broker expects plain text; %s, and "+
			"keep clients off the peer port", sameTLS)
	case isHTTP(got):
		return faultf("HTTP", "it speaks HTTP, which peers do not; %s", onlyPeers)
	case got[0] == 0: // the top byte of a size
		return faultf("Kafka", "it seems to speak Kafka's protocol, which belongs on the clients' "+
			"port; %s", onlyPeers)
	default:
		return faultf("stranger", "it begins with %q, which no broker does; %s", got, onlyPeers)
	}
}

const onlyPeers = "use peer ports between brokers and for nothing else"

func isHTTP(got string) bool {
	word, _, _ := strings.Cut(got, " ")
	switch word {
	case "GET", "HEAD", "POST", "PUT", "DELETE", "PATCH", "OPTIONS", "CONNECT", "PRI":
		return true
	}
	return strings.HasPrefix(word, "HTTP/")
}
