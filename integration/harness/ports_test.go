package harness

import (
	"net"
	"runtime"
	"testing"
)

// TestFreeAddrStaysReserved: the kernel keeps the reservation, so that it holds among processes.
func TestFreeAddrStaysReserved(t *testing.T) {
	addr := mustFreeAddr(t)
	runtime.GC() // It closes a socket that nobody refers to.
	if second, err := net.ListenPacket("udp", addr); err == nil {
		_ = second.Close()
		t.Errorf("%s can be reserved again", addr)
	}
	server, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("a server cannot have it: %v", err)
	}
	_ = server.Close()
}
