// Command go is a reminder service with franz-go. It schedules and cancels a reminder, and sends
// those that are due.
package main
