package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports are chosen below Linux's ephemeral range, which starts at 32768. An outgoing connection
// therefore cannot take a server's port during a restart.
const (
	portMin   = 20000
	portMax   = 32000
	portTries = 1000
)

// ports reserves each allocated port number by binding its UDP port until the process exits. The
// TCP port is unbound while its server is down, and no other test may take it then, even from
// another process.
var ports struct {
	sync.Mutex
	held []net.PacketConn // at most portMax - portMin
}

// FreeAddr returns an unused loopback address that no running test process has reserved.
func FreeAddr() (string, error) {
	ports.Lock()
	defer ports.Unlock()
	for range portTries {
		addr := fmt.Sprintf("127.0.0.1:%d", portMin+rand.IntN(portMax-portMin))
		hold, err := net.ListenPacket("udp", addr)
		if err != nil {
			continue
		}
		ports.held = append(ports.held, hold)
		l, err := net.Listen("tcp", addr)
		if err != nil {
			continue
		}
		if err := l.Close(); err != nil {
			return "", fmt.Errorf("close the probe of %s: %w", addr, err)
		}
		return addr, nil
	}
	return "", fmt.Errorf("no free port of 127.0.0.1 between %d and %d in %d tries",
		portMin, portMax, portTries)
}
