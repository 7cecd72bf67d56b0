// Package commonflag defines the flags that have the same name and meaning in several commands:
// --topic in place of a TOPIC argument, --count, --dry-run and --yes.
//
// The package only registers and checks flags. It sends no requests.
package commonflag
