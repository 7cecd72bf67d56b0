// Package location parses and opens the directory or bucket of backups or of tiered storage.
package location
