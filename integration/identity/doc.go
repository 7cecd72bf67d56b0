// Package identity tests that a person has the same name and rights at the Kafka port, at the HTTP
// port and in the console, with the settings of the manual.
//
// TestKeycloak starts the Keycloak of pom.xml on loopback, and needs Maven and Java 25. The other
// providers are imitated.
package identity
