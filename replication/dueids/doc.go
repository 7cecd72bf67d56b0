// Package dueids remembers the schedule IDs of the records that were due at their append, until
// their deliveries are committed. Such a record is a job already, so a partition lets no successor
// replace it. See "Due records with one ID" in timer/DESIGN.md.
package dueids
