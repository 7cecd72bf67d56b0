// Package restores is the backend of the HTTP routes that show and finish a restore. It defines
// their responses. It has no state: an unfinished restore is in the metadata.
package restores
