package peer

import (
	"encoding/binary"
	"io"
	"net"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/mutant"
)

// A name may lead to the wrong broker for a while, and a connection would outlast its correction.
// So the accepting side introduces itself, and the dialler does not keep a wrong connection.

const (
	// wantsIntroduction is a bit in the number of a ticket. A dialler that does not set it takes any
	// byte for the end of the connection. An acceptor that does not know it only compares numbers.
	wantsIntroduction = 1 << 63
	// introductionBytesMax bounds Identity.Introduction.
	introductionBytesMax = 4 << 10
)

// Identity tells brokers apart for a Network. Its methods must not block.
type Identity interface {
	// Introduction returns what this broker says about itself to those that dial it.
	Introduction() []byte
	// Reached is called once a second for each dialled connection whose other side has introduced
	// itself. Unless isMeant, the connection is closed, and the next frame dials again. err is logged.
	Reached(addr string, introduction []byte) (isMeant bool, err error)
}

// Identify makes the network use id. It comes before Start and the first Send.
func (n *Network) Identify(id Identity) { n.identity = id }

// introduce is the accepting side.
func (n *Network) introduce(conn net.Conn, t ticket) error {
	if n.identity == nil || t.number&wantsIntroduction == 0 {
		return nil
	}
	text := n.identity.Introduction()
	_, err := conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(text))), text...))
	return err
}

// readIntroduction blocks until the end of the connection if the other side sends none.
func readIntroduction(r io.Reader) (text []byte, ok bool) {
	var size uint16
	if binary.Read(r, binary.BigEndian, &size) != nil || size > introductionBytesMax {
		return nil, false
	}
	text = make([]byte, size)
	_, err := io.ReadFull(r, text)
	return text, err == nil
}

// isAstray says that a connection should not be kept.
func (n *Network) isAstray(addr string, k *link) bool {
	text := k.introduction.Load()
	if text == nil || n.identity == nil || mutant.On(mutant.WrongBrokerKept) {
		return false
	}
	isMeant, err := n.identity.Reached(addr, *text)
	if err != nil && n.complaints.due(addr, "wrong broker") {
		n.o.Logger.Warn("a peer address leads to the wrong broker, and is resolved again",
			zap.String("peer", addr), zap.Error(err))
	}
	return !isMeant
}
