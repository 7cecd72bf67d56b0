// Package authtest gives tests an OAuth token issuer on loopback, and SCRAM credentials.
package authtest
