package auth

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"hash"
	"math/big"
	mathrand "math/rand/v2"
	"strings"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The parameters of new credentials.
const (
	Iterations = 4096
	SaltBytes  = 24
)

// Kafka's Java tools use a random number of this size, written in base 36, as the salt.
const (
	javaSaltBits   = 130
	javaSaltDigits = "0123456789abcdefghijklmnopqrstuvwxyz"
)

var scramMechanisms = []metadata.Mechanism{metadata.SCRAMSHA256, metadata.SCRAMSHA512}

// NewCredential derives a SCRAM credential with a random salt.
func NewCredential(m metadata.Mechanism, password string) (metadata.Credential, error) {
	salt := make([]byte, SaltBytes)
	_, _ = rand.Read(salt) // It never fails.
	return derive(metadata.Credential{Mechanism: m, Iterations: Iterations, Salt: salt}, password)
}

// derive returns the credential of a password for the mechanism, salt and iterations of c. Like
// Kafka, it does not apply SASLprep.
func derive(c metadata.Credential, password string) (metadata.Credential, error) {
	h := c.Mechanism.Hash()
	salted, err := pbkdf2.Key(h, password, c.Salt, int(c.Iterations), h().Size())
	if err != nil {
		return metadata.Credential{}, err
	}
	return metadata.NewCredential(c.Mechanism, c.Iterations, c.Salt, salted), nil
}

func mac(h func() hash.Hash, key []byte, text string) []byte {
	m := hmac.New(h, key)
	m.Write([]byte(text))
	return m.Sum(nil)
}

// credential returns the account's credential, or else a decoy. A decoy has no keys, so it matches
// no password. Its salt is the same on all brokers. The decoy is always computed, so that both
// cases take the same time.
func (a *Authenticator) credential(acc account, m metadata.Mechanism) metadata.Credential {
	secret, f := a.secret, format{iterations: Iterations, saltBytes: SaltBytes}
	if acc.image != nil && acc.image.SaltSecret() != nil {
		secret = acc.image.SaltSecret()
		if common, ok := a.commonFormats(acc.image)[m]; ok {
			f = common
		}
	}
	salt := f.salt([sha256.Size]byte(mac(sha256.New, secret, m.String()+"\x00"+acc.name)))
	if c := acc.user.Credential(m); c != nil {
		return *c
	}
	return metadata.Credential{Mechanism: m, Iterations: f.iterations, Salt: salt}
}

// format is what SCRAM reveals about the tool that created a credential.
type format struct {
	iterations int32
	saltBytes  int // zero for the salts of Kafka's Java tools
}

func formatOf(c metadata.Credential) format {
	if strings.Trim(string(c.Salt), javaSaltDigits) == "" {
		return format{iterations: c.Iterations}
	}
	return format{iterations: c.Iterations, saltBytes: len(c.Salt)}
}

func (f format) salt(seed [sha256.Size]byte) []byte {
	if f.saltBytes == 0 {
		n := new(big.Int).SetBytes(seed[:])
		return n.Rsh(n, 8*sha256.Size-javaSaltBits).Append(nil, len(javaSaltDigits))
	}
	salt := make([]byte, f.saltBytes)
	_, _ = mathrand.NewChaCha8(seed).Read(salt) // It never fails.
	return salt
}

// decoyFormats caches the result of commonFormats for one image.
type decoyFormats struct {
	image   *metadata.Image
	formats map[metadata.Mechanism]format
}

// commonFormats returns the most common format among the stored credentials of each mechanism.
func (a *Authenticator) commonFormats(image *metadata.Image) map[metadata.Mechanism]format {
	if cached := a.decoys.Load(); cached != nil && cached.image == image {
		return cached.formats
	}
	formats, users := make(map[metadata.Mechanism]format), image.Users()
	for _, m := range scramMechanisms {
		counts := make(map[format]int)
		for _, user := range users {
			if c := user.Credential(m); c != nil {
				f := formatOf(*c)
				counts[f]++
				if counts[f] > counts[formats[m]] {
					formats[m] = f
				}
			}
		}
	}
	a.decoys.Store(&decoyFormats{image, formats})
	return formats
}
