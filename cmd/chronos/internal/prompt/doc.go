// Package prompt asks the user for a confirmation or a password. A signal interrupts a prompt.
package prompt
