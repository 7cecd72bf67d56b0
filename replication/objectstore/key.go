package objectstore

import (
	"fmt"
	"io/fs"
	"strings"
)

// TempSuffix ends the keys under which List yields the partial files that a killed process has left
// in a directory. Delete removes them. The file of a Put in progress looks the same, and deleting
// it makes that Put fail.
const TempSuffix = ".tmp"

// CheckKey returns an error unless key is a relative path that stays inside a store.
func CheckKey(key string) error {
	if key == "." || !fs.ValidPath(key) || strings.ContainsAny(key, "\\\x00") {
		return fmt.Errorf("invalid object key %q: it must be a relative path without dot elements", key)
	}
	return nil
}

// CheckPrefix returns an error unless prefix is empty, or is a valid key followed by a slash.
func CheckPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	key, ok := strings.CutSuffix(prefix, "/")
	if !ok {
		return fmt.Errorf("invalid key prefix %q: it must end with a slash", prefix)
	}
	return CheckKey(key)
}
