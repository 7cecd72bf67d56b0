//go:build (race || assertions) && (amd64 || arm64)

package lockorder

// goroutine returns the address of the runtime's descriptor of the calling goroutine. The
// alternative, parsing a stack trace, takes a thousand times as long.
func goroutine() uintptr
