// Package tiertest has an object store in memory, into which tests inject delays and faults.
package tiertest
