// Package recovery follows the manual's recovery procedures with real servers, and checks that they
// keep what was acknowledged.
package recovery
