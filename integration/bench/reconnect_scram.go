package main

import (
	"context"
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/sasl"
)

// sharedSCRAM is SCRAM-SHA-256 for many clients of one user, with one key derivation for all. Real
// clients derive their keys on their own machines. Here, that would take more CPU time than the
// server's work.
type sharedSCRAM struct {
	user   string
	once   sync.Once
	salted []byte
	err    error
}

// Name implements sasl.Mechanism.
func (*sharedSCRAM) Name() string { return "SCRAM-SHA-256" }

// Authenticate implements sasl.Mechanism.
func (m *sharedSCRAM) Authenticate(context.Context, string) (sasl.Session, []byte, error) {
	s := &scramSession{shared: m, first: "n=" + m.user + ",r=" + rand.Text()}
	return s, []byte("n,," + s.first), nil
}

type scramSession struct {
	shared *sharedSCRAM
	first  string
	final  string // what the server must send last; empty until its challenge
}

// Challenge implements sasl.Session.
func (s *scramSession) Challenge(message []byte) (done bool, response []byte, _ error) {
	m, encode := s.shared, base64.StdEncoding.EncodeToString
	fields := strings.Split(string(message), ",")
	if s.final != "" && string(message) == s.final {
		return true, nil, nil
	}
	if len(fields) < 3 {
		return false, nil, fmt.Errorf("unexpected SCRAM message %q", message)
	}
	m.once.Do(func() {
		salt, err := base64.StdEncoding.DecodeString(strings.TrimPrefix(fields[1], "s="))
		m.err = err
		if err == nil {
			m.salted, m.err = pbkdf2.Key(sha256.New, password, salt, scramIterations, sha256.Size)
		}
	})
	sign := func(key []byte, text string) []byte {
		h := hmac.New(sha256.New, key)
		h.Write([]byte(text))
		return h.Sum(nil)
	}
	reply, proof := "c=biws,"+fields[0], sign(m.salted, "Client Key")
	transcript, stored := s.first+","+string(message)+","+reply, sha256.Sum256(proof)
	subtle.XORBytes(proof, proof, sign(stored[:], transcript))
	s.final = "v=" + encode(sign(sign(m.salted, "Server Key"), transcript))
	return false, []byte(reply + ",p=" + encode(proof)), m.err
}
