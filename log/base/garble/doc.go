// Package garble gives a well-formed JSON message one wrong field. Tests use it to check that a
// broker validates the messages of its peers.
package garble
