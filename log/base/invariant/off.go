//go:build !race && !invariants

package invariant

// Enabled reports whether the expensive checks run: under the race detector and with the build tag
// invariants.
const Enabled = false
