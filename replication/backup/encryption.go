package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"filippo.io/age"

	"github.com/chronosdb/chronosdb/replication/objectstore"
)

const (
	// keysMax limits the keys of a file. Each adds up to 1.5 KiB to every chunk.
	keysMax = 256
	// keyIDDigits is the length of a key ID.
	keyIDDigits = 16
	// keyShownMax shortens a post-quantum public key in a message. An X25519 key has this length.
	keyShownMax = 62
)

// Keys are the age keys of one file. Public keys suffice to create a backup, and a restore needs a
// secret one. A nil *Keys means that there is no key file.
type Keys struct {
	file       string
	identities []age.Identity
	// recipients includes the public keys of the identities, and public has their texts in order.
	recipients []age.Recipient
	public     []string
}

// ParseKeys parses a UTF-8 file with a public or a secret key on each line. Its errors never quote
// a line, which may be a secret.
func ParseKeys(file string, text []byte) (*Keys, error) {
	k := &Keys{file: file}
	lines := strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text))
	for i, line := range strings.Split(lines, "\n") {
		if err := k.add(bareKey(line)); err != nil {
			return nil, fmt.Errorf("line %d of the key file %s %w", i+1, file, err)
		}
	}
	if len(k.public) == 0 {
		return nil, fmt.Errorf("the key file %s has no key; \"chronos backup keygen\" creates one", file)
	}
	slices.Sort(k.public)
	return k, nil
}

// bareKey removes a comment, white space, and the label that age-keygen prints.
func bareKey(line string) string {
	line, _, _ = strings.Cut(line, "#")
	line = strings.ToLower(strings.TrimSpace(line))
	return strings.TrimSpace(strings.TrimPrefix(line, "public key:"))
}

// add parses a line in lower case. The encoding of age keys does not depend on the letter case.
func (k *Keys) add(line string) error {
	switch has := func(prefix string) bool { return strings.HasPrefix(line, prefix) }; {
	case line == "":
		return nil
	case len(k.public) == keysMax:
		return fmt.Errorf("exceeds the limit of %d keys", keysMax)
	case strings.ContainsAny(line, "\"'\ufeff\u200b"):
		return errors.New("has quotes or an invisible character, such as the byte order mark of a " +
			"joined file; leave only the key on the line")
	case has("age-secret-key-pq-1"):
		identity, err := age.ParseHybridIdentity(strings.ToUpper(line))
		if err != nil {
			return errMistypedKey
		}
		k.identities = append(k.identities, identity)
		return k.add(identity.Recipient().String())
	case has("age-secret-key-1"):
		identity, err := age.ParseX25519Identity(strings.ToUpper(line))
		if err != nil {
			return errMistypedKey
		}
		k.identities = append(k.identities, identity)
		return k.add(identity.Recipient().String())
	case has("age1pq1"):
		recipient, err := age.ParseHybridRecipient(line)
		return k.addPublic(line, recipient, err)
	case has("age1"):
		//nolint:staticcheck // Most existing age keys are of this kind.
		recipient, err := age.ParseX25519Recipient(line)
		return k.addPublic(line, recipient, err)
	case has("age-encryption.org/"), has("-----begin age"):
		return errors.New("begins an encrypted file; decrypt the key file with age -d first")
	case strings.Contains(line, "\x00"):
		return errors.New("is binary, or UTF-16 without a byte order mark; save the file as UTF-8")
	default:
		return errors.New("is not an age key, which begins with age1 or AGE-SECRET-KEY; " +
			"passphrases, SSH keys and plugins are not supported")
	}
}

var errMistypedKey = errors.New("has a key that is mistyped, incomplete or for a plugin; " +
	"copy the whole key again")

func (k *Keys) addPublic(text string, recipient age.Recipient, parseErr error) error {
	if parseErr != nil {
		return errMistypedKey
	}
	if !slices.Contains(k.public, text) {
		k.public, k.recipients = append(k.public, text), append(k.recipients, recipient)
	}
	return nil
}

// GenerateKey returns a new post-quantum secret key, and its public key.
func GenerateKey() (secret, public string, _ error) {
	identity, err := age.GenerateHybridIdentity()
	if err != nil {
		return "", "", fmt.Errorf("generate a key: %w", err)
	}
	return identity.String(), identity.Recipient().String(), nil
}

// id identifies the set of public keys. It is empty without a key file.
func (k *Keys) id() string {
	if k == nil {
		return ""
	}
	return checksum([]byte(strings.Join(k.public, "\n")))[:keyIDDigits]
}

func (k *Keys) hasSecret() bool { return k != nil && len(k.identities) > 0 }

