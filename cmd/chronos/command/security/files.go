package security

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

const (
	secretMode    fs.FileMode = 0o600
	publicMode    fs.FileMode = 0o644
	directoryMode fs.FileMode = 0o755
)

// file is a file to write. Its name is relative to the directory of chronos secure.
type file struct {
	name string
	data []byte
	mode fs.FileMode
}

// createFile writes a new file. It fails if the path exists, even as a symbolic link.
func createFile(path string, data []byte, mode fs.FileMode) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s already exists, and is never overwritten; move it away first", path)
	} else if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		_ = os.Remove(path) // The first error is the one to report.
	}
	return err
}

// createFiles writes new files below dir, and then calls finish unless it is nil. After a failure
// it removes what it has created, so that the command can be repeated.
func createFiles(dir string, files []file, finish func() error) (err error) {
	var created []string
	defer func() {
		for _, path := range slices.Backward(created) {
			if err != nil {
				_ = os.Remove(path) // The first error is the one to report.
			}
		}
	}()
	for _, f := range files {
		path := filepath.Join(dir, f.name)
		if _, err := os.Stat(filepath.Dir(path)); err != nil {
			if err := os.MkdirAll(filepath.Dir(path), directoryMode); err != nil {
				return err
			}
			created = append(created, filepath.Dir(path))
		}
		if err := createFile(path, f.data, f.mode); err != nil {
			return err
		}
		created = append(created, path)
	}
	if finish == nil {
		return nil
	}
	return finish()
}

// replaceFile replaces a file atomically, because a running broker may read it at any time. It
// keeps the file's mode, which may give the broker's account its access.
func replaceFile(dir string, f file) error {
	path := filepath.Join(dir, f.name)
	if info, err := os.Stat(path); err == nil {
		f.mode = info.Mode().Perm()
	}
	temporary, err := os.CreateTemp(filepath.Dir(path), ".new-*")
	if err != nil {
		return err
	}
	_, err = temporary.Write(f.data)
	err = errors.Join(err, temporary.Chmod(f.mode), temporary.Sync(), temporary.Close())
	if err == nil {
		err = os.Rename(temporary.Name(), path)
	}
	if err != nil {
		_ = os.Remove(temporary.Name()) // The first error is the one to report.
	}
	return err
}
