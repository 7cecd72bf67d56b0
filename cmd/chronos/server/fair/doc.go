// Package fair divides a limited resource, such as the requests in flight, between users.
//
// A user may hold half of what the others leave of a pool, rounded up. A single user thus gets
// half of the pool, and n busy users approach 1/(n+1) each, which leaves as much for the next one.
package fair
