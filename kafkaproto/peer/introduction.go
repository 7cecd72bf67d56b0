package peer

import (
	"encoding/binary"
	"io"
	"net"

	"go.uber.org/zap"
)

// A host name may temporarily resolve to the wrong broker, and the connection would stay open after
// DNS is corrected. The acceptor therefore identifies itself with an introduction, and the dialer
// closes a connection to the wrong broker.

const (
	// wantsIntroduction is the bit of connID.number that requests an introduction. An older dialer
	// does not set it, and treats any byte after the preface as a disconnect. An older acceptor only
	// compares the numbers, so the bit does not affect it.
	wantsIntroduction = 1 << 63
	// introductionBytesMax bounds Identity.Introduction.
	introductionBytesMax = 4 << 10
)

// Identity lets a Network verify which broker it has reached. Its methods must not block.
type Identity interface {
	// Introduction returns the bytes that identify this broker to a dialer.
	Introduction() []byte
	// Reached is called once a second for each dialed connection that has received an introduction. If
	// isExpected is false, the connection is closed and the next frame causes a new dial. A non-nil
	// err is logged.
	Reached(addr string, introduction []byte) (isExpected bool, err error)
}

// Identify sets the network's Identity. It must be called before Start and the first Send.
func (n *Network) Identify(id Identity) { n.identity = id }

// introduce sends this broker's introduction if the dialer has requested it.
func (n *Network) introduce(conn net.Conn, t connID) error {
	if n.identity == nil || t.number&wantsIntroduction == 0 {
		return nil
	}
	text := n.identity.Introduction()
	_, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	return err
}

// readIntroduction reads the acceptor's introduction. If there is none, it blocks until the
// connection ends.
func readIntroduction(r io.Reader) (text []byte, ok bool) {
	var size uint16
	if binary.Read(r, binary.BigEndian, &size) != nil || size > introductionBytesMax {
		return nil, false
	}
	text = make([]byte, size)
	_, err := io.ReadFull(r, text)
	return text, err == nil
}

// isWrongBroker reports whether k is connected to a broker other than the one expected at addr.
func (n *Network) isWrongBroker(addr string, k *link) bool {
	text := k.introduction.Load()
	if text == nil || n.identity == nil {
		return false
	}
	isExpected, err := n.identity.Reached(addr, *text)
	if err != nil && n.logLimiter.allow(addr, "wrong broker") {
		n.o.Logger.Warn("a peer address leads to the wrong broker, and is resolved again",
			zap.String("peer", addr), zap.Error(err))
	}
	return !isExpected
}