// encrypt appends data to dst as an age file that each of the keys can open.
func (k *Keys) encrypt(dst, data []byte) ([]byte, error) {
	out := bytes.NewBuffer(dst)
	w, err := age.Encrypt(out, k.recipients...)
	if err == nil {
		_, err = w.Write(data)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		return nil, fmt.Errorf("%w: cannot encrypt to the keys in %s: %w", ErrKey, k.file, err)
	}
	return out.Bytes(), nil
}

// decrypt appends the contents of an age file to dst. It fails with ErrKey or ErrDamaged.
func (k *Keys) decrypt(dst, file []byte) ([]byte, error) {
	if !k.hasSecret() {
		return nil, fmt.Errorf("%w: it is encrypted; give its secret key with --key-file", ErrKey)
	}
	r, err := age.Decrypt(bytes.NewReader(file), k.identities...)
	if _, ok := errors.AsType[*age.NoIdentityMatchError](err); ok {
		return nil, fmt.Errorf("%w: no secret key in %s decrypts it", ErrKey, k.file)
	}
	out := bytes.NewBuffer(slices.Grow(dst, len(file)+bytes.MinRead))
	if err == nil {
		_, err = io.Copy(out, r)
	}
	if err != nil {
		return nil, damaged("it cannot be decrypted: %w", err)
	}
	return out.Bytes(), nil
}

// keyedStore is a store with the keys of its backups.
type keyedStore struct {
	objectstore.Store
	keys *Keys
}

// WithKeys returns s with keys attached. The functions of this package encrypt new backups in the
// result, and decrypt what they read from it.
func WithKeys(s objectstore.Store, keys *Keys) objectstore.Store { return keyedStore{s, keys} }

// FreeBytes implements objectstore.Limited.
func (s keyedStore) FreeBytes() (free int64, ok bool) {
	if limited, ok := s.Store.(objectstore.Limited); ok {
		return limited.FreeBytes()
	}
	return 0, false
}

func keysOf(s objectstore.Store) *Keys {
	keyed, _ := s.(keyedStore)
	return keyed.keys
}

// seal encrypts the metadata of a new manifest, if there are keys.
func (m *Manifest) seal(k *Keys) (err error) {
	if k != nil {
		m.KeyID, m.publicKeys = k.id(), k.public
		m.sealed, err = k.encrypt(nil, m.Metadata)
	}
	return err
}

// unseal decrypts and validates the metadata of an encrypted manifest.
func (m *Manifest) unseal(k *Keys) (err error) {
	if m.KeyID == "" {
		return nil
	}
	m.Metadata, err = k.decrypt(nil, m.sealed)
	if errors.Is(err, ErrKey) {
		return m.keyError(k, "give a file with its secret key as --key-file")
	} else if err != nil {
		return fmt.Errorf("the metadata of backup %s: %w", m.ID, err)
	}
	if err = m.validateTopics(); err != nil && !errors.Is(err, ErrNewerFormat) {
		return fmt.Errorf("the metadata of backup %s: %w", m.ID, damaged("%w", err))
	}
	return err
}

// keyError says how the keys differ from those of an encrypted backup.
func (m *Manifest) keyError(k *Keys, remedy string) error {
	var given string
	switch {
	case k == nil:
		given = "no key file is given"
	case k.hasSecret():
		given = fmt.Sprintf("the keys in %s are for %s", k.file, shortKeys(k.public))
	default:
		given = fmt.Sprintf("%s has only the public key %s", k.file, shortKeys(k.public))
	}
	return fmt.Errorf("%w: backup %s is encrypted to %s, but %s; %s", ErrKey, m.ID,
		shortKeys(m.publicKeys), given, remedy)
}

func shortKeys(keys []string) string {
	short := slices.Clone(keys)
	for i, key := range short {
		if len(key) > keyShownMax {
			short[i] = key[:keyShownMax] + "..."
		}
	}
	return joinSome(short)
}

// checkKeys refuses keys with which no backup can be written, and other keys than those of the
// previous backup. A lost setting must not end the encryption, and a wrong file must not produce
// backups that nobody can open.
func (c *creation) checkKeys() error {
	k := keysOf(c.s)
	if k != nil {
		if _, err := k.encrypt(nil, nil); err != nil {
			return err
		}
	}
	switch previous := c.previous(); {
	case previous == nil || previous.KeyID == k.id():
	case previous.KeyID == "":
		c.warn(errors.New("the earlier backups are not encrypted, and stay so until they are pruned; " +
			"this backup copies everything again"))
	case !c.o.ChangeKey:
		return previous.keyError(k, "give a --key-file with the same public keys, or add --change-key "+
			"to copy everything again without them")
	}
	return nil
}
