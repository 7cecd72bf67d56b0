// Package bounds has what a partition's leader decides beside its records, and tells its replicas
// in the marks of their group: what they may drop, and what neither log says. It is pure.
package bounds
