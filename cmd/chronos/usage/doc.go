// Package usage reports command-line errors in one line, and suggests the closest known name for an
// unknown command or flag.
//
// An Error must be corrected by the operator. The main function exits with a separate code for it,
// because a retry cannot succeed. The package imports no other package of this project.
package usage
