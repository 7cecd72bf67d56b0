package authtest

import (
	"github.com/chronosdb/chronosdb/kafkaproto/auth"
	"github.com/chronosdb/chronosdb/log/base/invariant"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// Credential returns a credential for the password, with a random salt.
func Credential(m metadata.Mechanism, password string) metadata.Credential {
	c, err := auth.NewCredential(m, password)
	invariant.Check(err == nil, "the default SCRAM parameters are invalid")
	return c
}
