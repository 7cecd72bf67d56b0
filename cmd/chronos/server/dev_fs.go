package server

import "github.com/chronosdb/chronosdb/log/vfs"

// noSyncFS syncs neither log files nor directories, and writes logs through the page cache. The
// data of --dev is discarded at exit, and an advance would otherwise sync twice at each due time.
type noSyncFS struct{ vfs.FS }

func (noSyncFS) SyncDir(string) error { return nil }

func (fs noSyncFS) OpenLog(name string) (vfs.LogFile, error) {
	f, err := fs.FS.OpenLog(name)
	if err != nil {
		return nil, err
	}
	return noSyncFile{f}, nil
}

type noSyncFile struct{ vfs.LogFile }

func (noSyncFile) Sync() error { return nil }

func (noSyncFile) SyncData() error { return nil }

func (f noSyncFile) CheckLinked() error { return vfs.CheckLinked(f.LogFile) }

func (f noSyncFile) ReadDirect(p []byte, off int64) (int, error) { return f.ReadAt(p, off) }

func (f noSyncFile) WriteDirect(p []byte, off int64) error {
	_, err := f.WriteAt(p, off)
	return err
}

func (f noSyncFile) WriteDirectAll(bufs [][]byte, off int64) error {
	for _, p := range bufs {
		if err := f.WriteDirect(p, off); err != nil {
			return err
		}
		off += int64(len(p))
	}
	return nil
}
