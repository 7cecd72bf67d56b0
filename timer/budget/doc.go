// Package budget divides a node's memory and CPUs among its schedules. A [Pool] tells each schedule
// how much it may hold, and [Turns] lets long pieces of work alternate.
package budget
