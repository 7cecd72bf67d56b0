package datadir

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/bounds"
)

// Tier is the file in a partition's directory in which a single node keeps its bounds.Tier.
const Tier = "remote"

// TierCopy is written after Tier, and replaces it if that is missing, corrupt or older.
const TierCopy = "remote-copy"

func encodeTier(t bounds.Tier) []byte {
	p := (&bounds.Bounds{Tier: t}).Append(nil)
	return binary.BigEndian.AppendUint32(p, crc32.Checksum(p, crc32.MakeTable(crc32.Castagnoli)))
}

// WriteTier durably replaces the file Tier.
func WriteTier(fsys vfs.FS, dir string, t bounds.Tier) error {
	return fsys.WriteFileAtomic(fsys.PathJoin(dir, Tier), encodeTier(t))
}

// WriteTierCopy durably replaces the file TierCopy.
func WriteTierCopy(fsys vfs.FS, dir string, t bounds.Tier) error {
	return fsys.WriteFileAtomic(fsys.PathJoin(dir, TierCopy), encodeTier(t))
}

// ReadTierFile reads the file Tier or TierCopy at path. The result is zero if there is none.
func ReadTierFile(fsys vfs.FS, path string) (bounds.Tier, error) {
	data, err := fsys.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return bounds.Tier{}, nil
	}
	if err != nil {
		return bounds.Tier{}, fmt.Errorf("read %s: %w", path, err)
	}
	b, err := bounds.Read(data[:max(len(data)-crc32.Size, 0)])
	if err != nil || !bytes.Equal(data, encodeTier(b.Tier)) {
		return bounds.Tier{}, &log.CorruptError{File: path, Err: errors.New("its checksum does not match")}
	}
	return b.Tier, nil
}
