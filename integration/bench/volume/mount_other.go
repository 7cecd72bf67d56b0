//go:build !linux

package volume

// Mount returns ErrUnavailable on this platform.
func Mount(string, int64) (unmount func() error, err error) { return nil, ErrUnavailable }

// Serve returns ErrUnavailable on this platform.
func Serve([]string) error { return ErrUnavailable }
