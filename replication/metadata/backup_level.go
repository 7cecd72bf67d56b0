package metadata

import (
	"maps"
	"strconv"
)

// This file lets the backup job of an older release go on after its server's level has risen. Such
// a job copies the logs without reading them, but refuses metadata above its own level.

// levelDefault is the topic default with the level of a backup whose metadata states a lower one.
// The older release does not know it, and so refuses to restore the backup.
const levelDefault = "chronos.feature.level"

// Understate returns the metadata and the topic defaults of a cut for a job that knows the levels
// up to known. DecodeBackup undoes it.
func Understate(
	encoded []byte, defaults map[string]string, known int,
) ([]byte, map[string]string, error) {
	s, err := decodeSnapshot(encoded)
	if err != nil || s.Level <= known {
		return encoded, defaults, err
	}
	stated := map[string]string{levelDefault: strconv.Itoa(s.Level)}
	maps.Copy(stated, defaults)
	s.Level, s.DataLevel = known, min(s.DataLevel, known)
	encoded, err = encodeSnapshot(s)
	return encoded, stated, err
}

// StatedLevel returns the level that Understate has put into a backup's topic defaults, or 0.
func StatedLevel(defaults map[string]string) int {
	level, _ := strconv.Atoi(defaults[levelDefault]) // Most backups have none.
	return level
}

// DecodeBackup returns the image of a backup with its true level, and its real topic defaults.
func DecodeBackup(encoded []byte, defaults map[string]string) (*Image, map[string]string, error) {
	image, err := DecodeImage(encoded)
	level := StatedLevel(defaults)
	if err != nil || level == 0 {
		return image, defaults, err
	}
	image.level, defaults = max(image.level, level), maps.Clone(defaults)
	delete(defaults, levelDefault)
	return image, defaults, checkLevel(level)
}
