// Package yamlfile parses a YAML file that a user wrote, and explains what is wrong with it.
//
// It repairs nothing. The YAML module itself reads byte order marks, UTF-16 and all line endings.
// The package imports only bom.
package yamlfile
