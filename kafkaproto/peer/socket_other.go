//go:build !linux

package peer

// giveUpSoon does nothing where there is no TCP_USER_TIMEOUT: stallMax and keepAlive remain.
func giveUpSoon(uintptr) {}
