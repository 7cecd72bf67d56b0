package harness

import (
	"net"
	"runtime"
	"testing"
)

// The kernel holds the reservation, so it also applies to other processes.
func TestFreeAddrStaysReserved(t *testing.T) {
	addr := mustFreeAddr(t)
	runtime.GC() // A collection would close an unreferenced socket.
	if second, err := net.ListenPacket("udp", addr); err == nil {
		_ = second.Close()
		t.Errorf("%s can be reserved again", addr)
	}
	server, err := net.Listen("tcp", addr)
	if err != nil {
		t.Fatalf("cannot listen on the reserved address: %v", err)
	}
	_ = server.Close()
}
