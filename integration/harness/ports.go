package harness

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

// Ports come from below Linux's ephemeral range (32768 on): an outgoing connection of another test
// can then never take a port while its server is between a kill and its restart.
const (
	portMin   = 20000
	portMax   = 32000
	portTries = 1000
)

// ports holds the UDP port of each number that this process gave out, until it ends. The TCP port
// is free to the kernel while its server is down, and no other test must get it then, not even one
// of another package's process.
var ports struct {
	sync.Mutex
	held []net.PacketConn // at most portMax - portMin
}

// FreeAddr returns a loopback address that nothing listens on and that no running process has got
// from it before.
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
