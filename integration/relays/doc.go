// Package relays tests the relay between two servers in the test's process.
package relays
