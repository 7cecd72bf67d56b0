// Package budget divides a node's memory and CPUs among its schedules. A [Pool] tells each schedule
// how much it may hold, and [Turns] admits long pieces of work in the order of their arrival.
package budget
