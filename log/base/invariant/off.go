//go:build !race && !assertions

package invariant

// Enabled reports whether the expensive checks run: under the race detector and with the build tag
// assertions.
const Enabled = false
