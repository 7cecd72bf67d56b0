package vfs

// linkChecker is a LogFile that other programs can reach, or a wrapper of one. LogFile itself is a
// stable interface, and so cannot gain the method.
type linkChecker interface{ CheckLinked() error }

// CheckLinked returns ErrRemoved if a file has lost its last name other than through its FS. A sync
// of such a file succeeds, although nothing will find the bytes again.
func CheckLinked(f LogFile) error {
	if c, ok := f.(linkChecker); ok {
		return c.CheckLinked()
	}
	return nil
}
