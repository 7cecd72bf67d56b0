// Package offsetset has an immutable set of offsets, which is small if they form few ranges.
package offsetset
