// Package usage reports command-line errors in one line, suggests the known name for a near miss of
// a command or flag, and groups long lists of flags in --help.
//
// An Error must be corrected by the operator. The main function exits with a separate code for it,
// because a retry cannot succeed. The package imports no other package of this project.
package usage
