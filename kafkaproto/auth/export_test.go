package auth

// SetNonce fixes the server's part of the SCRAM nonce.
func (a *Authenticator) SetNonce(nonce string) { a.newNonce = func() string { return nonce } }
