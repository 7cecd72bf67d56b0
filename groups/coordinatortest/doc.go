// Package coordinatortest has test helpers for the coordinators: an in-memory log with fault
// injection, a recorder for responses, and a harness with a manual clock. Only tests import it.
package coordinatortest
