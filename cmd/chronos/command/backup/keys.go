package backup

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/usage"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
)

const (
	// keyFileEnv is the default of --key-file.
	keyFileEnv = "CHRONOS_BACKUP_KEY_FILE"
	// keyFileBytesMax holds the most keys that a file may have, even post-quantum ones in UTF-16.
	keyFileBytesMax = 4 << 20
)

// readKeys reads a key file, which may be a pipe.
func readKeys(path string) (*backup.Keys, error) {
	// The value must not appear in a message if it is a secret key.
	if strings.Contains(strings.ToUpper(path), "AGE-SECRET-KEY-") {
		return nil, usage.Errorf("--key-file takes the name of a file, and not the secret key itself")
	}
	file, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) && strings.HasPrefix(path, "age1") {
		return nil, usage.Errorf("--key-file takes the name of a file; save the public key in one")
	} else if err != nil {
		return nil, fmt.Errorf("cannot read the key file: %w; check --key-file or %s", err, keyFileEnv)
	}
	defer file.Close()
	text, err := io.ReadAll(bom.NewReader(io.LimitReader(file, keyFileBytesMax)))
	if err != nil {
		return nil, fmt.Errorf("cannot read the key file %s: %w", path, err)
	}
	return backup.ParseKeys(path, text)
}

const keygenHelp = `Create a secret key for encrypted backups, and print its public key.

chronos backup create needs only the public key, in a file that --key-file names. A restore needs
FILE, so keep a copy of it away from the cluster and from the backups: nobody can restore them
without it. The key is a post-quantum age key. An existing FILE is never replaced.`

// generated is the JSON output of chronos backup keygen.
type generated struct {
	File      string `json:"file"`
	PublicKey string `json:"public_key"`
}

func (c *command) newKeygen() *cobra.Command {
	return c.NewCommand(&cobra.Command{
		Use:     "keygen FILE",
		Short:   "Create a key for encrypted backups",
		Long:    keygenHelp,
		Example: "  chronos backup keygen backup.key > backup.pub",
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage.Errorf("%s takes one FILE, to which it writes the secret key", cmd.CommandPath())
			}
			secret, public, err := backup.GenerateKey()
			if err != nil {
				return err
			}
			err = writeSecret(args[0], fmt.Sprintf("# public key: %s\n%s\n", public, secret))
			if errors.Is(err, fs.ErrExist) {
				return fmt.Errorf("%s exists, and may be the key of some backups; name a new file", args[0])
			} else if err != nil {
				return fmt.Errorf("write the key: %w", err)
			}
			return c.Printer(cmd).Result(generated{args[0], public}, "%s", public)
		},
	})
}

// writeSecret durably creates a file that only its owner can read.
func writeSecret(path, text string) error {
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.WriteString(file, text)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(path))
	}
	return vfs.OS().SyncDir(filepath.Dir(path))
}
