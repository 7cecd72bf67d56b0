//go:build (race || invariants || locks) && (amd64 || arm64)

package lockorder

// goroutine returns the address of the runtime's record of the goroutine that calls. Go's only
// other answer is the number in a stack trace, which takes a thousand times as long.
func goroutine() uintptr
